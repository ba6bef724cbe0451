//! Tests how objects are found by partial names.

use crate::world::Place;
use tepui_api::model::{Status, TaskState};
use tepui_api::sample::{NOW, Size};

#[test]
fn whole_names_win_over_parts() {
    let mut place = Place::new(Size::Small);
    // An exact match must win, although `cart.206` and `d3f1-S1` are also substrings of other ids.
    let ran = place.run(&["kill", "cart.206", "--yes"]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    place.run(&["deactivate", "d3f1-S1", "--yes"]);
    place.run(&["deactivate", "AGENT-0002", "--yes"]);
    let acts = place.fake.acts.join(" ");
    for id in ["cart.206", "\"d3f1-S1\"", "\"d3f1-S2\""] {
        assert!(acts.contains(id), "{id}: {acts}");
    }
}

#[test]
fn frameworks_tell_apart_tasks_with_the_same_id() {
    let mut place = Place::new(Size::Small);
    let tasks = place.fake.cluster.tasks();
    let mut task = tasks
        .iter()
        .find(|task| *task.id == *"cart.206")
        .expect("it is there")
        .clone();
    task.framework_id = "d3f1-0001".into();
    place.fake.cluster.put_task(task);
    let ran = place.run(&["kill", "cart.206", "--yes"]);
    assert_eq!(ran.code, 3);
    assert!(
        ran.errors.contains("cart.206 matches 2 tasks"),
        "{}",
        ran.errors
    );
    assert!(ran.errors.contains("  cart.206  spark"), "{}", ran.errors);
    let ran = place.run(&["kill", "spark/cart.206", "--yes"]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    assert!(
        place.fake.acts[0].contains("d3f1-0001"),
        "{:?}",
        place.fake.acts
    );
}

/// Two frameworks that each have a task with the same id. The task of `spark` has failed.
fn with_equal_ids() -> Place {
    let mut place = Place::new(Size::Small);
    let tasks = place.fake.cluster.tasks();
    let mut task = tasks
        .iter()
        .find(|task| *task.id == *"cart.206")
        .expect("it is there")
        .clone();
    task.framework_id = "d3f1-0001".into();
    task.state = TaskState::Failed;
    task.changed_at = NOW;
    let message = "no such user\n\nSTATISTICS\ncache 0";
    task.statuses = [Status {
        state: TaskState::Failed,
        at: NOW,
        reason: None,
        message: message.into(),
    }]
    .into();
    place.fake.cluster.put_task(task);
    place
}

#[test]
fn of_tasks_with_the_same_id_the_newest_is_read_and_the_live_one_killed() {
    let mut place = with_equal_ids();
    let ran = place.run(&["cat", "cart.206:stdout"]);
    assert_eq!(ran.code, 0, "{}", ran.errors);
    assert!(
        ran.errors.contains("from framework d3f1-0001"),
        "{}",
        ran.errors
    );
    for framework in ["marathon", "d3f1-0000", "0000"] {
        let ran = place.run(&["logs", "cart.206", "--framework", framework]);
        assert_eq!((ran.code, &*ran.errors), (0, ""));
    }
    assert_eq!(place.run(&["ls", "cart.206", "--framework", "x"]).code, 3);
    let ran = place.run(&["kill", "cart.206", "--yes"]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    assert!(place.fake.acts[0].contains("d3f1-0000"));
}

#[test]
fn a_task_without_output_says_why() {
    let mut place = with_equal_ids();
    place.fake.has_files = false;
    for words in [["logs", "spark/cart.206"], ["ls", "spark/cart.206"]] {
        let ran = place.run(&words);
        assert_eq!(ran.code, 3);
        assert_eq!(
            ran.errors,
            "tepui: cart.206 wrote no output: no such user\n"
        );
    }
}

#[test]
fn lists_show_the_first_line_of_a_message_and_details_show_all() {
    let mut place = with_equal_ids();
    let list = place.run(&["tasks", "--state", "failed", "--framework", "spark"]);
    assert!(list.out.contains("no such user\n"), "{}", list.out);
    // Once only one task has this id, the command shows that task's details.
    let live = place.fake.cluster.tasks().get("d3f1-0000", "cart.206");
    let id = live.expect("it is there").id.clone();
    place.fake.cluster.remove_task("d3f1-0000", &id);
    let ran = place.run(&["tasks", "cart.206"]);
    assert!(
        ran.out.contains("  reason     no such user\n  framework"),
        "{}",
        ran.out
    );
    let lines = "  message    STATISTICS\n             cache 0\n";
    assert!(ran.out.contains(lines), "{}", ran.out);
}

#[test]
fn several_names_mean_all_that_they_name() {
    let mut place = Place::new(Size::Small);
    let mut count = |words: &[&str]| {
        let ran = place.run(words);
        (ran.code, ran.out.lines().count().saturating_sub(1))
    };
    assert_eq!(count(&["tasks", "cart.206", "images.0"]), (0, 2));
    assert_eq!(count(&["agents", "S1", "S2"]), (0, 2));
    assert_eq!(count(&["frameworks", "spark", "marathon"]), (0, 2));
    // A framework name and an agent name are of different kinds, so a task must match both.
    assert_eq!(count(&["tasks", "marathon", "agent-0007"]), (0, 4));
    assert_eq!(count(&["tasks", "cart.206", "no-such-task"]), (3, 0));
}

#[test]
fn a_comma_does_not_choose_another_task() {
    let mut place = Place::new(Size::Small);
    // In a filter, `cart.206,x` would mean `cart.206` or `x`.
    assert_eq!(place.run(&["kill", "cart.206,x", "--yes"]).code, 3);
    assert_eq!(place.fake.acts.len(), 0);
}

#[test]
fn a_whole_name_wins_over_a_longer_one_also_for_files() {
    let mut place = Place::new(Size::Small);
    let tasks = place.fake.cluster.tasks();
    let found = tasks.iter().find(|task| *task.id == *"cart.206");
    let mut task = found.expect("it is there").clone();
    let job = "ct:1:0:nightly:";
    for (id, name) in [("busy.a", "busy"), ("busy2.a", "busy2"), (job, "nightly")] {
        (task.id, task.name) = (id.into(), name.into());
        place.fake.cluster.put_task(task.clone());
    }
    task.id = "ct:2:0:nightly:".into();
    place.fake.cluster.put_task(task);
    for name in ["busy", job] {
        let ran = place.run(&["ls", name]);
        assert_eq!(ran.code, 0, "{name}: {}", ran.errors);
    }
}
