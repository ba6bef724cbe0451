//! Generates cases whose history and change come from the random operator in
//! `scenarios/*/operator`. They cover moved, restored and missing volumes, rescues, clones, broken
//! builds, and upgrades that are on hold.

use crate::change::{Action, Change};
use crate::simulated::{self, WITHIN_S};
use crate::state::State;
use serde_json::json;
use std::time::Duration;
use tepui_apps::{PathId, Task};
use tepui_core::model::TaskState;
use tepui_core::rng::Rng;
use tepui_export::AgentState;
use tepui_sim_checks::operator::model::{HostRow, Operator, Order};
use tepui_sim_checks::site::{Script, definition, is_broken, overview, services_of};

/// A task of a broken build exits within this many milliseconds of its start.
const CRASHED_AFTER_MS: i64 = 2000;
/// A case is skipped after this many generated requests that no tool can predict.
const DRAWS_MAX: usize = 1000;

/// A cluster that is nearly too small for the operator's apps.
pub struct Operated {
    cpus: u64,
    mem: u64,
    until_s: u64,
    /// The time between the operator's last random request and the export.
    pause_s: u64,
}

impl Operated {
    pub fn draw(rng: &mut Rng) -> Operated {
        Operated {
            cpus: 2 + rng.below(4),
            mem: 200 + 100 * rng.below(4),
            until_s: 20 + rng.below(70),
            pause_s: 10 + rng.below(60),
        }
    }

    /// The state after the history, and after `order` if that is given.
    ///
    /// # Errors
    /// If the run breaks an invariant.
    pub(crate) fn state(&self, order: Option<&Order>, seed: u64) -> Result<State, String> {
        let Operated {
            cpus,
            mem,
            until_s,
            pause_s,
        } = *self;
        let resources = format!("cpus:{cpus};mem:{mem};disk:200;ports:[31000-31100]");
        let leading = json!({ "agent_ping_timeout": "3s", "max_agent_ping_timeouts": 2 });
        let scenario = json!({
            "cluster": {
                "masters": 1,
                "agents": [{ "count": 3, "resources": resources }],
                "master": { "leading": leading },
            },
            "workload": [{ "replicated": {
                "logic": "operator", "instances": 1,
                "name": format!("{}marathon", tepui_export::APPS_PREFIX),
            }}],
        });
        let export_s = until_s + pause_s;
        let end_s = export_s + order.map_or(0, |_| 1 + WITHIN_S);
        let script = Script {
            until: Duration::from_secs(until_s),
            last: order.map(|order| (Duration::from_secs(export_s + 1), order.clone())),
        };
        let scenario = simulated::ending_at(scenario, Vec::new(), end_s);
        let (state, _) = simulated::run(&scenario, &script.schedulers(), seed, services_of)?;
        let mut state = state.ok_or("the master does not lead")?;
        for view in state.services.apps(&PathId::root()) {
            let has_lasted = |task: &Task| {
                let uptime = task.started_at.map(|start| state.now.wall.0 - start.0);
                uptime.is_some_and(|uptime| uptime > CRASHED_AFTER_MS)
            };
            let serving = view.tasks.values().filter(|task| {
                task.is_ready() && has_lasted(task) && state.export.answers(&task.agent.id)
            });
            let count = serving.count() as u64;
            state.serving.insert(view.definition.app.id.clone(), count);
        }
        Ok(state)
    }
}

/// Whether an app has a broken build of which no task has failed yet. No tool can know that.
fn has_hidden_defect(state: &State, id: &str) -> bool {
    let id = PathId::parse(id).expect("the operator created the definition");
    let failure = state.services.app(&id).and_then(|view| view.last_failure);
    let versions = state.services.launched_versions(&id);
    versions.iter().any(|version| {
        let has_failed = (failure.as_ref()).is_some_and(|failure| {
            failure.state == TaskState::Failed && failure.version >= version.last_config_change_at
        });
        is_broken(&version.app) && !has_failed
    })
}

/// Generates the operator's next request, skipping those that the tools cannot predict. New builds
/// are never broken, because the tools assume that they work.
pub fn draw_change(rng: &mut Rng, state: &State) -> Option<(Order, Change)> {
    let agents = state.export.agents.iter();
    let connected = agents.filter(|(_, agent)| agent.state == AgentState::Connected);
    let hosts = Vec::from_iter(connected.map(|(id, agent)| HostRow {
        name: agent.info.hostname.clone(),
        agent_id: Some(id.to_string()),
        is_running: true,
    }));
    if hosts.is_empty() {
        return None;
    }
    let overview = overview(&state.services, &hosts);
    for _ in 0..DRAWS_MAX {
        // Use a new operator each time, so that skipped requests leave no state behind.
        let Some(mut order) =
            Operator::new(Rng::from_seed(rng.next_u64(), "change")).draw(&overview)
        else {
            continue;
        };
        let (action, force) = match &mut order {
            Order::Deploy { build, force } if !build.is_broken => {
                // Avoid the low build numbers, which the history has already used.
                build.number += 1_000_000;
                (
                    Action::Run(tepui_formats::write_app(&definition(build))),
                    *force,
                )
            }
            Order::Scale {
                workload,
                instances,
            } => (Action::Scale(workload.id().into(), *instances), true),
            Order::Restart(workload) => (Action::Restart(workload.id().into()), true),
            Order::PowerOff(host) => (Action::Lose(host.clone()), false),
            Order::Drain { agent_id } => {
                let mut hosts = hosts.iter();
                let host = hosts.find(|host| host.agent_id.as_ref() == Some(agent_id))?;
                let drain = Action::Drain {
                    host: host.name.clone(),
                    starts_first: false,
                };
                (drain, false)
            }
            _ => continue,
        };
        if let Action::Scale(id, _) | Action::Restart(id) = &action
            && has_hidden_defect(state, id)
        {
            continue;
        }
        return Some((order, Change { action, force }));
    }
    None
}
