//! The conditions that need an operator. A condition that holds is a [`Fault`], which users see as
//! a problem. The overview, `tepui status`, `tepui check`, the metrics and the alert rules all read
//! this one table, so they cannot disagree.

mod authority;
mod conditions;
mod duplicates;
pub mod notes;
pub mod operations;
pub mod scheduled;
pub mod sharing;

pub use crate::schedulers::volumes::BACKUP_PROBLEM;
pub use authority::CA_WARNING_TIME;

use crate::link;
use crate::model::{AgentState, Cluster};
use crate::schedulers::{
    Api, CERTIFICATE_PROBLEM, DATA_CONFLICT, DATA_UNAVAILABLE, NETWORK_PROBLEM, ROUTE_NOT_SERVED,
    VOLUME_FULL, VOLUME_MISSING, with_query,
};
use crate::text::shortened;
use crate::time::Moment;
use crate::view::arguments;
use serde::{Deserialize, Serialize};

/// The maximum length of a fault's text, in bytes.
const TEXT_BYTES_MAX: usize = 290;

pub const NO_LEADER: &str = "no_leader";
pub const APP_FAILS: &str = "app_fails";
pub const APP_SHORT: &str = "app_short";
pub const APP_DEPLOYMENT_FAILED: &str = "app_setback";
pub const JOB_FAILED: &str = "job_failed";

/// The id and meaning of each condition that only the schedulers can detect.
pub const SCHEDULED: [(&str, &str); 11] = [
    (
        DATA_UNAVAILABLE,
        "An app is waiting for the host that has its volume, or for you to choose among its \
         volumes.",
    ),
    (
        DATA_CONFLICT,
        "An app has an unknown volume, a lost one that has returned, or a copy on a cloned host.",
    ),
    (
        BACKUP_PROBLEM,
        "An app's last backup is too old, its backups keep failing, or no other host can store \
         them.",
    ),
    (
        VOLUME_MISSING,
        "The data of an app's volume is missing on its agent, as when a disk is not mounted.",
    ),
    (
        VOLUME_FULL,
        "An app's volume is at least 90% full, or has outgrown its size.",
    ),
    (
        APP_SHORT,
        "An app has too few ready instances, or its deployment takes over 2 minutes.",
    ),
    (
        APP_DEPLOYMENT_FAILED,
        "An app's last deployment failed, and the app has not been changed since.",
    ),
    (
        JOB_FAILED,
        "A job's last run failed or was missed, or work is held after a restore.",
    ),
    (
        NETWORK_PROBLEM,
        "A host cannot use the cluster network, or cannot reach another host on it.",
    ),
    (
        ROUTE_NOT_SERVED,
        "A load balancer does not run, or does not serve a domain or port of an app.",
    ),
    (
        CERTIFICATE_PROBLEM,
        "A certificate cannot be ordered or renewed, expires soon, or has expired.",
    ),
];

/// The id and the meaning of every condition.
pub fn meanings() -> impl Iterator<Item = (&'static str, &'static str)> {
    let own = CONDITIONS.iter().map(|one| (one.id, one.meaning));
    own.chain(SCHEDULED)
}

/// The severities that the problems of a condition can have.
#[must_use]
pub fn severities(id: &str) -> &'static [Severity] {
    let own = CONDITIONS.iter().find(|one| one.id == id);
    match (own.map(|one| one.severity), id) {
        (Some(Severity::Critical), _) | (None, DATA_UNAVAILABLE | VOLUME_MISSING) => {
            &[Severity::Critical]
        }
        (None, APP_SHORT | ROUTE_NOT_SERVED) => &[Severity::Critical, Severity::Warning],
        _ => &[Severity::Warning],
    }
}

/// The fragment appended to an app's page URL in problems about its volumes.
pub(crate) const VOLUMES_ANCHOR: &str = "#volumes";

/// Removes duplicate problems. Duplicates arise when both a master and a scheduler report the same
/// app or job, and when an app is reported both for missing instances and for the missing data that
/// causes this.
pub fn merge(faults: &mut Vec<Fault>) {
    let waiting = faults
        .iter()
        .filter(|fault| fault.id == DATA_UNAVAILABLE)
        .filter_map(|fault| fault.page.strip_suffix(VOLUMES_ANCHOR));
    let pages: Vec<String> = waiting.map(String::from).collect();
    faults.retain(|fault| fault.id != APP_SHORT || !pages.contains(&fault.page));
    let failing = faults.iter().filter(|fault| fault.id == APP_FAILS);
    let pages: Vec<String> = failing.map(|fault| fault.page.clone()).collect();
    faults.retain(|fault| fault.id == APP_FAILS || !pages.contains(&fault.page));
}

/// How urgent a fault is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Workloads are affected, or will be after one more failure.
    Critical,
    Warning,
}

/// A kind of problem that a cluster can have.
#[derive(Clone, Copy)]
pub struct Condition {
    /// The condition's id, which is the same in JSON, metrics and alert rules.
    pub id: &'static str,
    pub severity: Severity,
    /// What is wrong if the condition holds.
    pub meaning: &'static str,
    find: fn(&Cluster, Moment, &mut Finder),
}

/// A problem: a condition that currently holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Fault {
    /// The id of the condition that this problem reports.
    pub id: String,
    pub severity: Severity,
    /// How many objects, such as agents or tasks, this fault affects.
    pub count: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Moment>,
    /// A one-sentence description, which does not include the start time.
    pub text: String,
    /// The page that shows what is affected.
    pub page: String,
    /// The arguments of a `tepui` command that shows what is affected.
    pub command: Vec<String>,
}

impl Fault {
    /// Builds a warning about one object. The first word of `command`, such as `agents`, is also
    /// the name of the web UI page that the warning links to.
    #[must_use]
    pub fn warning(id: &str, text: &str, command: &[&str]) -> Fault {
        Fault {
            id: id.to_string(),
            severity: Severity::Warning,
            count: 1,
            since: None,
            // Replace newlines first, so that a name containing one cannot truncate the sentence.
            text: shortened(&text.replace(['\n', '\r'], " "), TEXT_BYTES_MAX),
            page: link::to(&command[..1]),
            command: command.iter().map(ToString::to_string).collect(),
        }
    }

    /// Identifies the one app, job or other object that the problem is about. Empty if it is about
    /// several, or about the cluster.
    #[must_use]
    pub fn subject(&self) -> &str {
        if self.command.len() < 2 || self.page.contains("?q=") {
            return "";
        }
        self.page.split('#').next().unwrap_or_default()
    }

    /// Whether this only counts the problems that are not listed, as in `3 more apps ..`.
    #[must_use]
    pub fn counts_others(&self) -> bool {
        self.subject().is_empty() && self.text.split(' ').nth(1) == Some("more")
    }

    /// Sets this fault's web UI link and suggested command so that they show the app or job `name`
    /// of the given scheduler.
    pub(crate) fn about(self, api: Api, scheduler: &str, name: &str) -> Fault {
        let other = if scheduler == api.name() {
            ""
        } else {
            scheduler
        };
        let flag = format!("--framework={other}");
        let flags = Vec::from_iter((!other.is_empty()).then_some(flag.as_str()));
        let page = link::to(&[api.things(), name.trim_start_matches('/')]);
        let command = arguments(api.things(), name, &flags);
        Fault {
            page: with_query(&page, &[("framework", other)]),
            command: command.iter().map(ToString::to_string).collect(),
            ..self
        }
    }
}

/// Collects the problems that are found while the cluster is checked for one `Condition`.
pub(crate) struct Finder {
    condition: Condition,
    found: Vec<Fault>,
}

impl Finder {
    fn add(
        &mut self,
        count: usize,
        since: Option<Moment>,
        text: impl Into<String>,
        at: (String, &[&str]),
    ) {
        self.found.push(Fault {
            severity: self.condition.severity,
            count,
            since,
            page: at.0,
            ..Fault::warning(self.condition.id, &text.into(), at.1)
        });
    }
}

/// All conditions, most severe first.
pub const CONDITIONS: &[Condition] = conditions::ALL;

/// The conditions that hold now, worst first.
#[must_use]
pub fn find(cluster: &Cluster, now: Moment) -> Vec<Fault> {
    let mut all = Vec::new();
    for condition in CONDITIONS {
        let mut finder = Finder {
            condition: *condition,
            found: Vec::new(),
        };
        (condition.find)(cluster, now, &mut finder);
        all.append(&mut finder.found);
    }
    all
}

/// The names of the hosts whose absence causes the condition `id`. Empty for other conditions.
#[must_use]
pub fn absent_hosts(cluster: &Cluster, id: &str) -> Vec<String> {
    match id {
        "agents_away" => {
            let away = cluster
                .agents()
                .values()
                .filter(|one| one.state.is_silent() || one.state == AgentState::Unreachable);
            away.map(|one| cluster.name(&one.id).to_string()).collect()
        }
        "no_spare_master" => {
            let away = cluster.masters.iter().filter(|one| !one.answers);
            away.map(|one| one.id.to_string()).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests;
