//! The status updates that masters and agents send, each with its meaning for the reference model.

use crate::jobs::draw::pick;
use crate::jobs::reference::News;
use std::sync::Arc;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{EndCause, Reason, Source, TaskState, TaskStatus};
use tepui_core::rng::Rng;
use tepui_core::time::Wall;
use tepui_jobs::{AttemptEnd, Ending};

/// The maximum number of characters of a task status message that the scheduler stores.
const MESSAGE_MAX: usize = 240;

/// The messages of a drain on an agent of release 0.3.0, which sends no cause beside them.
const OLDER_TERMINATED: &str = "Command terminated with signal Terminated";
const OLDER_UNSTARTED: &str = "killed before it was launched";

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Starting,
    Running,
    Unreachable,
    Finished,
    Failed,
    Killed,
    Lost,
    Undelivered,
    Drained,
    Preempted,
}

/// The template of a task status: the state, the reason, the message, and the command's exit
/// status.
type Shape = (TaskState, Option<Reason>, &'static str, Option<i32>);

fn shapes(kind: Kind) -> &'static [Shape] {
    use Reason::{ExecutorTerminated, MasterDisconnected, MaxCompletionTimeReached};
    use TaskState as S;
    const ASKED: Option<Reason> = Some(Reason::Reconciliation);
    const DRAINING: Option<Reason> = Some(Reason::AgentDraining);
    const PREEMPTED: Option<Reason> = Some(Reason::ContainerPreempted);
    match kind {
        Kind::Preempted => &[(S::Killed, PREEMPTED, "Preempted for a claim", None)],
        Kind::Drained => &[
            (S::Killed, DRAINING, "Terminated", Some(143)),
            (S::Killed, DRAINING, OLDER_TERMINATED, Some(143)),
            (S::Killed, DRAINING, "Not launched", None),
            (S::Killed, DRAINING, OLDER_UNSTARTED, None),
        ],
        Kind::Starting => &[
            (S::Staging, ASKED, "", None),
            (S::Starting, None, "", None),
            (S::Killing, None, "", None),
        ],
        Kind::Running => &[(S::Running, None, "", None), (S::Running, ASKED, "", None)],
        Kind::Unreachable => &[(S::Unreachable, None, "", None)],
        Kind::Finished => &[(S::Finished, None, "", Some(0))],
        Kind::Failed => &[
            (S::Failed, None, "Command exited with status 3", Some(3)),
            (S::Failed, None, "Ended with signal Killed", Some(137)),
            (S::Failed, Some(ExecutorTerminated), "with status 9", None),
            (S::Failed, Some(MaxCompletionTimeReached), "", None),
            (S::Failed, None, "", None),
            (S::Error, None, "The task is invalid. ", None),
        ],
        Kind::Killed => &[
            (S::Killed, None, "Ended with signal Terminated", Some(143)),
            (S::Killed, None, "", None),
            (S::Killed, Some(MaxCompletionTimeReached), "", None),
        ],
        Kind::Lost => &[
            (S::Lost, None, "", None),
            (S::Gone, None, "Container is unknown to the agent", None),
            (S::Gone, ASKED, "The agent was removed", None),
            (S::GoneByOperator, None, "", None),
            (S::Unknown, ASKED, "Task is unknown to the agent", None),
        ],
        Kind::Undelivered => &[
            (S::Gone, ASKED, "Task is unknown to the agent", None),
            (S::Dropped, None, "The offer is invalid", None),
            (S::Dropped, Some(MasterDisconnected), "", None),
        ],
    }
}

pub(super) fn draw(
    rng: &mut Rng,
    kind: Kind,
    task_id: TaskId,
    agent_id: Option<AgentId>,
    now: Wall,
) -> (Arc<TaskStatus>, News) {
    let (state, reason, message, exit) = *pick(rng, shapes(kind));
    let message = message.repeat(if state == TaskState::Error { 20 } else { 1 });
    // Offset the timestamp at random, because the agent's clock may differ from the leader's.
    let at = Wall(now.0 + rng.below(600).cast_signed() - 300);
    let end = |how| AttemptEnd {
        at,
        how,
        exit,
        message: message.chars().take(MESSAGE_MAX).collect(),
    };
    let news = match kind {
        Kind::Starting if state == TaskState::Staging => News::Staging,
        Kind::Starting => News::OnAgent,
        Kind::Running => News::Running(at),
        Kind::Unreachable => News::Unreachable,
        Kind::Finished => News::Ended(end(Ending::Succeeded)),
        _ if reason == Some(Reason::MaxCompletionTimeReached) => News::Ended(end(Ending::TimedOut)),
        Kind::Failed => News::Ended(end(Ending::Failed)),
        Kind::Killed => News::Ended(end(Ending::Killed)),
        Kind::Drained => News::Drained {
            end: end(Ending::Killed),
            is_unstarted: exit.is_none(),
        },
        Kind::Preempted => News::Ended(end(Ending::Preempted)),
        Kind::Lost => News::Ended(end(Ending::Lost)),
        Kind::Undelivered if reason == Some(Reason::MasterDisconnected) => News::NotStarted,
        Kind::Undelivered => News::NotDelivered(message.clone()),
    };
    // The other statuses are those of older agents and masters, whose messages have the cause.
    let end_cause = match (kind, exit) {
        _ if [OLDER_TERMINATED, OLDER_UNSTARTED].contains(&message.as_str()) => None,
        (Kind::Drained, Some(status)) => Some(EndCause::Signal(status - 128)),
        (Kind::Drained, None) => Some(EndCause::NeverStarted),
        _ => None,
    };
    let status = TaskStatus {
        task_id,
        state,
        source: Source::Executor,
        reason,
        message,
        agent_id,
        executor_id: None,
        timestamp: at,
        update_id: None,
        healthy: None,
        data: Arc::default(),
        unreachable_at: None,
        verbatim: Arc::default(),
        end_cause,
    };
    (Arc::new(status), news)
}
