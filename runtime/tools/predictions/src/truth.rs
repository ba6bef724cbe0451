//! Carries a change out in the simulated cluster that has lived through the whole history.
//!
//! A seed gives the same run each time. So one run ends with the export, and a second one goes on
//! with the change. Nothing of the export reaches that run.

use crate::change::Change;
use crate::cluster::Cluster;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::time::Now;
use tepui_export::{Everything, Export, Source};
use tepui_services::{AppView, Error, Outcome, PathId, Reply, Request, Services};
use tepui_sim::machine::SimNode;
use tepui_sim::observe::Gauge;
use tepui_sim::run::{self, Plan, Verdict};
use tepui_sim::time::SimTime;
use tepui_sim::world::World;

const EXPORT_AT_S: u64 = 70;
const CHANGE_AT_S: u64 = EXPORT_AT_S + 1;
/// After this time a change must be done.
pub const WITHIN_S: u64 = 150;

/// What a change has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Truth {
    Well,
    /// The scheduler has refused it as invalid.
    Invalid,
    /// It was refused because of an open deployment, or of the maintenance of a drained host.
    Locked,
    /// It is not done, or its deployment has failed. With the scheduler's reason.
    NotDone(String),
    /// It is done, but meanwhile too few instances of this app have served.
    Outage(String),
}

/// A run at its end.
pub struct Moment {
    outcome: run::Outcome,
    world: World,
}

/// The scenario of the history, with `change` if that is given.
pub fn scenario(cluster: &Cluster, change: Option<&Change>) -> Value {
    let (mut steps, mut end_s) = (cluster.steps.clone(), EXPORT_AT_S);
    if let Some(change) = change {
        let mut step = change.step();
        step["at"] = format!("{CHANGE_AT_S}s").into();
        steps.push(step);
        end_s = CHANGE_AT_S + WITHIN_S;
    }
    // A run goes on until its last step. This one changes nothing.
    steps.push(json!({ "at": format!("{end_s}s"), "operator": { "weights": { "end": 1 } } }));
    let agents = cluster.hosts.iter();
    let agents = Value::from_iter(agents.map(|host| json!({ "count": 1, "hostname": host })));
    let behave = json!({ "*": { "healthy_after": ["1s", "4s"], "stops_after": ["0s", "1s"] } });
    let apps = json!({ "apps": {
        "name": format!("{}marathon", tepui_export::APPS_PREFIX),
        "schedulers": 1, "definitions": cluster.first, "behave": behave,
    }});
    let copy = tepui_export::file::write(&cluster.empty);
    json!({
        "cluster": { "masters": 1, "agents": agents, "copy": copy },
        "workload": Value::from_iter([apps].into_iter().chain(cluster.others.clone())),
        "faults": steps,
        "liveness": { "heal": false, "after": format!("{}s", end_s + 1), "within": "1s" },
        "expect": { "eventually": ["leader"] },
    })
}

impl Moment {
    /// `None` if the scenario is refused, because its history has an invalid step.
    ///
    /// # Panics
    /// If an invariant breaks.
    pub fn after(cluster: &Cluster, change: Option<&Change>, seed: u64) -> Result<Moment, String> {
        let text = scenario(cluster, change).to_string();
        let plan = tepui_sim::scenario::parse("case", &text)
            .and_then(|scenario| Plan::new("case", scenario, &tepui_definitions::schedulers()));
        let plan = plan.map_err(|bad| bad.to_string())?;
        let (outcome, world) = tepui_sim::explain::outcome_and_world(&plan, seed)?;
        match outcome.verdict {
            Verdict::Passed | Verdict::Expectation | Verdict::Liveness => {
                Ok(Moment { outcome, world })
            }
            _ => Err(format!("{:?}", outcome.violations.first())),
        }
    }

    fn scheduler(&self) -> (&Services, Now) {
        let (node, instance) = self.world.groups[0]
            .leader(&self.world)
            .expect("it never fails");
        let services = instance.any_logic().and_then(|any| any.downcast_ref());
        let now = self.world.node(node).clock.read(self.world.now);
        (services.expect("it leads"), now)
    }

    /// What the master serves.
    pub fn export(&self) -> Export {
        let Some(SimNode::Master(master)) = &self.world.node(self.world.masters()[0]).machine
        else {
            unreachable!("the master never fails");
        };
        let source = Source::of(master).expect("it leads");
        let export = source.export(self.scheduler().1.wall, &Everything);
        export.expect("this release has written the entries")
    }

    fn is_in_maintenance(&self, host: &str) -> bool {
        let export = self.export();
        let mut infos = export.agents.values().map(|agent| &agent.info);
        infos.any(|info| {
            info.hostname == host && export.operator.machine_of(host, &info.ip).is_some()
        })
    }

    fn has_drained(&self, host: &str) -> bool {
        let export = self.export();
        let mut marks = export.operator.marks.iter();
        marks.any(|(id, mark)| mark.drain.is_some() && export.agents[id].info.hostname == host)
    }

    fn gauge(&self, id: &PathId) -> Option<&Gauge> {
        self.outcome.gauges.get(&format!("serving {id}"))
    }

    fn serving(&self, id: &PathId) -> u64 {
        let last = self.gauge(id).and_then(|gauge| gauge.points.last());
        last.map_or(0, |(_, count)| *count)
    }

    /// The apps that the scheduler would change for a request, or why it refuses.
    fn changed_by(&self, change: tepui_services::Change) -> Result<Vec<PathId>, Truth> {
        let (services, now) = self.scheduler();
        let mut named = Vec::new();
        match &change {
            tepui_services::Change::Apps { apps, .. } => {
                named.extend(apps.iter().map(|a| a.0.clone()));
            }
            tepui_services::Change::Restart(id) => named.push(id.clone()),
            _ => {}
        }
        let request = Request::Change {
            change,
            force: false,
            dry_run: false,
        };
        match services
            .clone()
            .on_request(now, request, &mut Step::default())
        {
            Ok(Reply::Changed(changed)) => {
                named.extend(changed.deployment.apps.iter().map(|app| app.id.clone()));
                Ok(named)
            }
            Err(Error::Locked(_)) => Err(Truth::Locked),
            _ => Err(Truth::Invalid),
        }
    }
}

/// Carries out `change` in the cluster that is `before`, and judges it by the rules of the guide.
///
/// # Errors
/// If the run breaks an invariant.
pub fn of(cluster: &Cluster, before: &Moment, change: &Change, seed: u64) -> Result<Truth, String> {
    let changed = match change.request().map(|request| before.changed_by(request)) {
        Some(Err(refusal)) => return Ok(refusal),
        Some(Ok(changed)) => changed,
        None => Vec::new(),
    };
    if let Change::Drain { host, .. } = change
        && before.is_in_maintenance(host)
    {
        return Ok(Truth::Locked);
    }
    let after = Moment::after(cluster, Some(change), seed)?;
    let views = |moment: &Moment| -> BTreeMap<PathId, AppView> {
        let all = moment.scheduler().0.apps(&PathId::root()).into_iter();
        all.map(|view| (view.definition.app.id.clone(), view))
            .collect()
    };
    let (old_views, (services, now)) = (views(before), after.scheduler());
    if let Change::Drain { host, .. } = change
        && !after.has_drained(host)
    {
        return Ok(Truth::NotDone(format!("the moves from {host} wait")));
    }
    let mut outage = None;
    for (id, view) in views(&after) {
        let (app, served) = (&view.definition.app, before.serving(&id));
        let is_changed = changed.contains(&id);
        let mut old_tasks = old_views
            .get(&id)
            .into_iter()
            .flat_map(|old| old.tasks.values());
        let is_hit = old_tasks.any(|task| Some(task.agent.hostname.as_str()) == change.host());
        if !is_changed && (app.every_agent || !is_hit) {
            continue;
        }
        let instances = u64::from(view.instances);
        let wanted = match is_changed && !app.every_agent {
            true => instances,
            false => served.min(if app.every_agent { served } else { instances }),
        };
        let has_failed = view.setback.as_ref().is_some_and(|one| {
            one.at > before.scheduler().1.wall
                && matches!(one.outcome, Outcome::Failed | Outcome::Reverted(_))
        });
        let is_open = view.deployment.is_some() || services.queue_entry(now, &id).is_some();
        if after.serving(&id) < wanted || (is_changed && (has_failed || is_open)) {
            let why = services.why(now, &id).unwrap_or_default();
            return Ok(Truth::NotDone(format!("{id}: {why}")));
        }
        let in_place = u64::from(app.every_agent || app.is_resident());
        let promised = match is_changed {
            true => (app.upgrade.min_healthy(wanted as usize) as u64)
                .min(wanted.saturating_sub(in_place)),
            false => 1,
        };
        let since = SimTime::ZERO + Duration::from_secs(CHANGE_AT_S);
        let least = after.gauge(&id).and_then(|gauge| gauge.lowest_since(since));
        if least.map_or(0, |(_, count)| count) < promised.min(served).min(wanted) {
            outage = Some(Truth::Outage(id.to_string()));
        }
    }
    Ok(outage.unwrap_or(Truth::Well))
}
