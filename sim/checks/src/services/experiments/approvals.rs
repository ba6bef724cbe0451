//! Experiments on canaries, pauses, and the changes that users force during them.

use super::super::bench::{Bench, Checked, MINUTE, Program, SECOND, put, require, response};
use super::Experiment;
use super::rollouts::guarded;
use super::upgrades::strategy;
use tepui_apps::{App, Change, CheckId, Command, Control, Phase, Request};

pub(super) const ALL: &[Experiment] = &[
    canaries_wait_for_their_promotion,
    promotions_need_canaries_that_serve,
    canaries_are_promoted_after_their_time,
    unsteady_canaries_fail,
    forced_changes_approve_nothing,
    cancelled_upgrades_stay_unapproved,
    other_versions_have_their_own_canaries,
    some_deployments_have_no_canaries,
    paused_deployments_rest,
    upgraded_volumes_stay_with_their_version,
    a_pause_starts_no_canary,
    the_approved_version_outlasts_many_changes,
    pauses_replace_no_task,
    suspended_apps_start_without_canaries,
    earlier_canaries_keep_their_volumes,
];

const PROMOTE: Control = Control::Promote { force: false };

/// Sets up a rolling update that is paused or waits for promotion, and in which three old tasks and
/// one new task are ready.
pub(super) fn hold(bench: &mut Bench, old: &App, phase: Phase) -> Checked<App> {
    let mut new = bench.rebuilt(old, Program::starts_after(SECOND));
    new.upgrade = strategy(100, 40);
    new.rollout.canaries = if phase == Phase::Paused { 0 } else { 1 };
    bench.put(&new)?;
    if phase == Phase::Paused {
        bench.control(&new, Control::Pause)?;
    }
    bench.wait(6 * SECOND)?;
    require(
        (bench.serving(old), bench.serving(&new)) == (3, 1),
        "the rolling update is held",
    )?;
    Ok(new)
}

fn canaries_wait_for_their_promotion(bench: &mut Bench) -> Checked {
    let (old, deadline) = guarded(bench, "/web", 3)?;
    let mut new = bench.rebuilt(&old, Program::starts_after(SECOND));
    let has_room = bench.toss();
    new.upgrade = if has_room {
        strategy(100, 100)
    } else {
        strategy(0, 0)
    };
    new.rollout.canaries = bench.pick(&[1, 2, 5]);
    let canaries = new.rollout.canaries.min(3) as usize;
    let staying = if has_room { 3 } else { 3 - canaries };
    bench.put(&new)?;
    let waits = |b: &Bench| b.phase(&new) == Some(Phase::AwaitingPromotion);
    bench.within(deadline, "the canaries are ready", waits)?;
    bench.maybe_fail_over()?;
    bench.stays(
        2 * deadline,
        "canaries wait beside or in place of old tasks",
        |b| waits(b) && b.launched(&new) == canaries && b.serving(&old) == staying,
    )?;
    if staying > 0 {
        for task in bench.instances(&old) {
            bench.crash(&task.id)?;
        }
        bench.stays(SECOND / 2, "old tasks have a backoff too", |b| {
            b.alive(&old) == 0
        })?;
        bench.wait(5 * SECOND)?;
        let counts = (bench.serving(&old), bench.launched(&new));
        require(
            counts == (3 - canaries, canaries),
            "lost tasks start in the old version",
        )?;
    }
    bench.control(&new, PROMOTE)?;
    bench.maybe_fail_over()?;
    if bench.is_deploying(&new) && bench.toss() {
        bench.scale(&mut new, 4)?;
    }
    bench.finish(&new)
}

fn promotions_need_canaries_that_serve(bench: &mut Bench) -> Checked {
    let (old, _) = guarded(bench, "/web", 3)?;
    let mut new = bench.rebuilt(&old, Program::starts_after(3 * SECOND));
    new.rollout.canaries = 1;
    bench.put(&new)?;
    bench.maybe_fail_over()?;
    let promotion = Request::command(Command::Control(bench.deployment(&new)?, PROMOTE));
    bench.refuse(promotion.clone(), "a promotion requires ready canaries")?;
    bench.control(&new, Control::Promote { force: true })?;
    require(
        bench.launched(&new) == 3,
        "a forced promotion continues the rolling update",
    )?;
    bench.refuse(promotion, "a promotion needs canaries")?;
    if bench.toss() {
        bench.scale(&mut new, 4)?;
    }
    bench.finish(&new)
}

/// Makes a task fail its checks until it is no longer ready, and then lets it recover.
fn lapse(bench: &mut Bench, app: &App) -> Checked {
    let id = bench.any_task(app)?.id.clone();
    bench
        .process(&id)
        .answers
        .insert(CheckId::Health(0), Some(response(500)));
    bench.within(MINUTE, "the canary stops being ready", |b| {
        b.serving(app) == 0
    })?;
    if !bench.has_failed(app) {
        bench.process(&id).answers.clear();
        bench.within(MINUTE, "the canary is ready again", |b| b.serving(app) == 1)?;
    }
    Ok(())
}

fn canaries_are_promoted_after_their_time(bench: &mut Bench) -> Checked {
    let (old, _) = guarded(bench, "/web", 3)?;
    let mut new = bench.rebuilt(&old, Program::starts_after(SECOND));
    let wait = bench.seconds(8, 30);
    (new.rollout.canaries, new.rollout.auto_promote) = (1, Some(wait));
    // Vary the interval, so that no probe happens to wake the leader at exactly the expected time.
    new.health_checks[0].interval = bench.pick(&[2 * SECOND, 3 * SECOND]);
    bench.put(&new)?;
    bench.after(SECOND, "the canary is ready", |b| b.serving(&new) == 1)?;
    let mut since = bench.now;
    bench.wait_up_to(3 * SECOND)?;
    let interruption = bench.number(0, 3);
    match interruption {
        0 => {}
        1 => bench.fail_over()?,
        2 => lapse(bench, &new)?,
        _ => {
            bench.control(&new, Control::Pause)?;
            bench.wait(wait)?;
            bench.control(&new, Control::Resume)?;
        }
    }
    if interruption > 0 {
        since = bench.now;
    }
    bench.at(
        since + wait,
        "canaries are promoted after their time",
        |b| b.launched(&new) > 1,
    )?;
    bench.maybe_fail_over()?;
    require(
        bench.phase(&new) == Some(Phase::Rolling),
        "a promotion lasts",
    )?;
    bench.finish(&new)
}

fn unsteady_canaries_fail(bench: &mut Bench) -> Checked {
    let (old, _) = guarded(bench, "/web", 3)?;
    let new = hold(bench, &old, Phase::AwaitingPromotion)?;
    for _ in 0..3 {
        require(!bench.has_failed(&new), "two lapses fail no deployment")?;
        lapse(bench, &new)?;
    }
    require(
        bench.has_failed(&new),
        "canaries fail after they lose readiness three times",
    )?;
    bench.finish(&old)
}

fn release(bench: &mut Bench, app: &App, phase: Phase) -> Checked {
    bench.control(
        app,
        if phase == Phase::Paused {
            Control::Resume
        } else {
            PROMOTE
        },
    )?;
    bench.finish(app)
}

fn forced_changes_approve_nothing(bench: &mut Bench) -> Checked {
    let (old, _) = guarded(bench, "/web", 3)?;
    let phase = bench.pick(&[Phase::Paused, Phase::AwaitingPromotion]);
    let mut new = hold(bench, &old, phase)?;
    for round in 0..2 {
        bench.maybe_fail_over()?;
        match bench.number(0, 4) {
            0 => drop(bench.change(Change::Restart(new.id.clone()))?),
            1 => {
                new.labels.insert("round".into(), round.to_string());
                bench.put(&new)?;
            }
            2 => {
                bench.scale(&mut new, 0)?;
                bench.finish(&new)?;
                bench.scale(&mut new, 3)?;
            }
            _ => {
                let instances = bench.pick(&[2, 5]);
                bench.scale(&mut new, instances)?;
            }
        }
        bench.wait(12 * SECOND)?;
        require(
            bench.phase(&new) == Some(phase),
            "the rolling update is still held",
        )?;
        require(
            bench.alive(&new) <= 1,
            "the new version gets no further task",
        )?;
        let old_tasks = bench.serving(&old);
        let wanted = new.instances as usize;
        let is_whole = old_tasks <= wanted && old_tasks + bench.serving(&new) >= wanted;
        require(is_whole, "the old version follows the number of instances")?;
    }
    release(bench, &new, phase)
}

fn cancelled_upgrades_stay_unapproved(bench: &mut Bench) -> Checked {
    let (old, _) = guarded(bench, "/web", 3)?;
    let phase = bench.pick(&[Phase::Paused, Phase::AwaitingPromotion]);
    let mut new = hold(bench, &old, phase)?;
    bench.cancel(&new)?;
    bench.maybe_fail_over()?;
    let id = bench.any_task(&old)?.id.clone();
    bench.kill(&id)?;
    bench.wait(10 * SECOND)?;
    let counts = (
        bench.serving(&old),
        bench.launched(&new),
        bench.tasks(&new).len(),
    );
    require(
        counts == (3, 1, 3),
        "missing tasks start in the version that was ready",
    )?;
    require(
        bench.why(&new).contains("not approved"),
        "the missing approval is explained",
    )?;
    match bench.number(0, 2) {
        0 => {
            bench.scale(&mut new, 4)?;
            bench.wait(10 * SECOND)?;
            require(bench.phase(&new) == Some(phase), "scaling approves nothing")?;
            release(bench, &new, phase)?;
        }
        1 => {
            bench.change(Change::Restart(new.id.clone()))?;
            if phase == Phase::AwaitingPromotion {
                bench.wait(5 * SECOND)?;
                bench.control(&new, PROMOTE)?;
            }
            bench.finish(&new)?;
        }
        _ => {
            new = old;
            bench.deploy(&new)?;
        }
    }
    let id = bench.any_task(&new)?.id.clone();
    bench.kill(&id)?;
    bench.wait(10 * SECOND)?;
    require(
        bench.why(&new).is_empty(),
        "an approved version replaces its own tasks",
    )?;
    let mut next = bench.rebuilt(&new, Program::SICK);
    next.rollout.canaries = 0;
    bench.put(&next)?;
    bench.within(MINUTE, "an approved version is a rollback target", |b| {
        b.is_defined(&new)
    })
}

fn other_versions_have_their_own_canaries(bench: &mut Bench) -> Checked {
    let (old, _) = guarded(bench, "/web", 3)?;
    let phase = bench.pick(&[Phase::Paused, Phase::AwaitingPromotion]);
    let first = hold(bench, &old, phase)?;
    let mut second = bench.rebuilt(&first, Program::GOOD);
    second.rollout.canaries = 1;
    second.upgrade = strategy(100, 100);
    require(
        !bench.put(&second)?.is_paused,
        "another version starts without a pause",
    )?;
    bench.maybe_fail_over()?;
    bench.wait(10 * SECOND)?;
    let counts = [&old, &first, &second].map(|app| bench.alive(app));
    require(
        counts == [3, 0, 1],
        "earlier canaries end, and the old tasks stay",
    )?;
    if bench.toss() {
        return release(bench, &second, Phase::AwaitingPromotion);
    }
    bench.roll_back(&second)?;
    bench.finish(&old)
}

fn some_deployments_have_no_canaries(bench: &mut Bench) -> Checked {
    let mut app = bench.checked_app("/web", 3);
    app.rollout.canaries = 1;
    bench.deploy(&app)?;
    bench.change(Change::Restart(app.id.clone()))?;
    bench.finish(&app)?;
    app.instances = 5;
    bench.deploy(&app)?;
    let mut new = bench.rebuilt(&app, Program::GOOD);
    new.upgrade = strategy(0, 0);
    bench.put(&new)?;
    bench.wait(10 * SECOND)?;
    bench.control(&new, PROMOTE)?;
    bench.wait_up_to(2 * SECOND)?;
    bench.roll_back(&new)?;
    bench.maybe_fail_over()?;
    bench.finish(&app)
}

fn paused_deployments_rest(bench: &mut Bench) -> Checked {
    let mut first = bench.app("/first", 1);
    bench.deploy(&first)?;
    let mut second = bench.app("/second", 1);
    second.dependencies = vec![first.id.clone()];
    first.instances = 3;
    let has_room = bench.toss();
    bench.program(&first).starts_after = SECOND;
    for host in &mut bench.cluster.hosts {
        host.is_active = has_room;
    }
    bench.change(put(&[&first, &second]))?;
    bench.control(&first, Control::Pause)?;
    bench.cluster.activate_all();
    bench.maybe_fail_over()?;
    let count = if has_room { 3 } else { 1 };
    bench.stays(
        10 * SECOND,
        "a pause adds no instance, and begins no step",
        |b| {
            b.is_deploying(&first)
                && b.why(&second).contains("dependency")
                && (b.launched(&first), b.launched(&second)) == (count, 0)
        },
    )?;
    bench.control(&first, Control::Resume)?;
    bench.finish(&second)
}

fn upgraded_volumes_stay_with_their_version(bench: &mut Bench) -> Checked {
    let mut old = bench.database("/db", 3, 50);
    old.rollout.canaries = 1;
    bench.deploy(&old)?;
    let new = bench.rebuilt(&old, Program::GOOD);
    bench.put(&new)?;
    bench.wait(10 * SECOND)?;
    let upgraded = bench.any_task(&new)?.reservation.clone();
    if bench.toss() {
        bench.control(&new, Control::Pause)?;
    }
    for task in bench.tasks(&new) {
        bench.crash(&task.id)?;
    }
    bench.maybe_fail_over()?;
    bench.wait(15 * SECOND)?;
    require(
        (bench.serving(&old), bench.serving(&new)) == (2, 1),
        "both versions run again",
    )?;
    require(
        bench.any_task(&new)?.reservation == upgraded,
        "each volume keeps its version",
    )
}

fn a_pause_starts_no_canary(bench: &mut Bench) -> Checked {
    let (old, _) = guarded(bench, "/web", 3)?;
    let new = hold(bench, &old, Phase::AwaitingPromotion)?;
    bench.control(&new, Control::Pause)?;
    let id = bench.any_task(&new)?.id.clone();
    bench.kill(&id)?;
    bench.stays(10 * SECOND, "a pause starts no canary", |b| {
        b.launched(&new) == 1
    })?;
    bench.control(&new, Control::Resume)?;
    require(
        bench.launched(&new) == 2,
        "the canary starts after the pause",
    )
}

fn the_approved_version_outlasts_many_changes(bench: &mut Bench) -> Checked {
    bench.configure(|config| config.versions_max = 2)?;
    let (old, _) = guarded(bench, "/web", 3)?;
    let mut new = hold(bench, &old, Phase::AwaitingPromotion)?;
    for instances in [4, 3, 4] {
        bench.scale(&mut new, instances)?;
        bench.maybe_fail_over()?;
    }
    bench.wait(10 * SECOND)?;
    require(
        (bench.serving(&old), bench.launched(&new)) == (3, 1),
        "the rolling update is still held",
    )
}

fn pauses_replace_no_task(bench: &mut Bench) -> Checked {
    let (old, _) = guarded(bench, "/web", 4)?;
    let mut new = bench.rebuilt(&old, Program::starts_after(SECOND));
    new.upgrade = strategy(100, 100);
    bench.put(&new)?;
    bench.control(&new, Control::Pause)?;
    bench.wait(2 * SECOND)?;
    // Change to an upgrade strategy that would allow killing old tasks. The pause must still
    // prevent that.
    new.upgrade = strategy(0, 0);
    bench.put(&new)?;
    bench.wait(5 * SECOND)?;
    require(bench.serving(&old) == 4, "a pause replaces no old task")?;
    bench.measure(&old);
    bench.scale(&mut new, 2)?;
    bench.wait(5 * SECOND)?;
    require(
        bench.alive(&old) + bench.alive(&new) == 2,
        "the surplus ends",
    )?;
    require(
        bench.extremes[&old.id].fewest_serving == 2,
        "enough tasks stay",
    )
}

fn suspended_apps_start_without_canaries(bench: &mut Bench) -> Checked {
    let (mut old, _) = guarded(bench, "/web", 1)?;
    bench.scale(&mut old, 0)?;
    bench.finish(&old)?;
    let mut new = bench.rebuilt(&old, Program::GOOD);
    (new.instances, new.rollout.canaries) = (3, 1);
    bench.deploy(&new)
}

fn earlier_canaries_keep_their_volumes(bench: &mut Bench) -> Checked {
    let mut old = bench.database("/db", 3, 50);
    (old.rollout.canaries, old.upgrade) = (2, strategy(0, 0));
    bench.deploy(&old)?;
    let first = bench.rebuilt(&old, Program::GOOD);
    bench.put(&first)?;
    bench.wait(10 * SECOND)?;
    let mut second = bench.rebuilt(&first, Program::GOOD);
    second.rollout.canaries = 1;
    bench.put(&second)?;
    bench.wait(15 * SECOND)?;
    let counts = [&old, &first, &second].map(|app| bench.serving(app));
    require(
        counts == [1, 1, 1],
        "earlier canaries with volumes end only to make room",
    )?;
    for task in bench.tasks(&old) {
        bench.crash(&task.id)?;
    }
    bench.wait(15 * SECOND)?;
    require(
        bench.launched(&old) == 4,
        "the old version gets no volume of a canary",
    )
}
