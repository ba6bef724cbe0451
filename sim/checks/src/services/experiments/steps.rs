//! Experiments on steps, on `dependsOn`, and on tasks that may exit for good.

use super::super::bench::{Bench, Checked, MINUTE, Program, SECOND, put, require};
use super::super::requests::forced;
use super::Experiment;
use tepui_apps::{
    App, Awaited, Change, Command, Request, Restart, StepOutcome, UnreachableStrategy,
};
use tepui_core::model::TaskState;

pub(super) const ALL: &[Experiment] = &[
    apps_follow_their_edges,
    an_unchanged_dependency_is_awaited_too,
    a_step_runs_for_changes_only,
    a_failed_step_keeps_the_old_version,
    a_failed_first_step_starts_nothing,
    a_lost_step_is_not_repeated,
    a_restore_of_the_masters_repeats_no_step,
    a_forced_change_waits_for_the_running_step,
    a_rollback_runs_no_step,
    an_exit_with_0_can_be_final,
    a_replacement_can_warm_up,
    an_optional_app_is_awaited_while_it_works,
    a_broken_optional_app_blocks_nothing,
    a_failed_optional_update_rolls_nothing_back,
];

const SUCCEEDS: Program = Program {
    exit: TaskState::Finished,
    ..FAILS
};
const FAILS: Program = Program::exits_after(std::time::Duration::from_secs(4));

fn awaiting(mut app: App, other: &App, state: Awaited) -> App {
    app.lifecycle.depends_on.insert(other.id.clone(), state);
    app
}

/// A step, and an app with two instances that awaits it. Neither is deployed.
fn step_and_app(bench: &mut Bench, program: Program) -> (App, App) {
    let mut step = bench.app("/shop/migrate", 1);
    step.lifecycle.restart = Restart::Step;
    step.unreachable = UnreachableStrategy::Disabled;
    *bench.program(&step) = program;
    let web = awaiting(bench.checked_app("/shop/web", 2), &step, Awaited::Completed);
    (step, web)
}

fn deployed(bench: &mut Bench) -> Checked<(App, App)> {
    let (step, web) = step_and_app(bench, SUCCEEDS);
    bench.change(put(&[&step, &web]))?;
    bench.finish(&web)?;
    Ok((step, web))
}

fn outcome(bench: &Bench, step: &App) -> Option<StepOutcome> {
    bench.view(step).step_outcome
}

fn apps_follow_their_edges(bench: &mut Bench) -> Checked {
    let db = bench.checked_app("/shop/db", 1);
    *bench.program(&db) = Program {
        starts_after: 2 * SECOND,
        ..Program::healthy_after(9 * SECOND)
    };
    let unrelated = bench.checked_app("/shop/sick", 1);
    *bench.program(&unrelated) = Program::SICK;
    let eager = awaiting(bench.app("/shop/eager", 1), &db, Awaited::Started);
    let careful = awaiting(bench.app("/shop/careful", 1), &db, Awaited::Healthy);
    let start = bench.now;
    bench.change(put(&[&db, &unrelated, &eager, &careful]))?;
    let rule = "an app starts when its dependency has started";
    bench.at_despite_failover(start + 2 * SECOND, rule, |b| b.launched(&eager) == 1)?;
    bench.maybe_fail_over()?;
    let rule = "an app starts when its dependency is healthy, whatever other apps do";
    bench.between([start + 9 * SECOND, start + 16 * SECOND], rule, |b| {
        b.launched(&careful) == 1
    })
}

fn an_unchanged_dependency_is_awaited_too(bench: &mut Bench) -> Checked {
    let mut db = bench.checked_app("/shop/db", 1);
    *bench.program(&db) = Program::healthy_after(MINUTE);
    (db.rollout.deadline, db.rollout.auto_revert) = (Some(10 * SECOND), true);
    let web = awaiting(bench.app("/shop/web", 1), &db, Awaited::Healthy);
    for _ in 0..2 {
        bench.change(put(&[&db, &web]))?;
        bench.maybe_fail_over()?;
        bench.within(15 * SECOND, "the deployment fails", |b| {
            b.services.deployments().is_empty()
        })?;
        require(
            bench.launched(&web) == 0,
            "a second attempt waits as the first one did",
        )?;
    }
    bench.within(MINUTE, "the dependency recovers", |b| b.serving(&db) == 1)?;
    bench.deploy(&web)?;
    require(bench.launched(&db) == 1, "waiting restarts nothing")
}

fn a_step_runs_for_changes_only(bench: &mut Bench) -> Checked {
    let (step, mut web) = step_and_app(bench, SUCCEEDS);
    let start = bench.now;
    bench.change(put(&[&step, &web]))?;
    let rule = "an app starts when its step has exited";
    bench.at_despite_failover(start + FAILS.exits_after, rule, |b| b.launched(&web) > 0)?;
    bench.finish(&web)?;
    require(
        bench.change(put(&[&step, &web]))?.is_unchanged,
        "the same file changes nothing",
    )?;
    bench.scale(&mut web, 3)?;
    bench.finish(&web)?;
    bench.change(Change::Restart(web.id.clone()))?;
    bench.finish(&web)?;
    bench.maybe_fail_over()?;
    let rule = "scaling, restarts and failovers run no step";
    bench.stays(MINUTE, rule, |b| {
        b.launched(&step) == 1 && b.why(&step).is_empty()
    })?;
    let new = bench.rebuilt(&web, Program::GOOD);
    bench.deploy(&new)?;
    require(
        bench.launched(&step) == 2,
        "a change of an app runs its step",
    )?;
    bench.change(Change::Restart(step.id.clone()))?;
    bench.within(MINUTE, "the step ends", |b| !b.is_deploying(&step))?;
    require(
        bench.launched(&step) == 3 && bench.launched(&new) == 3,
        "a restart runs only the step",
    )
}

fn a_failed_step_keeps_the_old_version(bench: &mut Bench) -> Checked {
    let (step, old) = deployed(bench)?;
    let (bad, new) = (
        bench.rebuilt(&step, FAILS),
        bench.rebuilt(&old, Program::GOOD),
    );
    bench.measure(&old);
    let start = bench.now;
    bench.change(put(&[&bad, &new]))?;
    let rule = "a failed step fails its deployment";
    bench.at_despite_failover(start + FAILS.exits_after, rule, |b| b.has_failed(&bad))?;
    bench.maybe_fail_over()?;
    let id = bench.any_task(&old)?.id.clone();
    require(
        bench.extremes[&old.id].fewest_serving == 2,
        "the old tasks keep serving",
    )?;
    bench.crash(&id)?;
    bench.stays(MINUTE, "neither the step nor the new version starts", |b| {
        b.launched(&bad) == 1 && b.launched(&new) == 0
    })?;
    require(
        bench.serving(&old) == 2,
        "a crashed task gets the old version",
    )?;
    require(
        bench.why(&bad).contains("tepui logs"),
        "the reason leads to the output",
    )?;
    *bench.program(&bad) = SUCCEEDS;
    bench.change(put(&[&bad, &new]))?;
    bench.finish(&new)?;
    require(
        bench.launched(&bad) == 2,
        "the same file runs a failed step again",
    )
}

fn a_failed_first_step_starts_nothing(bench: &mut Bench) -> Checked {
    let (step, web) = step_and_app(bench, FAILS);
    bench.change(put(&[&step, &web]))?;
    bench.within(MINUTE, "the deployment fails", |b| b.has_failed(&step))?;
    bench.maybe_fail_over()?;
    bench.stays(MINUTE, "the app never starts", |b| b.launched(&web) == 0)
}

fn a_lost_step_is_not_repeated(bench: &mut Bench) -> Checked {
    let (step, old) = deployed(bench)?;
    let (slow, new) = (
        bench.rebuilt(&step, Program::GOOD),
        bench.rebuilt(&old, Program::GOOD),
    );
    bench.change(put(&[&slow, &new]))?;
    let task = bench.any_task(&slow)?;
    let host = bench.host_of(&task);
    bench.lose_host(host, TaskState::Unreachable)?;
    bench.maybe_fail_over()?;
    bench.stays(
        30 * MINUTE,
        "a deployment waits for the host of its step",
        |b| b.launched(&slow) == 1 && b.is_deploying(&new) && b.launched(&new) == 0,
    )?;
    require(
        bench.why(&slow).contains("mark-gone"),
        "the reason says how to end the wait",
    )?;
    bench.lose_host(host, TaskState::GoneByOperator)?;
    bench.within(SECOND, "the outcome is unknown", |b| {
        outcome(b, &slow) == Some(StepOutcome::Unknown) && b.has_failed(&slow)
    })?;
    bench.maybe_fail_over()?;
    bench.refuse(forced(put(&[&slow, &new])), "no file repeats a lost step")?;
    *bench.program(&slow) = SUCCEEDS;
    bench.change(Change::Restart(slow.id.clone()))?;
    bench.within(MINUTE, "a restart repeats it", |b| {
        outcome(b, &slow) == Some(StepOutcome::Succeeded)
    })?;
    bench.deploy(&new)
}

fn a_restore_of_the_masters_repeats_no_step(bench: &mut Bench) -> Checked {
    let db = bench.checked_app("/shop/db", 1);
    *bench.program(&db) = Program::healthy_after(9 * SECOND);
    let (step, web) = step_and_app(bench, SUCCEEDS);
    let step = awaiting(step, &db, Awaited::Healthy);
    bench.change(put(&[&db, &step, &web]))?;
    bench.wait(3 * SECOND)?;
    let backup = bench.entries.clone();
    bench.finish(&web)?;
    bench.rescue(&backup)?;
    bench.maybe_fail_over()?;
    bench.stays(5 * MINUTE, "the step does not run again", |b| {
        b.launched(&step) == 1
    })?;
    require(
        outcome(bench, &step) == Some(StepOutcome::Unknown) && bench.has_failed(&step),
        "the deployment fails, because the step's outcome is unknown",
    )?;
    bench.change(Change::Restart(step.id.clone()))?;
    bench.within(MINUTE, "a restart repeats it", |b| {
        outcome(b, &step) == Some(StepOutcome::Succeeded)
    })
}

fn a_forced_change_waits_for_the_running_step(bench: &mut Bench) -> Checked {
    let (step, old) = deployed(bench)?;
    let skipped = bench.rebuilt(&old, Program::GOOD);
    let start = bench.now;
    bench.put(&skipped)?;
    let rule = "a deployment whose step is unfinished cannot be cancelled";
    bench.refuse(
        Request::command(Command::Cancel(bench.deployment(&old)?)),
        rule,
    )?;
    let first = bench.any_task(&step)?.id.clone();
    let new = bench.rebuilt(&old, Program::GOOD);
    bench.measure(&step);
    bench.put(&new)?;
    let rule = "the new version waits for a run of its own";
    bench.at_despite_failover(start + 2 * FAILS.exits_after, rule, |b| {
        b.launched(&new) > 0
    })?;
    let is_alone = bench.extremes[&step.id].most_tasks == 1;
    require(
        is_alone && bench.signalled(&first) == 0,
        "a step is neither killed nor doubled",
    )?;
    require(
        bench.launched(&skipped) == 0,
        "the superseded version never starts",
    )
}

fn a_rollback_runs_no_step(bench: &mut Bench) -> Checked {
    let (step, old) = deployed(bench)?;
    let sick = bench.rebuilt(&old, Program::SICK);
    bench.put(&sick)?;
    bench.within(MINUTE, "the new version starts", |b| b.launched(&sick) > 0)?;
    let hints = bench.roll_back(&sick)?.hints;
    bench.maybe_fail_over()?;
    bench.finish(&old)?;
    require(bench.launched(&step) == 2, "a rollback runs no step")?;
    let is_said = format!("{hints:?}").contains("does not undo a migration");
    require(is_said, "a rollback says what it leaves")
}

fn an_exit_with_0_can_be_final(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/once", 1);
    app.lifecycle.restart = Restart::OnFailure;
    *bench.program(&app) = FAILS;
    bench.put(&app)?;
    *bench.program(&app) = SUCCEEDS;
    bench.within(MINUTE, "a failed task is replaced", |b| {
        b.view(&app).completed == 1
    })?;
    bench.maybe_fail_over()?;
    bench.stays(MINUTE, "a completed instance stays stopped", |b| {
        b.launched(&app) == 2 && !b.is_deploying(&app)
    })?;
    bench.change(Change::Restart(app.id.clone()))?;
    bench.within(MINUTE, "a restart runs it again", |b| b.launched(&app) == 3)
}

fn a_replacement_can_warm_up(bench: &mut Bench) -> Checked {
    let mut old = bench.app("/web", 1);
    (old.rollout.min_uptime, old.rollout.warms_up) = (Some(5 * SECOND), true);
    bench.put(&old)?;
    bench.at_once("the first task does not warm up", |b| b.serving(&old) == 1)?;
    bench.finish(&old)?;
    let new = bench.rebuilt(&old, Program::GOOD);
    bench.measure(&old);
    let start = bench.now;
    bench.put(&new)?;
    bench.at(
        start + 5 * SECOND,
        "a replacement serves after its uptime",
        |b| b.serving(&new) == 1,
    )?;
    bench.finish(&new)?;
    require(
        bench.extremes[&old.id].fewest_serving == 1,
        "the old task serves meanwhile",
    )
}

fn an_optional_app_is_awaited_while_it_works(bench: &mut Bench) -> Checked {
    let (mut step, web) = step_and_app(bench, FAILS);
    step.lifecycle.is_optional = true;
    let start = bench.now;
    bench.change(put(&[&step, &web]))?;
    let rule = "an app starts when its optional step has failed";
    bench.at_despite_failover(start + FAILS.exits_after, rule, |b| b.launched(&web) > 0)?;
    bench.maybe_fail_over()?;
    bench.finish(&web)?;
    require(
        !bench.has_failed(&web) && bench.why(&step).contains("tepui logs"),
        "only the step reports its failure",
    )?;
    require(bench.launched(&step) == 1, "the step runs once")
}

fn a_broken_optional_app_blocks_nothing(bench: &mut Bench) -> Checked {
    let mut sick = bench.checked_app("/shop/sick", 1);
    let mut crashing = bench.checked_app("/shop/crashing", 1);
    *bench.program(&sick) = Program::SICK;
    *bench.program(&crashing) = Program {
        healthy_after: MINUTE,
        ..Program::CRASHING
    };
    sick.health_checks[0].grace_period = 10 * SECOND;
    sick.health_checks[0].max_consecutive_failures = 0;
    sick.lifecycle.is_optional = true;
    crashing.lifecycle.is_optional = true;
    let web = awaiting(bench.app("/shop/web", 1), &sick, Awaited::Healthy);
    let web = awaiting(web, &crashing, Awaited::Healthy);
    bench.change(put(&[&sick, &crashing, &web]))?;
    bench.stays(9 * SECOND, "an app waits for the grace period", |b| {
        b.launched(&web) == 0
    })?;
    bench.maybe_fail_over()?;
    bench.within(2 * MINUTE, "the deployment ends without them", |b| {
        b.serving(&web) == 1 && b.services.deployments().is_empty()
    })?;
    require(!bench.has_failed(&web), "the deployment succeeds")
}

fn a_failed_optional_update_rolls_nothing_back(bench: &mut Bench) -> Checked {
    let mut cache = bench.checked_app("/shop/cache", 1);
    cache.lifecycle.is_optional = true;
    (cache.rollout.deadline, cache.rollout.auto_revert) = (Some(MINUTE), true);
    let old = awaiting(bench.app("/shop/web", 1), &cache, Awaited::Healthy);
    bench.change(put(&[&cache, &old]))?;
    bench.finish(&old)?;
    let crashes = Program {
        healthy_after: MINUTE,
        ..Program::CRASHING
    };
    let broken = bench.rebuilt(&cache, crashes);
    let new = bench.rebuilt(&old, Program::GOOD);
    bench.change(put(&[&broken, &new]))?;
    bench.within(30 * SECOND, "the app does not await the deadline", |b| {
        b.launched(&new) == 1
    })?;
    bench.maybe_fail_over()?;
    bench.within(3 * MINUTE, "the deployment ends at the deadline", |b| {
        b.services.deployments().is_empty()
    })?;
    require(
        bench.serving(&new) == 1 && !bench.has_failed(&new),
        "the app keeps its new version",
    )?;
    require(bench.has_failed(&broken), "the failure is recorded")
}
