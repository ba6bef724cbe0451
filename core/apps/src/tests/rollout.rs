//! Tests the deadlines, rollbacks, canaries and pauses of rolling updates.

use super::*;
use tepui_core::ids::TaskId;

const MINUTE: Duration = Duration::from_secs(60);

fn guarded(canaries: u32) -> App {
    App {
        rollout: Rollout {
            deadline: Some(MINUTE),
            auto_revert: true,
            canaries,
            ..Rollout::default()
        },
        ..app("/web", 3)
    }
}

/// Deploys `web` on a new test bench, and then starts to deploy a second version with another
/// command. Returns the bench and the id of that second deployment.
fn upgrading(web: &App) -> (Bench, DeploymentId) {
    let mut bench = Bench::new();
    bench.deploy(web);
    let id = bench.change(put(&with_cmd(web, "two"))).id.clone();
    (bench, id)
}

fn running(bench: &Bench, cmd: &str) -> Vec<TaskId> {
    let is_it = |task: &&Arc<Task>| task.definition.app.cmd.as_deref() == Some(cmd);
    let tasks = bench.view("/web").tasks;
    let ready = tasks.values().filter(is_it).filter(|task| task.is_ready());
    ready.map(|task| task.id.clone()).collect()
}

fn counts(bench: &Bench) -> [usize; 2] {
    ["one", "two"].map(|cmd| running(bench, cmd).len())
}

fn control(bench: &mut Bench, id: &DeploymentId, control: Control) -> Answer {
    bench.request(Request::command(Command::Control(id.clone(), control)))
}

fn current(bench: &Bench) -> String {
    bench.view("/web").definition.app.cmd.clone().expect("set")
}

#[test]
fn an_upgrade_without_progress_returns_and_keeps_the_old_tasks() {
    let (mut bench, id) = upgrading(&guarded(0));
    let old = running(&bench, "one");
    bench.offer();
    bench.wait(MINUTE - SECOND);
    assert_eq!(current(&bench), "two");
    bench.wait(SECOND);
    bench.fail_over();
    bench.settle();
    assert_eq!(
        (current(&bench), bench.task_ids("/web")),
        ("one".into(), old)
    );
    assert_eq!(bench.services.deployments(), []);
    let failed_deployment = bench.view("/web").failed_deployment.expect("recorded");
    assert!(
        failed_deployment.deployment == id
            && matches!(failed_deployment.outcome, Outcome::Reverted(_))
    );
    assert!(
        bench
            .why("/web")
            .contains("within 60 s. 3 tasks are still starting")
    );
    bench.deploy(&with_cmd(&guarded(0), "three"));
    assert_eq!(bench.why("/web"), "");
}

#[test]
fn each_task_that_becomes_ready_restarts_the_deadline() {
    let (mut bench, _) = upgrading(&guarded(0));
    for task in bench.offer() {
        bench.wait(MINUTE - SECOND);
        bench.report(&task.task_id, TaskState::Running);
    }
    // Old tasks that are slow to stop do not fail the deployment either.
    bench.wait(2 * MINUTE);
    bench.settle();
    assert_eq!(
        (counts(&bench), bench.view("/web").failed_deployment),
        ([0, 3], None)
    );
}

#[test]
fn a_first_deployment_fails_and_stays() {
    let mut bench = Bench::new();
    bench.change(put(&guarded(1)));
    assert_eq!(bench.offer().len(), 3);
    bench.wait(MINUTE);
    assert_eq!(bench.services.deployments(), []);
    assert_eq!(
        bench.view("/web").failed_deployment.expect("set").outcome,
        Outcome::Failed
    );
}

#[test]
fn an_app_that_is_slow_to_resume_is_not_suspended_again() {
    let mut bench = Bench::new();
    bench.deploy(&guarded(0));
    bench.deploy(&App {
        instances: 0,
        ..guarded(0)
    });
    bench.change(put(&guarded(0)));
    bench.wait(MINUTE);
    assert_eq!(bench.view("/web").instances, 3);
}

#[test]
fn canaries_wait_for_their_promotion_and_lost_tasks_return_in_the_old_version() {
    let (mut bench, id) = upgrading(&guarded(1));
    let promote = Control::Promote { force: false };
    assert!(control(&mut bench, &id, promote).is_err());
    bench.settle();
    bench.fail_over();
    bench.wait(10 * MINUTE);
    assert_eq!(counts(&bench), [3, 1]);
    assert!(bench.why("/web").contains("tepui promote /web"));
    for task_id in running(&bench, "one") {
        bench.report(&task_id, TaskState::Killed);
    }
    bench.settle();
    assert_eq!(counts(&bench), [2, 1]);
    control(&mut bench, &id, promote).expect("the canaries are ready");
    bench.fail_over();
    bench.settle();
    assert_eq!(
        (counts(&bench), bench.services.deployments()),
        ([0, 3], vec![])
    );
}

#[test]
fn canaries_are_promoted_by_health_and_fail_if_they_flap() {
    let mut web = guarded(1);
    web.rollout.auto_promote = Some(30 * SECOND);
    for (lapses, result) in [(2, [0, 3]), (3, [3, 0])] {
        let (mut bench, _) = upgrading(&web);
        for _ in 0..lapses {
            let canary = bench.start().remove(0);
            bench.wait(29 * SECOND);
            bench.report(&canary, TaskState::Killed);
        }
        bench.settle();
        bench.wait(30 * SECOND);
        bench.settle();
        assert_eq!(counts(&bench), result);
    }
}

#[test]
fn a_canary_starts_beside_an_old_task_that_is_not_ready() {
    let mut web = guarded(1);
    web.upgrade.maximum_over_capacity = Ratio::ZERO;
    web.health_checks = vec![HealthCheck {
        protocol: HealthProtocol::MesosTcp,
        ..HealthCheck::default()
    }];
    let mut bench = Bench::new();
    bench.change(put(&web));
    let old = bench.start();
    for task_id in &old {
        bench.report_health(task_id, TaskState::Running, Some(true));
    }
    bench.report_health(&old[0], TaskState::Running, Some(false));
    bench.change(put(&with_cmd(&web, "two")));
    assert_eq!((bench.offer().len(), bench.offer().len()), (1, 0));
}

#[test]
fn no_app_returns_to_a_version_that_was_never_promoted() {
    let (mut bench, _) = upgrading(&guarded(1));
    bench.settle();
    let third = put(&with_cmd(&guarded(0), "three"));
    bench.try_change(third, true).expect("forced");
    bench.wait(MINUTE);
    assert_eq!(current(&bench), "one");
}

#[test]
fn a_pause_stops_replacements_and_the_deadline() {
    let (mut bench, id) = upgrading(&guarded(0));
    let new = bench.offer();
    control(&mut bench, &id, Control::Pause).expect("runs");
    bench.report(&new[0].task_id, TaskState::Running);
    bench.report(&new[1].task_id, TaskState::Killed);
    bench.fail_over();
    bench.wait(2 * MINUTE);
    assert_eq!((bench.offer(), counts(&bench)), (vec![], [3, 1]));
    control(&mut bench, &id, Control::Resume).expect("runs");
    bench.report(&new[2].task_id, TaskState::Running);
    bench.settle();
    assert_eq!(counts(&bench), [0, 3]);
    assert!(
        !bench
            .entries
            .keys()
            .any(|key| key.starts_with(keys::ROLLOUT_STATE))
    );
}

#[test]
fn a_move_starts_first_on_its_target_and_ends_with_its_lease() {
    let mut bench = Bench::new();
    let mut web = app("/web", 1);
    web.upgrade.minimum_health_capacity = Ratio::ZERO;
    bench.deploy(&web);
    let first = bench.task_ids("/web").remove(0);
    let target = tepui_core::ids::AgentId::new("agent-3").expect("valid");
    let request = Request::Move(vec![(first.clone(), Some(target.clone()))]);
    bench.request(request.clone()).expect("accepted");
    assert_eq!(bench.offer(), []);
    bench.wait(MINUTE);
    assert_eq!((bench.offer(), bench.why("/web")), (vec![], String::new()));
    bench.request(request).expect("accepted");
    bench.agents = 4;
    let successor = bench.offer().remove(0);
    assert_eq!((&successor.agent_id, bench.reap()), (&target, 0));
    bench.report(&successor.task_id, TaskState::Running);
    bench.settle();
    assert_eq!(bench.task_ids("/web"), vec![successor.task_id.clone()]);
}

#[test]
fn a_rollback_skips_a_version_that_was_never_promoted() {
    let (mut bench, _) = upgrading(&guarded(1));
    bench.settle();
    let third = bench.try_change(put(&with_cmd(&guarded(1), "three")), true);
    let id = third.expect("forced").deployment.id.clone();
    bench.change(Change::Rollback(id));
    assert_eq!(current(&bench), "one");
}

#[test]
fn a_paused_deployment_adds_no_instances() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 1));
    let id = bench.change(put(&app("/web", 3))).id.clone();
    control(&mut bench, &id, Control::Pause).expect("accepted");
    assert_eq!(bench.offer().len(), 0);
    control(&mut bench, &id, Control::Resume).expect("accepted");
    assert_eq!(bench.offer().len(), 2);
}

#[test]
fn a_move_starts_first_during_a_pause() {
    let mut web = guarded(0);
    web.upgrade.minimum_health_capacity = Ratio::percent(50);
    let mut bench = Bench::new();
    bench.deploy(&web);
    web.rollout.canaries = 1;
    let id = bench.change(put(&with_cmd(&web, "two"))).id.clone();
    control(&mut bench, &id, Control::Pause).expect("accepted");
    let moved = running(&bench, "one")[0].clone();
    let request = Request::Move(vec![(moved.clone(), None)]);
    bench.request(request).expect("accepted");
    assert!(running(&bench, "one").contains(&moved));
    assert_eq!(bench.count("/web", |task| task.kill.is_some()), 0);
}

#[test]
fn a_deadline_before_the_first_health_check_is_refused() {
    let mut web = guarded(0);
    web.health_checks = vec![HealthCheck {
        protocol: HealthProtocol::MesosTcp,
        delay: MINUTE,
        ..HealthCheck::default()
    }];
    let error = Bench::new().try_change(put(&web), false).unwrap_err();
    assert_eq!(paths(&error), ["/rollout/deadlineSeconds"]);
}

#[test]
fn a_failed_deployment_names_the_last_failure_and_no_delay() {
    let (mut bench, _) = upgrading(&guarded(0));
    bench.wait(MINUTE - SECOND / 2);
    for task in bench.offer() {
        bench.report(&task.task_id, TaskState::Failed);
    }
    bench.wait(SECOND / 2);
    bench.settle();
    let why = bench.why("/web");
    assert!(
        why.contains("Its tasks kept ending (last: TASK_FAILED"),
        "{why}"
    );
}

#[test]
fn the_failure_of_another_app_does_not_hide_that_a_step_was_lost() {
    let mut bench = Bench::new();
    let mut step = app("/migrate", 1);
    step.lifecycle.restart = Restart::Step;
    step.unreachable = UnreachableStrategy::Disabled;
    let first = bench.change(put(&step));
    let running = bench.start();
    let cancel = Request::command(Command::Cancel(first.id.clone()));
    bench.request(cancel).unwrap();

    let mut db = app("/db", 1);
    db.rollout = guarded(0).rollout;
    let mut next = with_cmd(&step, "two");
    (next.lifecycle.depends_on).insert(db.id.clone(), Awaited::Started);
    let apps = [db, next].map(|one| (one.id.clone(), AppChange::Replace(Arc::new(one))));
    bench.change(Change::Apps {
        apps: apps.into(),
        mode: Mode::Put,
    });
    bench.wait(2 * MINUTE);
    bench.report(&running[0], TaskState::GoneByOperator);
    let why = bench.why("/migrate");
    assert!(why.contains("failed in /db"), "{why}");
    assert!(why.contains("`tepui restart /migrate`"), "{why}");
}
