//! Experiments on the volume that a scale-down leaves idle. Its data grows old, so the remaining
//! instance must never start on it.

use super::super::bench::{Bench, Checked, MINUTE, Program, SECOND, require};
use super::Experiment;
use super::volumes::{Key, used};
use tepui_services::{App, Control, Phase};

pub(super) const ALL: &[Experiment] = &[
    the_removed_instance_was_down,
    an_update_removes_the_instance,
    the_removed_instance_stops_last,
    the_removed_instance_was_a_canary,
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
