//! Kill calls that arrive after the task ended, or before the task's agent has re-registered.

use super::harness::{
    Harness, framework_info, report, reregistration, status, task, task_id, to_agent, told_states,
};
use crate::leading::Config;
use alloc::sync::Arc;
use tepui_core::ids::{AgentId, OfferId};
use tepui_core::message::agent::{ToAgent, ToMaster};
use tepui_core::message::scheduler::Call;
use tepui_core::model::TaskState;

fn kill(agent: Option<&AgentId>) -> Call {
    Call::Kill {
        task_id: task_id("t"),
        agent_id: agent.cloned(),
        grace: None,
    }
}

#[test]
fn a_kill_that_crosses_the_end_of_its_task_is_answered_with_that_end() {
    let (mut harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let failed = status("t", &agent, TaskState::Failed, Some(2));
    harness.update(1, &framework, failed);
    harness.acknowledge(2, &agent, "t", 2);
    harness.take();
    harness.call(2, kill(Some(&agent)));
    harness.call(2, kill(None));
    assert_eq!(told_states(&harness.take()), [TaskState::Failed; 2]);
    // The agent receives the kill only after it has removed its record of the task, and answers
    // that it does not know the task. The master does not pass this answer on.
    let mut unknown = status("t", &agent, TaskState::Dropped, None);
    unknown.update_id = None;
    harness.update(1, &framework, unknown);
    assert_eq!(harness.take(), []);
}

#[test]
fn a_kill_of_a_task_that_was_refused_is_answered_as_the_launch_was() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    harness.subscribe(2, framework_info(None));
    let void = OfferId::new("1.1-O99").unwrap();
    harness.take();
    harness.accept(2, &void, &[task("t", &agent)]);
    harness.call(2, kill(Some(&agent)));
    assert_eq!(told_states(&harness.take()), [TaskState::Dropped; 2]);
}

/// The scheduler connects to the new leader before the task's agent does.
#[test]
fn a_kill_waits_for_an_agent_that_is_missing_after_an_election() {
    let (harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let mut next = harness.fail_over();
    next.subscribe(6, framework_info(Some(framework.as_str())));
    next.take();
    next.call(6, kill(Some(&agent)));
    assert_eq!(next.take(), []);
    let running = report(
        framework.as_str(),
        &task("t", &agent),
        TaskState::Running,
        None,
    );
    let back = reregistration(agent.as_str(), 1, [running].into());
    next.agent(5, ToMaster::Reregister(Arc::new(back)));
    let told = to_agent(
        5,
        ToAgent::Kill {
            framework_id: framework,
            task_id: task_id("t"),
            grace: None,
        },
    );
    assert!(next.take().contains(&told));
}

#[test]
fn an_agent_that_returns_is_told_to_kill_until_it_says_that_it_does() {
    let (harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let mut next = harness.fail_over();
    next.subscribe(6, framework_info(Some(framework.as_str())));
    next.call(6, kill(Some(&agent)));
    let mut returns = |from, state| {
        let task = report(framework.as_str(), &task("t", &agent), state, None);
        let back = reregistration(agent.as_str(), from, [task].into());
        next.agent(from, ToMaster::Reregister(Arc::new(back)));
        let message = ToAgent::Kill {
            framework_id: framework.clone(),
            task_id: task_id("t"),
            grace: None,
        };
        next.take().contains(&to_agent(from, message))
    };
    assert!(returns(5, TaskState::Running));
    assert!(returns(7, TaskState::Running), "the connection had died");
    assert!(!returns(8, TaskState::Killing));
}
