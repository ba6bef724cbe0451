//! Runs a history in the simulator, with or without the change at its end.
//!
//! Runs are deterministic for a seed. So one run ends with the export, and a second run continues
//! with the change. The export has no influence on the second run.

use crate::change::Change;
use crate::cluster::Cluster;
use crate::sharing::BATCH;
use crate::state::State;
use serde_json::{Value, json};
use std::any::Any;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::master::leading::Leading;
use tepui_export::{Everything, Source};
use tepui_services::{PathId, Services};
use tepui_sim::framework::Schedulers;
use tepui_sim::machine::SimNode;
use tepui_sim::run::{Outcome, Plan, Verdict};
use tepui_sim::time::SimTime;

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
    let mut steps = cluster.steps.clone();
    let mut end_s = EXPORT_AT_S;
    if let Some(change) = change {
        let mut step = change.step();
        step["at"] = format!("{CHANGE_AT_S}s").into();
        steps.push(step);
        end_s = CHANGE_AT_S + WITHIN_S;
    }
    let agents = cluster.hosts.iter();
    let agents = Value::from_iter(agents.map(|host| json!({ "count": 1, "hostname": host })));
    let behave = json!({ "*": { "healthy_after": ["1s", "4s"], "stops_after": ["0s", "1s"] } });
    let apps = json!({ "apps": {
        "name": format!("{}marathon", tepui_export::APPS_PREFIX),
        "schedulers": 1, "definitions": cluster.first, "behave": behave,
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
    let cluster = json!({ "masters": 1, "agents": agents, "copy": copy });
    ending_at(
        json!({ "cluster": cluster, "workload": workload }),
        steps,
        end_s,
    )
}

/// Runs a scenario. The returned state does not include counts of ready instances yet.
///
/// # Errors
/// If the run violates an invariant.
pub(crate) fn run(
    scenario: &Value,
    schedulers: &Schedulers,
    seed: u64,
    services_of: fn(&dyn Any) -> Option<&Services>,
) -> Result<(State, Outcome), String> {
    let plan = tepui_sim::scenario::parse("case", &scenario.to_string())
        .and_then(|scenario| Plan::new("case", scenario, schedulers))
        .map_err(|bad| bad.to_string())?;
    let (outcome, world) =
        tepui_sim::explain::outcome_and_world(&plan, seed).map_err(|panic| panic.message)?;
    if ![Verdict::Passed, Verdict::Expectation, Verdict::Liveness].contains(&outcome.verdict) {
        return Err(format!("{:?}", outcome.violations.first()));
    }
    let leader = world.groups[0].leader(&world);
    let (node, instance) = leader.ok_or("the scheduler has no leader")?;
    let services = instance.any_logic().and_then(services_of);
    let now = world.node(node).clock.read(world.now);
    let Some(SimNode::Master(master)) = &world.node(world.masters()[0]).machine else {
        unreachable!("the master never fails");
    };
    let export = Source::of(master)
        .expect("it leads")
        .export(now.wall, &Everything);
    let state = State {
        export: export.map_err(|why| why.to_string())?,
        services: services.ok_or("the scheduler does not lead")?.clone(),
        now,
        serving: BTreeMap::new(),
        fewest: None,
        preemptions: master.leading().map_or(0, Leading::preemptions),
    };
    Ok((state, outcome))
}

/// Simulates the history of a randomly generated cluster, followed by `change` if one is given, and
/// returns the resulting state.
///
/// # Errors
/// If the run breaks an invariant.
pub(crate) fn state(
    cluster: &Cluster,
    change: Option<&Change>,
    seed: u64,
) -> Result<State, String> {
    let scenario = scenario(cluster, change);
    let schedulers = tepui_definitions::schedulers();
    let (mut state, outcome) = run(&scenario, &schedulers, seed, <dyn Any>::downcast_ref)?;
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
    Ok(state)
}
