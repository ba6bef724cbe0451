//! Submissions and their members, from the queue of `tepui cron`.

use super::protocol::Question;
use super::report::report;
use super::settings::{Setting, of_job};
use super::{Connection, Rows, Scheduler, Stop, Wanted, counted};
use crate::answer::Refusal;
use crate::text::{ended, separated};
use crate::time::{Moment, span};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// The states of submissions that have not finished, as a filter.
pub const UNFINISHED: &str = "waiting,running";

/// The variable that carries a script to the task.
pub const SCRIPT: &str = "TEPUI_SCRIPT";

/// Writes the script into the sandbox and runs it, so that its `#!` line applies. The script's
/// arguments follow.
pub const RUN_SCRIPT: &str = concat!(
    r#"s="$MESOS_SANDBOX/script" && printf %s "$TEPUI_SCRIPT" >"$s" && "#,
    r#"unset TEPUI_SCRIPT && chmod +x "$s" && exec "$s""#
);

/// The maximum number of members in a detail view, and of users in a list.
const LISTED_MAX: usize = 100;

/// The maximum number of hosts that are named for one member.
const HOSTS_MAX: usize = 16;

/// A submission, or one member of it: `12` or `12.3`. A leading `q` is allowed, which tells it from
/// a task with such an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    pub id: u64,
    pub index: Option<u32>,
}

impl Address {
    #[must_use]
    pub fn parse(text: &str) -> Option<Address> {
        let text = text.trim_prefix('q');
        let (id, index) = match text.split_once('.') {
            Some((id, index)) => (id, Some(index.parse().ok()?)),
            None => (text, None),
        };
        let id = id.parse().ok()?;
        Some(Address { id, index })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.index {
            Some(index) => write!(f, "{}.{index}", self.id),
            None => write!(f, "{}", self.id),
        }
    }
}

report! {
    /// How many members of a submission are in each state.
    #[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Counts {
        pub waiting: u32 => "waiting",
        pub running: u32 => "running",
        pub succeeded: u32 => "succeeded",
        pub failed: u32 => "failed",
        pub cancelled: u32 => "cancelled",
    }
}

impl Counts {
    #[must_use]
    pub fn unfinished(self) -> u64 {
        u64::from(self.waiting) + u64::from(self.running)
    }

    /// The members that a retry would run again.
    #[must_use]
    pub fn unsuccessful(self) -> u64 {
        u64::from(self.failed) + u64::from(self.cancelled)
    }

    /// Lists the counts that are not zero, as in `90 succeeded, 8 running`.
    #[must_use]
    pub fn text(self) -> String {
        let all = [
            (self.succeeded, "succeeded"),
            (self.failed, "failed"),
            (self.cancelled, "cancelled"),
            (self.running, "running"),
            (self.waiting, "waiting"),
        ];
        let given = all.into_iter().filter(|(count, _)| *count > 0);
        let parts = given.map(|(count, word)| format!("{} {word}", separated(&count.to_string())));
        parts.collect::<Vec<_>>().join(", ")
    }
}

report! {
    /// A submission in a list.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Submission {
        pub id: u64 => "id",
        pub name: String => "name",
        pub submitter: String => "submitter",
        /// `waiting`, `running`, `succeeded`, `failed` or `cancelled`.
        pub status: String => "status",
        pub is_array: bool => "isArray",
        /// On how many hosts each member runs.
        pub hosts: u32 => "hosts",
        pub counts: Counts => "counts",
        pub submitted: Moment => "submitted",
        pub started: Option<Moment> => "started",
        pub finished: Option<Moment> => "finished",
        /// Its place among the submissions that could start now, from 1.
        pub position: Option<usize> => "position",
        /// Why its waiting members do not start.
        pub why: Option<String> => "why",
        pub expected_start: Option<Moment> => "expectedStart",
        pub never_fits: bool => "neverFits",
        /// Whether its waiting members need a release, after a restore of the masters.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub held: bool => "held" if set,
        /// The names of the secrets that its members receive.
        pub secrets: Vec<String> => "secrets",
    }
}

impl Submission {
    /// The counts of an array, or the size of a gang. Empty for a single task.
    #[must_use]
    pub fn members(&self) -> String {
        match self.hosts {
            _ if self.is_array => self.counts.text(),
            0 | 1 => String::new(),
            hosts => counted(hosts, "host"),
        }
    }

    /// Why it waits, as a sentence, and when it should start. `None` if no member waits.
    #[must_use]
    pub fn obstacle(&self, now: Moment) -> Option<String> {
        let mut letters = self.why.as_deref()?.chars();
        let first = letters.next()?.to_uppercase();
        let mut text = ended(&format!("{first}{}", letters.as_str()));
        if let Some(start) = self.expected_start {
            let whose = if self.is_array {
                " of the next member"
            } else {
                ""
            };
            text += &format!(" Expected start{whose}: {} UTC.", start.near(now));
        } else if let Some(position @ 2..) = self.position {
            text += &format!(" Position in the queue: {position}.");
        }
        Some(text)
    }
}

report! {
    /// One member, with its latest attempt.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Member {
        pub index: u32 => "index",
        pub status: String => "status",
        pub attempts: u32 => "attempts",
        /// The task that runs the command.
        pub task_id: Option<String> => "taskId",
        pub hostnames: Vec<String> => "hostnames",
        pub started: Option<Moment> => "started",
        pub ended: Option<Moment> => "ended",
        /// How the attempt ended, such as `timed out` or `preempted`.
        pub ending: Option<String> => "ending",
        pub exit: Option<i32> => "exit",
        pub message: Option<String> => "message",
        /// Whether it fills a gap, and may be stopped for the first submission.
        pub evictable: bool => "evictable",
    }
}

impl Member {
    /// Explains the status. Empty for a member whose first attempt runs or has succeeded.
    #[must_use]
    pub fn note(&self) -> String {
        let mut notes = Vec::new();
        let ending = self.ending.as_deref().unwrap_or("succeeded");
        if ending != "succeeded" {
            // The lines after the first are details, such as a cgroup's memory statistics.
            let message = self.message.as_deref().unwrap_or_default();
            let message = message.lines().next().unwrap_or_default();
            if ending != self.status && !message.to_lowercase().contains(ending) {
                notes.push(ending.to_string());
            }
            match (message, self.exit) {
                ("", Some(exit)) => notes.push(format!("exit status {exit}")),
                ("", None) => {}
                (message, _) => notes.push(message.to_string()),
            }
        }
        if self.evictable {
            notes.push("fills a gap, and may be evicted".to_string());
        }
        if self.attempts > 1 {
            notes.push(format!("{} attempts", self.attempts));
        }
        notes.join("; ")
    }

    /// How long the attempt took. Empty if it has not ended, or its times are not kept.
    #[must_use]
    pub fn took(&self) -> String {
        match (self.started, self.ended) {
            (Some(started), Some(ended)) => span(ended.since(started)),
            _ => String::new(),
        }
    }
}

report! {
    /// Everything about one submission.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct SubmissionDetail {
        pub scheduler: Scheduler,
        #[serde(flatten)]
        pub row: Submission = inline,
        /// All members of a small array. Of a large one, some that failed and some that run.
        pub members: Vec<Member> => "members",
        /// The indices of the `failed` and of the `cancelled` members, as in `3,7-9`.
        pub indices: BTreeMap<String, String> => "indices",
        #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
        pub definition: Value => "definition",
    }
}

impl SubmissionDetail {
    /// Summarizes what was submitted.
    #[must_use]
    pub fn settings(&self) -> Vec<Setting> {
        let definition = &self.definition;
        let mut settings = of_job(definition);
        if let Some(("command", line)) = settings.first_mut()
            && let Some(arguments) = line.strip_prefix(RUN_SCRIPT)
        {
            *line = format!("(a script){arguments}");
        }
        let arguments = definition["arguments"].as_array().into_iter().flatten();
        let arguments = Vec::from_iter(arguments.filter_map(Value::as_str).skip(1));
        if !arguments.is_empty() {
            settings.insert(settings.len().min(1), ("arguments", arguments.join(" ")));
        }
        if let Some(gpus @ 1..) = definition["gpus"].as_u64() {
            settings.push(("GPUs", gpus.to_string()));
        }
        if self.row.hosts > 1 {
            settings.push(("hosts", self.row.hosts.to_string()));
        }
        if let Some(array) = definition["array"].as_str() {
            settings.push(("array", array.to_string()));
        }
        if let Some(most) = definition["runningMax"].as_u64() {
            settings.push(("at once", format!("at most {most}")));
        }
        if let Some(seconds) = definition["maxCompletionTime"].as_f64() {
            settings.push(("time limit", exact_span(seconds)));
        }
        if definition["revocable"] == true {
            settings.push(("borrows", "idle resources".to_string()));
        }
        settings
    }

    /// The indices of the members that failed. Empty unless this is an array.
    #[must_use]
    pub fn failed(&self) -> &str {
        match self.indices.get("failed") {
            Some(indices) if self.row.is_array => indices,
            _ => "",
        }
    }
}

/// Formats a duration in the largest unit that needs no rounding.
fn exact_span(seconds: f64) -> String {
    let units = [(3600.0, "h"), (60.0, "min")];
    match units.into_iter().find(|(unit, _)| seconds % unit == 0.0) {
        Some((unit, name)) => format!("{} {name}", seconds / unit),
        None => format!("{seconds} s"),
    }
}

report! {
    /// What one user has used. The user with the least usage goes first.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "QueueUser"))]
    #[serde(default)]
    pub struct User {
        pub name: String => "name",
        /// The past usage, which decays.
        pub cpu_seconds: f64 => "cpuSeconds" as float,
        pub running_cpus: f64 => "runningCpus" as float,
        /// How many unfinished submissions the user has.
        pub submissions: usize => "submissions",
    }
}

impl User {
    #[must_use]
    pub fn cpu_hours(&self) -> String {
        separated(&format!("{:.2}", self.cpu_seconds / 3600.0))
    }
}

/// One page of the queue: unfinished submissions, then finished ones, each with the newest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Queue {
    #[serde(flatten)]
    pub rows: Rows<Submission>,
    #[serde(default)]
    pub users: Vec<User>,
}

report! {
    /// One page of submissions, and the users of the queue.
    #[derive(Debug, Default, Serialize, Deserialize)]
    pub struct Listed {
        pub total: usize => "total",
        pub counts: BTreeMap<String, u32> => "counts",
        pub submissions: Vec<Submission> => "submissions",
        pub users: Vec<User> => "users",
    }
}

/// Asks for one page of submissions. Empty strings select all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListSubmissions {
    /// A part of the name.
    pub name: String,
    /// The wanted states, separated by commas.
    pub status: String,
    pub submitter: String,
    pub offset: usize,
    pub limit: usize,
}

impl Question for ListSubmissions {
    const NAME: &'static str = "submissions";
    type Answer = Listed;
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ShowSubmission {
    pub id: u64,
    /// The index of the first member. Without it, a large array lists members that failed or run.
    pub from: Option<u32>,
    /// The maximum number of members.
    pub limit: usize,
    /// Whether to omit what takes long to compute: the position and the indices.
    pub is_brief: bool,
}

impl Question for ShowSubmission {
    const NAME: &'static str = "submission";
    type Answer = SubmissionDetail;
}

const SEE_QUEUE: &str = "See the queue.";

/// The message for a submission that does not exist.
#[must_use]
pub fn unknown(name: &str) -> String {
    format!("There is no submission {name}. {SEE_QUEUE}")
}

pub(crate) fn list(
    to: &mut Connection<'_>,
    wanted: &Wanted<'_>,
    submitter: &str,
) -> Result<Queue, Stop> {
    let mut listed = to.query(&ListSubmissions {
        name: wanted.name.to_string(),
        status: wanted.status.to_string(),
        submitter: submitter.to_string(),
        offset: wanted.offset,
        limit: wanted.limit,
    })?;
    listed.users.truncate(LISTED_MAX);
    let rows = Rows {
        counts: listed.counts,
        ..wanted.rows(to.scheduler(), listed.submissions, listed.total)
    };
    let users = listed.users;
    Ok(Queue { rows, users })
}

/// Fetches a submission. If `name` is that of a member, no other member is listed. A brief view
/// lacks what takes long to compute: the position, the indices, and the members of an array.
pub(crate) fn one(
    to: &mut Connection<'_>,
    name: &str,
    is_brief: bool,
) -> Result<SubmissionDetail, Stop> {
    let unknown = || {
        let text = format!("There is no submission {name}.");
        Refusal::NotFound(text, SEE_QUEUE.to_string())
    };
    let address = Address::parse(name).ok_or_else(unknown)?;
    let is_short = is_brief || address.index.is_some();
    let question = ShowSubmission {
        id: address.id,
        from: address.index,
        limit: if is_short { 1 } else { LISTED_MAX },
        is_brief,
    };
    let mut view = match to.query(&question) {
        Err(Stop::Refused(Refusal::NotFound(..))) => return Err(unknown().into()),
        answer => answer?,
    };
    view.scheduler = to.scheduler().clone();
    view.members.truncate(LISTED_MAX);
    for member in &mut view.members {
        member.hostnames.truncate(HOSTS_MAX);
    }
    if let Some(index) = address.index
        && view.members.iter().all(|member| member.index != index)
    {
        let text = format!("Submission {} has no member {index}.", address.id);
        return Err(Refusal::NotFound(text, String::new()).into());
    }
    Ok(view)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_one_line_and_names_the_ending_once() {
        let note = |ending: &str, message: &str| {
            let member = Member {
                ending: Some(ending.into()),
                message: Some(message.into()),
                ..Member::default()
            };
            member.note()
        };
        assert_eq!(note("preempted", "Preempted for it"), "Preempted for it");
        assert_eq!(note("timed out", "Killed\nrss 0"), "timed out; Killed");
    }
}
