//! Tasks with an equal executor, equal resources or the same agent share them in memory, whether
//! the tasks were launched or reported.

use super::harness::{
    Harness, framework_info, report, reregistration, resources, role, status, task,
};
use crate::leading::{Config, TaskPart};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId};
use tepui_core::message::agent::ToMaster;
use tepui_core::model::{CommandInfo, ExecutorInfo, TaskInfo, TaskState};

/// A task whose parts are newly allocated: it shares no memory with other tasks yet.
fn own_task(id: &str, agent: &AgentId, framework: &FrameworkId) -> TaskInfo {
    let mut info = task(id, &AgentId::new(agent.as_str()).unwrap());
    info.command = None;
    info.executor = Some(Arc::new(ExecutorInfo {
        executor_id: ExecutorId::new("e").unwrap(),
        framework_id: framework.clone(),
        command: CommandInfo::shell("run"),
        resources: resources("cpus:0.5;mem:64").allocated_to(&role("web")),
        name: String::new(),
        data: Arc::default(),
        shutdown_grace: None,
        verbatim: Arc::default(),
    }));
    info
}

fn tasks(harness: &Harness) -> Vec<TaskPart> {
    harness.leading.snapshot().frameworks.remove(0).tasks
}

fn assert_shared(tasks: &[TaskPart]) {
    let [one, other] = tasks else {
        panic!("{tasks:?}");
    };
    let place = |id: &AgentId| id.as_str().as_ptr();
    assert_eq!(place(&one.info.agent_id), place(&other.info.agent_id));
    let executor = |task: &TaskPart| Arc::as_ptr(task.info.executor.as_ref().unwrap());
    assert_eq!(executor(one), executor(other));
    let resources = |task: &TaskPart| task.info.resources.iter().as_slice().as_ptr();
    assert_eq!(resources(one), resources(other));
}

#[test]
fn launched_and_reported_tasks_share_equal_parts() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    let framework = harness.subscribe(2, framework_info(None));
    let offer = harness.offers().remove(0);
    let both = ["a", "b"].map(|id| own_task(id, &agent, &framework));
    harness.accept(2, &offer.id, &both);
    assert_shared(&tasks(&harness));

    let id = AgentId::new(agent.as_str()).unwrap();
    let running = status("a", &id, TaskState::Running, Some(1));
    harness.update(1, &framework, running);
    let task = tasks(&harness).remove(0);
    let told = &task.statuses()[0];
    assert_eq!(
        told.task_id.as_str().as_ptr(),
        task.info.task_id.as_str().as_ptr()
    );

    let mut next = harness.fail_over();
    let executors = both[0].executor.iter().cloned().collect();
    let reports = both.map(|info| report(framework.as_str(), &info, TaskState::Running, None));
    let mut returning = reregistration(agent.as_str(), 1, reports.into());
    returning.executors = executors;
    next.agent(5, ToMaster::Reregister(Arc::new(returning)));
    assert_shared(&tasks(&next));
}
