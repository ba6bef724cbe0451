//! Upgrades and tasks that take too long.

use super::*;

fn limited(cmd: &str, seconds: &str) -> App {
    let mut app = with_cmd(&app("/web", 2), cmd);
    (app.labels).insert(UPGRADE_TIMEOUT_LABEL.into(), seconds.into());
    app
}

fn cmd(bench: &Bench) -> String {
    let app = &bench.view("/web").definition.app;
    app.cmd.clone().unwrap_or_default()
}

#[test]
fn an_upgrade_that_takes_too_long_is_rolled_back() {
    for fails_over in [false, true] {
        let mut bench = Bench::new();
        bench.deploy(&limited("one", "60"));
        let old = bench.task_ids("/web");
        bench.change(put(&limited("two", "60")));
        bench.offer();
        if fails_over {
            bench.fail_over();
        }
        bench.wait(59 * SECOND);
        assert_eq!(cmd(&bench), "two");
        bench.wait(SECOND);
        bench.settle();
        assert_eq!((cmd(&bench), bench.task_ids("/web")), ("one".into(), old));
        let is_reported = |event: &Event| match event {
            Event::DeploymentFailed(_, reason) => reason.contains("timeout"),
            _ => false,
        };
        assert!(bench.events.iter().any(is_reported));
    }
}

#[test]
fn a_timeout_ends_with_its_upgrade_and_does_not_apply_to_a_rollback() {
    let mut bench = Bench::new();
    bench.deploy(&limited("one", "60"));
    bench.deploy(&limited("two", "60"));
    bench.change(put(&limited("three", "600")));
    let forced = put(&with_cmd(&app("/web", 2), "four"));
    let upgrade = bench.try_change(forced, true).expect("forced").deployment;
    bench.wait(700 * SECOND);
    assert_eq!(cmd(&bench), "four");
    bench.change(Change::Rollback(upgrade.id.clone()));
    bench.fail_over();
    bench.wait(700 * SECOND);
    assert_eq!(cmd(&bench), "three");
    let error = bench.try_change(put(&limited("five", "1m")), true);
    assert_eq!(paths(&error.expect_err("refused")), ["/labels"]);
}

#[test]
fn a_new_leader_gives_up_no_task_before_it_has_received_its_state() {
    let mut bench = Bench::new();
    bench.deploy(&App {
        unreachable: UnreachableStrategy::Enabled {
            inactive_after: 5 * SECOND,
            expunge_after: 5 * SECOND,
        },
        ..app("/web", 1)
    });
    let tasks = bench.task_ids("/web");
    bench.report(&tasks[0], TaskState::Unreachable);
    bench.wait(4 * SECOND);
    bench.elect();
    bench.wait(3 * SECOND);
    bench.report(&tasks[0], TaskState::Running);
    bench.wait(20 * SECOND);
    bench.settle();
    assert_eq!(bench.task_ids("/web"), tasks);
}
