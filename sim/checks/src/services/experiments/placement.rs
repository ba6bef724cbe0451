//! Experiments on where tasks run: moves, maintenance, constraints, and the roles of groups.

use super::super::apps::path;
use super::super::bench::{Bench, Checked, MINUTE, Program, SECOND, put, require, unforced};
use super::Experiment;
use super::approvals::hold;
use super::definitions::group;
use super::upgrades::strategy;
use std::collections::BTreeSet;
use tepui_apps::{App, Change, GroupUpdate, Mode, Phase, Request, Task};
use tepui_core::model::Unavailability;
use tepui_core::resources::{Role, Scalar};
use tepui_workload::Constraint;

pub(super) const ALL: &[Experiment] = &[
    moves_start_first,
    moves_end_with_their_lease,
    missing_instances_take_any_agent,
    tasks_leave_before_a_maintenance,
    cancelled_maintenances_move_nothing,
    changed_constraints_move_tasks,
    groups_enforce_their_roles,
    the_longest_wait_is_served_first,
    moves_keep_to_the_strategy,
    tasks_that_wait_to_move_hold_no_deployment_up,
    rolled_back_restarts_break_no_constraint,
];

fn request_move(bench: &mut Bench, task: &Task, to: Option<usize>) -> Checked {
    let to = to.map(|host| bench.cluster.hosts[host].agent_id.clone());
    bench
        .order(Request::Move(vec![(task.id.clone(), to)]))
        .map(drop)
}

pub(super) fn constraint(parts: &[&str]) -> Vec<Constraint> {
    vec![Constraint::parse(parts).expect("it is valid")]
}

fn moves_start_first(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 3);
    app.upgrade = strategy(bench.pick(&[0, 50, 100]), 100);
    bench.deploy(&app)?;
    if bench.rng.chance(1, 4) {
        let new = hold(bench, &app, Phase::Paused)?;
        let task = bench.any_task(&app)?;
        request_move(bench, &task, None)?;
        bench.within(20 * SECOND, "a task also moves in a pause", |b| {
            !b.keeps(&task.id)
        })?;
        return require(bench.launched(&new) == 1, "a move approves no version");
    }
    let task = bench.any_task(&app)?;
    let source = bench.host_of(&task);
    let other = (source + bench.number(1, 3) as usize) % 4;
    let (target, is_full) = bench.pick(&[(None, false), (Some(other), false), (Some(other), true)]);
    bench.cluster.hosts[other].is_active = !is_full;
    bench.measure(&app);
    request_move(bench, &task, target)?;
    let wait = if is_full { 30 * SECOND } else { SECOND / 100 };
    bench.after(wait, "a successor waits 30 s for its agent", |b| {
        b.launched(&app) == 4
    })?;
    let host = bench.host_of(&bench.launches[3].task);
    require(host != source, "the successor starts on another agent")?;
    require(
        is_full || target.is_none_or(|target| target == host),
        "it starts on the named one",
    )?;
    let rule = "the task ends when its successor has lasted";
    bench.after(bench.config.min_uptime, rule, |b| !b.keeps(&task.id))?;
    bench.wait(5 * SECOND)?;
    require(
        bench.extremes[&app.id].fewest_serving == 3,
        "a move leaves no gap",
    )?;
    require(bench.launched(&app) == 4, "a move replaces one task")
}

fn moves_end_with_their_lease(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 2);
    bench.cluster.activate_only(0);
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let target = bench.pick(&[None, Some(1)]);
    request_move(bench, &task, target)?;
    for _ in 0..bench.number(0, 2) {
        bench.wait_up_to(50 * SECOND)?;
        request_move(bench, &task, target)?;
    }
    let due = bench.now + MINUTE;
    if bench.toss() {
        // Also send an inverse offer for a future maintenance, and never repeat it. The master
        // stops sending inverse offers for a maintenance that has not started.
        plan_maintenance(bench, 0, 3_600);
        bench.ask_to_leave(0)?;
    }
    let rule = "a move ends a minute after its last request";
    bench.at(due, rule, |b| b.services.queue(b.clock()).is_empty())?;
    bench.cluster.activate_all();
    bench.stays(20 * SECOND, "the task stays where it is", |b| {
        b.launched(&app) == 2
    })?;
    require(
        bench.keeps(&task.id) && bench.why(&app).is_empty(),
        "the app waits for nothing",
    )
}

fn missing_instances_take_any_agent(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 2);
    bench.cluster.activate_only(0);
    bench.deploy(&app)?;
    let tasks = bench.instances(&app);
    request_move(bench, &tasks[0], None)?;
    bench.crash(&tasks[1].id)?;
    bench.after(SECOND, "a missing instance does not wait for a move", |b| {
        b.launched(&app) > 2
    })
}

/// Plans a maintenance that begins in this many seconds.
fn plan_maintenance(bench: &mut Bench, host: usize, seconds: u32) {
    let start_millis = bench.clock().wall.0 + 1_000 * i64::from(seconds);
    bench.cluster.hosts[host].unavailability = Some(Unavailability {
        start_nanos: start_millis * 1_000_000,
        duration_nanos: None,
    });
}

fn tasks_leave_before_a_maintenance(bench: &mut Bench) -> Checked {
    let has_volume = bench.toss();
    let app = if has_volume {
        bench.database("/db", 1, 50)
    } else {
        bench.app("/web", 1)
    };
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let host = bench.host_of(&task);
    plan_maintenance(bench, host, 325);
    bench.measure(&app);
    for round in 0..6 {
        let is_accepted = bench.ask_to_leave(host)?;
        require(
            is_accepted != has_volume,
            "only a task with a volume declines a maintenance",
        )?;
        let count = if round >= 3 && !has_volume { 2 } else { 1 };
        require(
            bench.launched(&app) == count,
            "tasks move five minutes before a maintenance",
        )?;
        bench.wait(10 * SECOND)?;
    }
    require(
        bench.keeps(&task.id) == has_volume,
        "a task with a volume stays",
    )?;
    require(
        bench.extremes[&app.id].fewest_serving == 1,
        "a maintenance leaves no gap",
    )
}

fn cancelled_maintenances_move_nothing(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 1);
    bench.cluster.activate_only(0);
    bench.deploy(&app)?;
    plan_maintenance(bench, 0, 60);
    for _ in 0..bench.number(1, 3) {
        bench.wait(10 * SECOND)?;
        bench.ask_to_leave(0)?;
    }
    let rule = "a task stays once the master has stopped asking";
    bench.after(MINUTE, rule, |b| b.services.queue(b.clock()).is_empty())
}

fn changed_constraints_move_tasks(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 2);
    for rack in ["a", "b"] {
        app.constraints = constraint(&["rack", "IS", rack]);
        bench.deploy(&app)?;
        let is_there = bench
            .tasks(&app)
            .iter()
            .all(|task| task.agent.field("rack") == Some(rack));
        require(is_there, "tasks follow the new constraints")?;
    }
    app.constraints = constraint(&["rack", "UNIQUE"]);
    bench.deploy(&app)?;
    bench.scale(&mut app, 3)?;
    bench.maybe_fail_over()?;
    bench.stays(12 * SECOND, "each rack has one task", |b| {
        b.alive(&app) == 2
    })?;
    bench.scale(&mut app, 2)?;
    let id = bench.any_task(&app)?.id.clone();
    bench.kill(&id)?;
    bench.after(bench.config.drain, "a rack is used when it is free", |b| {
        b.alive(&app) == 2
    })
}

fn role_of_last_task(bench: &Bench, role: &Role) -> bool {
    let infos = bench.launches.iter().flat_map(|launch| &launch.infos);
    infos
        .last()
        .is_some_and(|info| info.resources.is_allocated_to(role))
}

fn groups_enforce_their_roles(bench: &mut Bench) -> Checked {
    let shop = Role::new("shop").expect("it is a role");
    let own = bench.config.role.clone();
    let mut older = bench.app("/shop/older", 1);
    bench.deploy(&older)?;
    let enforce = |enforces| Change::Group {
        group: GroupUpdate {
            enforce_role: Some(enforces),
            ..group("/shop")
        },
        mode: Mode::Put,
    };
    bench.change(enforce(true))?;
    let mut app = bench.app("/shop/web", 1);
    let foreign = App {
        role: Some(own.clone()),
        ..app.clone()
    };
    bench.refuse(unforced(put(&[&foreign])), "a group enforces its role")?;
    bench.deploy(&app)?;
    require(
        role_of_last_task(bench, &shop),
        "a new app gets the role of its group",
    )?;
    bench.maybe_fail_over()?;
    bench.scale(&mut app, 2)?;
    require(
        bench.serving(&app) == 2 && role_of_last_task(bench, &shop),
        "the role lasts",
    )?;
    bench.scale(&mut older, 2)?;
    require(
        bench.launched(&older) == 2 && role_of_last_task(bench, &own),
        "older apps keep theirs",
    )?;
    *bench.program(&older) = Program::STUCK;
    bench.put(&App {
        role: Some(shop.clone()),
        ..older.clone()
    })?;
    require(
        bench.launched(&older) == 4,
        "another role replaces the tasks",
    )?;
    bench.roll_back(&older)?;
    bench.finish(&older)?;
    bench.change(Change::DeleteGroup(path("/shop")))?;
    let roles = BTreeSet::from_iter(bench.cluster.roles.keys());
    require(
        roles == BTreeSet::from([&own]),
        "a role ends with its group",
    )?;
    bench.configure(|config| config.new_groups_enforce_roles = true)?;
    let database = bench.database("/bank/db", 1, 50);
    bench.deploy(&database)?;
    require(
        role_of_last_task(bench, &Role::new("bank").expect("valid")),
        "new groups enforce",
    )?;
    bench.change(Change::DeleteGroup(path("/bank")))?;
    bench.maybe_fail_over()?;
    bench.wait(10 * SECOND)?;
    require(
        bench.cluster.reserved("cpus") == 0,
        "a role with volumes outlasts its group",
    )
}

fn the_longest_wait_is_served_first(bench: &mut Bench) -> Checked {
    let mut ids = ["/a", "/b", "/c"];
    bench.rng.shuffle(&mut ids);
    bench.cluster.activate_only(0);
    let mut apps = Vec::new();
    for id in ids {
        let app = App {
            cpus: Scalar::from_units(20),
            ..bench.app(id, 1)
        };
        bench.put(&app)?;
        apps.push(app);
    }
    require(
        bench.why(&apps[1]).contains("cpus"),
        "the missing resource is named",
    )?;
    bench.scale(&mut apps[0], 0)?;
    let rule = "the app that has waited longest gets the room";
    bench.after(bench.config.drain, rule, |b| b.alive(&apps[1]) == 1)
}

fn moves_keep_to_the_strategy(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 3);
    app.upgrade = strategy(100, 40);
    bench.deploy(&app)?;
    bench.measure(&app);
    let moves = Vec::from_iter(
        bench
            .instances(&app)
            .iter()
            .map(|task| (task.id.clone(), None)),
    );
    for task in bench.instances(&app) {
        let host = bench.host_of(&task);
        bench.cluster.hosts[host].is_active = false;
    }
    bench.order(Request::Move(moves.clone()))?;
    bench.within(50 * SECOND, "all tasks move", |b| {
        moves.iter().all(|(id, _)| !b.keeps(id))
    })?;
    let seen = bench.extremes[&app.id];
    require(
        (seen.fewest_serving, seen.most_tasks) == (3, 4),
        "moves follow the strategy",
    )
}

fn tasks_that_wait_to_move_hold_no_deployment_up(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 1);
    let database = bench.database("/db", 1, 50);
    bench.cluster.activate_only(0);
    bench.change(put(&[&app, &database]))?;
    plan_maintenance(bench, 0, 0);
    let has_ended = bench.toss();
    if has_ended && let Some(window) = bench.cluster.hosts[0].unavailability.as_mut() {
        window.duration_nanos = Some(0);
    }
    require(
        !bench.ask_to_leave(0)?,
        "one task with a volume declines the maintenance",
    )?;
    require(
        bench.any_task(&app)?.is_evacuating != has_ended,
        "no task leaves after its end",
    )?;
    app.labels.insert("note".into(), "changed".into());
    bench.put(&app)?;
    require(
        !bench.is_deploying(&app),
        "a task that waits to move holds no deployment up",
    )
}

fn rolled_back_restarts_break_no_constraint(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 2);
    app.constraints = constraint(&["rack", "UNIQUE"]);
    bench.deploy(&app)?;
    bench.change(Change::Restart(app.id.clone()))?;
    let tasks = bench.instances(&app);
    let rack = |task: &Task| task.agent.field("rack").map(String::from);
    // Make the tasks in the other rack exit, so that an old and a new task are left in the same
    // rack.
    for task in tasks.iter().filter(|task| rack(task) != rack(&tasks[0])) {
        bench.process(&task.id).program.exits_after = SECOND / 2;
    }
    bench.wait(SECOND)?;
    bench.roll_back(&app)?;
    bench.wait(20 * SECOND)?;
    let racks = BTreeSet::from_iter(bench.tasks(&app).iter().map(|task| rack(task)));
    require(
        racks.len() == 2 && bench.alive(&app) == 2,
        "the constraint holds again",
    )
}
