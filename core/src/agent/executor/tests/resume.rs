//! Tests that executors which exited with their agent resume their tasks.

use super::*;
use crate::agent::KillRecord;
use crate::model::{Reason, Termination};

fn resumed(reported: TaskState, kill: Option<KillRecord>) -> Bench {
    let mut bench = Bench::new(Mode::Single);
    let task = ResumedTask {
        info: task("t"),
        group: None,
        kill,
        reported,
    };
    bench.node.resume(bench.now, [task]);
    let Call::Subscribe {
        unacknowledged_tasks,
        ..
    } = bench.connect()
    else {
        panic!("not a subscription");
    };
    assert_eq!(
        unacknowledged_tasks,
        [super::task("t")],
        "it is not launched again"
    );
    assert_eq!(bench.event(subscribed(true)), []);
    bench
}

#[test]
fn a_state_is_reported_once() {
    let mut bench = resumed(TaskState::Starting, None);
    assert_eq!(states(&bench.started("t")), [TaskState::Running]);
    let mut bench = resumed(TaskState::Running, None);
    assert_eq!(bench.started("t"), []);
    let last = updates(&bench.exited("t", Some(0)));
    assert_eq!(last[0].state, TaskState::Finished);
    assert_eq!(bench.acknowledge(&last[0]), [Effect::Exit]);
}

#[test]
fn a_task_that_was_killed_is_killed() {
    let kill = KillRecord {
        grace: Some(Duration::from_secs(1)),
    };
    let mut bench = resumed(TaskState::Killing, Some(kill));
    assert_eq!(bench.started("t"), [signal(false)]);
    assert_eq!(bench.advance(Duration::from_secs(2)), [signal(true)]);
    assert_eq!(states(&bench.exited("t", Some(137))), [TaskState::Killed]);
}

#[test]
fn a_limit_is_the_reason_for_a_tasks_end() {
    let mut bench = Bench::running(Mode::Single, false);
    let termination = Termination {
        details: Arc::from([1]),
        ..Termination::new(Reason::ContainerLimitationMemory, "too much")
    };
    let task_id = TaskId::new("t").unwrap();
    bench.input(Input::Limited {
        task_id,
        termination,
    });
    let said = updates(&bench.exited("t", Some(137)));
    assert_eq!(said[0].state, TaskState::Failed);
    assert_eq!(said[0].reason, Some(Reason::ContainerLimitationMemory));
    assert_eq!(
        (said[0].message.as_str(), &*said[0].verbatim),
        ("too much", &[1][..])
    );
}

#[test]
fn all_tasks_of_a_group_report_the_limit_that_ended_them() {
    let mut bench = Bench::subscribed(Mode::Shared, false);
    let tasks = vec![task("t"), task("u")];
    bench.event(Event::LaunchGroup { tasks });
    bench.started("t");
    bench.started("u");
    for name in ["u", "t"] {
        bench.input(Input::Limited {
            task_id: TaskId::new(name).unwrap(),
            termination: Termination::new(Reason::ContainerLimitationMemory, "too much"),
        });
        let said = updates(&bench.exited(name, Some(137)));
        assert_eq!(said[0].state, TaskState::Failed);
        assert_eq!(said[0].reason, Some(Reason::ContainerLimitationMemory));
    }
}
