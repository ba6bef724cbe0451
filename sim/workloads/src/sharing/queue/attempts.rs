//! What really happens to the attempts of members: their launches and their processes.
//!
//! A gang behaves as its member program does. The script starts when all tasks run, and only the
//! script's end makes a task exit. So the tasks of an incomplete gang wait until they are killed.

use super::Context;
use super::draw::Work;
use crate::sharing::{Verdict, program, require};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::TaskInfo;
use tepui_core::resources::Quantities;
use tepui_core::rng::Rng;
use tepui_queue::{Ending, SubmissionId, TaskKey};
use tepui_sim::node::NodeIndex;
use tepui_sim::replicated::Process;

/// Without faults, the time within which a gang is complete, or all its tasks are stopped. A task
/// has 3 s of grace.
const INCOMPLETE_FOR: Duration = Duration::from_secs(5);

/// The submission, the member's index and the attempt's number.
pub(super) type AttemptKey = (SubmissionId, u32, u32);

#[derive(Debug, Default)]
pub(super) struct Attempt {
    hosts: u32,
    time_limit: Option<Duration>,
    launched_at: Duration,
    agents: BTreeSet<AgentId>,
    /// What each task asks for.
    pub amounts: Quantities,
    /// Whether the queue has published the attempt's end.
    is_over: bool,
    /// Whether the queue has stored that the command runs.
    is_known_to_run: bool,
    /// The tasks whose processes run, by rank.
    running: BTreeMap<u32, TaskId>,
    incomplete_since: Option<Duration>,
    /// When a gang's script ends, and with which status.
    script: Option<(Duration, i32)>,
    pub started_at: Option<Duration>,
    pub ended_at: Option<Duration>,
    pub has_succeeded: bool,
    /// Whether the program has exited with an error, or has reached its time limit.
    pub has_failed: bool,
    /// Whether the scheduler has asked to kill a task.
    pub is_killed: bool,
    pub is_preempted: bool,
    /// If a process has ended during a drain: its agent's node, and how often that was started.
    drained_on: Option<(NodeIndex, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Attempts {
    all: BTreeMap<AttemptKey, Attempt>,
    /// The attempts of gangs that were just launched, or that have processes.
    gangs: BTreeSet<AttemptKey>,
    /// How many processes have started, and how many of them have ended.
    pub starts: u64,
    pub ends: u64,
}

fn key_of(task: TaskKey) -> AttemptKey {
    (task.id, task.index, task.attempt)
}

impl Attempt {
    /// Whether an agent has reported a drain as the reason for a kill. A restarted agent may not.
    pub(super) fn is_drained(&self, cx: &Context<'_>) -> bool {
        (self.drained_on).is_some_and(|(node, starts)| cx.starts_of(node) == starts)
    }

    pub(super) fn has_usable_agents(&self, cx: &Context<'_>) -> bool {
        let usable = cx.usable_agents();
        self.agents.iter().all(|id| usable.contains_key(id))
    }

    pub(super) fn limit_ends_at(&self) -> Option<Duration> {
        Some(self.started_at.unwrap_or(self.launched_at) + self.time_limit?)
    }
}

impl Attempts {
    /// The attempts that have a task on this agent, and have not ended.
    pub(super) fn running_on(&self, agent_id: &AgentId) -> impl Iterator<Item = &Attempt> {
        let all = self.all.values();
        all.filter(move |attempt| !attempt.is_over && attempt.agents.contains(agent_id))
    }

    pub(super) fn with_processes(&self) -> impl Iterator<Item = (AttemptKey, &Attempt)> {
        let running = self.all.iter().filter(|(_, one)| !one.running.is_empty());
        running.map(|(key, attempt)| (*key, attempt))
    }

    /// Called when a stored state shows that the queue has seen the attempt run.
    pub(super) fn on_known_to_run(&mut self, key: AttemptKey) {
        if let Some(attempt) = self.all.get_mut(&key) {
            attempt.is_known_to_run = true;
        }
    }

    /// Called when the queue publishes the end of an attempt. One that counts as not started runs
    /// again, even without retries.
    pub(super) fn on_ending(&mut self, key: AttemptKey, how: Ending) -> Verdict {
        let Some(attempt) = self.all.get_mut(&key) else {
            return Ok(());
        };
        attempt.is_over = true;
        // The script of a gang does not start if one of its tasks does not.
        let has_run = attempt.is_known_to_run && attempt.started_at.is_some() && attempt.hosts == 1;
        let is_right = how != Ending::NotStarted || !has_run;
        require(is_right, "queue.started-attempts-count", || {
            let (id, index, _) = key;
            format!("member {index} of submission {id} has run, but counts as not started")
        })
    }

    pub(super) fn get(&self, key: AttemptKey) -> Option<&Attempt> {
        self.all.get(&key)
    }

    pub(super) fn of_member(&self, id: SubmissionId, index: u32) -> impl Iterator<Item = &Attempt> {
        let all = self.all.range((id, index, 0)..=(id, index, u32::MAX));
        all.map(|(_, attempt)| attempt)
    }

    pub(super) fn of_submission(&self, id: SubmissionId) -> impl Iterator<Item = &Attempt> {
        let all = self.all.range((id, 0, 0)..=(id, u32::MAX, u32::MAX));
        all.map(|(_, attempt)| attempt)
    }

    pub(super) fn on_launch(
        &mut self,
        now: Duration,
        key: TaskKey,
        task: &TaskInfo,
        work: &Work,
    ) -> Verdict {
        let attempt = self.all.entry(key_of(key)).or_insert_with(|| Attempt {
            hosts: work.submission.hosts,
            time_limit: work.submission.time_limit(),
            launched_at: now,
            amounts: work.size.amounts(),
            ..Attempt::default()
        });
        if attempt.hosts > 1 {
            self.gangs.insert(key_of(key));
        }
        let is_new_host = attempt.agents.insert(task.agent_id.clone());
        let is_together = attempt.launched_at == now && is_new_host;
        require(is_together, "queue.gangs-start-together", || {
            let task_id = &task.task_id;
            format!("{task_id} is launched later than its gang, or on a host of another task")
        })
    }

    pub(super) fn on_kill(&mut self, key: TaskKey) {
        if let Some(attempt) = self.all.get_mut(&key_of(key)) {
            attempt.is_killed = true;
        }
    }

    pub(super) fn on_start(
        &mut self,
        cx: &mut Context<'_>,
        rng: &mut Rng,
        process: &Process,
        work: &Work,
    ) {
        let task_id = &process.task.task_id;
        let key = TaskKey::of(task_id).expect("the caller has parsed it");
        let attempt = self.all.get_mut(&key_of(key)).expect("it was launched");
        self.starts += 1;
        attempt.started_at.get_or_insert(cx.now());
        attempt.running.insert(key.rank, task_id.clone());
        let ends_at =
            process.started + process.delay + rng.between(work.runs_for.0, work.runs_for.1);
        let exit = Some((ends_at, i32::from(rng.chance(work.fails, 100))));
        let mut program = program(rng);
        program.watch.completion = attempt.time_limit;
        if attempt.hosts == 1 {
            program.exit = exit;
        } else if attempt.running.len() == attempt.hosts as usize {
            cx.probe("queue.gang-complete");
            attempt.script = exit;
        }
        if attempt.hosts > 1 {
            self.gangs.insert(key_of(key));
        }
        cx.run_program(process, program);
    }

    pub(super) fn on_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        let task_id = &process.task.task_id;
        let key = TaskKey::of(task_id).expect("the caller has parsed it");
        let attempt = self.all.get_mut(&key_of(key)).expect("it was launched");
        self.ends += 1;
        attempt.running.remove(&key.rank);
        attempt.ended_at = Some(cx.now());
        let lasted = cx.now() - process.started;
        attempt.has_succeeded |= key.rank == 0 && status == Some(0);
        attempt.has_failed |=
            status == Some(1) || attempt.time_limit.is_some_and(|at| lasted >= at);
        let claims = &cx.observer().claims;
        attempt.is_preempted |= claims.was_preempted(&process.framework_id, task_id);
        if cx.is_draining(process.host) {
            cx.probe("queue.drained");
            attempt.drained_on = Some((process.host, cx.starts_of(process.host)));
        }
        if attempt.script.take().is_some() {
            cx.probe("queue.gang-lost-a-task");
        }
    }

    /// Ends the scripts whose time is over, and checks that gangs are whole.
    pub(super) fn run_gangs(&mut self, cx: &mut Context<'_>, rng: &mut Rng) -> Verdict {
        let now = cx.now();
        for key in std::mem::take(&mut self.gangs) {
            let attempt = self.all.get_mut(&key).expect("it was launched");
            let hosts = attempt.hosts as usize;
            require(
                attempt.agents.len() == hosts,
                "queue.gangs-start-together",
                || {
                    let launched = attempt.agents.len();
                    format!(
                        "submission {} has launched {launched} of {hosts} tasks",
                        key.0
                    )
                },
            )?;
            let Some(task_id) = attempt.running.values().next() else {
                continue;
            };
            self.gangs.insert(key);
            if attempt.running.len() == hosts {
                attempt.incomplete_since = None;
            } else if cx.is_calm() {
                let since = *attempt.incomplete_since.get_or_insert(now);
                require(
                    now <= since + INCOMPLETE_FOR,
                    "queue.one-loss-ends-a-gang",
                    || format!("{task_id} has run without its whole gang since {since:?}"),
                )?;
            }
            if let Some((_, status)) = attempt.script.take_if(|(at, _)| *at <= now) {
                for (rank, task_id) in &attempt.running {
                    if *rank == 0 {
                        cx.end_process(task_id, status);
                    } else if rng.chance(1, 2) {
                        cx.end_process(task_id, 0);
                    }
                }
            }
        }
        Ok(())
    }
}
