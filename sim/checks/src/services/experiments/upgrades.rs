//! Experiments on deployments without `rollout` settings.

use super::super::apps::path;
use super::super::bench::{
    Bench, Checked, MINUTE, Program, SECOND, put, require, response, unforced,
};
use super::Experiment;
use super::definitions::group;
use std::time::Duration;
use tepui_apps::{
    App, Change, CheckId, Error, GroupUpdate, Mode, Outcome, Ratio, SINGLE_INSTANCE_LABEL,
    UpgradeStrategy,
};
use tepui_core::model::TaskState;
use tepui_core::resources::Scalar;
use tepui_workload::Constraint;

pub(super) const ALL: &[Experiment] = &[
    upgrades_use_their_limits,
    replacements_need_their_uptime,
    uptime_counts_while_checks_pass,
    after_a_crash_every_task_must_last,
    single_instances_never_overlap,
    steps_follow_dependencies,
    apps_inherit_the_dependencies_of_all_their_groups,
    forced_changes_take_upgrades_over,
    rollbacks_keep_the_tasks_they_return_to,
    old_tasks_that_fail_checks_stay_for_a_successor,
    uninformed_leaders_kill_no_surplus,
    tight_upgrades_start_one_task_at_a_time,
    new_needs_replace_those_that_wait,
    apps_that_are_taken_over_wait_for_their_step,
];

pub(super) fn strategy(minimum: u32, over: u32) -> UpgradeStrategy {
    UpgradeStrategy {
        minimum_health_capacity: Ratio::percent(minimum),
        maximum_over_capacity: Ratio::percent(over),
    }
}

fn upgrades_use_their_limits(bench: &mut Bench) -> Checked {
    let count = bench.number(1, 6);
    let has_volume = bench.rng.chance(1, 4);
    let minimum = bench.pick(&[0, 30, 50, 75, 100]);
    let over = if has_volume {
        0
    } else {
        bench.pick(&[0, 0, 30, 50, 100])
    };
    let mut old = match has_volume {
        true => bench.database("/db", count, 50),
        false => bench.checked_app("/web", count),
    };
    old.upgrade = strategy(minimum, over);
    bench.program(&old).stops_after = bench.seconds(0, 3);
    bench.deploy(&old)?;
    let (count, mut least) = (count as usize, (count * minimum).div_ceil(100) as usize);
    let mut most = count + count * over as usize / 100;
    if least == most && has_volume {
        least -= 1;
    } else if least == most {
        most += 1;
    }
    let start_up = bench.seconds(1, 3);
    let new = bench.rebuilt(&old, Program::starts_after(start_up));
    bench.measure(&old);
    bench.put(&new)?;
    require(
        bench.alive(&old) == least,
        "an upgrade kills as many tasks as it may",
    )?;
    require(
        bench.alive(&new) == (most - count).min(count),
        "it launches as many as it may",
    )?;
    bench.wait_up_to(10 * SECOND)?;
    bench.maybe_fail_over()?;
    bench.finish(&new)?;
    let seen = bench.extremes[&new.id];
    require(seen.fewest_serving >= least, "minimumHealthCapacity holds")?;
    require(seen.most_tasks <= most, "maximumOverCapacity holds")?;
    require(bench.launched(&new) == count, "each task is replaced once")
}

fn replacements_need_their_uptime(bench: &mut Bench) -> Checked {
    let is_checked = bench.toss();
    let mut old = if is_checked {
        bench.checked_app("/web", 2)
    } else {
        bench.app("/web", 2)
    };
    old.rollout.min_uptime = bench
        .pick(&[None, Some(0), Some(7)])
        .map(Duration::from_secs);
    bench.put(&old)?;
    bench.at_once("a first deployment needs no uptime", |b| {
        !b.is_deploying(&old)
    })?;
    let default = if is_checked {
        Duration::ZERO
    } else {
        bench.config.min_uptime
    };
    let uptime = old.rollout.min_uptime.unwrap_or(default);
    let id = bench.any_task(&old)?.id.clone();
    if bench.toss() {
        bench.change(Change::Restart(old.id.clone()))?;
    } else {
        let new = bench.rebuilt(&old, Program::GOOD);
        bench.put(&new)?;
    }
    let mut due = bench.now + uptime;
    if !uptime.is_zero() {
        bench.wait_up_to(uptime / 2)?;
        if bench.maybe_fail_over()? {
            due = bench.now + uptime;
        }
    }
    bench.at(due, "a task is replaced after the minimum uptime", |b| {
        !b.keeps(&id)
    })?;
    let rule = "the deployment ends with the old tasks";
    bench.after(bench.config.drain, rule, |b| !b.is_deploying(&old))
}

fn uptime_counts_while_checks_pass(bench: &mut Bench) -> Checked {
    let mut old = bench.checked_app("/web", 1);
    let uptime = bench.seconds(5, 9);
    old.rollout.min_uptime = Some(uptime);
    bench.deploy(&old)?;
    let warm_up = bench.seconds(0, 3);
    let new = bench.rebuilt(&old, Program::healthy_after(warm_up));
    bench.put(&new)?;
    let id = bench.any_task(&new)?.id.clone();
    let is = |b: &Bench, healthy| b.shows(&id, |task| task.is_healthy() == Some(healthy));
    bench.within(MINUTE, "the new task becomes healthy", |b| is(b, true))?;
    if bench.toss() {
        let answer = Some(response(500));
        bench
            .process(&id)
            .answers
            .insert(CheckId::Health(0), answer);
        bench.within(MINUTE, "the new task fails a check", |b| is(b, false))?;
        bench.process(&id).answers.clear();
        bench.within(MINUTE, "the new task recovers", |b| is(b, true))?;
    }
    bench.after(uptime, "the uptime counts while all checks pass", |b| {
        b.alive(&old) == 0
    })
}

fn after_a_crash_every_task_must_last(bench: &mut Bench) -> Checked {
    let app = bench.checked_app("/web", 1);
    let app = bench.rebuilt(&app, Program::SICK);
    bench.put(&app)?;
    *bench.program(&app) = Program::GOOD;
    let id = bench.any_task(&app)?.id.clone();
    bench.crash(&id)?;
    let wait = app.backoff.first + bench.config.min_uptime;
    bench.after(wait, "after a crash, a task must last", |b| {
        !b.is_deploying(&app)
    })
}

fn single_instances_never_overlap(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/solo", 1);
    app.labels
        .insert(SINGLE_INSTANCE_LABEL.into(), "true".into());
    app.upgrade = strategy(0, 0);
    let stop = bench.seconds(1, 4);
    bench.program(&app).stops_after = stop;
    bench.deploy(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    match bench.number(0, 2) {
        0 => bench.kill(&id)?,
        1 => drop(bench.change(Change::Restart(app.id.clone()))?),
        _ => {
            bench.scale(&mut app, 0)?;
            bench.scale(&mut app, 1)?;
        }
    }
    let rule = "a single instance starts when the previous one has ended";
    bench.after(bench.config.drain + stop, rule, |b| b.launched(&app) == 2)
}

fn steps_follow_dependencies(bench: &mut Bench) -> Checked {
    let mut apps: Vec<App> = Vec::new();
    for id in ["/base/db", "/base/cache", "/api", "/front"] {
        apps.push(bench.checked_app(id, 1));
    }
    apps[2].dependencies = match bench.toss() {
        true => vec![path("/base")],
        false => vec![path("/base/cache"), path("/base/db"), path("/missing")],
    };
    apps[3].dependencies = vec![path("/api")];
    // The first round creates the apps, and the second updates them.
    for _ in 0..2 {
        for app in &mut apps {
            let start_up = bench.seconds(1, 6);
            *app = bench.rebuilt(app, Program::starts_after(start_up));
        }
        bench.change(put(&Vec::from_iter(&apps)))?;
        require(
            bench.launched(&apps[0]) + bench.launched(&apps[1]) == 2,
            "equals start together",
        )?;
        for next in [2, 3] {
            require(
                bench.why(&apps[next]).contains("dependency"),
                "that wait is explained",
            )?;
            bench.maybe_fail_over()?;
            let is_done = |b: &Bench| {
                apps[..next]
                    .iter()
                    .all(|app| b.serving(app) == 1 && b.tasks(app).len() == 1)
            };
            let has_begun = |b: &Bench| b.launched(&apps[next]) > 0;
            bench.within(MINUTE, "a step ends", |b| is_done(b) || has_begun(b))?;
            require(is_done(bench), "an app waits for all its dependencies")?;
            bench.at_once("the next step begins at once", has_begun)?;
        }
        bench.finish(&apps[3])?;
    }
    Ok(())
}

fn apps_inherit_the_dependencies_of_all_their_groups(bench: &mut Bench) -> Checked {
    let first = bench.checked_app("/all/db", 1);
    let start_up = bench.seconds(2, 6);
    let first = bench.rebuilt(&first, Program::starts_after(start_up));
    let second = bench.checked_app("/all/outer/inner/web", 1);
    let mut inner = GroupUpdate {
        apps: Some(vec![second.clone()]),
        ..group("/all/outer/inner")
    };
    let mut outer = group("/all/outer");
    let dependent = if bench.toss() { &mut inner } else { &mut outer };
    dependent.dependencies = Some(vec![first.id.clone()]);
    outer.groups = Some(vec![inner]);
    let group = GroupUpdate {
        apps: Some(vec![first.clone()]),
        groups: Some(vec![outer]),
        ..group("/all")
    };
    let mode = Mode::Put;
    bench.change(Change::Group { group, mode })?;
    let has_begun = |b: &Bench| b.launched(&second) > 0;
    bench.within(MINUTE, "the dependent app starts", has_begun)?;
    require(
        bench.serving(&first) == 1,
        "an app waits for what its groups depend on",
    )?;
    bench.finish(&second)
}

fn forced_changes_take_upgrades_over(bench: &mut Bench) -> Checked {
    let old = bench.checked_app("/web", 2);
    bench.deploy(&old)?;
    let mut new = bench.rebuilt(&old, Program::healthy_after(8 * SECOND));
    let first = bench.put(&new)?.deployment.id.clone();
    bench.maybe_fail_over()?;
    new.instances = bench.pick(&[1, 3]);
    let refusal = bench.refuse(unforced(put(&[&new])), "a deployment locks its app")?;
    require(
        refusal == Error::Locked(vec![first.clone()]),
        "the refusal names the deployment",
    )?;
    let outcome = bench.pick(&[Outcome::Cancelled, Outcome::Superseded]);
    if outcome == Outcome::Cancelled {
        bench.cancel(&new)?;
        bench.stays(15 * SECOND, "a cancelled upgrade replaces nothing", |b| {
            b.alive(&old) == 2
        })?;
        require(
            bench.why(&new).contains("outdated"),
            "the outdated tasks are named",
        )?;
        bench.change(Change::Restart(new.id.clone()))?;
    } else {
        bench.put(&new)?;
    }
    let failed_deployment = bench
        .view(&new)
        .failed_deployment
        .map(|one| (one.deployment.clone(), one.outcome));
    require(
        failed_deployment == Some((first, outcome)),
        "the end of a deployment is shown",
    )?;
    bench.maybe_fail_over()?;
    bench.finish(&new)
}

fn rollbacks_keep_the_tasks_they_return_to(bench: &mut Bench) -> Checked {
    let old = bench.checked_app("/web", 2);
    bench.deploy(&old)?;
    if bench.toss() {
        bench.change(Change::Restart(old.id.clone()))?;
        bench.finish(&old)?;
    }
    let tasks = bench.instances(&old);
    *bench.program(&old) = Program::SICK;
    let (new, added) = (
        bench.rebuilt(&old, Program::SICK),
        bench.checked_app("/new", 1),
    );
    match bench.toss() {
        true => bench.change(Change::Restart(old.id.clone()))?,
        false => bench.change(put(&[&new, &added]))?,
    };
    bench.wait_up_to(5 * SECOND)?;
    bench.maybe_fail_over()?;
    bench.roll_back(&old)?;
    bench.finish(&old)?;
    require(
        tasks.iter().all(|task| bench.keeps(&task.id)),
        "a rollback keeps the old tasks",
    )?;
    require(
        bench.services.app(&added.id).is_none(),
        "a rollback removes a new app",
    )
}

fn old_tasks_that_fail_checks_stay_for_a_successor(bench: &mut Bench) -> Checked {
    let old = bench.checked_app("/web", 2);
    let program = bench.pick(&[Program::SICK, Program::STUCK]);
    let old = bench.rebuilt(&old, program);
    bench.put(&old)?;
    let is_running = bench.any_task(&old)?.reported == TaskState::Running;
    let start_up = bench.seconds(2, 6);
    let new = bench.rebuilt(&old, Program::starts_after(start_up));
    bench.put(&new)?;
    let wait = if is_running { start_up } else { Duration::ZERO };
    bench.after(wait, "only old tasks that run wait for successors", |b| {
        b.alive(&old) == 0
    })?;
    bench.finish(&new)
}

fn uninformed_leaders_kill_no_surplus(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 2);
    bench.deploy(&app)?;
    let tasks = bench.instances(&app);
    let is_reconciled = bench.toss();
    bench.elect()?;
    bench.subscribe()?;
    bench.scale(&mut app, 1)?;
    if !is_reconciled {
        require(
            bench.is_deploying(&app),
            "a deployment lasts until the surplus has ended",
        )?;
        return bench.after(10 * SECOND, "a kill waits 10 s for states", |b| {
            b.alive(&app) == 1
        });
    }
    // Simulate a task that exits during the failover.
    let ended = bench.pick(&tasks);
    bench.cluster.processes.remove(&ended.id);
    bench.reconcile()?;
    bench.finish(&app)?;
    require(bench.signals.is_empty(), "the task that is left stays")
}

fn tight_upgrades_start_one_task_at_a_time(bench: &mut Bench) -> Checked {
    let mut old = bench.app("/web", 2);
    old.upgrade = strategy(100, 0);
    bench.deploy(&old)?;
    let mut new = bench.rebuilt(&old, Program::GOOD);
    new.rollout.canaries = 1;
    bench.measure(&old);
    bench.put(&new)?;
    bench.within(MINUTE, "equal limits leave room for a canary", |b| {
        b.serving(&new) == 1
    })?;
    require(
        bench.extremes[&old.id].fewest_serving == 2,
        "minimumHealthCapacity holds",
    )
}

fn new_needs_replace_those_that_wait(bench: &mut Bench) -> Checked {
    let old = bench.app("/web", 3);
    bench.deploy(&old)?;
    let mut new = bench.rebuilt(&old, Program::GOOD);
    new.rollout.canaries = 1;
    new.mem = Scalar::from_units(1_000_000);
    new.constraints = vec![Constraint::parse(&["rack", "IS", "c"]).expect("it is valid")];
    bench.put(&new)?;
    let id = bench.any_task(&old)?.id.clone();
    bench.crash(&id)?;
    let rule = "a lost task starts with the needs and constraints of its own version";
    bench.after(old.backoff.first, rule, |b| b.alive(&old) == 3)
}

fn apps_that_are_taken_over_wait_for_their_step(bench: &mut Bench) -> Checked {
    let base = bench.app("/base", 1);
    let mut old = bench.app("/web", 2);
    old.dependencies = vec![base.id.clone()];
    bench.deploy(&base)?;
    bench.deploy(&old)?;
    let base = bench.rebuilt(&base, Program::STUCK);
    let mut new = bench.rebuilt(&old, Program::GOOD);
    (new.instances, new.rollout.canaries) = (3, 1);
    bench.change(put(&[&base, &new]))?;
    if bench.toss() {
        // Cancelling the deployment must not approve the rolling update, even if the update's step
        // has not started yet.
        bench.cancel(&base)?;
    } else {
        let base = bench.rebuilt(&base, Program::STUCK);
        new.instances = 4;
        bench.change(put(&[&base, &new]))?;
    }
    bench.maybe_fail_over()?;
    bench.stays(10 * SECOND, "the new version does not start", |b| {
        b.launched(&new) == 0
    })
}
