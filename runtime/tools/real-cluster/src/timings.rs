//! Measures how long a cluster takes for operations such as a failover. The simulated and the real
//! run are both measured by this code, from log lines in the same format.

use crate::lines;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::model::TaskState;
use tepui_sim::observe::Timeline;

/// Each timing, and its definition.
pub(crate) const TIMINGS: [(&str, &str); 4] = [
    ("election", "from the leader's fault to the next election"),
    (
        "failover",
        "from that fault to the new leader's first offer",
    ),
    ("re-registration", "from that fault to each agent's return"),
    (
        "launch",
        "from the accepted offer to TASK_RUNNING, at the leader",
    ),
];

/// The prefixes of the lines that announce a fault which can end a leader's term.
const FAULTS: [&str; 6] = [
    "kill -9:",
    "power cut:",
    "disk lost:",
    "stopped (SIGSTOP):",
    "restarted:",
    "partition:",
];

/// The measured durations of one run.
#[derive(Default)]
pub(crate) struct Timings {
    samples: BTreeMap<&'static str, Vec<Duration>>,
    /// The master that was elected last.
    leader: String,
    /// The time of the latest fault that involves `leader`.
    hit_at: Option<Duration>,
    /// The time of the fault that ended the previous leader's term.
    lost_at: Option<Duration>,
    has_offered: bool,
    /// The agents that have registered with `leader`.
    returned: BTreeSet<String>,
    staged: BTreeMap<String, Duration>,
}

impl Timings {
    pub fn of(timeline: &Timeline) -> Timings {
        let mut timings = Timings::default();
        for line in timeline.lines() {
            timings.read(Duration::from_nanos(line.at.0), &line.who, &line.text);
        }
        timings
    }

    /// Reads a line of the node `who`, or the announcement of a step if `who` is empty.
    pub fn read(&mut self, at: Duration, who: &str, text: &str) {
        if who.is_empty() {
            let is_fault = FAULTS.iter().any(|fault| text.starts_with(fault));
            if is_fault && text.split([' ', ',', ';']).any(|word| word == self.leader) {
                self.hit_at = if self.leader.is_empty() {
                    None
                } else {
                    Some(at)
                };
            }
            return;
        }
        match lines::occurrence(text) {
            Some("leader-elected") => {
                who.clone_into(&mut self.leader);
                (self.lost_at, self.has_offered) = (self.hit_at.take(), false);
                self.returned.clear();
                // Discard the launches that are in progress, because their latency would include
                // the election.
                self.staged.clear();
                self.add("election", self.lost_at, at);
            }
            _ if who != self.leader => {}
            Some("offered") if !self.has_offered => {
                self.has_offered = true;
                self.add("failover", self.lost_at, at);
            }
            Some("agent-reregistered") => {
                let agent = text.split(' ').nth(1).unwrap_or_default();
                if self.returned.insert(agent.to_owned()) {
                    self.add("re-registration", self.lost_at, at);
                }
            }
            _ => match lines::task_change(text) {
                Some((task, false, TaskState::Staging)) => {
                    self.staged.insert(task.to_owned(), at);
                }
                Some((task, _, TaskState::Running)) => {
                    let since = self.staged.remove(task);
                    self.add("launch", since, at);
                }
                _ => {}
            },
        }
    }

    fn add(&mut self, name: &'static str, since: Option<Duration>, at: Duration) {
        let took = since.map(|since| at.saturating_sub(since));
        self.samples.entry(name).or_default().extend(took);
    }

    /// The samples of a timing in milliseconds, shortest first.
    pub fn millis(&self, name: &str) -> Vec<f64> {
        let samples = self.samples.get(name).into_iter().flatten();
        let mut millis: Vec<f64> = samples.map(|took| took.as_micros() as f64 / 1e3).collect();
        millis.sort_by(f64::total_cmp);
        millis
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Simulated;
    use tepui_sim::author::Schedulers;
    use tepui_sim::run::Plan;

    #[test]
    fn the_timeline_of_the_simulator_has_every_timing() {
        for fault in [
            "crash: leader",
            "pause: leader",
            "partition: { isolate: leader }",
        ] {
            // Only four of the five instances fit, so the framework keeps asking for offers.
            let text = format!(
                "cluster: {{ agents: 2, resources: 'cpus:1.2;mem:999' }}\n\
                 workload: [ {{ service: {{ instances: 5 }} }} ]\n\
                 faults: [ {{ at: 5s, {fault} }} ]"
            );
            let scenario = tepui_sim::scenario::parse("a.yaml", &text).unwrap();
            let plan = Plan::new("a.yaml", scenario, &Schedulers::new()).unwrap();
            let run = Simulated::of(plan, None).unwrap();
            let timings = Timings::of(&run.world.observer.timeline);
            let samples = TIMINGS.map(|(name, _)| timings.millis(name).len());
            assert_eq!(samples, [1, 1, 2, 4], "{fault}");
            let failover = timings.millis("failover")[0] as u64;
            assert_eq!(failover, run.outcome.counts["failover_ms"], "{fault}");
        }
    }
}
