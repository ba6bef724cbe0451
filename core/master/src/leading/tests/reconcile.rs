//! Reconciliation: schedulers ask for the state of their tasks.

use super::harness::{
    Harness, agent_id, framework_info, report, reregistration, status, task, task_id, told,
    told_states,
};
use crate::leading::{Config, Notice, Probe};
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::agent::ToMaster;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{EndCause, Reason, TaskState};
use tepui_core::time::Wall;

fn ask(task: &str, agent: Option<&AgentId>) -> Call {
    Call::Reconcile {
        tasks: [(task_id(task), agent.cloned())].into(),
    }
}

fn ask_all() -> Call {
    Call::Reconcile { tasks: [].into() }
}

#[test]
fn the_answer_is_what_was_told_last_and_not_what_is_newest() {
    let (mut harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let starting = status("t", &agent, TaskState::Running, Some(2));
    harness.update_with(1, &framework, starting, TaskState::Finished);
    harness.take();
    harness.call(2, ask("t", Some(&agent)));
    harness.call(2, ask_all());
    let said = harness.take();
    assert_eq!(told_states(&said), [TaskState::Running; 2]);
    for answer in told(&said) {
        assert_eq!(answer.reason, Some(Reason::Reconciliation));
        assert_eq!(answer.update_id, None);
    }
    // The answer must not overtake an update that the master received before the request.
    let finished = status("t", &agent, TaskState::Finished, Some(3));
    harness.update(1, &framework, finished);
    harness.call(2, ask("t", None));
    let said = told(&harness.take());
    let ids: std::vec::Vec<_> = said
        .iter()
        .map(|s| (s.state, s.update_id.is_some()))
        .collect();
    assert_eq!(
        ids,
        [(TaskState::Finished, true), (TaskState::Finished, false)]
    );
}

#[test]
fn an_unknown_task_is_told_by_what_is_known_of_its_agent() {
    let mut harness = Harness::new(&Config::of_mesos());
    let here = harness.register(1);
    let silent = harness.register(2);
    let gone = harness.register(3);
    harness.mark_gone(&gone).unwrap();
    harness.subscribe(4, framework_info(None));
    for _ in 0..6 {
        harness.agent(1, ToMaster::Pong);
        harness.wait(Duration::from_secs(15));
    }
    harness.take();
    let never = agent_id("never");
    let agents = [Some(&here), Some(&silent), Some(&gone), Some(&never), None];
    for agent in agents {
        harness.call(4, ask("t", agent));
    }
    let said = told(&harness.take());
    let states: std::vec::Vec<_> = said.iter().map(|status| status.state).collect();
    use TaskState as S;
    let expected = [
        S::Gone,
        S::Unreachable,
        S::GoneByOperator,
        S::Unknown,
        S::Unknown,
    ];
    assert_eq!(states, expected);
    assert_eq!(said[1].unreachable_at, Some(Wall(75_000)));
    // The framework has no tasks, so a request to reconcile all of its tasks gets no response.
    harness.call(4, ask_all());
    assert_eq!(harness.take(), []);
}

#[test]
fn a_task_that_is_gone_stays_gone_when_its_agent_becomes_unreachable() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    harness.subscribe(4, framework_info(None));
    harness.take();
    harness.call(4, ask("t", Some(&agent)));
    for _ in 0..6 {
        harness.wait(Duration::from_secs(15));
    }
    harness.call(4, ask("t", Some(&agent)));
    harness.call(4, ask("other", Some(&agent)));
    use TaskState as S;
    let said = harness.take();
    assert_eq!(told_states(&said), [S::Gone, S::Gone, S::Unreachable]);
    let said = told(&said);
    assert_eq!(
        said[0].message,
        "Reconciliation: Task is unknown to the agent"
    );
    assert_eq!(said[1].message, said[0].message);
    assert_eq!(said[0].end_cause, Some(EndCause::NotOnAgent));
    assert_eq!(said[1].end_cause, Some(EndCause::NotOnAgent));
}

/// The scheduler launched the task through an earlier leader, and the launch was lost.
#[test]
fn a_scheduler_that_heard_unreachable_is_told_when_the_agent_returns_without_the_task() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    harness.subscribe(4, framework_info(None));
    harness.wait(Duration::from_secs(75));
    harness.take();
    harness.call(4, ask("t", Some(&agent)));
    assert_eq!(told_states(&harness.take()), [TaskState::Unreachable]);
    let report = reregistration(agent.as_str(), 1, [].into());
    harness.agent(3, ToMaster::Reregister(Arc::new(report)));
    harness.agent(3, ToMaster::Pong);
    assert_eq!(told_states(&harness.take()), [TaskState::Gone]);
    harness.agent(3, ToMaster::Pong);
    assert_eq!(told_states(&harness.take()), [], "once is enough");
}

/// In this test, the master has no record of the task that the scheduler asks about, as can happen
/// after a failover.
#[test]
fn a_scheduler_that_heard_unreachable_is_told_when_the_agent_is_lost_for_good() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    harness.subscribe(4, framework_info(None));
    harness.wait(Duration::from_secs(75));
    harness.call(4, ask("t", Some(&agent)));
    assert_eq!(told_states(&harness.take()), [TaskState::Unreachable]);
    assert!(harness.mark_gone(&agent).is_ok());
    assert_eq!(told_states(&harness.take()), [TaskState::GoneByOperator]);
}

#[test]
fn a_task_that_its_returned_agent_does_not_report_is_not_called_unreachable() {
    let (mut harness, agent, _) = Harness::with_running_task(&Config::of_mesos());
    harness.wait(Duration::from_secs(75));
    assert!(harness.registry.unreachable().contains_key(&agent));
    let report = reregistration(agent.as_str(), 1, [].into());
    harness.agent(3, ToMaster::Reregister(Arc::new(report)));
    harness.agent(3, ToMaster::Pong);
    harness.take();
    harness.call(2, ask("t", Some(&agent)));
    assert_eq!(told_states(&harness.take()), []);
}

#[test]
fn a_framework_without_partition_awareness_hears_lost_for_all_of_them() {
    let mut harness = Harness::new(&Config::of_mesos());
    let here = harness.register(1);
    let mut info = framework_info(None);
    info.capabilities.partition_aware = false;
    harness.subscribe(4, info);
    harness.call(4, ask("t", Some(&here)));
    harness.call(4, ask("t", None));
    assert_eq!(told_states(&harness.take()), [TaskState::Lost; 2]);
}

#[test]
fn nobody_is_answered_while_agents_are_missing() {
    let mut harness = Harness::new(&Config::of_mesos());
    let back = harness.register(1);
    let missing = harness.register(2);
    let mut next = harness.fail_over();
    next.subscribe(4, framework_info(Some("1.1-0000")));
    let report = reregistration(back.as_str(), 1, [].into());
    next.agent(1, ToMaster::Reregister(Arc::new(report)));
    next.take();
    next.call(4, ask("t", Some(&missing)));
    next.call(4, ask("t", None));
    assert_eq!(next.take(), []);
    assert!(
        next.notices
            .contains(&Notice::Probe(Probe::ReconcileSilent))
    );
    // The agent's report is not enough: after it, the previous leader may have sent the agent a
    // launch through a connection that is broken by now. The leader answers once the agent has
    // answered a ping.
    next.call(4, ask("t", Some(&back)));
    assert_eq!(next.take(), []);
    next.agent(1, ToMaster::Pong);
    assert_eq!(told_states(&next.take()), [TaskState::Gone]);
    next.call(4, ask("t", Some(&back)));
    assert_eq!(told_states(&next.take()), [TaskState::Gone]);
    // Once the missing agent is marked unreachable, the leader again answers reconciliation
    // requests for tasks that may be on that agent.
    for _ in 0..600 {
        next.agent(1, ToMaster::Pong);
        next.wait(Duration::from_secs(1));
    }
    next.take();
    next.call(4, ask("t", Some(&missing)));
    next.call(4, ask("t", None));
    let expected = [TaskState::Unreachable, TaskState::Unknown];
    assert_eq!(told_states(&next.take()), expected);
}

#[test]
fn nobody_is_answered_while_an_agent_is_being_marked() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    harness.subscribe(4, framework_info(None));
    harness.prompt = false;
    harness.wait(Duration::from_secs(75));
    harness.take();
    harness.call(4, ask("t", Some(&agent)));
    harness.call(4, ask("t", None));
    assert_eq!(harness.take(), []);
    harness.store();
    harness.take();
    harness.call(4, ask("t", Some(&agent)));
    assert_eq!(told_states(&harness.take()), [TaskState::Unreachable]);
}

#[test]
fn all_tasks_are_told_in_implicit_reconciliation() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    harness.subscribe(2, framework_info(None));
    let offer = harness.offers()[0].id.clone();
    let tasks = ["a", "b", "c"].map(|name| task(name, &agent));
    harness.accept(2, &offer, &tasks);
    harness.take();
    harness.call(2, ask_all());
    assert_eq!(told_states(&harness.take()), [TaskState::Staging; 3]);
}

#[test]
fn all_tasks_are_told_of_agents_that_come_back_after_the_question() {
    let (harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let mut next = harness.fail_over();
    next.subscribe(4, framework_info(Some(framework.as_str())));
    next.call(4, ask_all());
    assert_eq!(told_states(&next.take()), []);
    let task = task("t", &agent);
    let report = report(framework.as_str(), &task, TaskState::Running, None);
    let report = reregistration(agent.as_str(), 1, [report].into());
    next.agent(1, ToMaster::Reregister(Arc::new(report)));
    next.agent(1, ToMaster::Pong);
    assert_eq!(told_states(&next.take()), [TaskState::Running]);
    // The leader does not send the task's state a second time.
    next.agent(1, ToMaster::Pong);
    assert_eq!(told_states(&next.take()), []);
}

#[test]
fn an_end_that_nobody_acknowledges_is_forgotten_once_its_scheduler_is_told() {
    let (mut harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    harness.disconnect(2);
    let mut unknown = status("t", &agent, TaskState::Dropped, None);
    unknown.update_id = None;
    harness.update(1, &framework, unknown);
    harness.subscribe(3, framework_info(Some(framework.as_str())));
    harness.take();
    harness.call(3, ask_all());
    assert_eq!(told_states(&harness.take()), [TaskState::Dropped]);
    harness.call(3, ask_all());
    assert_eq!(told_states(&harness.take()), []);
}

#[test]
fn an_end_that_its_agent_has_yet_to_tell_is_no_answer_while_it_is_away() {
    let (mut harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let starting = status("t", &agent, TaskState::Running, Some(2));
    harness.update_with(1, &framework, starting, TaskState::Finished);
    harness.wait(Duration::from_secs(90));
    harness.take();
    for agent in [Some(&agent), None] {
        harness.call(2, ask("t", agent));
        assert_eq!(told_states(&harness.take()), [TaskState::Unreachable]);
    }
}

#[test]
fn a_new_leader_has_the_addresses_and_the_health_of_tasks() {
    let (harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let mut next = harness.fail_over();
    let mut known = status("t", &agent, TaskState::Running, Some(1));
    known.healthy = Some(true);
    known.verbatim = Arc::from(*b"address");
    let info = task("t", &agent);
    let mut running = report(framework.as_str(), &info, TaskState::Running, None);
    running.status = Some(Arc::new(known));
    let back = reregistration(agent.as_str(), 1, [running].into());
    next.agent(5, ToMaster::Reregister(Arc::new(back)));
    next.subscribe(6, framework_info(Some(framework.as_str())));
    next.agent(5, ToMaster::Pong);
    next.take();
    next.call(6, ask_all());
    let answers = told(&next.take());
    assert_eq!(answers[0].healthy, Some(true));
    assert_eq!(*answers[0].verbatim, *b"address");
}

#[test]
fn a_new_leader_tells_how_a_command_ended_before_the_update_arrives() {
    use tepui_core::model::Reason::{ExecutorTerminated, MaxCompletionTimeReached, Reconciliation};
    for own in [
        None,
        Some(MaxCompletionTimeReached),
        Some(ExecutorTerminated),
    ] {
        let (harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
        let mut harness = harness.fail_over();
        let mut failed = status("t", &agent, TaskState::Failed, Some(2));
        failed.reason = own;
        // An older agent sends no cause, and the scheduler must then read the message.
        failed.end_cause = own.is_none().then_some(EndCause::Exited(42));
        failed.message = "Command exited with status 42".into();
        let id = framework.as_str();
        let mut ended = report(id, &task("t", &agent), TaskState::Failed, Some(2));
        ended.status = Some(Arc::new(failed.clone()));
        let returning = reregistration(agent.as_str(), 1, [ended].into());
        harness.agent(1, ToMaster::Reregister(Arc::new(returning)));
        harness.subscribe(2, framework_info(Some(id)));
        harness.call(2, Call::Reconcile { tasks: [].into() });
        let answer = told(&harness.take()).remove(0);
        assert_eq!(answer.reason, own.or(Some(Reconciliation)));
        assert!(answer.message.ends_with("status 42"));
        assert_eq!(answer.end_cause, failed.end_cause);

        harness.notices.clear();
        // Operators still learn of the update itself, once.
        for _ in 0..2 {
            harness.update(1, &framework, failed.clone());
            let is_said = |notice: &&Notice| matches!(notice, Notice::TaskSaid { .. });
            assert_eq!(harness.notices.iter().filter(is_said).count(), 1);
        }
    }
}
