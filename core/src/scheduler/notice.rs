//! Events about a framework that operators may want to read.

use crate::ids::{AgentId, FrameworkId, TaskId};
use crate::message::Reject;
use crate::message::scheduler::CallKind;
use crate::model::{Reason, TaskState, TaskStatus};
use crate::words::counted;
use alloc::string::String;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// An event for the timeline and the log file. It may be dropped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Notice {
    /// A connection to a master is being opened.
    Connecting {
        /// The master's address.
        address: String,
    },
    /// The leading master accepted the framework.
    Subscribed {
        /// The framework's id.
        framework_id: FrameworkId,
        /// The leader's address.
        master: String,
    },
    /// The connection to the master ended.
    Disconnected {
        /// The reason.
        why: LinkEnd,
        /// How long the driver waits before it connects again.
        retry_in: Duration,
    },
    /// A call was dropped: the scheduler was not subscribed, its subscription ended before the call
    /// was sent, or too many calls were waiting.
    CallDropped {
        /// The type of the call.
        call: CallKind,
    },
    /// The master rejected a call.
    CallRejected {
        /// The master's answer.
        reject: Reject,
    },
    /// A status update was received again after the logic had handled it. The driver only
    /// acknowledges it again.
    DuplicateUpdate {
        /// The task that the repeated update is about.
        task_id: TaskId,
    },
    /// The master has reported the state of every task that the driver has asked about since the
    /// last subscription.
    Reconciled {
        /// How many tasks the driver asked about.
        tasks: u64,
        /// How many rounds of reconciliation requests the driver sent to the master.
        rounds: u32,
    },
    /// A task is sent to an agent.
    Launching {
        /// The task that is being launched.
        task_id: TaskId,
        /// The agent to which the task is sent.
        agent_id: AgentId,
        /// The agent's host name.
        hostname: String,
    },
    /// A task's status was received.
    Task {
        /// The id of the task that the status is about.
        task_id: TaskId,
        /// The task's state according to the status.
        state: TaskState,
        /// The reason for the state.
        reason: Option<Reason>,
        /// The task's agent, if the status names one.
        agent_id: Option<AgentId>,
        /// The message in the task's status, for operators to read.
        message: String,
    },
    /// An unwanted task is being killed.
    Killing {
        /// The task.
        task_id: TaskId,
        /// The reason.
        why: KillCause,
    },
    /// A task was unreachable for too long. Another one will replace it.
    Replacing {
        /// The task.
        task_id: TaskId,
    },
    /// The scheduler had given up on a task, but then received a status update for it, and uses the
    /// task again.
    Adopted {
        /// The task.
        task_id: TaskId,
    },
    /// A task has ended, and there is a wait before the next start.
    BackingOff {
        /// The task that ended.
        task_id: TaskId,
        /// How long this wait is.
        wait: Duration,
    },
    /// A job has ended permanently.
    JobOver {
        /// The job's number.
        job: u64,
        /// Whether the job completed successfully.
        finished: bool,
        /// How many times the job was started.
        attempts: u32,
    },
    /// The framework has reached its goal: all wanted instances are running, or all jobs are over.
    Settled,
    /// A request of the framework's operator was rejected.
    RequestRefused {
        /// The reason.
        why: String,
    },
    /// The framework is shutting down.
    Stopping {
        /// Whether the framework is removed and its tasks are killed.
        teardown: bool,
    },
}

/// The reason why a scheduler abandoned its connection to a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkEnd {
    /// The connection could not be opened, or not in time.
    Unreachable,
    /// The connection broke.
    Broken,
    /// Several consecutive heartbeats from the master did not arrive.
    Silent,
    /// The master did not answer the subscription in time.
    Unanswered,
    /// The master does not lead.
    NotLeading,
    /// The master cannot accept the subscription at the moment.
    Refused,
    /// The framework was already accepted by a later leader, with a higher ballot.
    StaleLeader,
    /// This replica of a replicated scheduler is no longer the leader, or was dismissed as a
    /// candidate.
    TermEnded,
}

/// Why a framework kills one of its tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KillCause {
    /// The number of instances was reduced.
    ScaledDown,
    /// The task's agent was unreachable, and another task has replaced it.
    Replaced,
    /// The framework has no record of the task.
    Unknown,
    /// An operator requested the kill.
    Requested,
}

impl fmt::Display for LinkEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LinkEnd::Unreachable => "master cannot be reached",
            LinkEnd::Broken => "connection broke",
            LinkEnd::Silent => "no heartbeat",
            LinkEnd::Unanswered => "subscription not answered",
            LinkEnd::NotLeading => "master does not lead",
            LinkEnd::Refused => "master refused for now",
            LinkEnd::StaleLeader => "master was replaced and has not noticed",
            LinkEnd::TermEnded => "left the election",
        })
    }
}

impl fmt::Display for KillCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            KillCause::ScaledDown => "fewer are wanted",
            KillCause::Replaced => "another took its place",
            KillCause::Unknown => "the framework has no record of it",
            KillCause::Requested => "requested",
        })
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Connecting { address } => write!(f, "connecting to {address}"),
            Notice::Subscribed {
                framework_id,
                master,
            } => write!(f, "subscribed as {framework_id} at {master}"),
            Notice::Disconnected { why, retry_in } if retry_in.is_zero() => {
                write!(f, "{why}, trying again at once")
            }
            Notice::Disconnected { why, retry_in } => {
                write!(f, "{why}, trying again in {retry_in:?}")
            }
            Notice::CallDropped { call } => write!(f, "{call:?} dropped: not subscribed"),
            Notice::CallRejected { reject } => write!(f, "call rejected: {reject}"),
            Notice::DuplicateUpdate { task_id } => write!(f, "update of {task_id} came again"),
            Notice::Reconciled { tasks, rounds } => {
                write!(
                    f,
                    "reconciled {} in {}",
                    counted(tasks, "task"),
                    counted(rounds, "round")
                )
            }
            Notice::Launching {
                task_id,
                agent_id,
                hostname,
            } => write!(f, "launching {task_id} on {hostname} ({agent_id})"),
            Notice::Task { .. } => self.fmt_task(f),
            Notice::Killing { task_id, why } => write!(f, "killing {task_id}: {why}"),
            Notice::Replacing { task_id } => write!(f, "replacing {task_id}: out of reach"),
            Notice::Adopted { task_id } => write!(f, "{task_id} is back and adopted"),
            Notice::BackingOff { task_id, wait } => {
                write!(f, "{task_id} ended, next start in {wait:?}")
            }
            Notice::JobOver {
                job,
                finished,
                attempts,
            } => {
                let how = if *finished { "finished" } else { "failed" };
                write!(f, "job {job} {how} after {attempts} starts")
            }
            Notice::Settled => f.write_str("all requested work is running or done"),
            Notice::RequestRefused { why } => write!(f, "request refused: {why}"),
            Notice::Stopping { teardown: true } => f.write_str("tearing the framework down"),
            Notice::Stopping { teardown: false } => f.write_str("stopping, tasks keep running"),
        }
    }
}

impl Notice {
    /// A notice about a task's status.
    #[must_use]
    pub fn task(status: &TaskStatus) -> Notice {
        Notice::Task {
            task_id: status.task_id.clone(),
            state: status.state,
            reason: status.reason,
            agent_id: status.agent_id.clone(),
            message: status.message.clone(),
        }
    }

    fn fmt_task(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Notice::Task {
            task_id,
            state,
            reason,
            agent_id,
            message,
        } = self
        else {
            unreachable!("the only caller matched a task's notice");
        };
        write!(f, "{task_id} {state}")?;
        if let Some(agent_id) = agent_id {
            write!(f, " on {agent_id}")?;
        }
        if let Some(reason) = reason {
            write!(f, " ({reason:?})")?;
        }
        if !message.is_empty() {
            write!(f, ": {message}")?;
        }
        Ok(())
    }
}
