//! Tests that rolling updates replace tasks according to the app's upgrade strategy.

use super::*;

fn strategy(minimum: u32, over: u32) -> UpgradeStrategy {
    UpgradeStrategy {
        minimum_health_capacity: Ratio::percent(minimum),
        maximum_over_capacity: Ratio::percent(over),
    }
}

/// Returns the lowest number of ready tasks and the highest number of tasks during a rolling
/// update.
fn extremes(before: u32, after: u32, upgrade: UpgradeStrategy, fails_over: bool) -> (usize, usize) {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", before));
    let next = App {
        upgrade,
        ..with_cmd(&app("/web", after), "two")
    };
    bench.change(put(&next));
    let mut fewest = usize::MAX;
    let mut most = 0;
    for _ in 0..30 {
        fewest = fewest.min(bench.count("/web", Task::is_ready));
        let launched = bench.offer();
        most = most.max(bench.view("/web").tasks.len());
        for task in launched {
            bench.report(&task.task_id, TaskState::Running);
            fewest = fewest.min(bench.count("/web", Task::is_ready));
        }
        if fails_over {
            bench.fail_over();
        }
        bench.reap();
    }
    assert_eq!(bench.services.deployments(), []);
    assert_eq!(
        bench.count("/web", |task| !task.is_outdated),
        after as usize
    );
    assert_eq!(bench.launched.len(), (before + after) as usize);
    (fewest, most)
}

#[test]
fn upgrades_stay_within_their_limits_and_use_them() {
    let table = [
        (10, 10, 100, 100, (10, 20)),
        (10, 10, 100, 0, (10, 11)),
        (10, 10, 50, 0, (5, 10)),
        (10, 10, 50, 20, (5, 12)),
        (3, 3, 60, 40, (2, 4)),
        (5, 5, 0, 0, (0, 5)),
        (1, 1, 100, 100, (1, 2)),
        (1, 1, 0, 0, (0, 1)),
        (10, 6, 100, 0, (6, 10)),
        (6, 10, 100, 0, (6, 11)),
    ];
    for (before, after, minimum, over, expected) in table {
        for fails_over in [false, true] {
            let found = extremes(before, after, strategy(minimum, over), fails_over);
            assert_eq!(
                found, expected,
                "{before} to {after}, {minimum} % and {over} %"
            );
        }
    }
}

#[test]
fn a_rollback_keeps_the_tasks_that_it_returns_to() {
    let mut bench = Bench::new();
    let one = app("/web", 3);
    bench.deploy(&one);
    let old = bench.task_ids("/web");
    let upgrade = bench.change(put(&with_cmd(&one, "two")));
    assert_eq!(bench.offer().len(), 3);
    bench.fail_over();
    bench.change(Change::Rollback(upgrade.id.clone()));
    bench.settle();
    assert_eq!(bench.task_ids("/web"), old);
    assert_eq!(bench.launched.len(), 6);
    assert_eq!(bench.view("/web").definition.app.cmd, one.cmd);
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn the_rollback_of_a_restart_leaves_no_two_tasks_on_a_unique_host() {
    let mut bench = Bench::new();
    let unique = App {
        constraints: constraint(&["hostname", "UNIQUE"]),
        ..app("/web", 3)
    };
    bench.deploy(&unique);
    let restart = bench.change(Change::Restart(path("/web")));
    let new = bench.offer();
    bench.report(&new[0].task_id, TaskState::Running);
    bench.change(Change::Rollback(restart.id.clone()));
    for task in &new[1..] {
        bench.report(&task.task_id, TaskState::Running);
    }
    bench.settle();
    for agent in ["agent-0", "agent-1", "agent-2"] {
        assert_eq!(bench.count("/web", |task| task.agent.hostname == agent), 1);
    }
}

#[test]
fn a_forced_scale_continues_the_upgrade_that_it_cancels() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 2));
    let upgrade = bench.change(put(&with_cmd(&app("/web", 2), "two")));
    let scale = put(&with_cmd(&app("/web", 3), "two"));
    let locked = Error::Locked(vec![upgrade.id.clone()]);
    assert_eq!(bench.try_change(scale.clone(), false), Err(locked));
    bench.try_change(scale, true).expect("forced");
    bench.settle();
    assert_eq!(bench.count("/web", |task| !task.is_outdated), 3);
    assert_eq!(bench.view("/web").tasks.len(), 3);
}

#[test]
fn a_cancelled_upgrade_replaces_no_more_tasks() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 2));
    let old = bench.task_ids("/web");
    let upgrade = bench.change(put(&with_cmd(&app("/web", 2), "two")));
    assert!(
        bench
            .request(Request::command(Command::Cancel(upgrade.id.clone())))
            .is_ok()
    );
    bench.settle();
    assert_eq!(bench.task_ids("/web"), old);
    assert!(bench.why("/web").contains("outdated"));
    bench.report(&old[0], TaskState::Failed);
    let command = bench.offer()[0].command.clone();
    assert_eq!(command.expect("a command task").value, "two");
}

#[test]
fn an_app_on_every_agent_follows_the_cluster_and_is_upgraded_in_place() {
    let mut bench = Bench::new();
    let one = App {
        every_agent: true,
        constraints: constraint(&["rack", "UNLIKE", "r2"]),
        ..app("/logs", 1)
    };
    bench.deploy(&one);
    assert_eq!(bench.view("/logs").counts.running, 2);
    bench.agents = 6;
    bench.settle();
    assert_eq!(bench.view("/logs").counts.running, 4);
    // If the new version fits on no agent, the rolling update kills only one old task, even after a
    // failover.
    let huge = App {
        cpus: tepui_core::resources::Scalar::from_units(1000),
        ..one.clone()
    };
    bench.change(put(&huge));
    for _ in 0..3 {
        bench.settle();
        bench.fail_over();
        bench.wait(200 * SECOND);
    }
    let scaled = App {
        instances: 2,
        ..huge.clone()
    };
    let error = bench.try_change(put(&scaled), true).expect_err("refused");
    assert_eq!(paths(&error), ["/instances"]);
    let retuned = App {
        kill_selection: KillSelection::OldestFirst,
        ..huge
    };
    bench.try_change(put(&retuned), true).expect("forced");
    bench.settle();
    assert_eq!(bench.view("/logs").counts.running, 3);
    bench
        .try_change(put(&with_cmd(&one, "two")), true)
        .expect("forced");
    bench.settle();
    assert_eq!(bench.count("/logs", |task| !task.is_outdated), 4);
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn an_upgrade_on_every_agent_does_not_wait_for_an_agent_that_has_left() {
    for has_ended_before in [false, true] {
        let mut bench = Bench::new();
        let one = App {
            every_agent: true,
            ..app("/logs", 1)
        };
        bench.deploy(&one);
        let tasks = bench.view("/logs").tasks.as_ref().clone().into_values();
        let last = tasks
            .max_by_key(|task| task.agent.id.clone())
            .expect("it runs");
        bench.change(put(&with_cmd(&one, "two")));
        bench.agents -= 1;
        if has_ended_before {
            bench.report(&last.id, TaskState::Failed);
            bench.event(&tepui_core::scheduler::Event::Failure {
                agent_id: last.agent.id.clone(),
                executor_id: None,
                status: None,
            });
        } else {
            bench.report(&last.id, TaskState::GoneByOperator);
        }
        for _ in 0..5 {
            bench.settle();
            bench.wait(SECOND);
        }
        assert_eq!(bench.services.deployments(), []);
    }
}

#[test]
fn an_app_on_every_agent_does_not_wait_for_an_agent_that_only_its_records_had() {
    let mut bench = Bench::new();
    bench.deploy(&App {
        every_agent: true,
        ..app("/logs", 1)
    });
    let tasks = bench.view("/logs").tasks;
    let last = tasks
        .values()
        .max_by_key(|task| &task.agent.id)
        .expect("it runs");
    bench.agents -= 1;
    bench.fail_over();
    bench.report(&last.id, TaskState::GoneByOperator);
    bench.settle();
    assert_eq!(bench.services.why(bench.now, &path("/logs")), None);
}

#[test]
fn a_task_that_breaks_cluster_is_replaced_in_the_rack_of_the_others() {
    let mut bench = Bench::new();
    let together = App {
        constraints: constraint(&["rack", "CLUSTER"]),
        ..app("/web", 4)
    };
    bench.agents = 1;
    bench.deploy(&together);
    let old = bench.task_ids("/web");
    // The restart launches its tasks in another rack. After the rollback, the tasks in both racks
    // are up to date, so the new ones break the constraint.
    let restart = bench.change(Change::Restart(path("/web")));
    bench.first_agent = 1;
    bench.agents = 2;
    assert_eq!(bench.offer().len(), 4);
    bench.change(Change::Rollback(restart.id.clone()));
    assert_eq!(bench.count("/web", |task| task.is_misplaced), 4);
    bench.report(&old[0], TaskState::Failed);
    for _ in 0..10 {
        assert_eq!(bench.offer(), []);
        bench.reap();
    }
    bench.first_agent = 0;
    bench.settle();
    assert_eq!(bench.view("/web").tasks.len(), 4);
    assert_eq!(bench.count("/web", |t| t.agent.hostname == "agent-0"), 4);
}

#[test]
fn a_forced_change_keeps_the_new_tasks_of_the_upgrade_that_it_continues() {
    let mut bench = Bench::new();
    let api = app("/shop/api", 2);
    let db = app("/shop/db", 0);
    bench.deploy(&api);
    bench.deploy(&db);
    let two = with_cmd(&api, "two");
    bench.change(put(&two));
    assert_eq!(bench.offer().len(), 2);
    // The first step removes `db`, and ends at once.
    let group = GroupUpdate {
        id: path("/shop"),
        apps: Some(vec![App {
            instances: 3,
            ..two
        }]),
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: None,
        volumes: None,
    };
    let mode = Mode::Put;
    bench
        .try_change(Change::Group { group, mode }, true)
        .expect("forced");
    assert_eq!(bench.count("/shop/api", |task| task.kill.is_some()), 0);
}

#[test]
fn a_pause_holds_an_upgrade_that_a_forced_scaling_has_taken_over() {
    let mut bench = Bench::new();
    let one = app("/web", 4);
    bench.deploy(&one);
    let two = with_cmd(&one, "two");
    bench.change(put(&two));
    bench.offer();
    let tasks = bench.view("/web").tasks;
    let new = tasks
        .values()
        .find(|task| !task.is_outdated)
        .expect("it was launched")
        .id
        .clone();
    bench.report(&new, TaskState::Running);
    bench.wait(30 * SECOND);
    let scaled = App {
        instances: 8,
        ..two
    };
    let scaling = bench.try_change(put(&scaled), true).expect("forced");
    let id = scaling.deployment.id.clone();
    bench
        .request(Request::command(Command::Control(id, Control::Pause)))
        .unwrap();
    let tasks = bench.view("/web").tasks;
    for task in tasks.values().filter(|task| task.id != new) {
        bench.report(&task.id, TaskState::Killed);
    }
    bench.launched.clear();
    bench.settle();
    assert!(!bench.launched.is_empty());
    assert_eq!(bench.count("/web", |task| !task.is_outdated), 1);
}
