//! Experiments on failed deployments, and the versions to which apps are rolled back.

use super::super::bench::{Bench, Checked, MINUTE, Program, SECOND, put, require, response};
use super::Experiment;
use super::definitions::group;
use super::upgrades::strategy;
use std::time::Duration;
use tepui_apps::{App, Change, CheckId, Control, GroupUpdate, Mode, Outcome, Phase, Rollout};

pub(super) const ALL: &[Experiment] = &[
    upgrades_fail_at_their_deadline,
    progress_restarts_the_deadline,
    uptime_is_added_to_the_deadline,
    crashes_fail_an_upgrade,
    pauses_stop_the_deadline,
    some_failures_have_nothing_to_return_to,
    returns_skip_bad_versions,
    all_apps_of_a_deployment_return,
    versions_that_have_served_are_known,
    tasks_that_serve_again_are_no_progress,
    tasks_that_never_serve_leave_the_deadline_its_time,
    failed_scaling_distrusts_no_version,
    a_return_restores_removed_apps,
];

/// Deploys an app with health checks, and with a deadline of 8 to 15 s.
pub(super) fn guarded(bench: &mut Bench, id: &str, instances: u32) -> Checked<(App, Duration)> {
    let mut app = bench.checked_app(id, instances);
    let deadline = bench.seconds(8, 15);
    app.rollout = Rollout {
        deadline: Some(deadline),
        auto_revert: true,
        min_uptime: Some(Duration::ZERO),
        ..Rollout::default()
    };
    bench.deploy(&app)?;
    Ok((app, deadline))
}

fn upgrades_fail_at_their_deadline(bench: &mut Bench) -> Checked {
    let (old, deadline) = guarded(bench, "/web", 2)?;
    let good = bench.view(&old).definition.version;
    let program = bench.pick(&[Program::SICK, Program::STUCK]);
    let mut new = bench.rebuilt(&old, program);
    new.rollout.auto_revert = bench.toss();
    bench.put(&new)?;
    let mut due = bench.now + deadline;
    bench.wait_up_to(deadline / 2)?;
    if bench.maybe_fail_over()? {
        due = bench.now + deadline;
    }
    bench.at(due, "an upgrade fails at its deadline", |b| {
        b.has_failed(&new)
    })?;
    let (left, outcome) = match new.rollout.auto_revert {
        true => (&old, Outcome::Reverted(good)),
        false => (&new, Outcome::Failed),
    };
    let is_shown = bench
        .view(&new)
        .failed_deployment
        .is_some_and(|one| one.outcome == outcome);
    require(
        is_shown && bench.is_defined(left),
        "autoRevert decides on the rollback",
    )?;
    bench.wait(5 * SECOND)?;
    require(
        bench.serving(&old) == 2 && bench.launched(&old) == 2,
        "the old tasks are kept",
    )?;
    bench.maybe_fail_over()?;
    let is_current = |b: &Bench| {
        let view = b.view(left);
        view.failed_deployment
            .is_some_and(|one| one.is_current(view.definition.version))
    };
    require(
        is_current(bench) && !bench.why(left).is_empty(),
        "the failure is shown",
    )?;
    bench.put(left)?;
    let is_over = !is_current(bench);
    require(
        is_over == new.rollout.auto_revert,
        "sending the restored file ends the warning",
    )
}

fn progress_restarts_the_deadline(bench: &mut Bench) -> Checked {
    let (mut old, deadline) = guarded(bench, "/web", 3)?;
    old.upgrade = strategy(100, 0);
    let is_slow_to_stop = bench.toss();
    let mut new = bench.rebuilt(&old, Program::starts_after(deadline - 4 * SECOND));
    if is_slow_to_stop {
        new.upgrade = strategy(100, 100);
        for task in bench.instances(&old) {
            bench.process(&task.id).program.stops_after = 2 * deadline;
        }
    }
    bench.put(&new)?;
    if is_slow_to_stop || bench.toss() {
        bench.within(3 * MINUTE, "the upgrade ends", |b| !b.is_deploying(&new))?;
        return require(
            !bench.has_failed(&new),
            "an upgrade that makes progress does not fail",
        );
    }
    *bench.program(&new) = Program::SICK;
    bench.within(MINUTE, "one new task is ready", |b| b.serving(&new) == 1)?;
    bench.after(
        deadline,
        "the deadline counts from the last progress",
        |b| b.has_failed(&new),
    )?;
    bench.finish(&old)
}

fn uptime_is_added_to_the_deadline(bench: &mut Bench) -> Checked {
    let (old, deadline) = guarded(bench, "/web", 1)?;
    let mut new = bench.rebuilt(&old, Program::starts_after(deadline - 2 * SECOND));
    new.rollout.min_uptime = Some(bench.seconds(4, 20));
    bench.put(&new)?;
    bench.within(MINUTE, "the upgrade ends", |b| !b.is_deploying(&new))?;
    require(
        !bench.has_failed(&new),
        "a task that is healthy in time gets its uptime too",
    )
}

fn crashes_fail_an_upgrade(bench: &mut Bench) -> Checked {
    let instances = if bench.rng.chance(1, 8) { 40 } else { 3 };
    let (old, _) = guarded(bench, "/web", instances)?;
    let mut new = bench.rebuilt(&old, Program::GOOD);
    new.rollout.deadline = Some(10 * MINUTE);
    new.health_checks[0].max_consecutive_failures = 1;
    // The rolling update lasts until this task has exited.
    let last = bench.any_task(&old)?.id.clone();
    bench.process(&last).program.stops_after = MINUTE;
    bench.put(&new)?;
    for _ in 0..(instances / 10).max(3) {
        require(!bench.has_failed(&new), "fewer crashes fail no upgrade")?;
        bench.within(MINUTE, "all new tasks are ready", |b| {
            b.serving(&new) == instances as usize
        })?;
        let id = bench.any_task(&new)?.id.clone();
        if instances == 3 && bench.toss() {
            bench
                .process(&id)
                .answers
                .insert(CheckId::Health(0), Some(response(500)));
            bench.within(MINUTE, "an unhealthy task ends", |b| {
                b.services.task(&id).is_none()
            })?;
        } else {
            bench.crash(&id)?;
        }
    }
    require(
        bench.has_failed(&new),
        "three crashes, or one for ten instances, fail an upgrade",
    )?;
    bench.heal()
}

fn pauses_stop_the_deadline(bench: &mut Bench) -> Checked {
    let (old, deadline) = guarded(bench, "/web", 2)?;
    let new = bench.rebuilt(&old, Program::SICK);
    bench.put(&new)?;
    bench.wait_up_to(deadline / 2)?;
    bench.control(&new, Control::Pause)?;
    bench.maybe_fail_over()?;
    let is_paused = |b: &Bench| b.phase(&new) == Some(Phase::Paused);
    bench.stays(2 * deadline, "a paused deployment does not fail", is_paused)?;
    bench.control(&new, Control::Resume)?;
    let due = bench.now + deadline;
    bench.wait(3 * SECOND)?;
    bench.control(&new, Control::Resume)?;
    bench.at(due, "the deadline begins with the first resume", |b| {
        b.has_failed(&new)
    })
}

fn some_failures_have_nothing_to_return_to(bench: &mut Bench) -> Checked {
    let (mut app, deadline) = guarded(bench, "/web", 1)?;
    let was_suspended = bench.toss();
    if was_suspended {
        bench.scale(&mut app, 0)?;
        bench.finish(&app)?;
        app.instances = 1;
    } else {
        app = App {
            rollout: app.rollout,
            ..bench.checked_app("/new", 1)
        };
    }
    *bench.program(&app) = Program::starts_after(deadline + 5 * SECOND);
    bench.put(&app)?;
    bench.after(deadline, "a first deployment fails at its deadline", |b| {
        b.has_failed(&app)
    })?;
    bench.after(5 * SECOND, "the app stays and keeps trying", |b| {
        b.serving(&app) == 1
    })?;
    bench.put(&app)?;
    require(
        bench.why(&app).is_empty(),
        "sending the file of a recovered app ends the warning",
    )
}

fn returns_skip_bad_versions(bench: &mut Bench) -> Checked {
    let (mut good, deadline) = guarded(bench, "/web", 2)?;
    good.rollout.canaries = 1;
    bench.deploy(&good)?;
    let version = bench.view(&good).definition.version;
    let mut bad = bench.rebuilt(&good, Program::SICK);
    let has_served = bench.toss();
    if has_served {
        // One task becomes ready, and then the rolling update fails, or is abandoned before its
        // promotion.
        *bench.program(&bad) = Program::GOOD;
        (bad.upgrade, bad.rollout.auto_revert) = (strategy(100, 0), false);
        bad.rollout.canaries = bench.number(0, 1);
    } else {
        bad.rollout.canaries = 0;
    }
    bench.put(&bad)?;
    *bench.program(&bad) = Program::SICK;
    bench.wait(if has_served {
        deadline + SECOND
    } else {
        SECOND
    })?;
    bench.maybe_fail_over()?;
    let worse = bench.rebuilt(&good, Program::SICK);
    bench.put(&worse)?;
    bench.maybe_fail_over()?;
    let history = bench
        .services
        .app_history(bench.clock(), &good.id)
        .unwrap_or_default();
    require(
        history.rollback_to == Some(version),
        "the last good version is offered",
    )?;
    // Make the good version start more slowly than the deadline allows. The rollback to it must
    // still succeed, because a rollback has no deadline.
    *bench.program(&good) = Program::starts_after(deadline + 2 * SECOND);
    let lost = bench.any_task(&good)?.id.clone();
    if has_served && bench.toss() {
        bench.roll_back(&worse)?;
    } else {
        bench.within(deadline, "the upgrade fails", |b| !b.is_defined(&worse))?;
    }
    require(
        bench.is_defined(&good),
        "the app is rolled back to the last good version",
    )?;
    let failed_deployment = bench.view(&good).failed_deployment;
    bench.kill(&lost)?;
    bench.maybe_fail_over()?;
    bench.finish(&good)?;
    require(
        bench.view(&good).failed_deployment == failed_deployment,
        "a rollback cannot fail",
    )
}

fn all_apps_of_a_deployment_return(bench: &mut Bench) -> Checked {
    let (web, deadline) = guarded(bench, "/web", 1)?;
    let other = bench.checked_app("/other", 1);
    bench.deploy(&other)?;
    let bad = bench.rebuilt(&web, Program::SICK);
    let changed = bench.rebuilt(&other, Program::GOOD);
    let added = bench.app("/added", 1);
    bench.change(put(&[&bad, &changed, &added]))?;
    bench.after(deadline, "the deployment fails", |b| b.has_failed(&web))?;
    bench.maybe_fail_over()?;
    bench.finish(&web)?;
    bench.finish(&other)?;
    require(bench.serving(&added) == 1, "a new app stays")
}

fn versions_that_have_served_are_known(bench: &mut Bench) -> Checked {
    let is_checked = bench.toss();
    let mut app = if is_checked {
        bench.checked_app("/web", 1)
    } else {
        bench.app("/web", 1)
    };
    let broken = if is_checked {
        Program::SICK
    } else {
        Program::CRASHING
    };
    let mut never_ready = Vec::new();
    let mut served = Vec::new();
    for _ in 0..4 {
        let works = bench.toss();
        app = bench.rebuilt(&app, if works { Program::GOOD } else { broken });
        let version = bench.put(&app)?.deployment.version;
        bench.wait(9 * SECOND)?;
        if works && bench.toss() {
            *bench.program(&app) = Program::STUCK;
            let id = bench.any_task(&app)?.id.clone();
            bench.crash(&id)?;
        }
        bench.maybe_fail_over()?;
        let history = bench
            .services
            .app_history(bench.clock(), &app.id)
            .unwrap_or_default();
        require(
            history.rollback_to == served.last().copied(),
            "the target of a rollback has been ready",
        )?;
        match works {
            true => served.push(version),
            false => never_ready.insert(0, version),
        }
        require(
            history.never_ready == never_ready,
            "versions that were never ready are marked",
        )?;
    }
    Ok(())
}

fn tasks_that_serve_again_are_no_progress(bench: &mut Bench) -> Checked {
    let (old, deadline) = guarded(bench, "/web", 2)?;
    let mut new = bench.rebuilt(&old, Program::starts_after(SECOND));
    new.backoff.max = SECOND;
    bench.put(&new)?;
    let tasks = bench.instances(&new);
    let due = bench.now + SECOND + deadline;
    bench.process(&tasks[1].id).program = Program::STUCK;
    bench.wait(2 * SECOND)?;
    bench.crash(&tasks[0].id)?;
    bench.at(due, "only a further task restarts the deadline", |b| {
        b.has_failed(&new)
    })
}

fn tasks_that_never_serve_leave_the_deadline_its_time(bench: &mut Bench) -> Checked {
    let (mut old, deadline) = guarded(bench, "/web", 1)?;
    old.every_agent = bench.toss();
    bench.deploy(&old)?;
    let new = bench.rebuilt(
        &old,
        Program {
            healthy_after: deadline,
            ..Program::CRASHING
        },
    );
    bench.put(&new)?;
    if bench.toss() {
        bench.disconnect()?;
        bench.stays(
            2 * deadline,
            "a leader that is cut off fails nothing",
            |b| !b.has_failed(&new),
        )?;
        bench.subscribe()?;
        bench.reconcile()?;
    }
    bench.after(deadline, "such an upgrade fails at its deadline", |b| {
        b.has_failed(&new)
    })
}

fn failed_scaling_distrusts_no_version(bench: &mut Bench) -> Checked {
    let (mut app, deadline) = guarded(bench, "/web", 1)?;
    *bench.program(&app) = Program::STUCK;
    bench.scale(&mut app, 3)?;
    bench.after(deadline, "scaling has a deadline too", |b| {
        b.has_failed(&app)
    })?;
    require(
        bench.view(&app).instances == 1,
        "the app returns to its previous instance count",
    )
}

fn a_return_restores_removed_apps(bench: &mut Bench) -> Checked {
    let (web, deadline) = guarded(bench, "/shop/web", 1)?;
    let other = bench.app("/shop/other", 1);
    bench.deploy(&other)?;
    let apps = Some(vec![bench.rebuilt(&web, Program::SICK)]);
    bench.change(Change::Group {
        group: GroupUpdate {
            apps,
            ..group("/shop")
        },
        mode: Mode::Put,
    })?;
    bench.within(deadline + 5 * SECOND, "the deployment fails", |b| {
        b.has_failed(&web)
    })?;
    bench.within(5 * SECOND, "the removed app returns", |b| {
        b.serving(&other) == 1
    })
}
