//! Jobs and their runs.

use super::protocol::Question;
use super::report::report;
use super::{Connection, HeldWork, ListedDefinition, Rows, Scheduler, Stop, Wanted};
use crate::answer::Refusal;
use crate::time::{Moment, clock_millis};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use tepui_documents::JOB_STATUS_KEYS;

/// The maximum number of runs, upcoming runs, parents and children in a job's detail view.
const LISTED_MAX: usize = 50;

/// The maximum number of attempts listed for one run. The latest attempts are kept.
const ATTEMPTS_MAX: usize = 5;

report! {
    /// A job in a list.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Job {
        pub name: String => "name",
        pub description: String => "description",
        /// Its last result: `fresh`, `success` or `failure`.
        pub status: String => "status",
        /// The job's activity: `idle`, `queued`, or a count such as `2 running`.
        pub state: String => "state",
        pub disabled: bool => "disabled",
        pub schedule: String => "schedule",
        pub zone: String => "scheduleTimeZone",
        pub parents: Vec<String> => "parents",
        /// Which results of its parent jobs start this job: `success`, `failure` or `any`.
        pub on: String => "on",
        /// The time of the next run, with the UTC offset of the job's time zone.
        pub next_run: Option<String> => "nextRun",
        pub last_run: Option<Run> => "lastRun",
        pub waiting: Vec<Waiting> => "waiting",
        pub totals: Totals => "totals",
        /// The names of the secrets that the job uses.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub secrets: Vec<String> => "secrets" if any,
        #[serde(skip)]
        pub owner: String => "owner",
    }
}

report! {
    /// What a job or one of its runs waits for.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Waiting {
        pub reason: String => "reason",
        pub text: String => "text",
    }
}

report! {
    #[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Totals {
        pub succeeded: u64 => "succeeded",
        pub failed: u64 => "failed",
        pub missed: u64 => "missed",
        pub skipped: u64 => "skipped",
    }
}

impl Job {
    /// One word for the job's current activity, or else for the result of its last run.
    #[must_use]
    pub fn word(&self) -> &'static str {
        let last = self.last_run.as_ref().map(|run| run.status.as_str());
        match (self.state.as_str(), self.status.as_str()) {
            (state, _) if state.ends_with("running") => "running",
            ("queued", _) => "queued",
            _ if self.disabled => "disabled",
            // Chronos' status does not reflect missed runs, so check the last run.
            _ if last == Some("missed") => "missed",
            _ if last == Some("skipped") => "skipped",
            (_, "success") => "succeeded",
            (_, "failure") => "failed",
            (_, "missed") => "missed",
            _ => "new",
        }
    }

    /// Describes what triggers the job.
    #[must_use]
    pub fn trigger(&self) -> String {
        match (self.schedule.is_empty(), self.parents.is_empty()) {
            (false, _) => format!("{} {}", in_words(&self.schedule), self.zone)
                .trim()
                .into(),
            (true, false) => format!("{} {}", self.after(), self.parents.join(", ")),
            (true, true) => "on request".to_string(),
        }
    }

    /// The text that precedes the names of the job's parents when its trigger is described.
    #[must_use]
    pub fn after(&self) -> &'static str {
        match self.on.as_str() {
            "failure" => "after a failure of",
            "any" => "after any result of",
            _ => "after",
        }
    }

    /// Describes the job's last run, unless it succeeded.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        let last = self
            .last_run
            .as_ref()
            .filter(|run| run.status != "succeeded")?;
        let text = format!("Last run {}: {}", last.status, last.note());
        Some(text.trim_end_matches([':', ' ']).to_string())
    }

    /// Whether a run waits for a release, after a restore of the masters.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.waiting.iter().any(|one| one.reason == "held")
    }

    /// Why an active run is blocked. Waiting for the next scheduled time does not count.
    #[must_use]
    pub fn obstacle(&self) -> Option<&str> {
        let usual = ["disabled", "usedUp", "request", "dueTime", "parents"];
        let mut all = self.waiting.iter();
        let found = all.find(|one| !usual.contains(&one.reason.as_str()));
        found.map(|one| one.text.as_str())
    }
}

/// Describes an ISO 8601 schedule in words. The start time is omitted, because Chronos sets it to
/// the time of the next run. A cron expression is returned unchanged.
fn in_words(schedule: &str) -> String {
    let parts: Vec<&str> = schedule.split('/').collect();
    let (Some(count), Some(period)) = (parts[0].strip_prefix('R'), parts.get(2)) else {
        return schedule.to_string();
    };
    let units = match period.strip_prefix("PT") {
        Some(_) => [('S', "s"), ('M', "min"), ('H', "h")],
        None => [('D', "days"), ('W', "weeks"), ('M', "months")],
    };
    let simple = units.into_iter().find_map(|(sign, unit)| {
        let number = period.trim_start_matches(['P', 'T']).strip_suffix(sign)?;
        Some(format!("{} {unit}", number.parse::<u32>().ok()?))
    });
    let period = match *period {
        "PT1H" => String::from("hour"),
        "P1D" => String::from("day"),
        "P1W" => String::from("week"),
        "P1M" => String::from("month"),
        other => simple.unwrap_or_else(|| other.to_string()),
    };
    match count {
        "" => format!("every {period}"),
        "0" => String::from("no more runs"),
        "1" => String::from("once"),
        _ => format!("every {period}, {count} more times"),
    }
}

report! {
    /// An active or finished run.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Run {
        #[cfg_attr(test, schemars(with = "Option<u64>"))]
        pub id: Value => "id",
        pub due: Moment => "due",
        /// What started the run: `schedule`, `catchUp`, `parents` or `manual`.
        pub cause: String => "cause",
        /// The phase of an active run, such as `queued`, or the outcome of a finished one, such as
        /// `failed`.
        pub status: String => "phase" if is_active => "outcome" if is_finished,
        /// Why the run was missed or skipped.
        pub why: Option<String> => "why" if is_finished,
        /// How many scheduled times in a row were missed or skipped.
        pub count: u64 => "count" if is_finished,
        pub attempts: Vec<Attempt> => "attempts" if lists_attempts,
        /// When the run finished. Like the following fields, only the scheduler has it.
        #[serde(skip)]
        pub at: Option<Moment> => "at" if some,
        #[serde(skip)]
        pub last_due: Option<Moment> => "lastDue" if some,
        #[serde(skip)]
        pub arguments: Value => "arguments" if is_active,
        #[serde(skip)]
        pub failures: u32 => "failures" if is_active,
        #[serde(skip)]
        pub preemptions: u32 => "preemptions" if is_active,
        #[serde(skip)]
        pub killed: bool => "killed" if is_active,
        #[serde(skip)]
        pub omits_attempts: bool,
    }
}

report! {
    /// One task of a run.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Attempt {
        pub task_id: String => "taskId",
        /// The attempt's number within its run, counted from 1. It is zero if the attempt was read
        /// as
        /// part of a list.
        pub number: usize,
        pub launched: Option<Moment> => "launched",
        pub hostname: String => "hostname",
        pub seconds: Option<f64> => "seconds" as float,
        pub ending: Option<String> => "ending",
        pub exit: Option<i32> => "exit",
        pub message: Option<String> => "message",
        #[serde(skip)]
        pub agent_id: String => "agentId",
        #[serde(skip)]
        pub started: Option<Moment> => "started",
        #[serde(skip)]
        pub ended: Option<Moment> => "ended",
        #[serde(skip)]
        pub elements: Value => "elements",
    }
}

impl Run {
    const fn is_active(&self) -> bool {
        self.at.is_none()
    }

    const fn is_finished(&self) -> bool {
        self.at.is_some()
    }

    const fn lists_attempts(&self) -> bool {
        !self.omits_attempts
    }

    /// Explains the run's status. Empty for a run that succeeded on the first attempt.
    #[must_use]
    pub fn note(&self) -> String {
        let last = self.attempts.last();
        let failed = last.filter(|last| last.ending.as_deref() != Some("succeeded"));
        let message = failed.and_then(|last| last.message.clone());
        let exit = || Some(format!("exit status {}", failed?.exit?));
        let attempts = last.map_or(0, |last| last.number.max(self.attempts.len()));
        // The message of a task that was killed for its time limit names only the signal.
        let is_overdue = last.is_some_and(|last| last.ending.as_deref() == Some("timedOut"))
            && !message.iter().any(|text| text.contains("time limit"));
        let notes = [
            self.why.clone(),
            is_overdue.then(|| String::from("The time limit has passed")),
            message.filter(|text| !text.is_empty()).or_else(exit),
            (self.count > 1).then(|| format!("{} scheduled times", self.count)),
            (attempts > 1).then(|| format!("{attempts} attempts")),
        ];
        notes.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }

    /// How long its last attempt took. Empty while it runs.
    #[must_use]
    pub fn took(&self) -> String {
        let seconds = self.attempts.last().and_then(|last| last.seconds);
        seconds.map(took).unwrap_or_default()
    }
}

fn took(seconds: f64) -> String {
    match seconds {
        0.0..60.0 => format!("{seconds:.1} s"),
        _ => crate::time::span((seconds * 1e3) as u64),
    }
}

report! {
    /// How long the runs that succeeded took, in seconds.
    #[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Durations {
        pub count: u64 => "count",
        pub median: f64 => "median" as float,
        pub p75: f64 => "75thPercentile" as float,
        pub p95: f64 => "95thPercentile" as float,
        pub p99: f64 => "99thPercentile" as float,
        #[serde(skip)]
        pub p98: f64 => "98thPercentile" as float,
        #[serde(skip)]
        pub mean: f64 => "mean" as float,
    }
}

impl Durations {
    /// Formats the percentiles. Empty before the first success.
    #[must_use]
    pub fn text(&self) -> String {
        let [median, p75, p95, p99] = [self.median, self.p75, self.p95, self.p99].map(took);
        match self.count {
            0 => String::new(),
            _ => format!("median {median}; percentile 75: {p75}, 95: {p95}, 99: {p99}"),
        }
    }
}

report! {
    /// Everything about one job.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct JobDetail {
        pub scheduler: Scheduler,
        #[serde(flatten)]
        pub row: Job = inline,
        pub next_runs: Vec<String> => "nextRuns",
        pub children: Vec<String> => "children",
        /// The active runs.
        pub runs: Vec<Run> => "runs",
        /// The runs that have ended, the newest first.
        pub history: Vec<Run> => "history",
        pub durations: Durations => "histogram",
        #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
        pub definition: Value => "job",
    }
}

/// Reads a time in UTC, or with an offset as in `2026-12-18T02:30:00.000+01:00`.
#[must_use]
pub fn instant(text: &str) -> Option<Moment> {
    if text.ends_with('Z') {
        return Moment::parse(text);
    }
    let (local, offset) = text.split_at(text.rfind(['+', '-'])?);
    let local = Moment::parse(local)?.0;
    let millis = clock_millis(&offset[1..])?;
    match offset.starts_with('+') {
        true => local.checked_sub(millis).map(Moment),
        false => Some(Moment(local + millis)),
    }
}

/// Asks for one page of jobs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListJobs {
    /// A part of the name.
    pub name: String,
    /// The wanted last results, separated by commas. Empty for all.
    pub status: String,
    pub offset: usize,
    pub limit: usize,
}

impl Question for ListJobs {
    const NAME: &'static str = "jobs";
    type Answer = JobPage;
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct JobPage {
    pub total: usize,
    pub counts: BTreeMap<String, u32>,
    pub held: HeldWork,
    pub jobs: Vec<Job>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShowJob {
    pub name: String,
}

impl Question for ShowJob {
    const NAME: &'static str = "job";
    type Answer = JobDetail;
}

/// Asks for one page of definitions, each with its counters and the rest of its schedule.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ListJobDefinitions {
    pub offset: usize,
    pub limit: usize,
}

impl Question for ListJobDefinitions {
    const NAME: &'static str = "job-definitions";
    type Answer = DefinitionPage;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DefinitionPage {
    pub total: usize,
    pub definitions: Vec<Value>,
}

/// A job's definition as a user would write it: with its defaults, but without empty keys.
#[must_use]
pub fn settings(job: &tepui_jobs::Job, default_user: &str) -> Value {
    let mut definition = tepui_formats::chronos::write::definition(job, default_user);
    if let Some(keys) = definition.as_object_mut() {
        let is_empty = super::editor::is_empty;
        keys.retain(|key, value| !JOB_STATUS_KEYS.contains(&&**key) && !is_empty(value));
    }
    definition
}

const SEE_JOBS: &str = "See the list of jobs, or `tepui queue` for batch work.";

/// The message for a job that does not exist.
#[must_use]
pub fn unknown(name: &str) -> String {
    format!("There is no job {name}. {SEE_JOBS}")
}

pub(crate) fn jobs(to: &mut Connection<'_>, wanted: &Wanted<'_>) -> Result<Rows<Job>, Stop> {
    let page = to.query(&ListJobs {
        name: wanted.name.to_string(),
        status: wanted.status.to_string(),
        offset: wanted.offset,
        limit: wanted.limit,
    })?;
    Ok(Rows {
        counts: page.counts,
        held: page.held,
        ..wanted.rows(to.scheduler(), page.jobs, page.total)
    })
}

/// The definitions of many jobs, for `tepui rehearse`.
pub(crate) fn definitions(
    to: &mut Connection<'_>,
    wanted: &Wanted<'_>,
) -> Result<Rows<ListedDefinition>, Stop> {
    let page = to.query(&ListJobDefinitions {
        offset: wanted.offset,
        limit: wanted.limit,
    })?;
    let listed = |definition| ListedDefinition {
        definition,
        progress: None,
    };
    let items = page.definitions.into_iter().map(listed).collect();
    Ok(wanted.rows(to.scheduler(), items, page.total))
}

pub(crate) fn job(to: &mut Connection<'_>, name: &str) -> Result<JobDetail, Stop> {
    let mut job = match to.query(&ShowJob { name: name.into() }) {
        Err(Stop::Refused(Refusal::NotFound(..))) => {
            let text = format!("There is no job {name}.");
            return Err(Refusal::NotFound(text, SEE_JOBS.to_string()).into());
        }
        answer => answer?,
    };
    // Handlers index the definition, which panics for another type.
    if !job.definition.is_object() {
        return Err(super::connection::unreadable().into());
    }
    job.scheduler = to.scheduler().clone();
    job.row.waiting.truncate(LISTED_MAX);
    for names in [&mut job.next_runs, &mut job.children, &mut job.row.parents] {
        names.truncate(LISTED_MAX);
    }
    for runs in [&mut job.runs, &mut job.history] {
        runs.truncate(LISTED_MAX);
        for Run { attempts, .. } in runs {
            for (index, attempt) in attempts.iter_mut().enumerate() {
                attempt.number = index + 1;
            }
            attempts.drain(..attempts.len().saturating_sub(ATTEMPTS_MAX));
        }
    }
    Ok(job)
}

#[test]
fn schedules_and_missed_runs_are_named() {
    for (schedule, words) in [
        ("R/2027-01-01T00:00:00Z/PT5M", "every 5 min"),
        ("R3//P2M", "every 2 months, 3 more times"),
        ("R//P1DT5M", "every P1DT5M"),
        ("R1//PT24H", "once"),
        ("R//P1D", "every day"),
        ("*/5 */2 * * *", "*/5 */2 * * *"),
    ] {
        assert_eq!(in_words(schedule), words);
    }
    let job = serde_json::json!({ "status": "fresh", "last_run": { "status": "missed" } });
    assert_eq!(Job::deserialize(job).unwrap().word(), "missed");
}

#[test]
fn a_run_that_was_killed_for_its_time_limit_says_so() {
    let note = |message: &str| {
        let attempt = serde_json::json!({ "ending": "timedOut", "message": message });
        let run = Run::deserialize(serde_json::json!({ "attempts": [attempt] }));
        run.unwrap().note()
    };
    let killed = "Command terminated with signal Killed";
    assert_eq!(note(killed), format!("The time limit has passed; {killed}"));
    let late = "The time limit passed before the result was reported";
    assert_eq!(note(late), late);
}
