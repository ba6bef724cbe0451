//! Tests the health checks and readiness checks of apps.

use super::hosts::{Host, sized};
use super::*;

fn checked(protocol: HealthProtocol) -> App {
    let check = HealthCheck {
        protocol,
        command: Some("true".into()),
        grace_period: 10 * SECOND,
        interval: 2 * SECOND,
        ..HealthCheck::default()
    };
    App {
        health_checks: vec![check],
        ..app("/web", 1)
    }
}

#[test]
fn failures_count_after_the_grace_period_and_get_the_task_killed() {
    let mut bench = Bench::new();
    bench.change(put(&checked(HealthProtocol::Http)));
    bench.start();
    for _ in 0..9 {
        bench.wait(SECOND);
        bench.answer_probes(500);
    }
    assert_eq!(bench.view("/web").counts.unhealthy, 0);
    let why = bench.why("/web");
    assert!(
        why.contains("GET / on agent-") && why.contains("500"),
        "{why}"
    );
    for failures in 1..=3 {
        bench.wait(2 * SECOND);
        assert_eq!(bench.probes.len(), 1);
        bench.answer_probes(500);
        let killed = bench.count("/web", |task| task.kill.is_some());
        assert_eq!(killed, usize::from(failures == 3));
    }
    assert_eq!(bench.reap(), 1);
    assert!(bench.view("/web").last_failure.is_some());
    assert_eq!(bench.start().len(), 1);
    assert_eq!(bench.services.deployments().len(), 1);
    let why = bench.why("/web");
    assert!(
        why.contains("the last attempt failed (TASK_KILLED"),
        "{why}"
    );
    bench.answer_probes(302);
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn an_app_that_must_not_run_twice_waits_for_the_end_of_an_unhealthy_task() {
    let mut bench = Bench::new();
    let app = App {
        unreachable: UnreachableStrategy::Disabled,
        ..checked(HealthProtocol::Http)
    };
    bench.change(put(&app));
    let task = bench.start().remove(0);
    bench.answer_probes(200);
    fail_probes_for(&mut bench, 20 * SECOND);
    assert_eq!(bench.count("/web", |task| task.kill.is_some()), 1);
    assert_eq!(bench.offer().len(), 0);
    bench.report(&task, TaskState::Unreachable);
    bench.wait(3600 * SECOND);
    assert_eq!(bench.offer().len(), 0);
    bench.report(&task, TaskState::GoneByOperator);
    bench.wait(10 * SECOND);
    assert_eq!(bench.offer().len(), 1);
}

#[test]
fn an_unhealthy_task_that_does_not_end_keeps_no_other_instance_down() {
    let mut db = sized("/db", 100, 100);
    db.instances = 2;
    db.health_checks = checked(HealthProtocol::Http).health_checks;
    let mut host = Host::with(&db);
    host.bench.answer_probes(200);
    host.end_all_tasks();
    fail_probes_for(&mut host.bench, 20 * SECOND);
    assert_eq!(host.bench.count("/db", |task| task.kill.is_some()), 2);
    let ended = host.bench.task_ids("/db").remove(0);
    host.bench.report(&ended, TaskState::Killed);
    host.run(8);
    assert_eq!(host.bench.count("/db", |task| task.kill.is_none()), 1);
}

/// Advances the time by `duration`, and fails every probe meanwhile.
fn fail_probes_for(bench: &mut Bench, duration: Duration) {
    let end = bench.now.mono + duration;
    while bench.now.mono < end {
        bench.wait(SECOND / 4);
        bench.answer_probes(500);
    }
}

#[test]
fn a_clock_that_is_behind_adds_at_most_one_grace_period() {
    for has_new_leader in [false, true] {
        let mut bench = Bench::new();
        bench.change(put(&checked(HealthProtocol::Http)));
        bench.start();
        fail_probes_for(&mut bench, 5 * SECOND);
        bench.set_clock_back(3_600 * SECOND);
        for _ in 0..3 {
            assert_eq!(bench.view("/web").counts.unhealthy, 0);
            if has_new_leader {
                bench.fail_over();
            }
            fail_probes_for(&mut bench, 4 * SECOND);
        }
        fail_probes_for(&mut bench, 6 * SECOND);
        assert_eq!(bench.reap(), 1);
    }
}

#[test]
fn a_clock_that_is_behind_does_not_resume_a_grace_period_that_has_ended() {
    let mut bench = Bench::new();
    bench.change(put(&checked(HealthProtocol::Http)));
    bench.start();
    fail_probes_for(&mut bench, 12 * SECOND);
    assert_eq!(bench.view("/web").counts.unhealthy, 1);
    bench.set_clock_back(3_600 * SECOND);
    bench.fail_over();
    fail_probes_for(&mut bench, 5 * SECOND);
    assert_eq!(bench.reap(), 1);
}

#[test]
fn a_trial_cluster_probes_no_task_before_it_knows_that_the_task_is_its_own() {
    let mut bench = Bench::new();
    bench.deploy(&checked(HealthProtocol::Http));
    bench.probes.clear();
    bench.config.is_trial = true;
    bench.elect();
    bench.wait(5 * SECOND);
    assert!(bench.probes.is_empty());
    bench.event(&tepui_core::scheduler::Event::Reconciled);
    bench.wait(2 * SECOND);
    assert_eq!(bench.probes.len(), 1);
}

#[test]
fn health_survives_a_failover_and_results_of_the_old_leader_are_ignored() {
    let mut bench = Bench::new();
    bench.deploy(&checked(HealthProtocol::Http));
    bench.wait(2 * SECOND);
    assert_eq!(bench.probes.len(), 1);
    bench.fail_over();
    bench.answer_probes(500);
    assert_eq!(bench.view("/web").counts.healthy, 1);
    bench.wait(2 * SECOND);
    bench.answer_probes(500);
    assert!(
        bench
            .why("/web")
            .contains("unhealthy (The response had the status 500)")
    );
}

#[test]
fn a_probe_without_a_result_is_repeated() {
    let mut bench = Bench::new();
    bench.change(put(&checked(HealthProtocol::Tcp)));
    bench.start();
    let port = bench
        .view("/web")
        .tasks
        .values()
        .next()
        .expect("one")
        .host_ports[0];
    assert_eq!(bench.probes.pop().map(|probe| probe.port), Some(port));
    bench.wait(25 * SECOND);
    assert_eq!(bench.probes.len(), 1);
}

#[test]
fn the_agent_makes_command_checks() {
    let mut bench = Bench::new();
    bench.change(put(&checked(HealthProtocol::Command)));
    let task = bench.start().remove(0);
    assert_eq!(
        (bench.probes.len(), bench.services.deployments().len()),
        (0, 1)
    );
    bench.report_health(&task, TaskState::Running, Some(true));
    assert_eq!(bench.services.deployments(), []);
    bench.report_health(&task, TaskState::Killed, Some(false));
    let is_kill = |event: &Event| matches!(event, Event::UnhealthyKill { .. });
    assert!(bench.events.iter().any(is_kill));
    assert_eq!(bench.offer().len(), 1);
}

#[test]
fn an_old_task_stays_until_the_new_one_is_ready() {
    let mut bench = Bench::new();
    let mut one = app("/web", 1);
    one.ports[0].name = Some("http-api".into());
    one.readiness_checks = vec![ReadinessCheck::default()];
    bench.deploy(&one);
    bench.change(put(&with_cmd(&one, "two")));
    bench.start();
    bench.answer_probes(204);
    assert!(!bench.services.deployments()[0].readiness[0].1.ready);
    bench.fail_over();
    assert_eq!(bench.reap(), 0);
    bench.answer_probes(200);
    assert_eq!(bench.reap(), 1);
}

#[test]
fn a_task_that_stays_after_a_cancelled_upgrade_still_becomes_ready() {
    let mut bench = Bench::new();
    let mut one = app("/web", 1);
    one.ports[0].name = Some("http-api".into());
    one.readiness_checks = vec![ReadinessCheck::default()];
    bench.change(put(&one));
    bench.start();
    bench.answer_probes(503);
    let upgrade = bench.try_change(put(&with_cmd(&one, "two")), true);
    let cancel = Request::command(Command::Cancel(
        upgrade.expect("forced").deployment.id.clone(),
    ));
    assert!(bench.request(cancel).is_ok());
    bench.wait(30 * SECOND);
    bench.answer_probes(200);
    assert_eq!(bench.count("/web", Task::is_ready), 1);
}

#[test]
fn a_kill_by_the_agents_check_names_the_check_and_its_cause() {
    for (message, cause) in [
        ("Health check failed: it timed out", "it timed out"),
        ("", "the agent has reported a failure"),
    ] {
        let mut bench = Bench::new();
        bench.change(put(&checked(HealthProtocol::Command)));
        let task = bench.start().remove(0);
        bench.message = message;
        bench.report_health(&task, TaskState::Running, Some(false));
        let health = bench.view("/web").tasks[&task].health[0].clone();
        assert_eq!(health.last_failure_cause.as_deref(), Some(cause));
        bench.message = "Command terminated with signal Terminated";
        bench.report(&task, TaskState::Killing);
        bench.report_health(&task, TaskState::Killed, Some(false));
        assert_eq!(
            bench.view("/web").last_failure.expect("noted").message,
            format!("The task was killed: its health check failed ({cause}).")
        );
    }
}
