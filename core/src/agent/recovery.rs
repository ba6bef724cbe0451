//! Recovery after a restart: determines which executors and tasks survived, and when the agent may
//! register.

use super::compatibility::{changes, former_flags, has_moved};
use super::executor_run::{ExecutorRun, ExecutorState};
use super::node::{AgentNode, Stage, Timer};
use super::{
    Context, EXECUTOR_REREGISTRATION_TIMEOUT_MAX, Effect, Fatal, Notice, Probe, Reconfiguration,
    ReconfigurationPolicy, Write,
};
use crate::ids::{ContainerId, ExecutorId, FrameworkId};
use crate::message::agent::AgentRun;
use crate::model::{AgentInfo, Reason, TaskState, Termination};
use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::time::Duration;

impl AgentNode {
    /// Determines what survived the restart. Runs before the first input is handled.
    pub(super) fn start(&mut self, cx: &mut Context<'_>) {
        let rebooted =
            !self.checkpoint.boot_id.is_empty() && self.checkpoint.boot_id != self.boot_id;
        if rebooted {
            cx.probe(Probe::Rebooted);
        }
        let is_idle = self.checkpoint.frameworks.is_empty() || rebooted;
        if let Some(changed) = self.incompatible(is_idle) {
            if is_idle {
                // The agent's description has changed incompatibly. But no task can still be
                // running, so the agent may continue under a new identity.
                self.retire(cx);
            } else {
                return self.halt(Fatal::Incompatible(changed), cx);
            }
        }
        match self
            .info
            .resources
            .unallocated()
            .with_stored_changes(&self.checkpoint.kept)
        {
            Ok(total) => self.total = total,
            Err(error) => {
                let why = error.to_string();
                return self.halt(Fatal::Reserved { why }, cx);
            }
        }
        let run = AgentRun(self.checkpoint.run.0 + 1);
        // Fork the random generator, so that the ids generated in this run of the agent do not
        // repeat those of an earlier run.
        let stream = alloc::format!("run {} {} {}", run.0, self.boot_id, cx.now.wall.0);
        self.rng = self.rng.fork(&stream);
        let nonce = self.checkpoint.nonce;
        let write = Write::Started {
            run,
            boot_id: self.boot_id.clone(),
            nonce: nonce.unwrap_or_else(|| self.rng.next_u64()),
            info: self.info.clone(),
        };
        self.persist(write, cx);
        cx.notice(Notice::Started { run });
        self.destroy_orphans(rebooted, cx);
        let lost = self.recover_executors(rebooted, cx);
        self.lost_in_recovery = lost;
        self.end_tasks_without_executor(cx);
        self.stage = Stage::Recovering;
        let timeout = self
            .config
            .executor_reregistration_timeout
            .min(EXECUTOR_REREGISTRATION_TIMEOUT_MAX);
        self.timers.set(Timer::Recovery, cx.now.mono + timeout);
        self.finish_recovery_early(cx);
    }

    fn halt(&mut self, why: Fatal, cx: &mut Context<'_>) {
        self.stage = Stage::Ended;
        self.emit_when_durable(Effect::Halt(why), cx);
    }

    /// The changes of the agent's description since the last run that are not accepted, if any.
    /// `is_idle` tells that no task can still be running.
    fn incompatible(&self, is_idle: bool) -> Option<Reconfiguration> {
        let before: &AgentInfo = self.checkpoint.info.as_ref()?;
        self.checkpoint.agent_id.as_ref()?;
        let mut compared = before.clone();
        // An agent keeps its identity at a new address. Running tasks prevent that if the address
        // is also the host name, because schedulers would still route to the previous one.
        if is_idle && has_moved(before, &self.info) {
            compared.hostname.clone_from(&self.info.hostname);
        }
        let changes = changes(&compared, &self.info);
        let is_additive = changes.iter().all(|change| change.is_addition);
        let is_accepted = match self.config.reconfiguration_policy {
            ReconfigurationPolicy::Equal => changes.is_empty(),
            ReconfigurationPolicy::Additive => is_additive,
        };
        if is_accepted {
            return None;
        }
        Some(Reconfiguration {
            changes: changes.iter().map(ToString::to_string).collect(),
            former_flags: former_flags(before, &self.info),
            is_additive,
        })
    }

    /// Discards the agent's identity, so that it registers as a new agent. It keeps only the count
    /// of its starts, and the reservations and volumes that frameworks and operators have created.
    pub(super) fn retire(&mut self, cx: &mut Context<'_>) {
        self.pause_updates();
        self.preempted.clear();
        self.persist(Write::Retired, cx);
    }

    /// Destroys running containers of which the agent has no record. They were left behind when the
    /// agent discarded its identity.
    fn destroy_orphans(&mut self, rebooted: bool, cx: &mut Context<'_>) {
        if rebooted {
            self.live_containers.clear();
        }
        let known: BTreeSet<&ContainerId> = self
            .checkpoint
            .executors()
            .map(|(_, _, executor)| &executor.container_id)
            .collect();
        let orphans: Vec<_> = self
            .live_containers
            .iter()
            .filter(|id| !known.contains(id))
            .cloned()
            .collect();
        for container_id in orphans {
            cx.probe(Probe::OrphanDestroyed);
            self.emit_when_durable(Effect::Destroy { container_id }, cx);
        }
    }

    /// Starts to wait for the executors whose containers are alive, destroys those that were
    /// already ending, and removes the records of executors without a container. Returns how many
    /// were removed.
    fn recover_executors(&mut self, rebooted: bool, cx: &mut Context<'_>) -> usize {
        let executors: Vec<(FrameworkId, ExecutorId, ContainerId, bool)> = self
            .checkpoint
            .executors()
            .map(|(framework_id, executor_id, executor)| {
                let container_id = executor.container_id.clone();
                let ending = executor.terminating || self.is_torn_down(framework_id);
                (
                    framework_id.clone(),
                    executor_id.clone(),
                    container_id,
                    ending,
                )
            })
            .collect();
        let why = if rebooted {
            Termination::new(Reason::AgentRestarted, "the host rebooted")
        } else {
            let message = "the executor ended while the agent was down";
            Termination::new(Reason::ExecutorTerminated, message)
        };
        let live: BTreeSet<_> = self.live_containers.drain(..).collect();
        let mut lost = 0;
        for (framework_id, executor_id, container_id, ending) in executors {
            if !live.contains(&container_id) {
                lost += 1;
                self.forget_executor(&framework_id, &executor_id, &why, None, cx);
                continue;
            }
            let state = ExecutorState::Reregistering;
            let run = ExecutorRun::new(&framework_id, &executor_id, state);
            self.runs.insert(container_id.clone(), run);
            if ending {
                self.destroy(&container_id, cx);
            }
        }
        lost
    }

    /// Generates terminal updates for live tasks whose executor has no record, since no executor
    /// would ever report them.
    fn end_tasks_without_executor(&mut self, cx: &mut Context<'_>) {
        let orphaned: Vec<_> = self
            .checkpoint
            .tasks()
            .filter(|(_, _, task)| task.is_live())
            .filter(|(framework_id, _, task)| {
                let launched = task.launched.as_ref();
                launched.is_none_or(|launched| {
                    let executor = &launched.executor_id;
                    self.checkpoint.executor(framework_id, executor).is_none()
                })
            })
            .map(|(framework_id, task_id, _)| (framework_id.clone(), task_id.clone()))
            .collect();
        for (framework_id, task_id) in orphaned {
            let message = "the agent restarted before the executor did";
            let status = (TaskState::Failed, Reason::AgentRestarted, message);
            self.end_task(&framework_id, &task_id, status, cx);
        }
    }

    /// Ends the recovery if no executor is left that may still reconnect.
    pub(super) fn finish_recovery_early(&mut self, cx: &mut Context<'_>) {
        let waits = |run: &ExecutorRun| run.state == ExecutorState::Reregistering;
        if self.stage == Stage::Recovering && !self.runs.values().any(waits) {
            self.finish_recovery(cx);
        }
    }

    /// Ends the recovery, and destroys executors that did not reconnect in time. Only now may the
    /// agent register and report the remaining tasks.
    pub(super) fn finish_recovery(&mut self, cx: &mut Context<'_>) {
        if self.stage != Stage::Recovering {
            return;
        }
        self.stage = Stage::Serving;
        self.timers.cancel(&Timer::Recovery);
        let late: Vec<_> = self
            .runs
            .iter()
            .filter(|(_, run)| run.state == ExecutorState::Reregistering)
            .map(|(container_id, _)| container_id.clone())
            .collect();
        for container_id in &late {
            if let Some(run) = self.runs.get_mut(container_id) {
                let message = "the executor did not come back in time";
                let why = Termination::new(Reason::ExecutorReregistrationTimeout, message);
                run.why = Some(why);
            }
            self.destroy(container_id, cx);
        }
        let live = self
            .checkpoint
            .tasks()
            .filter(|(_, _, task)| task.is_live());
        let notice = Notice::Recovered {
            tasks: live.count(),
            executors: self.runs.len() - late.len(),
            lost: self.lost_in_recovery + late.len(),
        };
        if self.checkpoint.run > AgentRun(1) {
            cx.notice(notice);
        }
        self.schedule_registration(cx.now, Duration::ZERO);
    }
}
