//! Tests that a replacement task without health checks must run for a minimum time before a
//! deployment counts it.

use super::*;

/// The default of [`Config::min_uptime`].
const MIN_UPTIME: Duration = Duration::from_secs(5);

fn deployed(app: &App) -> Bench {
    let mut bench = Bench::with(Config::default());
    bench.deploy(app);
    bench
}

#[test]
fn a_version_that_dies_at_once_costs_only_what_the_strategy_allows() {
    let everywhere = App {
        every_agent: true,
        ..app("/web", 1)
    };
    for (good, left) in [
        (app("/web", 2), 2),
        (resident("/web", 2), 1),
        (everywhere, 2),
    ] {
        for end in [TaskState::Failed, TaskState::Finished] {
            let mut bench = deployed(&good);
            bench.change(put(&with_cmd(&good, "exit")));
            let before = bench.launched.len();
            for _ in 0..5 {
                bench.reap();
                let started = bench.start();
                bench.wait(MIN_UPTIME - SECOND);
                started.iter().for_each(|id| bench.report(id, end));
                bench.wait(3 * SECOND);
            }
            assert!(bench.launched.len() > before + 2);
            assert_eq!(bench.count("/web", Task::is_ready), left);
            assert_eq!(bench.services.deployments().len(), 1);
        }
    }
}

#[test]
fn old_tasks_are_killed_when_the_trial_ends() {
    let mut bench = deployed(&app("/web", 2));
    bench.change(Change::Restart(path("/web")));
    bench.start();
    assert!(bench.why("/web").contains("not for long enough"));
    bench.wait(MIN_UPTIME - SECOND);
    assert_eq!(bench.count("/web", |task| task.kill.is_some()), 0);
    bench.wait(SECOND);
    assert_eq!(bench.reap(), 2);
    assert_eq!(bench.services.deployments(), []);
    bench.fail_over();
    assert_eq!(bench.count("/web", Task::is_ready), 2);
}

#[test]
fn a_trial_begins_again_after_a_failover_or_an_outage() {
    let mut bench = deployed(&app("/web", 1));
    bench.change(put(&with_cmd(&app("/web", 1), "two")));
    let new = bench.start().remove(0);
    bench.wait(MIN_UPTIME - SECOND);
    bench.fail_over();
    bench.wait(MIN_UPTIME - SECOND);
    bench.report(&new, TaskState::Unreachable);
    bench.report(&new, TaskState::Running);
    bench.wait(MIN_UPTIME - SECOND);
    assert_eq!(bench.count("/web", |task| task.kill.is_some()), 0);
    bench.wait(SECOND);
    assert_eq!(bench.reap(), 1);
}

#[test]
fn a_cancelled_upgrade_keeps_the_tasks_that_are_known_to_work() {
    let mut bench = deployed(&app("/web", 2));
    let old = bench.task_ids("/web");
    let upgrade = bench.change(put(&with_cmd(&app("/web", 2), "two")));
    bench.start();
    assert!(
        bench
            .request(Request::command(Command::Cancel(upgrade.id.clone())))
            .is_ok()
    );
    bench.settle();
    assert_eq!(bench.task_ids("/web"), old);
}

#[test]
fn tasks_that_replace_none_or_have_health_checks_do_not_wait() {
    let mut bench = Bench::with(Config::default());
    for instances in [1, 3] {
        bench.change(put(&app("/web", instances)));
        bench.start();
        assert_eq!(bench.services.deployments(), []);
    }
    bench.change(put(&App {
        health_checks: vec![HealthCheck::default()],
        ..app("/web", 3)
    }));
    bench.start();
    bench.answer_probes(200);
    assert_eq!(bench.reap(), 3);
}

#[test]
fn a_leader_that_was_paused_past_the_reconciliation_timeout_postpones_nothing() {
    let web = app("/web", 1);
    let mut bench = deployed(&web);
    bench.change(put(&with_cmd(&web, "two")));
    bench.start();
    bench.elect();
    bench.wait(MIN_UPTIME + 2 * SECOND);
    assert_eq!(bench.count("/web", |task| task.awaits_min_uptime), 1);
    bench.pause(5 * SECOND);
    bench.wait(Duration::ZERO);
    assert_eq!(bench.count("/web", |task| task.awaits_min_uptime), 0);
}
