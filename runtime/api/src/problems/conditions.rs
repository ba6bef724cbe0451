//! The conditions that need an operator, each with a function that detects it.

use super::{Condition, Finder, Severity, authority, duplicates, sharing};
use crate::link;
use crate::model::{
    Agent, AgentState, Amounts, Cluster, Framework, FrameworkState, WaitReason, app_of, job_of,
    submission_of,
};
use crate::query::start;
use crate::schedulers::{Api, absent_schedulers, are_overdue};
use crate::text::{command, counted, separated, shortened};
use crate::time::{MINUTE, Moment, span};

/// The replica lag, in log positions, at which a master would be slow to take over.
const POSITIONS_MAX: u64 = 10_000;

/// The number of failures within ten minutes at which an app is reported.
const FAILURES_MIN: usize = 3;

/// The maximum number of problems listed individually for one condition.
pub(super) const LISTED: usize = 5;

/// The maximum length of a task's message in a problem.
const MESSAGE_BYTES_MAX: usize = 200;

const FSYNC_MAX_MS: f64 = 100.0;
const DISK_MAX: f64 = 0.9;

pub(super) const ALL: &[Condition] = &[
    Condition {
        id: super::NO_LEADER,
        severity: Severity::Critical,
        meaning: "There is no leader: nothing can be started or changed.",
        find: no_leader,
    },
    Condition {
        id: "no_spare_master",
        severity: Severity::Critical,
        meaning: "If one more master fails, no leader can be elected.",
        find: no_spare_master,
    },
    Condition {
        id: "replica_behind",
        severity: Severity::Warning,
        meaning: "A master is lagging behind the replicated log.",
        find: replica_behind,
    },
    Condition {
        id: "agents_away",
        severity: Severity::Critical,
        meaning: "Agents are unreachable, disconnected, or have not returned after an election.",
        find: agents_away,
    },
    Condition {
        id: "duplicate_host",
        severity: Severity::Critical,
        meaning: "Two hosts have the same identity, for example because one is a clone of the \
                 other.",
        find: duplicates::find,
    },
    Condition {
        id: "no_agent_in_use",
        severity: Severity::Critical,
        meaning: "No task can start: the agents are drained, deactivated, down or unlisted.",
        find: no_agent_in_use,
    },
    Condition {
        id: "framework_away",
        severity: Severity::Critical,
        meaning: "A scheduler is disconnected. Unless it reconnects, its tasks are killed.",
        find: framework_away,
    },
    Condition {
        id: super::APP_FAILS,
        severity: Severity::Critical,
        meaning: "An app failed at least 3 times within 10 minutes.",
        find: app_fails,
    },
    Condition {
        id: "ca_expired",
        severity: Severity::Critical,
        meaning: "The cluster's CA has expired, so other programs reject the cluster's APIs.",
        find: authority::expired,
    },
    Condition {
        id: "ca_expires",
        severity: Severity::Warning,
        meaning: "The cluster's CA expires within 30 days.",
        find: authority::expires,
    },
    Condition {
        id: "below_guarantee",
        severity: Severity::Warning,
        meaning: "A role has less than its quota guarantees, and its frameworks ask for more.",
        find: below_guarantee,
    },
    Condition {
        id: "drain_late",
        severity: Severity::Warning,
        meaning: "An agent is still draining after its deadline.",
        find: drain_late,
    },
    Condition {
        id: sharing::OFFERS_HELD,
        severity: Severity::Warning,
        meaning: "A framework has held offers for over a minute, so no other framework can use \
                 them.",
        find: sharing::offers_held,
    },
    Condition {
        id: "updates_unacknowledged",
        severity: Severity::Warning,
        meaning: "Frameworks have not acknowledged status updates for over a minute.",
        find: updates_unacknowledged,
    },
    Condition {
        id: "disk",
        severity: Severity::Warning,
        meaning: "A master's disk is slow or almost full, or an agent's disk is full.",
        find: disk,
    },
];

/// Lists the host names of the first few agents. `count` is the total number of agents.
fn hosts<'a>(
    cluster: &'a Cluster,
    agents: impl Iterator<Item = &'a Agent>,
    count: usize,
) -> String {
    const NAMED: usize = 3;
    let named: Vec<&str> = agents
        .take(NAMED)
        .map(|one| start(cluster.name(&one.id), 60))
        .collect();
    match count.saturating_sub(NAMED) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

fn no_leader(cluster: &Cluster, _: Moment, found: &mut Finder) {
    if cluster.about.leader.is_none() {
        let text = format!(
            "There is no leader: {}",
            crate::view::masters(cluster).absence()
        );
        found.add(1, None, text, (link::to(&["masters"]), &["masters"]));
    }
}

fn no_spare_master(cluster: &Cluster, _: Moment, found: &mut Finder) {
    let voting = cluster.masters.iter().filter(|master| master.votes);
    let answering = voting.clone().filter(|master| master.answers).count();
    let silent = voting.clone().count() - answering;
    // A single-master cluster can never survive a master failure. That is the operator's choice, so
    // it is only a note.
    if silent > 0 && cluster.about.leader.is_some() && answering <= cluster.about.quorum as usize {
        let mut text = format!(
            "{} unresponsive: if one more fails, no leader can be elected",
            counted(silent, "master")
        );
        let away = voting.filter(|master| !master.answers);
        let names = away.filter_map(|master| cluster.master_name(master));
        let names = Vec::from_iter(names.map(|name| start(name, 60)));
        if !names.is_empty() {
            text += &format!(" ({})", names.join(", "));
        }
        found.add(silent, None, text, (link::to(&["masters"]), &["masters"]));
    }
}

fn replica_behind(cluster: &Cluster, _: Moment, found: &mut Finder) {
    let newest = cluster
        .masters
        .iter()
        .map(|master| master.position)
        .max()
        .unwrap_or(0);
    for master in cluster.masters.iter().filter(|master| master.answers) {
        let behind = newest - master.position;
        if behind > POSITIONS_MAX {
            let text = format!("Master {} is {behind} positions behind", master.id);
            found.add(1, None, text, (link::to(&["masters"]), &["masters"]));
        }
    }
}

fn agents_away(cluster: &Cluster, now: Moment, found: &mut Finder) {
    for (state, what) in [
        (AgentState::Unreachable, "unreachable"),
        (AgentState::Missing, "not back since the last election"),
        (AgentState::Disconnected, "disconnected"),
    ] {
        let count = cluster.count_agents(|other| other == state) as usize;
        if count == 0 {
            continue;
        }
        let away = cluster
            .agents()
            .values()
            .filter(|agent| agent.state == state);
        let since = away.clone().map(|agent| agent.since).min();
        let tasks: u32 = away
            .clone()
            .map(|agent| cluster.tasks().tally_of_agent(&agent.id).live())
            .sum();
        let mut text = format!("{} {what}", counted(count, "agent"));
        if tasks > 0 {
            text += &format!(", with {}", counted(tasks as usize, "task"));
            if state.is_silent() {
                text += " in an unknown state";
            }
        }
        text += &format!(": {}", hosts(cluster, away, count));
        let filter = format!("state:{}", state.names()[0]);
        let command = ["agents", "--state", state.names()[0]];
        found.add(
            count,
            since,
            text,
            (link::list("agents", &filter), &command),
        );
    }
    if let Some(wait) = cluster.agent_wait
        && now < wait.until
        && cluster.count_agents(AgentState::is_silent) > 0
    {
        let why = match wait.reason {
            WaitReason::Election => "The leader is new",
            WaitReason::ColdStart => "The masters have just started",
            WaitReason::MassFailure => "More than half of the agents are away",
        };
        let text = format!(
            "{why}: the cluster waits for agents until {} UTC ({} left) before it replaces their \
             tasks",
            wait.until.near(now),
            span(wait.until.since(now))
        );
        let page = link::list("agents", "state:away");
        // The count is 0 because these agents were already counted above.
        found.add(0, None, text, (page, &["agents", "--state", "away"]));
    }
}

fn no_agent_in_use(cluster: &Cluster, _: Moment, found: &mut Finder) {
    use AgentState::{Deactivated, Down, Drained, Draining, InUse, Unlisted};
    // Skip two cases: unreachable agents are reported by a separate condition, and a new cluster
    // has no agents yet.
    let aside =
        cluster.count_agents(|state| matches!(state, Deactivated | Down | Drained | Draining));
    let unlisted = cluster.count_agents(|state| state == Unlisted);
    if aside + unlisted > 0 && cluster.count_agents(|state| state == InUse) == 0 {
        let mut text = String::from("No task can start: ");
        for (count, why) in [
            (aside, "drained, deactivated or down"),
            (unlisted, "not on the whitelist"),
        ] {
            if count > 0 {
                text += &format!("{} {why}, ", counted(count as usize, "agent"));
            }
        }
        let at = (link::to(&["agents"]), &["agents"] as &[&str]);
        found.add((aside + unlisted) as usize, None, text + "none in use", at);
    }
}

fn framework_away(cluster: &Cluster, now: Moment, found: &mut Finder) {
    let away = cluster.frameworks().values().filter(|framework| {
        matches!(
            framework.state,
            FrameworkState::Away | FrameworkState::Recovered
        )
    });
    for framework in away.take(LISTED) {
        let name = cluster.framework_name(&framework.id);
        let tasks = cluster.tally(&framework.id).live() as usize;
        let mut text = format!("The scheduler of {name} is disconnected");
        if tasks > 0
            && let Some(end) = framework.ends_at
        {
            let left = span(end.since(now));
            text += &format!("; unless it reconnects, {} in {left}", ends(tasks));
        }
        if has_lost_its_name(cluster, framework) {
            text += &format!(
                ". If a restore of the masters has replaced it, `{}` frees its resources and \
                 volumes",
                command(["teardown", framework.id.as_ref()])
            );
        }
        let at = (
            link::framework(&framework.id),
            &["frameworks", &*framework.id] as &[&str],
        );
        found.add(1, Some(framework.since), text, at);
    }
    if are_overdue(cluster, now) {
        for scheduler in absent_schedulers(cluster).take(LISTED) {
            let at = (link::to(&["frameworks"]), &["frameworks"] as &[&str]);
            found.add(1, Some(cluster.about.elected_at), scheduler.problem(), at);
        }
    }
}

/// Whether only agents know `framework`, and one of the cluster's own schedulers has its name. That
/// happens if the masters are restored from a backup that is older than a teardown.
fn has_lost_its_name(cluster: &Cluster, framework: &Framework) -> bool {
    let has_name = |other: &Framework| {
        other.state == FrameworkState::Connected
            && other.api.is_some()
            && other.name == framework.name
    };
    framework.state == FrameworkState::Recovered && cluster.frameworks().values().any(has_name)
}

fn ends(tasks: usize) -> String {
    if tasks == 1 {
        "its task is killed".to_string()
    } else {
        format!("its {} tasks are killed", separated(&tasks.to_string()))
    }
}

fn app_fails(cluster: &Cluster, now: Moment, found: &mut Finder) {
    let failing = cluster.tasks().failures().at_least(FAILURES_MIN, now);
    for app in failing.iter().take(LISTED) {
        let message = app.newest.map_or("", |status| &status.message);
        let text = |name: &str| {
            let name = start(name, 100);
            let message = shortened(message, MESSAGE_BYTES_MAX);
            let text = format!("{name} failed {} times in 10 min: {message}", app.count);
            text.trim_end_matches([':', ' ']).to_string()
        };
        // Show the name of the app or job, which the user chose, rather than that of its tasks.
        let scheduled = cluster.framework(app.framework_id).and_then(|framework| {
            let (thing, name) = match framework.api? {
                Api::Marathon => ("App", app_of(app.task_id)?),
                // The failures may belong to several submissions, so list the tasks.
                Api::Chronos if submission_of(app.task_id).is_some() => return None,
                Api::Chronos => ("Job", job_of(app.task_id)?.to_string()),
            };
            Some((framework.api?, &framework.name, thing, name))
        });
        let shown = scheduled
            .as_ref()
            .map(|(.., thing, name)| format!("{thing} {name}"));
        let filter = format!("state:bad since:10m {}", link::term("app", app.app));
        let command = crate::view::arguments("tasks", app.app, &["--state", "failed"]);
        let at = (link::list("tasks", &filter), &command[..]);
        found.add(
            app.count,
            Some(app.first),
            text(shown.as_deref().unwrap_or(app.app)),
            at,
        );
        if let Some((api, scheduler, _, name)) = scheduled {
            let last = found.found.pop();
            found
                .found
                .extend(last.map(|last| last.about(api, scheduler, &name)));
        }
    }
}

fn below_guarantee(cluster: &Cluster, _: Moment, found: &mut Finder) {
    for role in cluster.roles().values() {
        let lacks = role.guarantee.without(&role.consumed);
        let asks = role
            .frameworks
            .iter()
            .filter_map(|id| cluster.framework(id))
            .any(|framework| {
                let is_suppressed = framework.suppressed.contains(&role.name);
                framework.state == FrameworkState::Connected && !is_suppressed
            });
        if lacks != Amounts::ZERO && asks {
            let text = format!("Role {} has less than its quota guarantees", role.name);
            let command = ["why", "--role", &*role.name];
            found.add(1, None, text, (link::role(&role.name), &command));
        }
    }
}

fn drain_late(cluster: &Cluster, now: Moment, found: &mut Finder) {
    if cluster.count_agents(|state| state == AgentState::Draining) == 0 {
        return;
    }
    let draining = cluster
        .agents()
        .values()
        .filter(|agent| agent.state == AgentState::Draining);
    let late = draining.filter(|agent| agent.drain_ends_at.is_some_and(|end| end < now));
    for agent in late.take(LISTED) {
        let tasks = cluster.tasks().tally_of_agent(&agent.id).live() as usize;
        let host = &agent.hostname;
        let text = format!(
            "{host} should be drained by now; {} left",
            counted(tasks, "task")
        );
        let command = ["agents", &*agent.id];
        found.add(
            1,
            agent.drain_ends_at,
            text,
            (link::agent(&agent.id), &command),
        );
    }
}

fn updates_unacknowledged(cluster: &Cluster, now: Moment, found: &mut Finder) {
    let before = Moment(now.0.saturating_sub(MINUTE));
    let (count, oldest) = cluster.tasks().unacknowledged(before);
    if count > 0 {
        let text = format!(
            "{} not acknowledged by frameworks",
            counted(count, "status update")
        );
        let at = (
            link::list("tasks", "acknowledged:no"),
            &["tasks"] as &[&str],
        );
        found.add(count, oldest, text, at);
    }
}

fn disk(cluster: &Cluster, _: Moment, found: &mut Finder) {
    let full = cluster.count_agents(|state| state == AgentState::DiskFull) as usize;
    if full > 0 {
        let agents = cluster
            .agents()
            .values()
            .filter(|agent| agent.state == AgentState::DiskFull);
        let text = format!(
            "{} without disk space for new tasks: {}",
            counted(full, "agent"),
            hosts(cluster, agents, full)
        );
        let page = link::list("agents", "state:disk-full");
        found.add(
            full,
            None,
            text,
            (page, &["agents", "--state", "disk-full"]),
        );
    }
    for master in &cluster.masters {
        let at = || (link::to(&["masters"]), &["masters"] as &[&str]);
        if let Some(millis) = master.fsync_p99_ms.filter(|millis| *millis > FSYNC_MAX_MS) {
            let text = format!(
                "The disk of master {} is slow: writes take {millis:.0} ms",
                master.id
            );
            found.add(1, None, text, at());
        }
        if let Some(used) = master.disk_used.filter(|used| *used > DISK_MAX) {
            let text = format!(
                "The disk of master {} is {:.0} % full",
                master.id,
                used * 100.0
            );
            found.add(1, None, text, at());
        }
    }
}
