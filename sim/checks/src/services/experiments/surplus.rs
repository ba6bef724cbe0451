//! Experiments on the volume that a scale-down leaves idle. Its data grows old, so the remaining
//! instance must never start on it.

use super::super::bench::{Bench, Checked, MINUTE, Program, SECOND, require};
use super::Experiment;
use super::volumes::{Key, used};
use tepui_apps::{App, Change, Control, KillSelection, Phase, Selection};

pub(super) const ALL: &[Experiment] = &[
    the_removed_instance_was_down,
    an_update_removes_the_instance,
    the_removed_instance_stops_last,
    the_removed_instance_was_a_canary,
    a_suspension_follows_the_kill_selection,
    a_remaining_instance_was_down,
];

/// Ends the only task in a random way, and expects its successor on the same volume.
fn restart(bench: &mut Bench, app: &mut App) -> Checked {
    let current = used(bench, app);
    bench.wait(SECOND)?;
    bench.maybe_fail_over()?;
    if bench.toss() {
        app.instances = 0;
        bench.deploy(app)?;
        app.instances = 1;
    } else {
        *app = bench.rebuilt(app, Program::starts_after(SECOND));
    }
    bench.deploy(app)?;
    runs_on(bench, app, &current)
}

fn runs_on(bench: &Bench, app: &App, volumes: &[Key]) -> Checked {
    require(
        volumes.len() == 1 && used(bench, app) == volumes,
        "the remaining instance returns to its volume",
    )
}

fn the_removed_instance_was_down(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 2, 50);
    app.backoff.first = MINUTE;
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    bench.crash(&task.id)?;
    bench.wait(SECOND)?;
    let current = used(bench, &app);
    if bench.toss() {
        app = bench.rebuilt(&app, Program::starts_after(SECOND));
    }
    for instances in bench.number(0, 1)..=1 {
        app.instances = instances;
        bench.deploy(&app)?;
    }
    runs_on(bench, &app, &current)?;
    restart(bench, &mut app)
}

fn an_update_removes_the_instance(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 2, 50);
    bench.deploy(&app)?;
    app = bench.rebuilt(&app, Program::starts_after(SECOND));
    app.instances = 1;
    bench.deploy(&app)?;
    restart(bench, &mut app)
}

fn the_removed_instance_stops_last(bench: &mut Bench) -> Checked {
    let app = bench.database("/db", 2, 50);
    let mut app = bench.rebuilt(&app, Program::stops_after(20 * SECOND));
    bench.deploy(&app)?;
    bench.scale(&mut app, 1)?;
    bench.wait(SECOND)?;
    let current = used(bench, &app);
    let task = bench.any_task(&app)?;
    bench.scale(&mut app, 0)?;
    bench.crash(&task.id)?;
    bench.maybe_fail_over()?;
    bench.finish(&app)?;
    app.instances = 1;
    bench.deploy(&app)?;
    runs_on(bench, &app, &current)
}

fn the_removed_instance_was_a_canary(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 2, 50);
    app.rollout.canaries = 1;
    bench.deploy(&app)?;
    let next = bench.rebuilt(&app, Program::starts_after(SECOND));
    bench.put(&next)?;
    bench.within(MINUTE, "the canary is ready", |b| {
        b.phase(&app) == Some(Phase::AwaitingPromotion)
    })?;
    bench.control(&app, Control::Pause)?;
    bench.scale(&mut app, 1)?;
    bench.within(MINUTE, "one task stops", |b| b.tasks(&app).len() == 1)?;
    let current = used(bench, &app);
    let task = bench.any_task(&app)?;
    bench.crash(&task.id)?;
    bench.within(MINUTE, "the instance starts again", |b| b.alive(&app) == 1)?;
    runs_on(bench, &app, &current)
}

fn a_suspension_follows_the_kill_selection(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 2, 50);
    bench.deploy(&app)?;
    bench.scale(&mut app, 1)?;
    bench.finish(&app)?;
    let current = used(bench, &app);
    for instances in [2, 0, 1] {
        bench.scale(&mut app, instances)?;
        bench.finish(&app)?;
    }
    let keeps_oldest = app.kill_selection == KillSelection::YoungestFirst;
    require(
        (used(bench, &app) == current) == keeps_oldest,
        "the instance resumes that a scale-down to one would have left",
    )
}

fn a_remaining_instance_was_down(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 3, 50);
    app.backoff.first = MINUTE;
    bench.deploy(&app)?;
    let down = bench.any_task(&app)?;
    bench.crash(&down.id)?;
    bench.wait(SECOND)?;
    let removed = bench.any_task(&app)?;
    bench.change(Change::KillAndScale(Selection::Tasks(vec![
        removed.id.clone(),
    ])))?;
    for instances in [0, 2] {
        bench.scale(&mut app, instances)?;
        bench.finish(&app)?;
    }
    require(
        removed
            .reservation
            .as_ref()
            .is_some_and(|key| !used(bench, &app).contains(key)),
        "the volume of the removed instance stays idle",
    )
}
