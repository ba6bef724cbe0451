//! The minimum uptime of tasks with health checks, and crashes during a deployment.

use super::*;
use tepui_core::ids::TaskId;

fn checked(deadline_seconds: u32) -> App {
    let mut web = app("/web", 2);
    web.health_checks = vec![HealthCheck {
        protocol: HealthProtocol::MesosTcp,
        delay: Duration::ZERO,
        ..HealthCheck::default()
    }];
    web.rollout.deadline = Some(deadline_seconds * SECOND);
    web.rollout.auto_revert = true;
    web
}

fn pass(bench: &mut Bench, ids: &[TaskId]) {
    for id in ids {
        bench.report_health(id, TaskState::Running, Some(true));
    }
}

fn start_healthy(bench: &mut Bench) -> Vec<TaskId> {
    let ids = bench.start();
    pass(bench, &ids);
    ids
}

fn upgrading(web: &App) -> Bench {
    let mut bench = Bench::with(Config::default());
    bench.change(put(web));
    start_healthy(&mut bench);
    assert_eq!(bench.services.deployments(), []);
    bench.change(put(&with_cmd(web, "two")));
    bench
}

fn is_reverted(bench: &Bench) -> bool {
    let failed_deployment = bench.view("/web").failed_deployment;
    failed_deployment.is_some_and(|last| matches!(last.outcome, Outcome::Reverted(_)))
}

#[test]
fn a_version_that_crashes_soon_after_its_checks_pass_is_rolled_back() {
    for (min_uptime, lives) in [(None, 4 * SECOND), (Some(9 * SECOND), 8 * SECOND)] {
        let mut web = checked(15);
        web.rollout.min_uptime = min_uptime;
        let mut bench = upgrading(&web);
        let old = bench.task_ids("/web");
        for _ in 0..5 {
            let ids = start_healthy(&mut bench);
            bench.wait(lives);
            ids.iter()
                .for_each(|id| bench.report(id, TaskState::Failed));
            bench.wait(2 * SECOND);
        }
        assert!(is_reverted(&bench));
        assert_eq!(bench.task_ids("/web"), old);
    }
}

#[test]
fn the_uptime_begins_when_the_checks_pass_and_extends_the_deadline() {
    let mut bench = upgrading(&checked(8));
    let ids = bench.start();
    bench.wait(7 * SECOND);
    pass(&mut bench, &ids);
    bench.wait(4 * SECOND);
    assert_eq!(bench.count("/web", |task| task.kill.is_some()), 0);
    bench.wait(SECOND);
    assert_eq!(bench.reap(), 2);
    assert_eq!(bench.view("/web").failed_deployment, None);
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn three_crashes_of_ready_tasks_fail_a_deployment() {
    let mut bench = upgrading(&checked(600));
    // The other task never starts, so the deployment does not end.
    let mut task_id = bench.offer()[0].task_id.clone();
    for _ in 0..2 {
        pass(&mut bench, &[task_id.clone()]);
        bench.wait(6 * SECOND);
        bench.report(&task_id, TaskState::Failed);
        bench.wait(3 * SECOND);
        task_id = bench.offer()[0].task_id.clone();
    }
    pass(&mut bench, &[task_id.clone()]);
    bench.wait(6 * SECOND);
    assert!(!is_reverted(&bench));
    bench.report(&task_id, TaskState::Failed);
    let failed_deployment = bench.view("/web").failed_deployment.expect("it has failed");
    assert!(
        failed_deployment.why.contains("3 new tasks crashed"),
        "{failed_deployment:?}"
    );
}

#[test]
fn no_deployment_ends_between_two_crashes() {
    let mut web = checked(1);
    web.rollout = Rollout::default();
    let mut bench = Bench::with(Config::default());
    bench.change(put(&web));
    for id in bench.start() {
        bench.report(&id, TaskState::Failed);
    }
    assert!(bench.why("/web").contains("tasks keep ending"));
    bench.wait(2 * SECOND);
    start_healthy(&mut bench);
    bench.wait(4 * SECOND);
    assert_eq!(bench.services.deployments().len(), 1);
    bench.wait(SECOND);
    assert_eq!(bench.services.deployments(), []);
}
