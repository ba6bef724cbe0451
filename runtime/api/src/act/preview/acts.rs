//! Describes what each change of the cluster will do.

use super::{Preview, roughly};
use crate::act::{Act, MachineName, RoomQuestion, TaskName, reactivate};
use crate::link;
use crate::model::{Agent, Amounts, Cluster, Framework, host_alone};
use crate::query::start;
use crate::schedulers::Api;
use crate::text::{counted, mib, of_cpus, unbroken};
use crate::time::span;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Describes what a change will do.
///
/// # Errors
/// If the change refers to an object that does not exist.
pub(crate) fn preview(act: &Act, cluster: &Cluster) -> Result<Preview, String> {
    let mut preview = match act {
        Act::Kill { tasks } => kill(tasks, cluster)?,
        Act::Drain {
            agents,
            grace,
            mark_gone,
        }
        | Act::StartDrain {
            agents,
            grace,
            mark_gone,
            ..
        } => drain(agents, *grace, *mark_gone, cluster)?,
        // The plan has the whole preview.
        Act::Rebalance { .. } | Act::RemoveHost { .. } => Preview {
            page: link::to(&["agents"]),
            ..Preview::default()
        },
        Act::Deactivate { agents } => of_agents("Deactivate", agents, cluster, |_| {
            vec!["No new tasks start there. Running tasks are not affected.".to_string()]
        })?,
        Act::Reactivate { agents } => {
            of_agents("Reactivate", agents, cluster, reactivate::effects)?
        }
        Act::MarkGone { agents } => mark_gone(agents, cluster)?,
        Act::Teardown { framework } => teardown(framework_of(framework, cluster)?, cluster),
        Act::ForgetFilters { framework } => {
            let name = cluster.framework_name(&framework_of(framework, cluster)?.id);
            Preview {
                title: format!("Clear the offer filters of {}?", short(name)),
                button: "Forget".to_string(),
                effects: vec![
                    "The resources that it declined are offered to it again.".to_string(),
                ],
                page: link::framework(framework),
                ..Preview::default()
            }
        }
        Act::ForgetScheduler { name } => forget_scheduler(name, cluster)?,
        Act::Rescind { offers } => Preview {
            title: format!("Rescind {}?", counted(offers.len(), "offer")),
            button: "Rescind".to_string(),
            effects: vec![
                "All other offers to the same frameworks are rescinded too.".to_string(),
                "Other frameworks are offered these resources.".to_string(),
            ],
            page: link::to(&["offers"]),
            ..Preview::default()
        },
        Act::Quota { role, .. } | Act::Weight { role, .. } => of_role(act, role, cluster),
        Act::Preemptible { role, preemptible } => {
            crate::act::preemptible::preview(role, *preemptible, cluster)?
        }
        Act::Schedule { .. } | Act::Down { .. } | Act::Up { .. } => maintenance(act, cluster),
    };
    let mut hasher = DefaultHasher::new();
    (&preview.title, roughly(preview.ends)).hash(&mut hasher);
    match act {
        // These actions overwrite settings, so include the current settings in the hash. Then the
        // confirmation detects if another user has changed them since the preview.
        Act::Quota { role, .. } | Act::Weight { role, .. } => {
            let role = cluster.roles().get(&**role);
            let now = role.map(|role| (role.guarantee, role.limit, role.weight));
            format!("{now:?}").hash(&mut hasher);
        }
        Act::Schedule { .. } => format!("{:?}", cluster.maintenance).hash(&mut hasher),
        // The web UI's form can add this after its preview.
        Act::Drain { mark_gone, .. } | Act::StartDrain { mark_gone, .. } if *mark_gone => {
            mark_gone.hash(&mut hasher);
        }
        _ => {}
    }
    preview.expect = format!("{:016x}", hasher.finish());
    Ok(preview)
}

fn kill(tasks: &[TaskName], cluster: &Cluster) -> Result<Preview, String> {
    let mut schedulers: Vec<&str> = Vec::new();
    for task in tasks {
        let known = cluster.tasks().get(&task.framework, &task.task);
        let Some(known) = known.filter(|task| task.state.is_live()) else {
            let name = short(&task.task);
            return Err(format!("The task {name} does not run any more."));
        };
        let name = cluster.framework_name(&known.framework_id);
        if !schedulers.contains(&&**name) {
            schedulers.push(name);
        }
    }
    let names: Vec<&str> = tasks.iter().map(|task| &*task.task).collect();
    let names = named(&names, "tasks");
    Ok(Preview {
        title: format!("Kill {names}?"),
        button: "Kill".to_string(),
        effects: vec![
            format!(
                "{} may start replacements.",
                named(&schedulers, "schedulers")
            ),
            "Their output stays readable until the agent needs the space.".to_string(),
        ],
        page: link::to(&["tasks"]),
        ends: tasks.len(),
        ..Preview::default()
    })
}

fn short(name: &str) -> &str {
    start(name, 80)
}

/// Lists the names if there are few, or else counts them.
pub(in crate::act) fn named(names: &[&str], things: &str) -> String {
    match names {
        [one] => short(one).to_string(),
        [first @ .., last] if names.len() <= NAMED => {
            let first: Vec<&str> = first.iter().map(|name| short(name)).collect();
            format!("{} and {}", first.join(", "), short(last))
        }
        _ => format!("{} {things}", names.len()),
    }
}

fn agents_of<'a>(ids: &[String], cluster: &'a Cluster) -> Result<Vec<&'a Agent>, String> {
    let agents = ids.iter().map(|id| {
        cluster
            .agent(id)
            .ok_or_else(|| format!("There is no agent {}.", short(id)))
    });
    agents.collect()
}

fn framework_of<'a>(id: &str, cluster: &'a Cluster) -> Result<&'a Framework, String> {
    let framework = cluster.framework(id);
    framework.ok_or_else(|| format!("There is no framework {}.", short(id)))
}

/// Builds the common part of a preview for a change to agents.
fn of_agents(
    verb: &str,
    ids: &[String],
    cluster: &Cluster,
    effects: impl FnOnce(&[&Agent]) -> Vec<String>,
) -> Result<Preview, String> {
    let agents = agents_of(ids, cluster)?;
    let hosts: Vec<&str> = agents.iter().map(|agent| &*agent.hostname).collect();
    let tasks = agents
        .iter()
        .map(|agent| cluster.tasks().tally_of_agent(&agent.id).live());
    let ends = if verb == "Drain" || verb == "Mark gone" {
        tasks.sum()
    } else {
        0
    };
    Ok(Preview {
        ends: ends as usize,
        title: format!("{verb} {}?", named(&hosts, "agents")),
        button: verb.to_string(),
        effects: effects(&agents),
        page: match ids {
            [id] => link::agent(id),
            _ => link::to(&["agents"]),
        },
        ..Preview::default()
    })
}

/// Returns the number of live tasks on these agents, a list of those tasks' frameworks, and the sum
/// of those tasks' resources.
fn load(agents: &[&Agent], cluster: &Cluster) -> (usize, String, Amounts) {
    let mut tasks = 0;
    let mut used = Amounts::ZERO;
    let mut frameworks: BTreeMap<&str, usize> = BTreeMap::new();
    for task in cluster.tasks().iter().filter(|task| task.state.is_live()) {
        if agents.iter().any(|agent| agent.id == task.agent_id) {
            tasks += 1;
            used += task.resources;
            *frameworks
                .entry(cluster.framework_name(&task.framework_id))
                .or_default() += 1;
        }
    }
    let of = frameworks
        .iter()
        .take(NAMED)
        .map(|(name, count)| format!("{count} of {}", short(name)));
    (tasks, of.collect::<Vec<_>>().join(", "), used)
}

/// Returns a warning about the agents' tasks that have persistent volumes, and so cannot start
/// elsewhere. Skips the tasks of frameworks for which `is_meant` returns false.
fn bound(agents: &[&Agent], cluster: &Cluster, is_meant: fn(&Framework) -> bool) -> Option<String> {
    let tasks = cluster
        .tasks()
        .iter()
        .filter(|task| cluster.framework(&task.framework_id).is_none_or(is_meant))
        .filter(|task| task.has_volume && task.state.is_live())
        .filter(|task| agents.iter().any(|agent| agent.id == task.agent_id));
    let mut ids: Vec<&str> = tasks.map(|task| &*task.id).collect();
    ids.sort_unstable();
    (!ids.is_empty()).then(|| {
        format!(
            "Warning: {} cannot move. A task with a persistent volume starts only on the agent \
             that has the volume.",
            named(&ids, "tasks")
        )
    })
}

fn drain(
    ids: &[String],
    grace: Option<u64>,
    mark_gone: bool,
    cluster: &Cluster,
) -> Result<Preview, String> {
    let mut preview = of_agents("Drain", ids, cluster, |agents| {
        let (tasks, of, used) = load(agents, cluster);
        if tasks == 0 {
            return vec!["No task runs there.".to_string()];
        }
        let end = if tasks == 1 {
            "1 task is stopped".to_string()
        } else {
            format!("{tasks} tasks are stopped")
        };
        let ends = format!("{end}: {of}. Their schedulers may start them elsewhere.");
        let bound = Vec::from_iter(bound(agents, cluster, |_| true));
        [
            vec![ends],
            bound,
            crate::act::room::elsewhere(agents, used, cluster),
        ]
        .concat()
    })?;
    let agents = agents_of(ids, cluster)?;
    if preview.ends > 0 {
        preview.ask_for_room(RoomQuestion::Drain(ids.to_vec()));
        let drains = agents.iter().map(|agent| {
            let host = host_alone(&agent.hostname);
            // In `tepui rehearse`, a host name selects all agents on that host. If the host has
            // several, identify the agent by its id instead.
            let all = cluster.agents().values();
            let is_alone = all.filter(|one| host_alone(&one.hostname) == host).count() == 1;
            let name = if is_alone { host } else { &agent.id };
            format!("--drain={name}")
        });
        preview.rehearse = ["rehearse".into()].into_iter().chain(drains).collect();
    }
    preview.task_effects = Some(preview.effects.len());
    preview
        .effects
        .push("No new tasks start there until you reactivate it.".to_string());
    if let Some(grace) = grace {
        let grace = span(grace.saturating_mul(1000));
        preview
            .effects
            .push(format!("Each task has {grace} to stop."));
    }
    if mark_gone {
        let effect = "Then it is marked gone. This cannot be undone. If its host joins again, it \
                      is a new agent, and deactivated.";
        preview.effects.push(effect.to_string());
        preview.typed = typed_agents(&agents);
    }
    Ok(preview)
}

/// The text that the user must type to confirm an action: `name`, or `id` if the name is empty or
/// hard to type.
fn typed(name: &str, id: &str) -> Option<String> {
    let can_type = name.len() <= 60 && name.chars().all(|c| c.is_ascii_graphic());
    Some(
        if can_type && !name.is_empty() {
            name
        } else {
            id
        }
        .to_string(),
    )
}

fn typed_agents(agents: &[&Agent]) -> Option<String> {
    match agents {
        [agent] => typed(&agent.hostname, &agent.id),
        agents => Some(format!("{} agents", agents.len())),
    }
}

fn mark_gone(ids: &[String], cluster: &Cluster) -> Result<Preview, String> {
    let mut preview = of_agents("Mark gone", ids, cluster, |agents| {
        let (tasks, of, _) = load(agents, cluster);
        let mut effects = vec![format!(
            "This cannot be undone. {}",
            Preview::MAY_JOIN_AGAIN
        )];
        if tasks > 0 {
            effects.push(format!(
                "{} will count as lost: {of}.",
                counted(tasks, "task")
            ));
            effects.push("If its machine still runs, they may run twice. Turn it off.".to_string());
        }
        // Skip apps here: their scheduler is queried separately about their volumes.
        effects.extend(bound(agents, cluster, |one| one.api != Some(Api::Marathon)));
        effects
    })?;
    preview.typed = typed_agents(&agents_of(ids, cluster)?);
    Ok(preview)
}

fn teardown(framework: &Framework, cluster: &Cluster) -> Preview {
    let name = cluster.framework_name(&framework.id);
    let tasks = cluster.tally(&framework.id).live() as usize;
    let end = match tasks {
        0 => "It has no tasks.".to_string(),
        1 => "Its task is killed.".to_string(),
        tasks => format!("Its {tasks} tasks are killed."),
    };
    let mut effects = vec![
        end,
        "This cannot be undone: its id can never be used again.".to_string(),
    ];
    let kept = framework.api.map(|api| match api {
        Api::Marathon => "Its apps and volumes are kept. It restarts them under a new id.",
        Api::Chronos => "Its jobs and its queue are kept. Waiting work starts under a new id.",
    });
    effects.extend(kept.map(String::from));
    Preview {
        title: format!("Tear down {}?", short(name)),
        button: "Tear down".to_string(),
        effects,
        ends: tasks,
        typed: typed(name, &framework.id),
        page: link::to(&["frameworks"]),
        ..Preview::default()
    }
}

fn forget_scheduler(name: &str, cluster: &Cluster) -> Result<Preview, String> {
    if !cluster.schedulers.iter().any(|stored| stored == name) {
        let stored: Vec<&str> = cluster.schedulers.iter().map(|name| short(name)).collect();
        let name = short(name);
        let stored = stored.join(", ");
        return Err(format!(
            "There is no scheduler {name}. The masters store: [{stored}]."
        ));
    }
    Ok(Preview {
        title: format!("Forget scheduler {}?", short(name)),
        button: "Forget".to_string(),
        effects: vec![
            "All its apps or jobs are deleted, with their versions and history.".to_string(),
            "This cannot be undone.".to_string(),
        ],
        typed: typed(name, "forget"),
        page: link::to(&["frameworks"]),
        ..Preview::default()
    })
}

fn of_role(act: &Act, role: &str, cluster: &Cluster) -> Preview {
    let mut effects = Vec::new();
    let what = if let Act::Quota {
        guarantee, limit, ..
    } = act
    {
        let has = cluster
            .roles()
            .get(role)
            .map(|role| role.consumed)
            .unwrap_or_default();
        effects.push(format!(
            "It currently uses {} and {}.",
            of_cpus(has.cpus),
            unbroken(&mib(has.mem))
        ));
        if !guarantee.is_zero() {
            effects.push(
                "Its guaranteed resources are kept free for it, and not offered to \
                         others."
                    .into(),
            );
        }
        if limit
            .cpus
            .is_some_and(|most| most * 1000.0 < has.cpus as f64)
        {
            effects.push(
                "It already uses more than that. Its tasks keep running, but no new ones \
                     start."
                    .into(),
            );
        }
        "quota"
    } else {
        effects.push("A role with twice the weight receives twice the share.".to_string());
        "weight"
    };
    Preview {
        title: format!("Set the {what} of role {}?", short(role)),
        button: "Set".to_string(),
        effects,
        page: link::role(role),
        ..Preview::default()
    }
}

/// Finds the agents that run on these machines, matching by IP address or host name.
fn agents_on<'a>(machines: &[MachineName], cluster: &'a Cluster) -> Vec<&'a Agent> {
    let is_on = |agent: &&Agent| {
        let ip = agent.address.rsplit_once(':').map_or("", |(ip, _)| ip);
        let mut machines = machines.iter();
        machines.any(|machine| *machine.hostname == *agent.hostname || machine.ip == ip)
    };
    cluster.agents().values().filter(is_on).collect()
}

fn maintenance(act: &Act, cluster: &Cluster) -> Preview {
    let hosts = |machines: &[MachineName]| {
        let hosts: Vec<&str> = machines.iter().map(|machine| &*machine.hostname).collect();
        named(&hosts, "machines")
    };
    let (title, button, effect) = match act {
        Act::Down { machines } => (
            format!("Take down {}?", hosts(machines)),
            "Take down",
            "The master removes the agents there until you bring the machines up again.",
        ),
        Act::Up { machines } => (
            format!("Bring up {}?", hosts(machines)),
            "Bring up",
            "Agents there can register again.",
        ),
        _ => (
            "Change the maintenance schedule?".to_string(),
            "Schedule",
            "Frameworks are asked to leave these machines in time.",
        ),
    };
    let mut effects = vec![effect.to_string()];
    if let Act::Schedule { windows } = act {
        for window in windows {
            effects.push(format!("{}: {}", window.from, hosts(&window.machines)));
        }
    }
    let page = link::to(&["maintenance"]);
    let mut ends = 0;
    if let Act::Down { machines } = act {
        let (tasks, of, _) = load(&agents_on(machines, cluster), cluster);
        ends = tasks;
        let text = match tasks {
            0 => "No task runs there.".to_string(),
            1 => format!("1 task is stopped: {of}."),
            tasks => format!("{tasks} tasks are stopped: {of}."),
        };
        effects.insert(0, text);
        effects.extend(bound(&agents_on(machines, cluster), cluster, |_| true));
    }
    Preview {
        ends,
        title,
        button: button.to_string(),
        effects,
        page,
        ..Preview::default()
    }
}

/// The maximum number of names listed in one sentence.
const NAMED: usize = 10;
