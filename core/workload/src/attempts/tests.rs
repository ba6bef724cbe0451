use super::*;
use alloc::sync::Arc;
use tepui_core::model::Source;
use tepui_core::time::Wall;

fn tracked(is_confirmed: bool) -> Attempts<u8> {
    let launch = Launch {
        task_id: TaskId::new("t").unwrap(),
        agent_id: AgentId::new("S0").unwrap(),
        framework_id: FrameworkId::new("F").ok(),
        is_confirmed,
        is_awaited: !is_confirmed,
        adopts_same_id: false,
        limit_ends: None,
    };
    let mut attempts = Attempts::default();
    attempts.track(0, launch);
    attempts
}

fn status(state: TaskState, end_cause: Option<EndCause>, message: &str) -> TaskStatus {
    TaskStatus {
        task_id: TaskId::new("t").unwrap(),
        state,
        source: Source::Master,
        reason: Some(Reason::Reconciliation),
        message: message.into(),
        agent_id: None,
        executor_id: None,
        timestamp: Wall(0),
        update_id: None,
        healthy: None,
        data: Arc::default(),
        unreachable_at: None,
        verbatim: Arc::default(),
        end_cause,
    }
}

fn end(attempts: &Attempts<u8>, status: &TaskStatus) -> (Ending, bool, Option<i32>) {
    let Some(Progress::Ended(end)) = attempts.on_update(&0, status) else {
        panic!("{status:?} is no end");
    };
    (end.how, end.may_have_run, end.exit)
}

#[test]
fn the_cause_decides_and_the_message_only_if_there_is_none() {
    use TaskState::{Error, Failed, Gone};
    let attempts = tracked(false);
    for (state, cause, message, with_cause, without) in [
        (
            Gone,
            EndCause::NotOnAgent,
            "Reconciliation: Task is unknown to the agent",
            (Ending::NotStarted, false, None),
            Ending::Lost,
        ),
        (
            Error,
            EndCause::IdInUse,
            "Task has duplicate ID: t",
            (Ending::IdInUse, false, None),
            Ending::Failed,
        ),
        (
            Failed,
            EndCause::Exited(22),
            "Failed to launch container: curl exited with status 22",
            (Ending::Failed, true, Some(22)),
            Ending::Failed,
        ),
        (
            Failed,
            EndCause::Signal(9),
            "Command terminated with signal Killed",
            (Ending::Failed, true, Some(137)),
            Ending::Failed,
        ),
    ] {
        assert_eq!(end(&attempts, &status(state, Some(cause), "")), with_cause);
        assert_eq!(end(&attempts, &status(state, None, message)), with_cause);
        let misleading = status(state, Some(EndCause::Other), message);
        assert_eq!(end(&attempts, &misleading), (without, true, None));
    }
}

#[test]
fn a_task_without_a_record_may_have_run_if_it_was_confirmed_or_its_framework_is_gone() {
    let gone = status(TaskState::Gone, Some(EndCause::NotOnAgent), "");
    assert_eq!(end(&tracked(true), &gone), (Ending::Forgotten, true, None));
    let mut attempts = tracked(false);
    let mut calls = Vec::new();
    attempts.on_subscribed(&FrameworkId::new("G").unwrap(), &mut calls);
    assert!(matches!(&calls[..], [Call::Reconcile { tasks }] if tasks.len() == 1));
    assert_eq!(
        end(&attempts, &gone),
        (Ending::FrameworkRemoved, true, None)
    );
}

#[test]
fn a_drain_before_the_start_is_recognised_in_the_status_of_an_older_agent() {
    let mut killed = status(TaskState::Killed, None, "killed before it was launched");
    killed.reason = Some(Reason::AgentDraining);
    assert_eq!(
        end(&tracked(false), &killed),
        (Ending::Drained, false, None)
    );
}

#[test]
fn a_kill_after_the_limit_is_a_timeout_even_during_a_drain() {
    let mut killed = status(TaskState::Killed, Some(EndCause::Other), "");
    killed.reason = Some(Reason::AgentDraining);
    let mut attempts = tracked(true);
    attempts.set_limit(&0, Some(Time::ZERO));
    assert_eq!(end(&attempts, &killed).0, Ending::Drained);
    assert_eq!(attempts.pop_overdue(Time::ZERO), Some(0));
    assert_eq!(end(&attempts, &killed).0, Ending::TimedOut);
}
