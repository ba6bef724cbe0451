use super::{CommandInfo, VolumeRef};
use crate::ids::{AgentId, ExecutorId, FrameworkId, TaskId};
use crate::resources::Resources;
use crate::wire::repeated::Repeated;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize, Serializer};
use strum::{IntoStaticStr, VariantArray};

/// A name with an optional value, for display and for tools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// The name.
    pub key: String,
    /// The value.
    pub value: Option<String>,
}

/// A program that runs a framework's tasks on an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExecutorInfo {
    /// The executor's id. It is unique among one framework's executors on one agent.
    pub executor_id: ExecutorId,
    /// The executor's framework.
    pub framework_id: FrameworkId,
    /// How to start the executor.
    pub command: CommandInfo,
    /// The resources of the executor itself, without its tasks.
    pub resources: Resources,
    /// The executor's name, which is used only for display.
    pub name: String,
    /// Opaque data for the executor.
    #[serde(with = "crate::wire::bytes")]
    pub data: Arc<[u8]>,
    /// How long the executor may take to stop its tasks after a shutdown request.
    pub shutdown_grace: Option<Duration>,
    /// The original description in Mesos' v1 protobuf form, which the core does not read. It
    /// preserves the fields that the core does not use. Empty if there is no original.
    #[serde(with = "crate::wire::bytes")]
    pub verbatim: Arc<[u8]>,
}

/// A framework's description of one task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TaskInfo {
    /// Chosen by the framework and unique within it.
    pub task_id: TaskId,
    /// The task's name, which is used only for display.
    pub name: String,
    /// The agent that runs the task, as named in the offer.
    pub agent_id: AgentId,
    /// The resources that the task uses.
    #[serde(serialize_with = "repeated_resources")]
    pub resources: Resources,
    /// The executor that runs the task. `None` for a command task, which runs on the agent's own
    /// command executor.
    #[serde(serialize_with = "repeated_executor")]
    pub executor: Option<Arc<ExecutorInfo>>,
    /// The command to run; required if there is no executor.
    pub command: Option<CommandInfo>,
    /// Opaque data for the executor.
    #[serde(with = "crate::wire::bytes")]
    pub data: Arc<[u8]>,
    /// Labels, for display and for tools.
    pub labels: Vec<Label>,
    /// Time between SIGTERM and SIGKILL; Mesos' default is 3 s.
    pub kill_grace: Option<Duration>,
    /// The original description in Mesos' v1 protobuf form, which the core does not read. It
    /// preserves the fields that the core does not use. Empty if there is no original.
    #[serde(with = "crate::wire::bytes")]
    pub verbatim: Arc<[u8]>,
    /// The named volumes that the task may mount. The master checks these, and not `verbatim`.
    #[serde(default)]
    pub mounts: Vec<VolumeRef>,
}

fn repeated_resources<S: Serializer>(resources: &Resources, to: S) -> Result<S::Ok, S::Error> {
    Repeated(resources.iter().as_slice()).serialize(to)
}

fn repeated_executor<S: Serializer>(
    executor: &Option<Arc<ExecutorInfo>>,
    to: S,
) -> Result<S::Ok, S::Error> {
    executor.as_deref().map(Repeated).serialize(to)
}

/// The states of a task, with Mesos' names.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    VariantArray,
    IntoStaticStr,
)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE", prefix = "TASK_")]
pub enum TaskState {
    /// Accepted by the master, not started yet.
    Staging,
    /// The task's executor is starting it.
    Starting,
    /// The task has started and is running.
    Running,
    /// The task's executor is killing it.
    Killing,
    /// Ended successfully.
    Finished,
    /// Ended with an error.
    Failed,
    /// Ended by a kill request.
    Killed,
    /// The task's description is invalid.
    Error,
    /// The task was lost. This state is for frameworks that are not partition-aware.
    Lost,
    /// Never started, because the launch did not reach the agent or failed there.
    Dropped,
    /// The task's agent is unreachable. It may return with the task.
    Unreachable,
    /// The task's agent is reachable, but no longer runs the task.
    Gone,
    /// An operator marked the task's agent as permanently gone.
    GoneByOperator,
    /// The master has no record of the task. Only used in answers to reconciliation.
    Unknown,
}

impl TaskState {
    /// The number of states.
    pub const COUNT: usize = TaskState::VARIANTS.len();

    /// All states, in the order of their declaration, so that `state as usize` is a state's index.
    pub const ALL: [TaskState; TaskState::COUNT] = match TaskState::VARIANTS.first_chunk() {
        Some(all) => *all,
        None => unreachable!(),
    };

    /// Whether the task has ended.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        use TaskState as S;
        matches!(
            self,
            S::Finished
                | S::Failed
                | S::Killed
                | S::Error
                | S::Lost
                | S::Dropped
                | S::Gone
                | S::GoneByOperator
        )
    }

    /// Whether only masters may set this state. Agents and executors may not report it.
    #[must_use]
    pub const fn is_set_by_masters(self) -> bool {
        use TaskState as S;
        matches!(self, S::Unknown | S::Unreachable | S::GoneByOperator)
    }

    /// Whether no further updates are expected: the task has ended, or no agent has a record of it.
    #[must_use]
    pub const fn is_over(self) -> bool {
        self.is_terminal() || matches!(self, TaskState::Unknown)
    }

    /// Whether an agent or executor may change a task from this state to `next`. For the
    /// transitions that a master adds when it loses and regains contact with an agent, see
    /// [`TaskState::may_become_at_master`].
    #[must_use]
    pub const fn may_become(self, next: TaskState) -> bool {
        use TaskState as S;
        match (self, next) {
            (_, S::Unknown | S::Unreachable) => false,
            (S::Staging, S::Staging) => false,
            (S::Staging, _) => true,
            (S::Starting | S::Running, S::Running | S::Killing) => true,
            (S::Starting | S::Running | S::Killing, next) => next.is_terminal(),
            _ => false,
        }
    }

    /// Like [`TaskState::may_become`], but with the transitions that only a master makes. A task
    /// that has not ended may become `UNREACHABLE`, and later return to any state that its agent
    /// reports. A `LOST` or `GONE_BY_OPERATOR` task may change again, too.
    #[must_use]
    pub const fn may_become_at_master(self, next: TaskState) -> bool {
        use TaskState as S;
        match (self, next) {
            (_, S::Unknown) => false,
            (S::Unreachable, S::Unreachable) => false,
            (S::Unreachable, _) => true,
            (state, S::Unreachable) => !state.is_terminal(),
            (S::Lost | S::GoneByOperator, next) => !matches!(next, S::Lost | S::GoneByOperator),
            (state, next) => state.may_become(next),
        }
    }

    /// Mesos' name, such as `TASK_RUNNING`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// The state that a framework receives. Frameworks that are not partition-aware receive LOST
    /// for all states that a network partition can cause.
    #[must_use]
    pub const fn visible_to(self, partition_aware: bool) -> TaskState {
        use TaskState as S;
        match self {
            S::Dropped | S::Unreachable | S::Gone | S::GoneByOperator | S::Unknown
                if !partition_aware =>
            {
                S::Lost
            }
            state => state,
        }
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::TaskState as S;
    use super::*;

    #[test]
    fn terminal_is_final_at_the_agent() {
        for from in TaskState::ALL.into_iter().filter(|s| s.is_terminal()) {
            for to in TaskState::ALL {
                assert!(!from.may_become(to), "{from} -> {to}");
            }
        }
    }

    #[test]
    fn a_kill_is_never_undone() {
        assert!(!S::Killing.may_become(S::Running));
        assert!(!S::Killing.may_become_at_master(S::Running));
        assert!(S::Killing.may_become(S::Finished));
    }

    #[test]
    fn a_task_returns_from_a_partition_to_its_agents_truth() {
        assert!(S::Running.may_become_at_master(S::Unreachable));
        assert!(S::Unreachable.may_become_at_master(S::Running));
        assert!(S::Unreachable.may_become_at_master(S::GoneByOperator));
        assert!(S::Lost.may_become_at_master(S::Running));
        assert!(!S::Finished.may_become_at_master(S::Unreachable));
        assert!(!S::Finished.may_become_at_master(S::Failed));
    }

    #[test]
    fn nothing_becomes_unknown() {
        for from in TaskState::ALL {
            assert!(!from.may_become_at_master(S::Unknown));
        }
    }

    #[test]
    fn frameworks_that_know_no_partitions_see_lost() {
        assert_eq!(S::Unreachable.visible_to(false), S::Lost);
        assert_eq!(S::Unreachable.visible_to(true), S::Unreachable);
        assert_eq!(S::Failed.visible_to(false), S::Failed);
    }
}
