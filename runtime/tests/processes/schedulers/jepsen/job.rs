//! A job of the test, and the check of its runs. Each run writes its start and its end to a file.

use super::hosts::{HOSTS, Hosts, Program};
use crate::support::until;
use serde_json::{Value, json};
use std::ops::Range;
use tepui_core::time::Wall;
use tepui_jobs::{format_utc, parse_time};

/// A scheduled job of the Jepsen test. All times are in milliseconds.
pub struct Job {
    pub name: String,
    pub start: i64,
    pub period: i64,
    pub count: i64,
    pub epsilon: i64,
    pub duration: i64,
}

/// A run, as its command has recorded it.
#[derive(Debug)]
pub struct Run {
    pub due: i64,
    pub hostname: String,
    pub start: i64,
    pub end: Option<i64>,
}

impl Job {
    /// Posts the job to each instance in turn, until one acknowledges it.
    pub fn post(&self, hosts: &Hosts) {
        let file = hosts.path().join(&self.name);
        let note =
            |what| format!("echo {what} $CHRONOS_JOB_RUN_TIME $(date +%s%3N) $HOST >> {file:?}");
        let [period, epsilon, duration] =
            [self.period, self.epsilon, self.duration].map(|millis| millis as f64 / 1e3);
        let start = format_utc(Wall(self.start));
        let job = json!({
            "name": self.name,
            "command": format!("{}; sleep {duration}; {}", note("start"), note("end")),
            "schedule": format!("R{}/{start}/PT{period}S", self.count),
            "epsilon": format!("PT{epsilon}S"),
        });
        let mut instances = (0..HOSTS)
            .cycle()
            .map(|host| hosts.api(host, Program::Cron));
        until("an instance stores the job", || {
            let reply = instances.next()?.post("/scheduler/iso8601", &job);
            (reply.status == 204).then_some(())
        });
    }

    /// Returns the runs so far. Fails the test if a run started before the previous run had
    /// finished.
    pub fn runs(&self, hosts: &Hosts) -> Vec<Run> {
        let text = std::fs::read_to_string(hosts.path().join(&self.name)).unwrap_or_default();
        let mut runs: Vec<Run> = Vec::new();
        // Skip the last line if it is still incomplete.
        for line in text.split_inclusive('\n').filter(|one| one.ends_with('\n')) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let due = words[1].parse().unwrap();
            let at = words[2].parse().unwrap();
            match (words[0], runs.last_mut().filter(|last| last.end.is_none())) {
                ("start", None) => runs.push(Run {
                    due,
                    hostname: words[3].to_owned(),
                    start: at,
                    end: None,
                }),
                ("end", Some(last)) if last.due == due => last.end = Some(at),
                _ => panic!("runs of {} overlap or are cut short:\n{text}", self.name),
            }
        }
        runs
    }

    pub fn due_times(&self) -> impl Iterator<Item = i64> {
        (0..self.count).map(|index| self.start + index * self.period)
    }

    pub fn window(&self, due: i64) -> Range<i64> {
        due..due + self.epsilon + 5_000
    }

    /// Checks one scheduled time. It must have exactly one stored result, which matches what
    /// happened. It may have at most one run, which must have started within its window and
    /// finished. Returns whether it has a run. `status` is the response of `/status/NAME`.
    pub fn check(&self, due: i64, runs: &[Run], status: &Value) -> bool {
        let own: Vec<&Run> = runs.iter().filter(|run| run.due == due).collect();
        let outcomes: Vec<_> = results(status, due).map(|one| &one["outcome"]).collect();
        let is_correct = match (&own[..], &outcomes[..]) {
            ([], [outcome]) => *outcome == "missed" || *outcome == "skipped",
            ([run], [outcome]) => {
                let is_in_window = self.window(due).contains(&run.start);
                is_in_window && run.end.is_some() && *outcome == "succeeded"
            }
            _ => false,
        };
        assert!(is_correct, "{} at {due} has {own:?}: {status}", self.name);
        let is_due = |run: &Run| self.due_times().any(|due| due == run.due);
        assert!(runs.iter().all(is_due), "{}: {runs:?}", self.name);
        !own.is_empty()
    }
}

/// The stored results that cover a scheduled time.
pub fn results(status: &Value, due: i64) -> impl Iterator<Item = &Value> {
    let time = |text: &Value| parse_time(text.as_str().unwrap()).unwrap().0;
    let all = status["history"].as_array().unwrap().iter();
    all.filter(move |one| (time(&one["due"])..=time(&one["lastDue"])).contains(&due))
}
