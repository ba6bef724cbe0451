//! Summarises what happened to the apps in the recording of a real cluster.

use crate::Series;
use std::collections::{BTreeMap, BTreeSet};

/// Two failures of the same app, or two host losses, are merged into one row if they are at most
/// this far apart.
const SAME_ROW_WITHIN: u64 = 60_000_000_000;
const ROWS_MAX: usize = 200;
/// The maximum number of hosts that one row of the overview lists by name.
const HOSTS_SHOWN: usize = 3;

/// An event that is important enough for the overview of a recording.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Happening {
    /// A deployment starts. An example of `name` is `The deployment of /shop`.
    DeploymentBegan { name: String },
    /// A deployment has succeeded.
    DeploymentDone { name: String },
    /// A user has cancelled, replaced or rolled back a deployment.
    DeploymentCancelled { name: String, why: String },
    /// A deployment has made no progress, and may be rolled back automatically.
    DeploymentFailed {
        name: String,
        why: String,
        is_rolled_back: bool,
    },
    /// A task has failed. Both a master and a scheduler may report the same failure, but only the
    /// scheduler's report has a `message`.
    TaskFailed {
        task: String,
        app: String,
        host: String,
        message: String,
    },
    /// A run of a job has failed or was missed.
    RunFailed { job: String, outcome: String },
    /// The masters have marked a host as unreachable.
    HostLost { host: String },
    /// An unreachable host has registered again.
    HostReturned { host: String },
    /// A node has become the leader of a group, such as `the masters`.
    NewLeader { node: String, of: String },
}

/// One line of an overview.
#[derive(Clone, Debug)]
pub struct Row {
    /// When the first event of the row happened.
    pub at: u64,
    /// The time `at`, formatted in UTC.
    pub utc: String,
    /// A description of the events that this row summarizes.
    pub text: String,
    /// Whether this row reports something that went wrong.
    pub is_trouble: bool,
}

/// The summary at the top of a recording's HTML report.
#[derive(Clone, Debug, Default)]
pub struct Overview {
    /// A one-sentence summary of all rows.
    pub headline: String,
    /// Which information is missing from the recording, and why.
    pub missing: Vec<String>,
    /// The rows, in chronological order.
    pub rows: Vec<Row>,
    /// How many rows were left out, because there were too many.
    pub dropped: usize,
}

type Timed = (u64, Happening);

/// Sorts by time, and keeps one report per failed task, preferring a report with a message.
pub fn put_in_order(all: &mut Vec<Timed>) {
    all.sort_by_key(|(at, what)| {
        let is_bare = matches!(what, Happening::TaskFailed { message, .. } if message.is_empty());
        (is_bare, *at)
    });
    let mut tasks = BTreeSet::new();
    all.retain(|(_, what)| match what {
        Happening::TaskFailed { task, .. } => tasks.insert(task.clone()),
        _ => true,
    });
    all.sort_by_key(|(at, _)| *at);
}

/// The number of tasks that have failed since `from`. `all` must be in order.
#[must_use]
pub fn failed_tasks(all: &[Timed], from: u64) -> Series {
    let failures = all
        .iter()
        .filter(|(_, what)| matches!(what, Happening::TaskFailed { .. }));
    let mut points = vec![(from, 0)];
    points.extend(failures.map(|(at, _)| *at).zip(1..));
    Series {
        name: "failed tasks, in total".into(),
        points,
        ..Series::default()
    }
}

impl Happening {
    /// The key for grouping. Events with the same key can share a row.
    fn key(&self) -> Option<(&'static str, &str)> {
        match self {
            Happening::TaskFailed { app, .. } => Some(("tasks", app)),
            Happening::RunFailed { job, .. } => Some(("runs", job)),
            Happening::HostLost { .. } => Some(("lost", "")),
            Happening::HostReturned { .. } => Some(("returned", "")),
            _ => None,
        }
    }

    fn host(&self) -> Option<&str> {
        match self {
            Happening::TaskFailed { host, .. }
            | Happening::HostLost { host }
            | Happening::HostReturned { host } => Some(host),
            _ => None,
        }
    }

    /// The position of this kind of event in the headline, and its singular and plural name.
    fn counted_as(&self) -> Option<(u8, &'static str, &'static str)> {
        Some(match self {
            Happening::DeploymentFailed {
                is_rolled_back: true,
                ..
            } => (0, "deployment rolled back", "deployments rolled back"),
            Happening::DeploymentFailed { .. } => (1, "failed deployment", "failed deployments"),
            Happening::TaskFailed { .. } => (2, "failed task", "failed tasks"),
            Happening::RunFailed { .. } => (3, "failed or missed run", "failed or missed runs"),
            Happening::HostLost { .. } => (4, "lost host", "lost hosts"),
            Happening::NewLeader { .. } => (5, "election", "elections"),
            Happening::DeploymentCancelled { .. } => {
                (6, "cancelled deployment", "cancelled deployments")
            }
            Happening::DeploymentDone { .. } => (7, "finished deployment", "finished deployments"),
            Happening::DeploymentBegan { .. } | Happening::HostReturned { .. } => return None,
        })
    }

    fn is_trouble(&self) -> bool {
        matches!(
            self,
            Happening::DeploymentFailed { .. }
                | Happening::TaskFailed { .. }
                | Happening::RunFailed { .. }
                | Happening::HostLost { .. }
        )
    }
}

fn groups(all: &[Timed]) -> Vec<Vec<&Timed>> {
    let mut groups: Vec<Vec<&Timed>> = Vec::new();
    // For each key: the index of its last group, and the time of the last event in that group.
    let mut latest = BTreeMap::new();
    for one in all {
        let at = one.0;
        let key = one.1.key();
        let index = match key.and_then(|key| latest.get(&key)) {
            Some((index, last)) if at - last <= SAME_ROW_WITHIN => *index,
            _ => {
                groups.push(Vec::new());
                groups.len() - 1
            }
        };
        groups[index].push(one);
        latest.extend(key.map(|key| (key, (index, at))));
    }
    groups
}

fn hosts(group: &[&Timed]) -> String {
    let hosts = BTreeSet::from_iter(group.iter().filter_map(|(_, what)| what.host()));
    let named = Vec::from_iter(hosts.iter().copied().take(HOSTS_SHOWN)).join(", ");
    match hosts.len().saturating_sub(HOSTS_SHOWN) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

fn describe(group: &[&Timed], utc: &dyn Fn(u64) -> String) -> String {
    let (end, last) = group[group.len() - 1];
    let count = group.len();
    let hosts = hosts(group);
    let end = utc(*end);
    match last {
        Happening::DeploymentBegan { name } => format!("{name} begins."),
        Happening::DeploymentDone { name } => format!("{name} is done."),
        Happening::DeploymentCancelled { name, why } => format!("{name} ends early. {why}"),
        Happening::DeploymentFailed {
            name,
            why,
            is_rolled_back,
        } => match is_rolled_back {
            true => format!("{name} fails, and is rolled back automatically. {why}"),
            false => format!("{name} fails. {why}"),
        },
        Happening::TaskFailed { app, message, .. } => {
            let what = match count {
                1 => format!("A task of {app} fails on {hosts}"),
                _ => format!("{count} tasks of {app} fail on {hosts}, the last at {end}"),
            };
            match message.is_empty() {
                true => format!("{what}."),
                false => format!("{what}: {message}"),
            }
        }
        Happening::RunFailed { job, outcome } => match count {
            1 => format!("A run of {job} has the result: {outcome}"),
            _ => format!("{count} runs of {job} do not succeed, the last at {end}: {outcome}"),
        },
        Happening::HostLost { .. } => match count {
            1 => format!("The masters lose the host {hosts}."),
            _ => format!("The masters lose {count} hosts, the last at {end}: {hosts}."),
        },
        Happening::HostReturned { .. } => format!("Registered again: {hosts}."),
        Happening::NewLeader { node, of } => format!("{node} becomes the leader of {of}."),
    }
}

fn headline(all: &[Timed], is_complete: bool) -> String {
    let mut counts = BTreeMap::new();
    for kind in all.iter().filter_map(|(_, what)| what.counted_as()) {
        *counts.entry(kind).or_insert(0_usize) += 1;
    }
    let parts = counts
        .into_iter()
        .map(|((_, one, many), count)| match count {
            1 => format!("1 {one}"),
            _ => format!("{count} {many}"),
        });
    let list = Vec::from_iter(parts).join(", ");
    match (list.is_empty(), is_complete) {
        (false, true) => format!("{list}."),
        (false, false) => format!("As far as this page can tell: {list}."),
        (true, true) => "No deployment ended, no task failed, and no host was lost.".into(),
        (true, false) => "This page cannot tell all that happened to the apps.".into(),
    }
}

impl Overview {
    /// Builds the overview. `all` must be sorted; see [`put_in_order`].
    #[must_use]
    pub fn new(all: &[Timed], missing: Vec<String>, utc: &dyn Fn(u64) -> String) -> Overview {
        let mut groups = groups(all);
        let dropped = groups.len().saturating_sub(ROWS_MAX);
        let mut excess = dropped;
        // Drop the oldest routine rows first, and then the oldest problems.
        groups.retain(|group| {
            if excess == 0 || group[0].1.is_trouble() {
                return true;
            }
            excess -= 1;
            false
        });
        groups.drain(..excess);
        let row = |group: &Vec<&Timed>| Row {
            at: group[0].0,
            utc: utc(group[0].0),
            text: describe(group, utc),
            is_trouble: group[0].1.is_trouble(),
        };
        Overview {
            headline: headline(all, missing.is_empty()),
            missing,
            rows: groups.iter().map(row).collect(),
            dropped,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Filter, Story};

    const SECOND: u64 = 1_000_000_000;

    fn failure(task: &str, host: &str, message: &str) -> Happening {
        Happening::TaskFailed {
            task: task.into(),
            app: "/web".into(),
            host: host.into(),
            message: message.into(),
        }
    }

    fn overview(mut all: Vec<Timed>, missing: &[&str]) -> Overview {
        all.iter_mut().for_each(|(at, _)| *at *= SECOND);
        put_in_order(&mut all);
        let missing = missing.iter().map(ToString::to_string).collect();
        Overview::new(&all, missing, &|at| format!("T{}Z", at / SECOND))
    }

    #[test]
    fn a_page_begins_with_a_bad_deployment() {
        let name = || String::from("The deployment of /web");
        let failed = Happening::DeploymentFailed {
            name: name(),
            why: "No task <became> ready.".into(),
            is_rolled_back: true,
        };
        let all = vec![
            (11, failure("web.1", "a", "")),
            (500, failure("web.3", "a", "")),
            (55, Happening::HostLost { host: "c".into() }),
            (10, Happening::DeploymentBegan { name: name() }),
            (12, failure("web.1", "a", "exit 7")),
            (20, failure("web.2", "b", "exit 7")),
            (22, failed),
        ];
        let story = Story {
            answer: "Identical.".into(),
            notes: vec!["9 inputs".into()],
            overview: Some(overview(all, &[])),
            ..Story::default()
        };
        let page = story.html(&Filter::default());
        let mut rest = page.as_str();
        for part in [
            "1 deployment rolled back, 3 failed tasks, 1 lost host.",
            "T10Z",
            "The deployment of /web begins.",
            "2 tasks of /web fail on a, b, the last at T20Z: exit 7",
            "rolled back automatically. No task &lt;became&gt; ready.",
            "The masters lose the host c.",
            "A task of /web fails on a.",
            "<svg",
            "Identical.",
            "9 inputs",
        ] {
            rest = rest
                .split_once(part)
                .unwrap_or_else(|| panic!("{part}: {page}"))
                .1;
        }
    }

    #[test]
    fn an_incomplete_recording_does_not_claim_that_all_was_well() {
        assert!(
            overview(Vec::new(), &[])
                .headline
                .starts_with("No deployment")
        );
        let story = Story {
            overview: Some(overview(Vec::new(), &["No scheduler was recorded."])),
            ..Story::default()
        };
        let page = story.html(&Filter::default());
        assert!(page.contains("cannot tell") && page.contains("No scheduler was recorded."));
    }

    #[test]
    fn routine_does_not_displace_trouble() {
        let done = |at| (at, Happening::DeploymentDone { name: "A".into() });
        let mut all = Vec::from_iter((1..=ROWS_MAX as u64).map(done));
        all.push((0, failure("web.1", "a", "")));
        let overview = overview(all, &[]);
        assert_eq!((overview.rows.len(), overview.dropped), (ROWS_MAX, 1));
        assert!(overview.rows[0].is_trouble);
    }
}
