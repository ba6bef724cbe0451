//! Performs the changes that operators request in the web UI.

mod start;

pub(super) use start::{plan, start};

use super::mirror::copy::host_alone;
use super::{UiRequest, audit};
use crate::http::master::MasterHttp;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::act::{Act, MachineName, Planned};
use tepui_api::model::{Amounts, Limit};
use tepui_api::time::Moment;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::message::operator::{Amount, QuotaConfig, Refusal, Request, WeightConfig};
use tepui_core::model::{DrainConfig, MachineId, Unavailability, Window};
use tepui_core::placement::is_marked;
use tepui_core::resources::Role;
use tepui_core_master::Input;

/// How long rescinded resources are withheld from the same framework, so that other frameworks get
/// them first.
const OTHERS_FIRST: Duration = Duration::from_secs(5);

/// The resources whose quotas the web UI shows.
const KNOWN: [&str; 4] = ["cpus", "gpus", "mem", "disk"];

/// Sends the change that a user requested in the web UI to the leader. Returns a sentence that
/// describes what was done.
pub(crate) async fn perform(
    master: &MasterHttp,
    asked: &UiRequest,
    act: &Act,
) -> Result<String, String> {
    let requests = match act {
        Act::Rescind { offers } => rescind(master, offers)?,
        Act::ForgetScheduler { name } => vec![remove_scheduler(master, name).await?],
        Act::Quota { role, .. } => {
            let mut requests = requests(act)?;
            preserve_other_resources(master, role, &mut requests).await;
            requests
        }
        act => requests(act)?,
    };
    // The web UI has checked the permissions too, but against the mirror, which may be stale.
    for request in &requests {
        master.authorize(&asked.caller, request).await?;
    }
    if let Act::Preemptible { role, preemptible } = act
        && !changes_mark(master, role, *preemptible).await?
    {
        let state = if *preemptible { "already" } else { "not" };
        return Ok(format!("Role {role} is {state} marked as preemptible."));
    }
    let count = requests.len();
    let done = audit::summary(&requests);
    let mut failures = Vec::new();
    for request in requests {
        if let Err(why) = submit(master, request).await {
            failures.push(tepui_api::text::ended(&why.to_string()));
        }
    }
    let outcome = match failures.len() {
        0 => done,
        failed if failed == count => return Err(failures.join(" ")),
        failed => format!("{done} {failed} of {count} failed: {}", failures.join(" ")),
    };
    audit::record(&master.mirror, &asked.actor, &outcome);
    master.mirror.catch_up().await;
    Ok(outcome)
}

/// Whether the role is not in the requested state yet.
async fn changes_mark(master: &MasterHttp, role: &str, preemptible: bool) -> Result<bool, String> {
    let marked = master
        .node
        .inspect(|node| node.registry().operator().preemptible.clone());
    let marked = marked
        .await
        .ok_or("This master is shutting down. Try again.")?;
    let is_done = if preemptible {
        marked.iter().any(|one| one.as_str() == role)
    } else {
        // The leader refuses to unmark the child of a marked role, and says why.
        Role::new(role).is_ok_and(|role| !is_marked(&marked, &role))
    };
    Ok(!is_done)
}

async fn remove_scheduler(master: &MasterHttp, name: &str) -> Result<Request, String> {
    let name = name.to_owned();
    let request = master.node.inspect(move |node| {
        let term = node.registry().schedulers().get(&name)?.term().number;
        Some(Request::RemoveScheduler { name, term })
    });
    let missing = || String::from("This scheduler has already been removed.");
    request.await.flatten().ok_or_else(missing)
}

/// Preserves the guarantees and limits of resources that the web UI does not show, unless the whole
/// quota is removed.
async fn preserve_other_resources(master: &MasterHttp, role: &str, requests: &mut [Request]) {
    let [Request::UpdateQuota { configs, .. }] = requests else {
        return;
    };
    let Ok(role) = Role::new(role) else { return };
    let quota = master.node.inspect(move |node| {
        let quotas = &node.registry().operator().quotas;
        quotas.get(&role).cloned()
    });
    let Some(quota) = quota.await.flatten() else {
        return;
    };
    for config in configs {
        if config.guarantees.is_empty() && config.limits.is_empty() {
            continue;
        }
        let is_other = |name: &str| !KNOWN.contains(&name);
        let guarantees = quota
            .guarantees
            .iter()
            .filter(|(name, _)| is_other(name))
            .map(|(name, milli)| amount(name, milli as f64 / 1e3));
        config.guarantees.extend(guarantees);
        let limits = quota
            .limits
            .iter()
            .filter(|(name, _)| is_other(name))
            .map(|(name, limit)| amount(name, limit.to_f64()));
        config.limits.extend(limits);
    }
}

async fn submit(master: &MasterHttp, request: Request) -> Result<(), Refusal> {
    let busy = || Refusal::Busy(String::from("Too many requests are waiting. Try again."));
    let mut expected = master.requests.expect_answer().ok_or_else(busy)?;
    let id = expected.id;
    let ending = || Refusal::Busy(String::from("This master is shutting down. Try again."));
    if !master.node.input(Input::Operator { id, request }).await {
        return Err(ending());
    }
    expected.answered().await.ok_or_else(ending)?.map(drop)
}

/// Converts an action of the web UI to requests for the leader.
fn requests(act: &Act) -> Result<Vec<Request>, String> {
    let each = |ids: &[String], request: &dyn Fn(AgentId) -> Request| {
        ids.iter().map(|id| agent_id(id).map(request)).collect()
    };
    match act {
        Act::Drain {
            agents,
            grace,
            mark_gone,
        } => {
            let config = DrainConfig {
                max_grace_period: grace.map(Duration::from_secs),
                mark_gone: *mark_gone,
            };
            each(agents, &|agent_id| Request::DrainAgent { agent_id, config })
        }
        Act::Deactivate { agents } => {
            each(agents, &|agent_id| Request::DeactivateAgent { agent_id })
        }
        Act::Reactivate { agents } => {
            each(agents, &|agent_id| Request::ReactivateAgent { agent_id })
        }
        Act::MarkGone { agents } => each(agents, &|agent_id| Request::MarkAgentGone { agent_id }),
        Act::Teardown { framework } => Ok(vec![Request::Teardown {
            framework_id: framework_id(framework)?,
        }]),
        Act::Kill { tasks } => {
            let requests = tasks.iter().map(|name| {
                let task_id = TaskId::new(&name.task);
                Ok(Request::KillTask {
                    framework_id: framework_id(&name.framework)?,
                    task_id: task_id.map_err(|_| format!("There is no task {}.", name.task))?,
                    grace: None,
                })
            });
            requests.collect()
        }
        Act::ForgetFilters { framework } => Ok(vec![Request::ForgetFilters {
            framework_id: framework_id(framework)?,
            role: None,
        }]),
        _ => Ok(vec![of_settings(act)?]),
    }
}

/// Builds the requests that rescind offers. The leader rescinds all offers of a framework at once.
fn rescind(master: &MasterHttp, offers: &[String]) -> Result<Vec<Request>, String> {
    let frameworks = master
        .mirror
        .read(|cluster| {
            let offers = offers
                .iter()
                .filter_map(|id| cluster.offers().get(id.as_str()));
            let ids: BTreeSet<Arc<str>> = offers.map(|offer| offer.framework_id.clone()).collect();
            ids
        })
        .unwrap_or_default();
    if frameworks.is_empty() {
        return Err(String::from("These offers have already been answered."));
    }
    let requests = frameworks.iter().map(|id| {
        Ok(Request::RescindOffers {
            framework_id: framework_id(id)?,
            refuse: OTHERS_FIRST,
        })
    });
    requests.collect()
}

fn of_settings(act: &Act) -> Result<Request, String> {
    Ok(match act {
        Act::Quota {
            role,
            guarantee,
            limit,
        } => Request::UpdateQuota {
            configs: vec![QuotaConfig {
                role: role.clone(),
                guarantees: guarantees(guarantee),
                limits: limits(limit),
            }],
            force: false,
        },
        Act::Weight { role, weight } => Request::UpdateWeights {
            weights: vec![WeightConfig {
                role: role.clone(),
                weight: *weight,
            }],
        },
        Act::Preemptible { role, preemptible } => Request::SetPreemptible {
            role: role.clone(),
            preemptible: *preemptible,
        },
        Act::Schedule { windows } => Request::UpdateMaintenanceSchedule {
            windows: windows.iter().map(window).collect(),
        },
        Act::Down { machines } => Request::StartMaintenance {
            machines: machines.iter().map(machine).collect(),
        },
        Act::Up { machines } => Request::StopMaintenance {
            machines: machines.iter().map(machine).collect(),
        },
        _ => return Err(String::from("This cannot be changed here.")),
    })
}

fn agent_id(id: &str) -> Result<AgentId, String> {
    AgentId::new(id).map_err(|_| format!("There is no agent {id}."))
}

fn framework_id(id: &str) -> Result<FrameworkId, String> {
    FrameworkId::new(id).map_err(|_| format!("There is no framework {id}."))
}

fn guarantees(amounts: &Amounts) -> Vec<Amount> {
    let all = [
        ("cpus", amounts.cpus),
        ("gpus", amounts.gpus),
        ("mem", amounts.mem),
        ("disk", amounts.disk),
    ];
    let set = all.into_iter().filter(|(_, milli)| *milli > 0);
    set.map(|(name, milli)| amount(name, milli as f64 / 1e3))
        .collect()
}

fn limits(limit: &Limit) -> Vec<Amount> {
    let all = [
        ("cpus", limit.cpus),
        ("gpus", limit.gpus),
        ("mem", limit.mem),
        ("disk", limit.disk),
    ];
    let set = all
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    set.map(|(name, value)| amount(name, value)).collect()
}

fn amount(name: &str, value: f64) -> Amount {
    Amount {
        name: name.to_owned(),
        value,
    }
}

fn machine(name: &MachineName) -> MachineId {
    MachineId {
        hostname: host_alone(&name.hostname).to_owned(),
        ip: name.ip.clone(),
    }
}

fn window(planned: &Planned) -> Window {
    let nanos = |at: Moment| {
        i64::try_from(at.0)
            .unwrap_or(i64::MAX)
            .saturating_mul(1_000_000)
    };
    let start_nanos = nanos(planned.from);
    Window {
        machines: planned.machines.iter().map(machine).collect(),
        unavailability: Unavailability {
            start_nanos,
            duration_nanos: planned
                .until
                .map(|until| nanos(until).saturating_sub(start_nanos)),
        },
    }
}
