//! Keys, bad input and limits.

use super::*;
use tepui_workload::{Constraint, Operator, SecretVersions};

fn keyed(owner: &str, cpus: u32) -> Submission {
    Submission {
        key: Some("nightly".into()),
        ..work(owner, cpus, None)
    }
}

#[test]
fn a_repeated_submission_runs_once() {
    let mut world = World::new(&[4]);
    let id = world.submit(keyed("ann", 1));
    world.finish(id);
    world.fail_over();
    let is_repeat = true;
    let repeated = world.try_submit(keyed("ann", 1));
    assert_eq!(repeated, Ok(Done::Submitted { id, is_repeat }));
    assert_eq!(world.try_submit(keyed("ann", 2)), Err(Error::KeyInUse(id)));
    assert!(world.tasks.is_empty());
    let other = world.submit(keyed("bob", 1));
    let refused = world.request(Request::Forget(other));
    assert_eq!(refused, Err(Error::Unfinished(other)));

    assert_eq!(world.request(Request::Forget(id)), Ok(Done::Forgotten));
    assert_eq!(world.request(Request::Cancel(id)), Err(Error::Unknown(id)));
    world.fail_over();
    assert_eq!(world.submit(keyed("ann", 2)), 3);
}

#[test]
fn bad_submissions_are_refused() {
    let refusal = |change: fn(&mut Submission)| {
        let mut submission = work("ann", 1, None);
        change(&mut submission);
        match submission.validate() {
            Err(Error::Invalid { field, .. }) => field,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(refusal(|it| it.name = "a:b".into()), "name");
    assert_eq!(refusal(|it| it.owner.clear()), "owner");
    assert_eq!(refusal(|it| it.key = Some("k".repeat(300))), "key");
    assert_eq!(refusal(|it| it.array = Some(Indices::default())), "array");
    assert_eq!(refusal(|it| it.array = "0-250000".parse().ok()), "array");
    assert_eq!(refusal(|it| it.hosts = 0), "number of hosts");
    assert_eq!(refusal(|it| it.hosts = 1_000), "gang");
    assert_eq!(refusal(|it| it.retries = 101), "number of retries");
    assert_eq!(refusal(|it| *it = work("ann", 0, None)), "number of cpus");
    assert_eq!(refusal(|it| *it = work("ann", 1, Some(0))), "time limit");
    let unique = |it: &mut Submission| {
        it.template.constraints.push(Constraint {
            field: "hostname".into(),
            operator: Operator::Unique,
            value: None,
        });
    };
    assert_eq!(refusal(unique), "constraint");
}

#[test]
fn the_longest_task_id_is_valid() {
    let key = TaskKey {
        id: u64::MAX,
        index: INDEX_MAX,
        attempt: u32::MAX,
        rank: 255,
    };
    let name = "1.2 ".repeat(Submission::NAME_BYTES_MAX / 4);
    assert_eq!(TaskKey::of(&key.task_id(&name)), Some(key));
}

#[test]
fn submissions_users_and_history_are_bounded() {
    let config = Config {
        submissions_max: 3,
        submissions_per_user_max: 2,
        users_max: 2,
        history: 1,
        ..Config::default()
    };
    let mut world = World::with(&config, &[4]);
    let limit = |world: &mut World, owner: &str| match world.try_submit(work(owner, 1, None)) {
        Ok(_) => None,
        Err(Error::Limit { what, .. }) => Some(what),
        Err(other) => panic!("{other}"),
    };
    assert_eq!(limit(&mut world, "ann"), None);
    assert_eq!(limit(&mut world, "bob"), None);
    assert!(limit(&mut world, "cat").unwrap().starts_with("users"));
    assert_eq!(limit(&mut world, "ann"), None);
    assert_eq!(limit(&mut world, "bob").unwrap(), "unfinished submissions");
    world.finish(2);
    assert!(limit(&mut world, "ann").unwrap().ends_with("one user"));
    assert_eq!(limit(&mut world, "cat"), None);
    assert!(!world.entries.contains_key("queue/user/bob"));

    world.finish(1);
    assert!(world.queue.summary(2).is_some(), "its owner may still ask");
    world.wait(seconds(601));
    assert!(world.queue.summary(2).is_none() && world.queue.summary(1).is_some());
    assert!(!world.entries.contains_key("queue/member/2/0"));
}

#[test]
fn a_full_store_stops_launches_until_space_is_freed() {
    let config = Config {
        bytes_max: 5_000,
        ..Config::default()
    };
    let mut world = World::with(&config, &[1]);
    let failing = world.submit(array("ann", "1-1000"));
    let next = world.submit(work("ann", 1, None));
    while let Some(task_id) = world.tasks_of(failing).first() {
        world.end(task_id, TaskState::Failed);
    }
    assert!(world.counts(failing).failed < 30);
    assert!(matches!(world.why(next), Some(Wait::Full { .. })));
    let refused = world.try_submit(work("ann", 1, None));
    assert!(matches!(refused, Err(Error::Limit { .. })));
    world.request(Request::Cancel(failing)).unwrap();
    world.request(Request::Forget(failing)).unwrap();
    assert_eq!(world.running(), [next]);
}

/// Work with a command of 1,000 bytes.
fn with_script(mut submission: Submission) -> Submission {
    submission.template.spec.command = CommandInfo::shell(&"#".repeat(1_000));
    submission
}

fn with_small_store(cpus: &[u32]) -> World {
    let config = Config {
        bytes_max: 20_000,
        ..Config::default()
    };
    World::with(&config, cpus)
}

#[test]
fn waiting_submissions_leave_space_to_start() {
    let mut world = with_small_store(&[]);
    let mut accepted = Vec::new();
    for owner in ["ann", "bob", "cat", "dan", "eve"] {
        let mut count = 0;
        while world.try_submit(with_script(work(owner, 1, None))).is_ok() {
            count += 1;
        }
        accepted.push(count);
    }
    assert!(accepted[1] > 0 && accepted[4] == 0, "{accepted:?}");
    world.add_agent(1);
    world.wait(seconds(1));
    assert_eq!(world.running().len(), 1);
}

#[test]
fn the_failures_of_one_user_stop_no_other_user() {
    let mut world = with_small_store(&[1]);
    let failing = world.submit(array("ann", "1-1000"));
    while let Some(task_id) = world.tasks_of(failing).first() {
        world.end(task_id, TaskState::Failed);
    }
    world.fail_over();
    assert!(matches!(world.why(failing), Some(Wait::Full { .. })));
    let other = world.submit(work("bob", 1, None));
    assert_eq!(world.running(), [other]);
}

#[test]
fn running_tasks_are_bounded_by_their_bytes() {
    let mut world = with_small_store(&[1]);
    let mut submission = array("ann", "1-100");
    submission.template.spec.command = CommandInfo::shell(&"#".repeat(4_000));
    submission.hosts = 10;
    let id = world.submit(submission);
    (0..60).for_each(|_| world.add_agent(1));
    world.wait(seconds(10));
    assert_eq!(world.tasks.len(), 40);
    assert!(matches!(world.why(id), Some(Wait::Full { .. })));
    world.finish(id);
    world.wait(seconds(10));
    assert_eq!(world.tasks.len(), 40);
}

#[test]
fn members_wait_for_their_secrets() {
    let mut world = World::new(&[1]);
    let mut submission = work("ann", 1, None);
    let secrets = &mut submission.template.spec.secrets;
    secrets.sources.insert("alias".into(), "password".into());
    secrets.variables.insert("PASSWORD".into(), "alias".into());
    let id = world.submit(submission);
    assert!(matches!(world.why(id), Some(Wait::Secret(_))));
    assert!(!world.queue.wants_offers());
    let versions = SecretVersions::new([("password".into(), 1)].into());
    world.step(|queue, now, _| queue.set_secrets(now, versions));
    world.wait(seconds(1));
    assert_eq!(world.running(), [id]);
}
