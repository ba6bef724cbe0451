use super::*;
use tepui_core::agent::Checkpoint;
use tepui_core::ids::UpdateId;
use tepui_core::model::{CommandInfo, Source};
use tepui_core::resources::Resources;
use tepui_core::time::Wall;

fn framework_id() -> FrameworkId {
    FrameworkId::new("f").unwrap()
}

/// The journal of an agent with an executor and its running task. The scheduler has acknowledged
/// the task's update.
fn running() -> Vec<Write> {
    let executor_id = ExecutorId::new("e").unwrap();
    let task_id = TaskId::new("t").unwrap();
    let executor = ExecutorInfo {
        executor_id: executor_id.clone(),
        framework_id: framework_id(),
        command: CommandInfo::default(),
        resources: Resources::EMPTY,
        name: String::new(),
        data: Arc::default(),
        shutdown_grace: None,
        verbatim: Arc::default(),
    };
    let task = TaskInfo {
        task_id: task_id.clone(),
        name: String::new(),
        agent_id: AgentId::new("a").unwrap(),
        resources: Resources::EMPTY,
        executor: None,
        command: None,
        data: Arc::default(),
        labels: Vec::new(),
        kill_grace: None,
        verbatim: Arc::default(),
        mounts: Vec::new(),
    };
    let update_id = UpdateId([1; 16]);
    let status = TaskStatus {
        task_id: task_id.clone(),
        state: TaskState::Running,
        source: Source::Executor,
        reason: None,
        message: String::new(),
        agent_id: None,
        executor_id: Some(executor_id.clone()),
        timestamp: Wall(7),
        update_id: Some(update_id),
        healthy: None,
        data: Arc::default(),
        unreachable_at: None,
        verbatim: Arc::default(),
        end_cause: None,
    };
    vec![
        Write::ExecutorLaunched {
            executor: Arc::new(executor),
            container_id: ContainerId::new("c").unwrap(),
            command: false,
        },
        Write::TaskLaunched {
            framework_id: framework_id(),
            task: Arc::new(task),
            executor_id,
            group: None,
        },
        Write::UpdateReceived {
            framework_id: framework_id(),
            status: Arc::new(status),
        },
        Write::UpdateAcknowledged {
            framework_id: framework_id(),
            task_id,
            update_id,
        },
    ]
}

#[test]
fn only_a_running_task_gets_back_the_mounts_that_an_earlier_release_has_dropped() {
    let text = r#"{"name":"t","task_id":{"value":"t"},"agent_id":{"value":"a"},"command":{},
        "container":{"type":"MESOS","named_volumes":
        [{"name":"/shop/data","role":"web","persistence_id":"v","container_path":"/data"}]}}"#;
    let message = tepui_mesos::json::decode(text.as_bytes()).unwrap();
    let whole = tepui_mesos::convert::task::to_core(&message, &framework_id()).unwrap();
    let mut writes = running();
    let Write::TaskLaunched { task, .. } = &mut writes[1] else {
        panic!("the journal has a launch");
    };
    Arc::make_mut(task).verbatim = whole.verbatim.clone();
    let restored = |writes: &[Write]| {
        let checkpoint = Checkpoint::replay(&with_restored_mounts(writes.to_vec()));
        let task = checkpoint.task(&framework_id(), &whole.task_id).unwrap();
        task.launched.as_ref().unwrap().info.mounts.clone()
    };
    assert_eq!(restored(&writes), whole.mounts);
    assert_eq!(restored(&writes[..2]), []);
}

#[test]
fn a_retired_agent_leaves_no_containers() {
    let launched = running();
    assert_eq!(AgentHistory::replay(&launched).containers.len(), 1);
    let retired = AgentHistory::replay(&[launched, vec![Write::Retired]].concat());
    assert!(retired.containers.is_empty());
}

#[test]
fn a_container_is_found_while_it_runs_and_afterwards() {
    let mut history = AgentHistory::replay(&running());
    let running_executors = |history: &AgentHistory, container_id: &str| {
        let (framework, executor) = history.run_in(container_id)?;
        assert_eq!(executor.container_id.as_str(), container_id);
        Some(framework.executors.len())
    };
    assert_eq!(running_executors(&history, "c"), Some(1));
    history.apply(&Write::ExecutorExited {
        framework_id: framework_id(),
        executor_id: ExecutorId::new("e").unwrap(),
    });
    assert_eq!(running_executors(&history, "c"), Some(0));
    assert_eq!(running_executors(&history, "other"), None);
}

#[test]
fn an_executor_needs_the_resources_of_a_task_until_its_terminal_update() {
    let mut writes = running();
    let resources: Resources = "cpus:1".parse().unwrap();
    let [
        _,
        Write::TaskLaunched { task, .. },
        Write::UpdateReceived { status, .. },
        _,
    ] = &mut writes[..]
    else {
        panic!("the journal has a launch and an update");
    };
    Arc::make_mut(task).resources = resources.clone();
    let finished = Write::UpdateReceived {
        framework_id: framework_id(),
        status: Arc::new(TaskStatus {
            state: TaskState::Finished,
            ..TaskStatus::clone(status)
        }),
    };
    let mut history = AgentHistory::default();
    let mut needed_after = |write: &Write| {
        history.apply(write);
        let executor = history.executor_in(&ContainerId::new("c").unwrap());
        executor.unwrap().needs().share().requested
    };
    assert_eq!(needed_after(&writes[0]), Resources::EMPTY);
    for write in &writes[1..] {
        assert_eq!(needed_after(write), resources);
    }
    assert_eq!(needed_after(&finished), Resources::EMPTY);
}

#[test]
fn a_snapshot_contains_the_states_of_tasks() {
    let checkpoint = Checkpoint::replay(&running());
    let history = AgentHistory::replay(&[Write::Snapshot(Arc::new(checkpoint))]);
    let executor = &history.frameworks[&framework_id()].executors[&ExecutorId::new("e").unwrap()];
    let [task] = executor.tasks.values().collect::<Vec<_>>()[..] else {
        panic!("{executor:?}");
    };
    assert_eq!(task.state(), TaskState::Running);
    assert_eq!(task.statuses[0].timestamp, Wall(7));
    assert_eq!(task.acknowledged, task.received);
}

#[test]
fn the_tasks_of_a_framework_that_was_torn_down_are_over() {
    let framework_id = framework_id();
    let mut writes = running();
    writes.push(Write::FrameworkTornDown {
        framework_id: framework_id.clone(),
    });
    // The task is still listed after the teardown, because its processes may take a while to exit.
    let history = AgentHistory::replay(&writes);
    let executor = history.frameworks[&framework_id].executors.values().next();
    assert_eq!(executor.unwrap().tasks.len(), 1);
    writes.push(Write::ExecutorExited {
        framework_id,
        executor_id: ExecutorId::new("e").unwrap(),
    });
    let history = AgentHistory::replay(&writes);
    let (_, framework) = &history.completed_frameworks[0];
    let executor = &framework.completed_executors[0];
    assert!(executor.tasks.is_empty());
    assert_eq!(executor.completed_tasks[0].state(), TaskState::Killed);
}

#[test]
fn the_index_of_tasks_follows_the_running_executors() {
    let [.., Write::UpdateReceived { status, .. }, acknowledged] = &running()[..] else {
        panic!("the journal ends with an update and its acknowledgement");
    };
    let finished = Write::UpdateReceived {
        framework_id: framework_id(),
        status: Arc::new(TaskStatus {
            state: TaskState::Finished,
            ..TaskStatus::clone(status)
        }),
    };
    let exited = Write::ExecutorExited {
        framework_id: framework_id(),
        executor_id: ExecutorId::new("e").unwrap(),
    };
    for end in [[acknowledged, &exited], [&exited, acknowledged]] {
        let mut history = AgentHistory::default();
        for write in running().iter().chain([&finished]).chain(end) {
            history.apply(write);
            let framework = history.any_framework(&framework_id()).unwrap();
            let mut expected = BTreeMap::new();
            for (id, executor) in &framework.executors {
                expected.extend(executor.tasks.keys().map(|task| (task.clone(), id.clone())));
            }
            assert_eq!(framework.executor_ids, expected);
        }
        let executor = &history.completed_frameworks[0].1.completed_executors[0];
        assert_eq!(executor.completed_tasks[0].state(), TaskState::Finished);
    }
}
