//! Tests the limit on the number of tasks, and the index of live tasks.

use super::bench::*;
use crate::agent::{Config, Input, Notice, Recovered};
use crate::ids::{ExecutorId, FrameworkId, Peer};
use crate::message::agent::ToAgent;
use crate::model::{FrameworkInfo, StatusUpdate, TaskState};
use alloc::format;
use alloc::vec::Vec;

const TASKS_MAX: usize = 10;

fn limited() -> (Bench, Peer) {
    let config = Config {
        tasks_max: TASKS_MAX,
        ..Config::default()
    };
    let mut bench = Bench::restart_with(config, Recovered::default(), agent_info());
    bench.input(Input::Tick);
    let master = bench.register(5);
    (bench, master)
}

/// Launches a task that fails at once if the agent accepts it. Returns the task's only update.
fn launch(bench: &mut Bench, master: Peer, number: usize) -> StatusUpdate {
    let name = format!("t{number}");
    let mut said = bench.run(master, &[command_task(&name)]);
    if launches(&said) == 1 {
        said = bench.exited(&bench.container(&name), None);
    }
    let [update] = updates(&said).try_into().unwrap();
    update
}

fn warnings(bench: &Bench) -> Vec<(usize, bool)> {
    let warning = |notice: &Notice| match notice {
        Notice::ManyTasks { ended, rejects, .. } => Some((*ended, *rejects)),
        _ => None,
    };
    bench.notices.iter().filter_map(warning).collect()
}

#[test]
fn unacknowledged_tasks_are_bounded_and_every_launch_is_answered() {
    let (mut bench, master) = limited();
    let mut stored = Vec::new();
    for number in 0..5 * TASKS_MAX {
        let status = launch(&mut bench, master, number).status;
        if number < TASKS_MAX {
            assert_eq!(status.state, TaskState::Failed);
        } else {
            assert_eq!(status.state, TaskState::Dropped);
            assert!(status.message.starts_with("the agent has too many tasks"));
        }
        assert_eq!(status.update_id.is_some(), number < 2 * TASKS_MAX);
        stored.extend(status.update_id.map(|id| (status.task_id.clone(), id)));
    }
    assert_eq!(bench.node.checkpoint().task_count(), 2 * TASKS_MAX);
    assert_eq!(warnings(&bench), [(8, false), (10, true)]);

    // A restarted agent sends every stored update again.
    let mut restarted = bench.restarted(&[]);
    restarted.input(Input::Tick);
    let (peer, _) = restarted.connect();
    let said = restarted.master(peer, reregistered(6, Vec::new()));
    assert_eq!(updates(&said).len(), stored.len());

    for (task_id, update_id) in stored {
        bench.acknowledge(master, task_id.as_str(), update_id);
    }
    for number in 100..100 + TASKS_MAX {
        let status = launch(&mut bench, master, number).status;
        assert_eq!(status.state, TaskState::Failed);
    }
    assert_eq!(warnings(&bench)[2..], [(8, false)]);
}

#[test]
fn a_rejection_that_is_not_stored_leaves_no_framework() {
    let (mut bench, master) = limited();
    for number in 0..2 * TASKS_MAX {
        launch(&mut bench, master, number);
    }
    let other = FrameworkInfo {
        id: Some(FrameworkId::new("other").unwrap()),
        ..FrameworkInfo::clone(&framework(true))
    };
    let run = ToAgent::Run {
        framework: other.into(),
        tasks: [command_task("t")].into(),
        group: false,
    };
    assert_eq!(states(&bench.master(master, run)), [TaskState::Dropped]);
    assert_eq!(bench.node.checkpoint().frameworks.len(), 1);
}

#[test]
fn the_index_lists_the_tasks_of_an_executor_and_of_a_group() {
    let (mut bench, master) = Bench::registered();
    for (names, executor) in [(["z", "y"], "e"), (["x", "w"], "e"), (["e", "v"], "other")] {
        let run = ToAgent::Run {
            framework: framework(true),
            tasks: names.map(|name| task(name, Some(executor))).into(),
            group: true,
        };
        bench.master(master, run);
    }
    bench.run(master, &[command_task("c"), task("u", Some("e"))]);
    let live = |bench: &Bench, executor: &str| {
        let executor_id = ExecutorId::new(executor).unwrap();
        bench.node.live_tasks_of(&framework_id(), &executor_id)
    };
    assert_eq!(live(&bench, "e"), ["z", "y", "x", "w", "u"].map(task_id));
    assert_eq!(live(&bench, "c"), [task_id("c")]);

    bench.kill(master, "w");
    bench.kill(master, "c");
    // An agent that was decoded from a recording has no index.
    bench.node.live_tasks = None;
    bench.kill(master, "z");
    assert_eq!(live(&bench, "e"), [task_id("u")]);
    assert_eq!(live(&bench, "other"), ["e", "v"].map(task_id));
    assert_eq!(live(&bench, "c"), []);
}
