//! Follows the logs of a real run and the processes of its tasks. Counts events as the simulator
//! does, and checks the task invariants with the simulator's checker.

use crate::hosts::Hosts;
use crate::lines;
use crate::refusals::RUNNING_MAX;
use crate::timings::Timings;
use crate::{program, scheduler};
use nix::libc::{SIGABRT, SIGSEGV};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::time::{Duration, Instant};
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::model::TaskState;
use tepui_sim::checker::{Broken, TaskChecker};
use tepui_sim::node::NodeIndex;
use tepui_sim::scenario::Role;
use tepui_sim::time::SimTime;

/// The invariants that are checked in a real run.
pub(crate) const INVARIANTS: [&str; 4] = [
    "tasks.never-two-live-runs",
    "tasks.terminal-is-final",
    "tasks.updates-in-order",
    "tasks.no-false-terminal",
];

/// The exit status of a process whose flags are invalid.
const EXIT_USAGE: i32 = 2;

/// An assertion from `expect.serving`: the minimum number of ready instances of an app.
pub(crate) struct Demand {
    pub least: u64,
    /// Set once enough instances are ready for the first time: the lowest number of ready instances
    /// since then, and the number of faults that had started by then.
    pub met: Option<(u64, u64)>,
}

impl Demand {
    pub fn new(least: u64) -> Demand {
        let met = (least == 0).then_some((0, 0));
        Demand { least, met }
    }
}

/// When the run began, both as an `Instant` and as a [`lines::time_of_day`].
struct Began(Instant, u64);

impl Default for Began {
    fn default() -> Began {
        Began(Instant::now(), lines::time_of_day())
    }
}

#[derive(Default)]
pub(crate) struct Watch {
    began: Began,
    is_verbose: bool,
    /// The task processes that were alive at the last check, by process ID.
    pub processes: BTreeMap<u32, (FrameworkId, TaskId)>,
    pub tasks: TaskChecker,
    pub timings: Timings,
    pub counts: BTreeMap<&'static str, u64>,
    /// The master that was elected last, unless it has ended or was demoted.
    pub leader: Option<usize>,
    last_leader: Option<usize>,
    /// The instance of `tepui service` that leads.
    pub instance: Option<usize>,
    /// The instances of `tepui service` that have been the leader at some point.
    instances: BTreeSet<usize>,
    /// The app of each ready process.
    serves: BTreeMap<u32, String>,
    /// The apps of the processes that became ready since the steps were last checked.
    pub healthy: Vec<String>,
    pub demands: BTreeMap<String, Demand>,
    /// The IDs of the registered agents that the masters have not marked unreachable or removed.
    pub admitted: BTreeSet<String>,
    /// The ids of the frameworks that the masters have removed.
    pub removed: BTreeSet<String>,
    /// The ids of the agents whose drain has not ended.
    pub draining: BTreeSet<String>,
    /// When the leader failed or was cut off, and whether there was an election since.
    pub lost: Option<(Duration, bool)>,
    /// The id with which each agent has registered last.
    pub agent_ids: BTreeMap<usize, String>,
    pub frameworks: BTreeMap<usize, FrameworkId>,
    /// For each scheduler: whether its current process is subscribed, and its remaining work.
    pub statuses: BTreeMap<usize, (bool, String)>,
    /// The events since the scenario's steps were last checked, each with the index of the node at
    /// which it happened, if any.
    pub occurrences: Vec<(String, Option<usize>)>,
    /// The first invariant that was violated.
    pub broken: Option<Broken>,
}

impl Watch {
    /// Creates the watcher, and starts the run's clock.
    pub fn new(is_verbose: bool) -> Watch {
        Watch {
            is_verbose,
            ..Watch::default()
        }
    }

    pub fn now(&self) -> Duration {
        self.began.0.elapsed()
    }

    pub fn count(&mut self, name: &'static str, more: u64) {
        *self.counts.entry(name).or_default() += more;
    }

    /// Records a maximum: sets the counter `name` to `took`, in milliseconds, if that is larger.
    pub fn longest(&mut self, name: &'static str, took: Duration) {
        let longest = self.counts.entry(name).or_default();
        *longest = (took.as_millis() as u64).max(*longest);
    }

    /// How many instances of an app are ready.
    pub fn serving(&self, app: &str) -> u64 {
        self.serves.values().filter(|other| *other == app).count() as u64
    }

    /// Called when a process becomes ready as an instance of `app`, or stops being ready if `app`
    /// is empty.
    fn on_serves(&mut self, pid: u32, app: &str) {
        let app = match self.serves.remove(&pid) {
            Some(before) => before,
            None if app.is_empty() => return,
            None => {
                self.healthy.push(app.to_owned());
                self.serves.entry(pid).or_insert(app.to_owned()).clone()
            }
        };
        let count = self.serving(&app);
        self.show(self.now(), "*", &format!("{count} of {app} ready"));
        if let Some(Demand { least, met }) = self.demands.get_mut(&app) {
            let faults = self.counts.get("faults").copied().unwrap_or(0);
            let first = (count >= *least).then_some((count, faults));
            *met = met.map(|(few, faults)| (few.min(count), faults)).or(first);
        }
    }

    /// Shows a line of progress on standard error.
    pub fn show(&self, at: Duration, who: &str, text: &str) {
        let line = format!("{}s  {who:<12} {text}", SimTime::ZERO + at);
        // The run must continue even if standard error was closed.
        let _ = writeln!(io::stderr(), "{}", tepui_render::plain(&line));
    }

    /// Shows that a scenario step is being executed. `text` uses the wording of the simulator's
    /// timeline.
    pub fn announce(&mut self, text: &str) {
        self.show(self.now(), "* fault", text);
        self.timings.read(self.now(), "", text);
    }

    /// Called when the process of a node has ended.
    pub fn on_end(&mut self, node: usize) {
        self.leader.take_if(|leader| *leader == node);
        self.instance.take_if(|instance| *instance == node);
        self.statuses.remove(&node);
        if let Some(framework) = self.frameworks.get(&node) {
            self.tasks.on_restarted(framework);
        }
    }

    /// Reads all new log lines, and detects nodes that have exited unexpectedly.
    pub fn look(&mut self, hosts: &mut Hosts) -> io::Result<()> {
        let mut ended = Vec::new();
        let mut found = Vec::new();
        for (node, host) in hosts.all.iter_mut().enumerate() {
            let status = host.node.running.as_mut().map(|it| it.child.try_wait());
            ended.extend(status.transpose()?.flatten().map(|status| (node, status)));
            while let Some(line) = host.log.line()? {
                found.extend(
                    self.read(&host.name, &line)
                        .map(|(at, text)| (at, node, text)),
                );
            }
        }
        // Read the file of task starts after the logs, but process it first. That way a task's
        // start is always seen before any state that the logs report for it.
        while let Some(line) = hosts.starts.line()? {
            let serves = line.strip_prefix(program::SERVES);
            match serves.and_then(|rest| rest.split_once(' ')) {
                Some((pid, app)) => self.on_serves(pid.parse().map_err(io::Error::other)?, app),
                None => self.on_start(&line)?,
            }
        }
        found.sort_by_key(|(at, ..)| *at);
        for (at, node, text) in found {
            let host = &hosts.all[node];
            match host.role {
                Role::Agent => self.on_agent_line(node, &text),
                _ => self.on_line(at, node, &host.name, &text),
            }
        }
        for (node, status) in ended {
            let host = &mut hosts.all[node];
            host.node.kill();
            self.on_end(node);
            let log = host.node.log_text();
            let found = format!("exited with {status}: {}", log.lines().last().unwrap_or(""));
            match status.code() {
                Some(0) => host.has_left = true,
                Some(EXIT_USAGE) => return Err(io::Error::other(format!("{} {found}", host.name))),
                _ if matches!(status.signal(), Some(SIGABRT | SIGSEGV)) => {
                    self.on_panic(&host.name, &found);
                }
                _ => {
                    self.show(self.now(), &host.name, &found);
                    self.count("halts", 1);
                    self.occurrences.push(("halted".into(), Some(node)));
                }
            }
        }
        Ok(())
    }

    /// The time and the text of a line in the log of the node `name`, if it has a time.
    fn read(&mut self, name: &str, line: &str) -> Option<(Duration, String)> {
        // Look for panics in the log, because a process may keep running after one of its threads
        // has panicked.
        if line.starts_with("thread '") && line.contains(" panicked at ") {
            self.on_panic(name, line);
        }
        lines::split(line, self.began.1).map(|(at, text)| (at, text.to_owned()))
    }

    fn on_panic(&mut self, name: &str, text: &str) {
        let found = || format!("{name}: {text}");
        self.judge(Broken::unless(false, "no-panic", found));
    }

    fn judge(&mut self, result: Result<(), Broken>) {
        self.broken = self.broken.take().or(result.err());
    }

    fn on_start(&mut self, line: &str) -> io::Result<()> {
        let invalid = || io::Error::other(format!("a task has recorded its start as '{line}'"));
        let (pid, key) = line.split_once(' ').ok_or_else(invalid)?;
        let (pid, (framework, task)) = pid.parse().ok().zip(task_key(key)).ok_or_else(invalid)?;
        self.check_processes(|id| *id == task);
        let result = self.tasks.on_start(NodeIndex(0), &framework, &task);
        self.judge(result);
        self.processes.insert(pid, (framework, task));
        self.count("task_starts", 1);
        self.counts.insert("task_restarts", self.tasks.restarts());
        self.occurrences.push(("process-started".into(), None));
        if self.processes.len() as u64 > RUNNING_MAX {
            self.check_processes(|_| true);
        }
        match self.processes.len() as u64 > RUNNING_MAX {
            true => Err(io::Error::other(format!("over {RUNNING_MAX} tasks run"))),
            false => Ok(()),
        }
    }

    /// Checks which processes of the tasks that `selects` accepts have exited, and records their
    /// exits.
    pub fn check_processes(&mut self, selects: impl Fn(&TaskId) -> bool) {
        // An exited process has no `exe` link, even before it is reaped.
        let runs = |pid: &u32| Path::new(&format!("/proc/{pid}/exe")).read_link().is_ok();
        let selected = self.processes.iter().filter(|(_, (_, task))| selects(task));
        for pid in Vec::from_iter(selected.map(|(pid, _)| *pid).filter(|pid| !runs(pid))) {
            if let Some((framework, task)) = self.processes.remove(&pid) {
                self.tasks.on_end(&framework, &task);
            }
            self.on_serves(pid, "");
        }
    }

    fn on_agent_line(&mut self, node: usize, text: &str) {
        let id = text.strip_prefix("registered as ");
        if let Some((id, _)) = id.and_then(|rest| rest.split_once(' ')) {
            self.agent_ids.insert(node, id.to_owned());
        }
    }

    fn on_line(&mut self, at: Duration, node: usize, name: &str, text: &str) {
        self.timings.read(at, name, text);
        let occurrence = lines::occurrence(text);
        let is_frequent = matches!(
            occurrence,
            None | Some("offered" | "rescinded" | "job-over")
        );
        if self.is_verbose || !is_frequent {
            self.show(at, name, text);
        }
        if let Some(received) = text.strip_prefix(scheduler::RECEIVED) {
            let (name, key) = received.split_once(' ').unwrap_or_default();
            if let Some((state, key)) = lines::state(name).zip(task_key(key)) {
                let result = self.on_state(Some(node), key, state);
                self.judge(result);
            }
        } else if let Some((key, _, state)) = lines::task_change(text)
            && let Some((task, framework)) = key.split_once(" of ")
            && let Some(key) = task_key(&format!("{framework} {task}"))
            && self
                .frameworks
                .iter()
                .any(|(at, id)| *id == key.0 && self.instances.contains(at))
        {
            // `tepui service` does not log task states, so count the states that the leading master
            // logs. Ignore violations, because a new leading master may report an older state than
            // the previous one did.
            let _ = self.on_state(self.instance, key, state);
        } else if let Some(status) = text.strip_prefix(scheduler::STATUS) {
            let (is_subscribed, missing) = status.split_once(' ').unwrap_or_default();
            let status = (is_subscribed == "true", missing.to_owned());
            self.statuses.insert(node, status);
        }
        if let Some(occurrence) = occurrence {
            self.on_occurrence(at, node, occurrence, text);
        }
    }

    fn on_occurrence(&mut self, at: Duration, node: usize, occurrence: &str, text: &str) {
        self.occurrences.push((occurrence.to_owned(), Some(node)));
        // The lines about agents and frameworks have the id as their second word.
        let id = text.split(' ').nth(1).unwrap_or_default();
        match occurrence {
            "agent-registered" | "agent-reregistered" => drop(self.admitted.insert(id.into())),
            "agent-unreachable" | "agent-removed" | "agent-gone" => drop(self.admitted.remove(id)),
            "framework-removed" => drop(self.removed.insert(id.into())),
            _ => {}
        }
        match occurrence {
            "leader-elected" => {
                let before = self.last_leader.replace(node);
                self.count("elections", 1);
                self.count("leader_changes", before.is_some_and(|it| it != node).into());
                self.lost = self.lost.map(|(since, _)| (since, true));
                self.leader = Some(node);
            }
            "leader-demoted" => drop(self.leader.take_if(|leader| *leader == node)),
            "offered" => {
                self.count("offers", lines::offers(text).unwrap_or_default());
                if let (Some((since, true)), true) = (self.lost, self.leader == Some(node)) {
                    self.longest("failover_ms", at.saturating_sub(since));
                    self.count("failovers", 1);
                    self.lost = None;
                }
            }
            "instance-leads" => {
                self.instance = Some(node);
                self.instances.insert(node);
            }
            "instance-demoted" => drop(self.instance.take_if(|instance| *instance == node)),
            "subscribed" => {
                let id = FrameworkId::new(text.split(' ').nth(2).unwrap_or_default()).ok();
                self.frameworks.extend(id.map(|id| (node, id)));
            }
            "agent-drained" | "agent-reactivated" | "agent-gone" => drop(self.draining.remove(id)),
            "agent-registered" => self.count("agents_admitted", 1),
            "agent-unreachable" => self.count("agents_unreachable", 1),
            "agent-removed" => self.count("agents_removed", 1),
            "framework-removed" => self.count("frameworks_removed", 1),
            "job-over" => self.count("jobs_over", 1),
            _ => {}
        }
    }

    fn on_state(
        &mut self,
        node: Option<usize>,
        (framework, task): (FrameworkId, TaskId),
        state: TaskState,
    ) -> Result<(), Broken> {
        self.check_processes(|id| *id == task);
        let result = self.tasks.on_told(&framework, &task, state);
        // Acknowledgements are not logged. So the checker must allow a restarted scheduler to
        // receive any state of a task again, as if it had not stored the last one.
        self.tasks.on_update(&framework, &task, true);
        let occurrence = state.name().to_ascii_lowercase().replace('_', "-");
        self.occurrences.push((occurrence, node));
        match state {
            TaskState::Lost | TaskState::Gone | TaskState::Dropped => self.count("tasks_lost", 1),
            TaskState::Failed | TaskState::Error => self.count("tasks_failed", 1),
            TaskState::Unreachable => self.count("tasks_unreachable", 1),
            TaskState::Killed => self.count("tasks_killed", 1),
            TaskState::Finished => self.count("tasks_finished", 1),
            _ => {}
        }
        result
    }
}

fn task_key(text: &str) -> Option<(FrameworkId, TaskId)> {
    let (framework, task) = text.split_once(' ')?;
    FrameworkId::new(framework).ok().zip(TaskId::new(task).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds these events of one task (process starts and states) to the checker, and returns the
    /// invariant that they violate.
    fn broken_by(events: &[&str]) -> Option<&'static str> {
        let mut watch = Watch::default();
        for event in events {
            match *event {
                "runs" => watch
                    .on_start(&format!("{} F t", std::process::id()))
                    .unwrap(),
                "ran" => watch.on_start(&format!("{} F t", u32::MAX)).unwrap(),
                state => {
                    let line = format!("{}TASK_{state} F t", scheduler::RECEIVED);
                    watch.on_line(Duration::ZERO, 0, "web", &line);
                }
            }
        }
        watch.broken.map(|broken| broken.invariant)
    }

    #[test]
    fn each_invariant_can_break() {
        assert_eq!(broken_by(&["ran", "ran", "RUNNING", "FINISHED"]), None);
        let cases = [
            ["runs", "runs"],
            ["FINISHED", "RUNNING"],
            ["RUNNING", "STARTING"],
            ["runs", "KILLED"],
        ];
        assert_eq!(cases.map(|case| broken_by(&case)), INVARIANTS.map(Some));
    }

    #[test]
    fn a_panic_counts_although_its_process_lives() {
        let mut watch = Watch::default();
        watch.read("a", "thread 'worker' (7) panicked at src/a.rs:1:2:");
        assert_eq!(watch.broken.unwrap().invariant, "no-panic");
    }
}
