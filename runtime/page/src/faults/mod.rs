//! The conditions that need an operator. The overview, `tepui status`, `tepui check`, the metrics
//! and the alert rules all read this one table, so they cannot disagree.

mod conditions;

use crate::model::Cluster;
use crate::time::Moment;
use serde::{Deserialize, Serialize};

/// How urgent a fault is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Work suffers, or will after one more failure.
    Critical,
    Warning,
}

/// A condition that may hold.
#[derive(Clone, Copy)]
pub struct Condition {
    /// The same in JSON, metrics and alert rules.
    pub id: &'static str,
    pub severity: Severity,
    /// What is wrong if the condition holds.
    pub meaning: &'static str,
    find: fn(&Cluster, Moment, &mut Finder),
}

/// A condition that holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fault {
    /// The condition's id.
    pub id: String,
    pub severity: Severity,
    /// How many things are affected.
    pub count: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Moment>,
    /// One sentence for people, without the time.
    pub text: String,
    /// The page that shows what is affected.
    pub page: String,
    /// The same as arguments for `tepui`.
    pub command: Vec<String>,
}

/// Collects the faults of one condition.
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
            id: self.condition.id.to_string(),
            severity: self.condition.severity,
            count,
            since,
            // A name with a line break must not cut the sentence short.
            text: text.into().replace(['\n', '\r'], " "),
            page: at.0,
            command: at.1.iter().map(ToString::to_string).collect(),
        });
    }
}

/// The table, worst first.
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

#[cfg(test)]
mod tests;
