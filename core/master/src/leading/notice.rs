mod probe;

pub use probe::Probe;

use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_core::access::HostId;
use tepui_core::ids::{AgentId, FrameworkId, OperationId, OperationUuid, TaskId};
use tepui_core::model::{
    AgentMark, ClaimState, DrainState, OperationState, Reason, TaskState, TaskStatus,
};
use tepui_core::procedure::{Outcome, Phase, ProcedureId};
use tepui_core::words::counted;

/// What a master did, for timelines, logs and metrics. Nothing depends on it: it may be dropped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Notice {
    /// A new agent was admitted to the cluster, durably.
    AgentAdmitted {
        /// The agent's new id.
        agent_id: AgentId,
        /// The agent's host.
        hostname: String,
    },
    /// An agent re-registered.
    AgentReregistered {
        /// The agent that has reregistered.
        agent_id: AgentId,
        /// How many tasks the agent reported.
        tasks: usize,
        /// Whether the agent had been marked unreachable.
        was_unreachable: bool,
    },
    /// The connection to an agent broke. The agent may return.
    AgentDisconnected {
        /// The agent.
        agent_id: AgentId,
    },
    /// An agent did not answer pings for too long and was marked unreachable, durably.
    AgentUnreachable {
        /// The agent.
        agent_id: AgentId,
        /// How many live tasks the agent had.
        tasks: usize,
    },
    /// An operator marked an agent as permanently gone, and the mark is stored.
    AgentGone {
        /// The agent that was marked as gone.
        agent_id: AgentId,
    },
    /// An agent was shut down, or its machine was taken down for maintenance, and the registry has
    /// stored the agent's removal.
    AgentRemoved {
        /// The agent that was removed.
        agent_id: AgentId,
    },
    /// The registry has stored a change of an agent's mark. The agent is now being drained, fully
    /// drained, deactivated, or reactivated.
    AgentMarked {
        /// The agent whose drain or deactivation mark changed.
        agent_id: AgentId,
        /// The agent's new mark; `None` if the agent is in use again.
        mark: Option<AgentMark>,
    },
    /// An agent's disk has become too full for new tasks, or has enough space again.
    AgentRoom {
        /// The agent whose free disk space this notice is about.
        agent_id: AgentId,
        /// Whether the agent has enough disk space for new tasks.
        left: bool,
    },
    /// An agent was rejected.
    AgentRefused {
        /// The id of the refused agent, or `None` if it has no id yet.
        agent_id: Option<AgentId>,
        /// Why the agent was rejected.
        why: String,
    },
    /// A framework subscribed.
    FrameworkSubscribed {
        /// The framework.
        framework_id: FrameworkId,
        /// The framework's name.
        name: String,
    },
    /// A framework's scheduler subscribed again, through another connection.
    FrameworkFailedOver {
        /// The framework whose scheduler failed over.
        framework_id: FrameworkId,
    },
    /// A framework's scheduler changed the framework's description.
    FrameworkChanged {
        /// The framework.
        framework_id: FrameworkId,
    },
    /// The connection to a scheduler broke. The scheduler may return.
    FrameworkDisconnected {
        /// The framework whose scheduler has disconnected.
        framework_id: FrameworkId,
    },
    /// A framework of an earlier leader became known through an agent's report.
    FrameworkRecovered {
        /// The framework that the agent reported.
        framework_id: FrameworkId,
    },
    /// A framework ended, and can never return.
    FrameworkRemoved {
        /// The framework.
        framework_id: FrameworkId,
        /// Whether the failover timeout expired; otherwise the framework's removal was requested.
        timed_out: bool,
    },
    /// A task's state changed.
    TaskState {
        /// The framework that the task belongs to.
        framework_id: FrameworkId,
        /// The task whose state changed.
        task_id: TaskId,
        /// The agent that the task runs on.
        agent_id: AgentId,
        /// The task's previous state; `None` if the task is new to this master.
        from: Option<TaskState>,
        /// The new state.
        to: TaskState,
        /// The reason for the task's change of state, if one was given.
        reason: Option<Reason>,
    },
    /// An agent sent a status that did not change the task's state: the state is the same, or older
    /// than the current one.
    TaskSaid {
        /// The framework.
        framework_id: FrameworkId,
        /// The status that the agent sent.
        status: Arc<TaskStatus>,
        /// The task's current state.
        state: TaskState,
    },
    /// The master sent offers to a framework.
    Offered {
        /// The framework to which the offers were made.
        framework_id: FrameworkId,
        /// The agent of each offer.
        agents: Arc<[AgentId]>,
    },
    /// Offers were rescinded.
    Rescinded {
        /// The framework whose offers were rescinded.
        framework_id: FrameworkId,
        /// The agent of each offer.
        agents: Arc<[AgentId]>,
    },
    /// A framework received inverse offers: it is asked to leave agents whose machines will be
    /// down.
    AskedToLeave {
        /// The framework.
        framework_id: FrameworkId,
        /// The number of agents that the framework is asked to leave.
        count: usize,
    },
    /// An operation on an agent's resources changed its state.
    Operation {
        /// The UUID of the operation whose state changed.
        uuid: OperationUuid,
        /// The operation's type, as Mesos names it.
        name: String,
        /// The agent on whose resources the operation acts.
        agent_id: AgentId,
        /// The new state.
        state: OperationState,
    },
    /// An input was ignored because it was stale, unknown or invalid.
    Ignored {
        /// The input, and why it was ignored.
        what: String,
    },
    /// The master took a rare code path. Simulations that never emit this notice do not test
    /// enough.
    Probe(Probe),
    /// The leadership of a replicated scheduler has changed.
    Election {
        /// The scheduler's name.
        name: String,
        /// A description of what happened in the scheduler's election, written for operators.
        what: String,
    },
    /// A scheduler or an agent made a request for which it has no permission.
    Denied {
        /// Who made the request: the scheduler's principal, or the agent's host.
        who: String,
        /// The action's name, for the audit log.
        action: String,
        /// A message that describes the refusal.
        why: String,
    },
    /// A new whitelist has added or removed an agent's host.
    AgentListed {
        /// The agent whose host was added to or removed from the whitelist.
        agent_id: AgentId,
        /// Whether its host is on the whitelist now.
        listed: bool,
    },
    /// An agent has deleted a persistent volume with its data.
    VolumeDeleted {
        /// The agent on which the volume was deleted.
        agent_id: AgentId,
        /// The framework that requested the deletion; `None` for an operator.
        framework_id: Option<FrameworkId>,
        /// The volume's persistence id.
        volume: String,
        /// The id that the framework has given to the operation.
        operation_id: Option<OperationId>,
    },
    /// A connected agent has missed a ping, or has answered again.
    AgentSilent {
        /// The agent that has missed a ping, or has answered again.
        agent_id: AgentId,
        /// Whether the agent is now unresponsive.
        is_silent: bool,
    },
    /// A copy of an agent's work directory was refused, or one that may be a copy was accepted.
    AgentDuplicate {
        /// The id of the agent whose work directory was, or may have been, copied.
        agent_id: AgentId,
        /// What was found, and what the operator can do.
        why: String,
    },
    /// The state of a claim has changed.
    Claim {
        /// The framework that made the claim.
        framework_id: FrameworkId,
        /// The claim's name.
        name: String,
        /// The new state.
        state: ClaimState,
    },
    /// A task is being stopped for a claim.
    Preempted {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task.
        task_id: TaskId,
        /// The task's agent.
        agent_id: AgentId,
        /// The framework that made the claim.
        claimant: FrameworkId,
        /// The claim's name.
        claim: String,
    },
    /// A procedure about hosts has started, entered another phase, or ended. This is stored.
    Procedure {
        /// The procedure.
        id: ProcedureId,
        /// Its phase.
        phase: Phase,
        /// How it has ended, if it has.
        outcome: Option<Outcome>,
    },
    /// A procedure has revoked a host. This is stored.
    HostRevoked {
        /// The procedure.
        id: ProcedureId,
        /// The host.
        host: HostId,
    },
}

impl Notice {
    /// Writes a notice about a task.
    fn write_task(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::TaskState {
                framework_id,
                task_id,
                agent_id,
                from,
                to,
                reason,
            } => {
                write!(f, "task {task_id} of {framework_id} on {agent_id}: ")?;
                if let Some(from) = from {
                    write!(f, "{from} -> ")?;
                }
                write!(f, "{to}")?;
                match reason {
                    Some(reason) => write!(f, " ({reason:?})"),
                    None => Ok(()),
                }
            }
            Notice::TaskSaid {
                framework_id,
                status,
                state,
            } => {
                let task_id = &status.task_id;
                let said = status.state;
                write!(f, "task {task_id} of {framework_id}, {state}, was {said}")
            }
            Notice::Preempted {
                framework_id,
                task_id,
                agent_id,
                claimant,
                claim,
            } => write!(
                f,
                "task {task_id} of {framework_id} on {agent_id} is preempted for '{claim}' of \
                 {claimant}"
            ),
            _ => Ok(()),
        }
    }
}

/// Formats the notice as one line of a timeline, without a timestamp.
impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::FrameworkSubscribed { framework_id, name } => {
                write!(f, "framework {framework_id} '{name}' subscribed")
            }
            Notice::FrameworkFailedOver { framework_id } => {
                write!(f, "framework {framework_id} is connected again")
            }
            Notice::FrameworkChanged { framework_id } => {
                write!(f, "framework {framework_id} updated its description")
            }
            Notice::FrameworkDisconnected { framework_id } => {
                write!(f, "framework {framework_id} disconnected")
            }
            Notice::FrameworkRecovered { framework_id } => {
                write!(f, "framework {framework_id} is known through its tasks")
            }
            Notice::FrameworkRemoved {
                framework_id,
                timed_out,
            } => {
                let why = if *timed_out {
                    "its scheduler stayed away too long"
                } else {
                    "torn down"
                };
                write!(f, "framework {framework_id} ended: {why}")
            }
            Notice::TaskState { .. } | Notice::TaskSaid { .. } | Notice::Preempted { .. } => {
                self.write_task(f)
            }
            Notice::Claim {
                framework_id,
                name,
                state,
            } => write!(f, "'{name}' of {framework_id} {state}"),
            Notice::Offered {
                framework_id,
                agents,
            } => write!(f, "{} to {framework_id}", counted(&agents.len(), "offer")),
            Notice::Rescinded {
                framework_id,
                agents,
            } => write!(
                f,
                "{} rescinded from {framework_id}",
                counted(&agents.len(), "offer")
            ),
            Notice::AskedToLeave {
                framework_id,
                count,
            } => write!(
                f,
                "{framework_id} is asked to leave {}",
                counted(count, "agent")
            ),
            Notice::Operation {
                uuid,
                name,
                agent_id,
                state,
            } => write!(f, "operation {name} ({uuid}) on {agent_id} is {state}"),
            Notice::VolumeDeleted {
                agent_id, volume, ..
            } => write!(f, "volume {volume} on {agent_id} was deleted"),
            Notice::AgentDuplicate { agent_id, why } => write!(f, "agent {agent_id}: {why}"),
            Notice::Election { name, what } => write!(f, "scheduler {name}: {what}"),
            Notice::Procedure { id, phase, outcome } => {
                let state = outcome.map_or(phase.name(), Outcome::name);
                write!(f, "operation {id}: {state}")
            }
            Notice::HostRevoked { id, host } => write!(f, "operation {id}: revoked host {host}"),
            Notice::Denied { who, why, .. } => write!(f, "denied to {who}: {why}"),
            Notice::Ignored { what } => write!(f, "ignored: {what}"),
            Notice::Probe(probe) => write!(f, "probe {}", probe.name()),
            of_agents => of_agents.fmt_of_agents(f),
        }
    }
}

impl Notice {
    pub(crate) fn denied(who: &str, action: &str, why: &str) -> Notice {
        let who = who.into();
        let action = action.into();
        let why = why.into();
        Notice::Denied { who, action, why }
    }

    /// Writes a notice about an agent.
    fn fmt_of_agents(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::AgentAdmitted { agent_id, hostname } => {
                write!(f, "agent {agent_id} on {hostname} is admitted")
            }
            Notice::AgentReregistered {
                agent_id,
                tasks,
                was_unreachable,
            } => {
                let from = if *was_unreachable {
                    " from being unreachable"
                } else {
                    ""
                };
                write!(
                    f,
                    "agent {agent_id} is back{from} with {}",
                    counted(tasks, "task")
                )
            }
            Notice::AgentDisconnected { agent_id } => write!(f, "agent {agent_id} disconnected"),
            Notice::AgentUnreachable { agent_id, tasks } => {
                write!(
                    f,
                    "agent {agent_id} is unreachable with {}",
                    counted(tasks, "task")
                )
            }
            Notice::AgentGone { agent_id } => write!(f, "agent {agent_id} is gone forever"),
            Notice::AgentRemoved { agent_id } => write!(f, "agent {agent_id} is removed"),
            Notice::AgentMarked { agent_id, mark } => {
                let now = match mark.map(|mark| mark.drain.map(|drain| drain.state)) {
                    None => "in use",
                    Some(None) => "deactivated",
                    Some(Some(DrainState::Draining)) => "draining",
                    Some(Some(DrainState::Drained)) => "drained",
                };
                write!(f, "agent {agent_id} is {now}")
            }
            Notice::AgentListed { agent_id, listed } => {
                let is = if *listed { "is" } else { "is not" };
                write!(f, "agent {agent_id} {is} on the whitelist")
            }
            Notice::AgentSilent {
                agent_id,
                is_silent,
            } => match is_silent {
                true => write!(f, "agent {agent_id} has missed a ping"),
                false => write!(f, "agent {agent_id} answers again"),
            },
            Notice::AgentRoom { agent_id, left } => {
                let has = if *left { "has" } else { "has no" };
                write!(f, "agent {agent_id} {has} room for new tasks")
            }
            Notice::AgentRefused {
                agent_id: Some(agent_id),
                why,
            } => write!(f, "agent {agent_id} is refused: {why}"),
            Notice::AgentRefused {
                agent_id: None,
                why,
            } => write!(f, "an agent is refused: {why}"),
            _ => unreachable!("the caller formats this notice"),
        }
    }
}
