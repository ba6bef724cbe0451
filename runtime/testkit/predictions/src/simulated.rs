//! Runs a history in the simulator, with or without the change at its end.
//!
//! Runs are deterministic for a seed. So one run ends with the export, and a second run continues
//! with the change. The export has no influence on the second run.

use crate::change::Change;
use crate::cluster::Cluster;
use crate::sharing::BATCH;
use crate::site::{Seen, Site};
use crate::state::State;
use serde_json::{Value, json};
use std::any::Any;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{PathId, Services};
use tepui_core_master::leading::Leading;
use tepui_export::{Everything, Export};
use tepui_sim::framework::Schedulers;
use tepui_sim::machine::SimNode;
use tepui_sim::run::{Outcome, Plan, Verdict};
use tepui_sim::time::SimTime;
use tepui_snapshot::Source;

/// When the cluster is exported, in simulated seconds. By then the other framework has replaced its
/// lost tasks, which matters because the tools assume that it starts no more.
const EXPORT_AT_S: u64 = 80;
const CHANGE_AT_S: u64 = EXPORT_AT_S + 1;
/// The deadline for a change to finish, in simulated seconds.
pub const WITHIN_S: u64 = 150;

/// Completes a scenario so that it stops at `end_s`, without the simulator's usual final phase that
/// heals all faults.
pub fn ending_at(mut scenario: Value, mut steps: Vec<Value>, end_s: u64) -> Value {
    // A run lasts until its last step, so add a final step that changes nothing.
    steps.push(json!({ "at": format!("{end_s}s"), "operator": { "weights": { "end": 1 } } }));
    scenario["faults"] = steps.into();
    scenario["liveness"] =
        json!({ "heal": false, "after": format!("{}s", end_s + 1), "within": "1s" });
    scenario["expect"] = json!({ "eventually": ["leader"] });
    scenario
}

/// Builds the simulator scenario for a randomly generated cluster. If `change` is given, it is
/// added as a step.
pub fn scenario(cluster: &Cluster, change: Option<&Change>) -> Value {
    let site = &cluster.site;
    let mut steps = cluster.steps.clone();
    let mut end_s = EXPORT_AT_S;
    if let Some(change) = change {
        let mut step = change.step();
        step["at"] = format!("{CHANGE_AT_S}s").into();
        steps.push(step);
        end_s = CHANGE_AT_S + WITHIN_S;
    }
    // A simulation can start from an export only with one master.
    let further_masters = site.masters.len().saturating_sub(1);
    if further_masters > 0 {
        steps.insert(
            0,
            json!({ "at": "1s", "masters": { "add": further_masters } }),
        );
    }
    // A simulated master is a node of its own, so it loses power together with its host's agent.
    for step in &mut steps {
        if let Some(index) = site
            .masters
            .iter()
            .position(|host| step["power_cut"] == *host)
        {
            step["power_cut"] = json!([site.masters[index], format!("master-{}", index + 1)]);
        }
    }
    let agents = cluster.hosts.iter();
    let agents = Value::from_iter(agents.map(|host| json!({ "count": 1, "hostname": host })));
    let mut behave = json!({ "*": { "healthy_after": ["1s", "4s"], "stops_after": ["0s", "1s"] } });
    if let Some((app, needed)) = &site.dependency {
        behave[app] = behave["*"].clone();
        behave[app]["needs"] = needed.as_str().into();
    }
    let apps = json!({ "apps": {
        "name": format!("{}marathon", tepui_export::APPS_PREFIX),
        "schedulers": 1, "definitions": cluster.first, "behave": behave,
        "balancers": site.balancers,
    }});
    let mut workload = vec![apps];
    if cluster.other_tasks > 0 {
        workload.push(json!({ "service": {
            "name": "other", "instances": cluster.other_tasks, "resources": cluster.other_task(),
            "framework": { "role": BATCH },
        }}));
    }
    workload.extend(cluster.batch.workload());
    let copy = tepui_export::file::write(&cluster.empty);
    let cluster =
        json!({ "masters": 1, "spare_masters": further_masters, "agents": agents, "copy": copy });
    ending_at(
        json!({ "cluster": cluster, "workload": workload }),
        steps,
        end_s,
    )
}

/// Runs a scenario. The returned state does not include counts of ready instances yet. There is
/// none if no master leads.
///
/// # Errors
/// If the run violates an invariant.
pub(crate) fn run(
    scenario: &Value,
    schedulers: &Schedulers,
    seed: u64,
    services_of: fn(&dyn Any) -> Option<&Services>,
) -> Result<(Option<State>, Outcome), String> {
    let plan = tepui_sim::scenario::parse("case", &scenario.to_string())
        .and_then(|scenario| Plan::new("case", scenario, schedulers))
        .map_err(|bad| bad.to_string())?;
    let (outcome, world) =
        tepui_sim::explain::outcome_and_world(&plan, seed).map_err(|panic| panic.message)?;
    if ![Verdict::Passed, Verdict::Expectation, Verdict::Liveness].contains(&outcome.verdict) {
        return Err(format!("{:?}", outcome.violations.first()));
    }
    let mut masters = world
        .masters()
        .iter()
        .filter_map(|node| match &world.node(*node).machine {
            Some(SimNode::Master(master)) => Some((master, Source::of(master)?)),
            _ => None,
        });
    let Some((master, source)) = masters.next() else {
        return Ok((None, outcome));
    };
    let leader = world.groups[0].leader(&world);
    let (node, instance) = leader.ok_or("the scheduler has no leader")?;
    let services = instance.any_logic().and_then(services_of);
    let now = world.node(node).clock.read(world.now);
    let export = source.export(now.wall, &Everything);
    let state = State {
        export: export.map_err(|why| why.to_string())?,
        services: services.ok_or("the scheduler does not lead")?.clone(),
        now,
        serving: BTreeMap::new(),
        fewest: None,
        preemptions: master.leading().map_or(0, Leading::preemptions),
    };
    Ok((Some(state), outcome))
}

/// Simulates the history of a randomly generated cluster, followed by `change` if one is given, and
/// returns the resulting state, if a master leads, and what clients see.
///
/// # Errors
/// If the run breaks an invariant.
pub(crate) fn state(
    cluster: &Cluster,
    change: Option<&Change>,
    seed: u64,
) -> Result<(Option<State>, Seen), String> {
    let scenario = scenario(cluster, change);
    let schedulers = tepui_definitions::schedulers();
    let (state, outcome) = run(&scenario, &schedulers, seed, <dyn Any>::downcast_ref)?;
    let domains = outcome.answering_domains().into_iter();
    let seen = Seen {
        has_leader: state.is_some(),
        domains: domains
            .map(|(name, answers)| (name.into(), answers))
            .collect(),
    };
    let Some(mut state) = state else {
        return Ok((None, seen));
    };
    place_masters(&mut state.export, &cluster.site);
    // A simulated scheduler gets its secrets from the scenario, and not from the master.
    state.export.secrets = cluster.empty.secrets.clone();
    let since = SimTime::ZERO + Duration::from_secs(CHANGE_AT_S);
    let mut fewest = BTreeMap::new();
    for view in state.services.apps(&PathId::root()) {
        let id = &view.definition.app.id;
        if let Some(gauge) = outcome.gauges.get(&format!("serving {id}")) {
            let count = |point: Option<(SimTime, u64)>| point.map_or(0, |(_, count)| count);
            (state.serving).insert(id.clone(), count(gauge.points.last().copied()));
            fewest.insert(id.clone(), count(gauge.lowest_since(since)));
        }
    }
    state.fewest = Some(fewest);
    Ok((Some(state), seen))
}

/// Tells the export which agents share a host with a master. A real master knows that from the
/// hosts' certificates or addresses, which simulated nodes never share.
fn place_masters(export: &mut Export, site: &Site) {
    // Simulated load balancers always run, but do not register.
    let answering = Vec::from_iter(
        export
            .agents
            .keys()
            .filter(|id| export.answers(id))
            .cloned(),
    );
    for balancer in export
        .topology
        .iter_mut()
        .flat_map(|all| &mut all.balancers)
    {
        balancer.answers = balancer.agents.iter().any(|id| answering.contains(id));
    }
    let masters = export.topology.iter_mut().flat_map(|all| &mut all.masters);
    for (master, host) in masters.zip(&site.masters) {
        let agents = export
            .agents
            .iter()
            .filter(|(_, one)| one.info.hostname == *host);
        master.agents = agents.map(|(id, _)| id.clone()).collect();
    }
}
