use crate::ballot::Ballot;
use crate::ids::{AgentId, ContainerId, ExecutorId, FrameworkId, OperationUuid, TaskId};
use crate::message::agent::AgentRun;
use crate::model::{OperationState, TaskState};
use crate::words::counted;
use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

/// Why an agent dropped the connection to its master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LostMaster {
    /// The connection broke.
    Disconnected,
    /// The master sent nothing for too long.
    Silent,
    /// The master reported that it no longer leads.
    Demoted,
    /// The master requested an operation that is impossible here, so its view of the agent's
    /// resources is wrong.
    Contradicted,
}

/// Events for time lines, metrics and test coverage. Drivers may drop them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Notice {
    /// The agent's process started.
    Started {
        /// The number of this run of the agent's process, which distinguishes it from earlier runs.
        run: AgentRun,
    },
    /// The recovery after a restart is complete.
    Recovered {
        /// The number of tasks that are still running after the recovery.
        tasks: usize,
        /// Executors that reconnected or are still shutting down.
        executors: usize,
        /// Executors that did not reconnect.
        lost: usize,
    },
    /// A master admitted the agent for the first time.
    Registered {
        /// The agent's new id.
        agent_id: AgentId,
        /// The leader's ballot.
        ballot: Ballot,
    },
    /// A master registered the agent again.
    Reregistered {
        /// The leader's ballot.
        ballot: Ballot,
        /// How many tasks the agent reported to the master when it registered again.
        tasks: usize,
    },
    /// The agent lost its master and looks for the leader again.
    LostMaster(LostMaster),
    /// Several attempts to register failed in a row.
    NoMaster {
        /// The address that was tried last.
        address: String,
        /// How many attempts failed in a row.
        attempts: u32,
    },
    /// A master with an outdated ballot tried to register the agent (MESOS-858).
    StaleLeader {
        /// The outdated ballot.
        ballot: Ballot,
        /// The highest ballot seen.
        highest: Ballot,
    },
    /// The agent has requested a container for an executor.
    ExecutorLaunched {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
        /// The container.
        container_id: ContainerId,
    },
    /// An executor subscribed.
    ExecutorSubscribed {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
    },
    /// An executor's container exited.
    ExecutorExited {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor whose container exited.
        executor_id: ExecutorId,
        /// Exit code, or 128 + signal.
        status: Option<i32>,
    },
    /// A task was accepted.
    TaskAccepted {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task.
        task_id: TaskId,
    },
    /// A task's state changed.
    TaskState {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task whose state is reported.
        task_id: TaskId,
        /// The new state.
        state: TaskState,
    },
    /// An operation on the agent's resources was applied or rejected.
    Operation {
        /// The operation.
        uuid: OperationUuid,
        /// The operation's name in Mesos.
        name: String,
        /// The outcome.
        state: OperationState,
    },
    /// The disk has too little free space for new tasks, or has enough again.
    Room {
        /// Whether the disk has enough free space.
        left: bool,
    },
    /// The agent rejected a request, or a master rejected the agent's registration.
    Refused {
        /// The request, and why it was rejected.
        what: String,
    },
    /// The agent executed a rare code path that the tests must cover.
    Probe(Probe),
    /// The agent is close to its limit of tasks, or has reached it.
    ManyTasks {
        /// The number of tasks that count towards the limit.
        tasks: usize,
        /// How many of those tasks have ended, and only wait for an acknowledgement.
        ended: usize,
        /// The limit.
        tasks_max: usize,
        /// Whether the agent has rejected a task because of the limit.
        rejects: bool,
    },
}

/// Rare code paths that the tests must cover.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr,
)]
#[strum(serialize_all = "kebab-case", prefix = "agent.")]
pub enum Probe {
    /// A task was killed before its executor subscribed.
    KilledBeforeLaunch,
    /// The agent sent a task's launch to the executor again, because the first message was lost
    /// when a connection broke.
    LaunchRepeated,
    /// The agent received the same status update twice.
    UpdateRepeated,
    /// An executor sent a state that may not follow the task's latest one.
    UpdateIllegal,
    /// An acknowledgement did not match the update in flight.
    AcknowledgementIgnored,
    /// The master sent a task again that the agent already has.
    RunRepeated,
    /// The master asked about a task that the agent does not have.
    TaskUnknown,
    /// The host was rebooted since the last run.
    Rebooted,
    /// The agent found a container of which it has no record, and destroys it.
    OrphanDestroyed,
    /// The journal was replaced by a snapshot.
    Snapshot,
    /// A master's message was dropped: it came over an old connection, or the agent does not expect
    /// such a message in the current state of its registration.
    NotObeyed,
    /// The master sent an operation again that the agent already has.
    OperationRepeated,
    /// The agent holds so many unacknowledged tasks that it did not store a task's rejection.
    RejectionNotStored,
}

impl fmt::Display for LostMaster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LostMaster::Disconnected => "the connection broke",
            LostMaster::Silent => "no ping for too long",
            LostMaster::Demoted => "it is no longer the leader",
            LostMaster::Contradicted => "its view of the agent's resources is wrong",
        })
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Started { run } => write!(f, "started (run {})", run.0),
            Notice::Recovered {
                tasks,
                executors,
                lost,
            } => write!(
                f,
                "recovered {}, {} came back, {lost} did not",
                counted(tasks, "task"),
                counted(executors, "executor")
            ),
            Notice::Registered { agent_id, ballot } => {
                write!(f, "registered as {agent_id} with leader {ballot}")
            }
            Notice::Reregistered { ballot, tasks } => {
                let tasks = counted(tasks, "task");
                write!(f, "re-registered with leader {ballot}, {tasks}")
            }
            Notice::LostMaster(why) => write!(f, "lost its master: {why}"),
            Notice::NoMaster { address, attempts } => write!(
                f,
                "no master accepts this agent ({}, last {address}): check --master",
                counted(attempts, "attempt")
            ),
            Notice::StaleLeader { ballot, highest } => {
                write!(f, "refused leader {ballot}: {highest} is newer")
            }
            Notice::ExecutorLaunched {
                framework_id,
                executor_id,
                container_id,
            } => write!(
                f,
                "launches executor {framework_id}/{executor_id} in container {container_id}"
            ),
            Notice::ExecutorSubscribed {
                framework_id,
                executor_id,
            } => write!(f, "executor {framework_id}/{executor_id} subscribed"),
            Notice::ExecutorExited {
                framework_id: id,
                executor_id,
                status,
            } => match status {
                Some(code) => write!(f, "executor {id}/{executor_id} exited with status {code}"),
                None => write!(f, "executor {id}/{executor_id} is over"),
            },
            Notice::TaskAccepted {
                framework_id,
                task_id,
            } => write!(f, "accepted task {framework_id}/{task_id}"),
            Notice::TaskState {
                framework_id,
                task_id,
                state,
            } => write!(f, "task {framework_id}/{task_id} is {state}"),
            Notice::Operation { uuid, name, state } => {
                write!(f, "operation {name} ({uuid}) is {state}")
            }
            Notice::Room { left: true } => f.write_str("takes new tasks again"),
            Notice::Room { left: false } => {
                f.write_str("takes no new tasks: the disk of its work directory is nearly full")
            }
            Notice::Refused { what } => write!(f, "refused: {what}"),
            Notice::Probe(probe) => write!(f, "probe {}", probe.id()),
            Notice::ManyTasks {
                tasks,
                ended,
                tasks_max,
                rejects,
            } => write!(
                f,
                "{} new tasks: it has {tasks} of at most {tasks_max}, and {ended} of them have \
                 ended and wait for a scheduler to acknowledge their updates",
                if *rejects {
                    "rejects"
                } else {
                    "will soon reject"
                }
            ),
        }
    }
}

impl Probe {
    /// The probe's name in scenarios and reports.
    #[must_use]
    pub fn id(self) -> &'static str {
        self.into()
    }
}
