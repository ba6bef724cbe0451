//! Experiments on health checks and readiness checks.

use super::super::bench::{Bench, Checked, Program, READY, SECOND, require, response};
use super::Experiment;
use tepui_apps::{
    App, Autoscale, CheckId, Event, HealthCheck, HealthProtocol, ProbeOutcome, ProbeProtocol,
    ProbeResult, ReadinessCheck, Request, Task,
};
use tepui_core::ids::TaskId;
use tepui_core::model::{TaskState, TaskStatus};

pub(super) const ALL: &[Experiment] = &[
    probes_follow_the_definition,
    only_failures_in_a_row_kill,
    failures_count_after_the_grace_period,
    lost_and_late_results_do_not_count,
    a_leader_that_is_cut_off_kills_nothing,
    agents_make_their_own_checks,
    upgrades_wait_for_readiness,
    readiness_checks_change_without_a_restart,
    tasks_that_are_killed_are_not_probed,
    outdated_tasks_keep_their_readiness_check,
    a_second_loss_of_the_master_restarts_the_wait,
];

fn probed(bench: &Bench, task_id: &TaskId, check: CheckId) -> usize {
    let ids = bench.probes.iter().map(|(_, probe)| &probe.id);
    ids.filter(|id| id.task_id == *task_id && id.check == check)
        .count()
}

fn add_readiness(app: &mut App) {
    app.ports.push(app.ports[0].clone());
    app.ports[1].name = Some("http-api".into());
    app.readiness_checks = vec![ReadinessCheck {
        path: "/ready".into(),
        https: true,
        interval: 2 * SECOND,
        timeout: SECOND,
        statuses: vec![READY],
        ..ReadinessCheck::default()
    }];
}

fn probes_follow_the_definition(bench: &mut Bench) -> Checked {
    let (protocol, expected, path) = bench.pick(&[
        (HealthProtocol::Http, ProbeProtocol::Http, "/health"),
        (HealthProtocol::Https, ProbeProtocol::Https, "/health"),
        (HealthProtocol::Tcp, ProbeProtocol::Tcp, ""),
    ]);
    let mut app = bench.app("/web", 1);
    app.ports.push(app.ports[0].clone());
    let (port_index, port) = bench.pick(&[(None, None), (Some(1), None), (None, Some(8080))]);
    let interval = bench.seconds(3, 9);
    let timeout = bench.seconds(1, 2);
    app.health_checks = vec![HealthCheck {
        protocol,
        path: Some(bench.pick(&["health", "/health"]).into()),
        port_index,
        port,
        interval,
        timeout,
        ..HealthCheck::default()
    }];
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let (first_at, probe) = bench.probes[0].clone();
    let port = port.unwrap_or(task.host_ports[port_index.unwrap_or(0) as usize]);
    let target = (
        probe.protocol,
        &probe.host,
        probe.port,
        &*probe.path,
        probe.timeout,
    );
    let defined = (expected, &task.agent.hostname, port, path, timeout);
    require(target == defined, "a probe goes where its check says")?;
    bench.at(first_at + interval, "a probe follows each interval", |b| {
        b.probes.len() > 1
    })?;
    bench.fail_over()?;
    require(bench.serving(&app) == 1, "results outlast a failover")?;
    bench.within(interval, "a new leader continues the probes", |b| {
        b.probes.len() > 2
    })
}

fn only_failures_in_a_row_kill(bench: &mut Bench) -> Checked {
    let mut app = bench.checked_app("/web", 1);
    if bench.toss() {
        app.health_checks.push(app.health_checks[0].clone());
    }
    let index = bench.number(0, app.health_checks.len() as u32 - 1) as usize;
    let most = bench.number(0, 4);
    let ignores_1xx = bench.toss();
    app.health_checks[index].max_consecutive_failures = most;
    app.health_checks[index].ignore_http_1xx = ignores_1xx;
    bench.deploy(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    let check = CheckId::Health(index);
    let mut streak = 0;
    for _ in 0..12 {
        let status = bench.pick(&[0, 100, 199, 200, 302, 399, 400, 503]);
        let outcome = match status {
            0 => ProbeOutcome::Failed("The connection was refused.".into()),
            status => response(status),
        };
        bench.process(&id).answers.insert(check, Some(outcome));
        let count = probed(bench, &id, check);
        bench.after(2 * SECOND, "a probe follows each interval", |b| {
            probed(b, &id, check) > count
        })?;
        match status {
            100..200 if ignores_1xx => {}
            200..400 => streak = 0,
            _ => streak += 1,
        }
        if most > 0 && streak == most {
            return is_replaced_as_unhealthy(bench, &app, &id);
        }
        require(
            bench.keeps(&id),
            "a task stays until its last allowed failure",
        )?;
        let is_shown = bench.shows(&id, |task| task.is_healthy() == Some(streak == 0));
        require(is_shown, "a task is healthy if its last checks have passed")?;
    }
    Ok(())
}

fn is_replaced_as_unhealthy(bench: &mut Bench, app: &App, id: &TaskId) -> Checked {
    require(
        !bench.keeps(id),
        "a task is killed at failure maxConsecutiveFailures",
    )?;
    bench.at_once("an unhealthy task is replaced without a delay", |b| {
        b.serving(app) == 1
    })?;
    let is_told = |event: &Event| matches!(event, Event::UnhealthyKill { .. });
    require(
        bench.events.iter().any(is_told),
        "an unhealthy kill has an event",
    )?;
    bench.within(
        bench.config.drain,
        "an unhealthy task is the last failure",
        |b| {
            b.view(app)
                .last_failure
                .is_some_and(|failure| failure.task_id == *id)
        },
    )
}

fn failures_count_after_the_grace_period(bench: &mut Bench) -> Checked {
    let mut app = bench.checked_app("/web", 1);
    let grace = bench.seconds(12, 25);
    let most = bench.number(1, 3);
    let interval = bench.seconds(2, 9);
    let check = &mut app.health_checks[0];
    (
        check.grace_period,
        check.max_consecutive_failures,
        check.interval,
    ) = (grace, most, interval);
    let warm_up = bench.seconds(1, 8);
    let start_up = bench.seconds(0, 9);
    let program = Program {
        starts_after: start_up,
        ..bench.pick(&[Program::SICK, Program::healthy_after(start_up + warm_up)])
    };
    let app = bench.rebuilt(&app, program);
    bench.put(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    let started_at = bench.now + start_up;
    if program.healthy_after == start_up + warm_up {
        let times = [started_at + warm_up, started_at + warm_up + warm_up / 2];
        return bench.between(times, "a new task is probed often", |b| {
            b.serving(&app) == 1
        });
    }
    bench.wait_up_to(grace / 2)?;
    bench.maybe_fail_over()?;
    let earliest = started_at + grace + interval * (most - 1);
    let times = [earliest, earliest + interval.min(5 * SECOND)];
    bench.between(times, "failures count after the grace period", |b| {
        !b.keeps(&id)
    })
}

fn lost_and_late_results_do_not_count(bench: &mut Bench) -> Checked {
    let mut app = bench.checked_app("/web", 1);
    app.health_checks[0].max_consecutive_failures = 1;
    bench.deploy(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    let check = CheckId::Health(0);
    let old = bench.probes[0].1.id.clone();
    bench.process(&id).answers.insert(check, None);
    bench.maybe_fail_over()?;
    bench.within(2 * SECOND, "the task is probed", |b| b.probes.len() > 1)?;
    let outcome = response(500);
    bench
        .ask(Request::Probed(ProbeResult { id: old, outcome }))?
        .ok();
    bench.after(6 * SECOND, "a lost probe is repeated", |b| {
        b.probes.len() > 2
    })?;
    require(
        bench.shows(&id, Task::is_ready),
        "only the latest probe counts",
    )
}

fn a_leader_that_is_cut_off_kills_nothing(bench: &mut Bench) -> Checked {
    let app = bench.checked_app("/web", 2);
    bench.deploy(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    bench.disconnect()?;
    bench
        .process(&id)
        .answers
        .insert(CheckId::Health(0), Some(response(500)));
    bench.stays(15 * SECOND, "a leader that is cut off kills nothing", |b| {
        b.keeps(&id)
    })?;
    bench.subscribe()?;
    let mut informed_at = bench.now + 10 * SECOND;
    if bench.toss() {
        bench.reconcile()?;
        informed_at = bench.now;
    }
    let times = [informed_at, informed_at + 2 * SECOND];
    bench.between(times, "an informed leader kills unhealthy tasks", |b| {
        !b.keeps(&id)
    })
}

fn agents_make_their_own_checks(bench: &mut Bench) -> Checked {
    let mut app = bench.checked_app("/web", 1);
    let check = &mut app.health_checks[0];
    check.protocol = bench.pick(&[HealthProtocol::MesosHttp, HealthProtocol::MesosTcp]);
    check.max_consecutive_failures = 1;
    bench.put(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    bench.stays(5 * SECOND, "a task waits for its agent's check", |b| {
        b.is_deploying(&app)
    })?;
    for is_healthy in [true, false, bench.toss(), true, false] {
        let status = bench.status(&id, TaskState::Running);
        bench.report(TaskStatus {
            healthy: Some(is_healthy),
            ..status
        })?;
        bench.maybe_fail_over()?;
        let is_shown = bench.shows(&id, |task| task.is_healthy() == Some(is_healthy));
        require(is_shown && bench.keeps(&id), "the agent's result is shown")?;
    }
    require(
        bench.probes.is_empty(),
        "the leader leaves this check to the agent",
    )?;
    let stale = bench.status(&id, TaskState::Starting);
    bench.report(TaskStatus {
        healthy: Some(true),
        ..stale
    })?;
    require(
        bench.serving(&app) == 0,
        "an old status does not change the result",
    )?;
    let status = bench.status(&id, TaskState::Killed);
    bench.report(TaskStatus {
        healthy: Some(false),
        ..status
    })?;
    require(
        bench.alive(&app) == 1,
        "a task that its agent has killed is replaced",
    )?;
    require(
        bench.view(&app).last_failure.is_some(),
        "an unhealthy task is a failure",
    )
}

fn upgrades_wait_for_readiness(bench: &mut Bench) -> Checked {
    let mut old = bench.checked_app("/api", 1);
    add_readiness(&mut old);
    let is_scaled = bench.toss();
    old.autoscale = is_scaled.then_some(Autoscale {
        min: 1,
        max: 1,
        cpu: None,
        requests: None,
        down_after: SECOND,
        sleep_after: SECOND,
    });
    bench.deploy(&old)?;
    let ready_after = bench.seconds(3, 9);
    let new = bench.rebuilt(
        &old,
        Program {
            ready_after,
            ..Program::GOOD
        },
    );
    bench.put(&new)?;
    let task = bench.any_task(&new)?;
    let ready_at = bench.now + ready_after;
    let mut probes = bench.probes.iter().map(|(_, probe)| probe);
    let probe = probes.rfind(|probe| probe.id.check == CheckId::Readiness);
    let is_aimed = probe.is_some_and(|one| one.port == task.host_ports[1] && one.path == "/ready");
    require(is_aimed, "a readiness probe goes to the named port")?;
    require(
        probe.is_some_and(|one| one.protocol == ProbeProtocol::Https),
        "it uses HTTPS",
    )?;
    bench.wait_up_to(2 * SECOND)?;
    bench.maybe_fail_over()?;
    let times = [ready_at, ready_at + 2 * SECOND];
    bench.between(times, "an old task ends when a new one is ready", |b| {
        b.alive(&old) == 0
    })?;
    let count = probed(bench, &task.id, CheckId::Readiness);
    bench.finish(&new)?;
    bench.wait(3 * SECOND)?;
    require(
        probed(bench, &task.id, CheckId::Readiness) == count,
        "a task is ready for good",
    )?;
    bench.kill(&task.id)?;
    let serves = bench.serving(&new) == 1;
    require(
        serves != is_scaled,
        "outside deployments, only autoscaling waits for readiness",
    )
}

fn readiness_checks_change_without_a_restart(bench: &mut Bench) -> Checked {
    let mut app = bench.checked_app("/api", 2);
    add_readiness(&mut app);
    app.readiness_checks[0].statuses = vec![202];
    bench.put(&app)?;
    bench.stays(5 * SECOND, "only the listed statuses pass", |b| {
        b.serving(&app) == 0
    })?;
    match bench.toss() {
        true => app.readiness_checks.clear(),
        false => app.readiness_checks[0].statuses.push(READY),
    }
    bench.put(&app)?;
    bench.at_once("the new readiness check applies", |b| !b.is_deploying(&app))?;
    require(
        bench.launched(&app) == 2,
        "a readiness check changes without a restart",
    )
}

fn tasks_that_are_killed_are_not_probed(bench: &mut Bench) -> Checked {
    let app = bench.checked_app("/web", 1);
    bench.program(&app).stops_after = 9 * SECOND;
    bench.deploy(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    let check = CheckId::Health(0);
    bench.kill(&id)?;
    let count = probed(bench, &id, check);
    bench.stays(8 * SECOND, "the checks end with the kill", |b| {
        probed(b, &id, check) == count
    })
}

fn outdated_tasks_keep_their_readiness_check(bench: &mut Bench) -> Checked {
    let mut old = bench.app("/api", 1);
    add_readiness(&mut old);
    bench.program(&old).ready_after = 5 * SECOND;
    bench.put(&old)?;
    let mut new = bench.rebuilt(&old, Program::STUCK);
    new.readiness_checks.clear();
    bench.put(&new)?;
    bench.cancel(&new)?;
    bench.within(7 * SECOND, "an outdated task becomes ready", |b| {
        b.serving(&old) == 1
    })
}

fn a_second_loss_of_the_master_restarts_the_wait(bench: &mut Bench) -> Checked {
    let app = bench.checked_app("/web", 1);
    bench.deploy(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    bench.elect()?;
    bench.subscribe()?;
    bench.disconnect()?;
    bench
        .process(&id)
        .answers
        .insert(CheckId::Health(0), Some(response(500)));
    bench.stays(20 * SECOND, "a leader that is cut off kills nothing", |b| {
        b.keeps(&id)
    })?;
    bench.fail_over()
}
