//! Experiments on which tasks are killed, and when they receive their signal.

use super::super::bench::{Bench, Checked, NEVER, Program, SECOND, require, response};
use super::Experiment;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_apps::{App, Change, CheckId, KillSelection, Request, Selection};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_workload::Constraint;

pub(super) const ALL: &[Experiment] = &[
    kills_wait_for_all_load_balancers,
    broken_load_balancers_stop_no_kill,
    some_kills_wait_for_no_load_balancer,
    kills_are_repeated_with_the_current_grace_period,
    the_least_useful_tasks_are_killed_first,
    scaling_down_keeps_groups_even,
    users_kill_what_they_select,
    balanced_apps_follow_the_kill_selection,
    ended_tasks_leave_the_load_balancers,
    scaling_by_a_kill_waits_for_no_dependency,
];

const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(30);

fn confirm(bench: &mut Bench, name: &str, removed: &[TaskId]) -> Checked {
    let removed = removed.to_vec();
    bench
        .order(Request::Balancer {
            name: name.into(),
            removed,
        })
        .map(drop)
}

fn ids(bench: &Bench, app: &App) -> BTreeSet<TaskId> {
    bench
        .instances(app)
        .iter()
        .map(|task| task.id.clone())
        .collect()
}

fn kills_wait_for_all_load_balancers(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 2);
    bench.deploy(&app)?;
    let names = &["edge", "inner", "spare"][..bench.number(0, 3) as usize];
    for name in names {
        confirm(bench, name, &[])?;
    }
    bench.maybe_fail_over()?;
    let id = bench.any_task(&app)?.id.clone();
    bench.kill(&id)?;
    require(
        bench.shows(&id, |task| task.state() == TaskState::Killing),
        "the kill is shown",
    )?;
    // After a failover, the new leader waits again for the confirmation of every load balancer.
    bench.maybe_fail_over()?;
    for name in names {
        let wait = bench.seconds(1, 6);
        bench.stays(wait, "a kill waits for each load balancer", |b| {
            b.signalled(&id) == 0
        })?;
        require(
            bench.why(&app).contains("load balancer"),
            "that wait is explained",
        )?;
        confirm(bench, name, std::slice::from_ref(&id))?;
    }
    let rule = "the drain time begins with the last confirmation";
    bench.after(bench.config.drain, rule, |b| b.signalled(&id) > 0)
}

fn broken_load_balancers_stop_no_kill(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 1);
    bench.deploy(&app)?;
    confirm(bench, "edge", &[])?;
    if bench.toss() {
        bench.wait_up_to(20 * SECOND)?;
        confirm(bench, "edge", &[])?;
    }
    let mut registered_at = bench.now;
    bench.wait_up_to(15 * SECOND)?;
    if bench.maybe_fail_over()? {
        registered_at = bench.now;
    }
    let id = bench.any_task(&app)?.id.clone();
    bench.kill(&id)?;
    let killed_at = bench.now;
    let drain = bench.config.drain;
    if bench.toss() {
        let rule = "a silent load balancer is removed after 30 s";
        bench.at(registered_at + CONFIRMATION_TIMEOUT, rule, |b| {
            b.services.balancers().is_empty()
        })?;
        return bench.after(drain, "the kill then continues", |b| b.signalled(&id) > 0);
    }
    bench.wait(10 * SECOND)?;
    confirm(bench, "edge", &[])?;
    let rule = "a kill waits 30 s for a confirmation";
    bench.at(killed_at + CONFIRMATION_TIMEOUT + drain, rule, |b| {
        b.signalled(&id) > 0
    })
}

fn some_kills_wait_for_no_load_balancer(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 1);
    let has_ports = bench.toss();
    if !has_ports {
        app.ports.clear();
    }
    bench.deploy(&app)?;
    confirm(bench, "edge", &[])?;
    let id = bench.any_task(&app)?.id.clone();
    if has_ports {
        bench.change(Change::DeleteApp(app.id))?;
        let rule = "the tasks of a removed app only get the drain time";
        return bench.after(bench.config.drain, rule, |b| b.signalled(&id) > 0);
    }
    bench.kill(&id)?;
    bench.at_once("a task without ports is not drained", |b| {
        b.signalled(&id) > 0
    })
}

fn kills_are_repeated_with_the_current_grace_period(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 1);
    let mut app = bench.rebuilt(&app, Program::stops_after(NEVER));
    app.kill_grace = Some(bench.seconds(1, 9));
    bench.deploy(&app)?;
    *bench.program(&app) = Program::GOOD;
    require(
        bench.launches[0].infos[0].kill_grace == app.kill_grace,
        "a task has its grace period",
    )?;
    app.kill_grace = Some(bench.seconds(10, 20));
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let id = &task.id;
    let host = bench.host_of(&task);
    let drain = bench.config.drain;
    bench.kill(id)?;
    bench.after(drain, "a task is signalled after the drain time", |b| {
        b.signalled(id) == 1
    })?;
    require(
        bench.signals[0].grace == app.kill_grace,
        "a kill has the current grace period",
    )?;
    bench.maybe_fail_over()?;
    bench.within(5 * SECOND, "a kill is repeated", |b| b.signalled(id) == 2)?;
    bench.lose_host(host, TaskState::Unreachable)?;
    bench.return_host(host)?;
    bench.within(drain, "a kill continues when the agent returns", |b| {
        b.signalled(id) == 3
    })
}

fn the_least_useful_tasks_are_killed_first(bench: &mut Bench) -> Checked {
    let mut app = bench.checked_app("/web", 0);
    app.health_checks[0].max_consecutive_failures = 0;
    for instances in 1..=4 {
        app.instances = instances;
        bench.deploy(&app)?;
    }
    let mut order: Vec<TaskId> = bench
        .tasks(&app)
        .iter()
        .map(|task| task.id.clone())
        .collect();
    if app.kill_selection == KillSelection::YoungestFirst {
        order.reverse();
    }
    if bench.toss() {
        let sick = order.remove(bench.number(1, 3) as usize);
        bench
            .process(&sick)
            .answers
            .insert(CheckId::Health(0), Some(response(500)));
        bench.wait(2 * SECOND)?;
        order.insert(0, sick);
    }
    if bench.toss() {
        // A cancelled rolling update leaves the four tasks outdated, next to one current task.
        app = bench.rebuilt(&app, Program::STUCK);
        bench.put(&app)?;
        bench.cancel(&app)?;
        require(
            order.iter().all(|id| bench.keeps(id)),
            "tasks that have not started go first",
        )?;
        *bench.program(&app) = Program::GOOD;
        bench.scale(&mut app, 5)?;
        order.push(bench.any_task(&app)?.id.clone());
    }
    bench.maybe_fail_over()?;
    let left = bench.number(1, 3);
    bench.scale(&mut app, left)?;
    let (killed, kept) = order.split_at(order.len() - left as usize);
    let is_right =
        kept.iter().all(|id| bench.keeps(id)) && !killed.iter().any(|id| bench.keeps(id));
    require(
        is_right,
        "unhealthy tasks go first, then outdated ones, then by killSelection",
    )
}

fn scaling_down_keeps_groups_even(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 3);
    app.constraints = vec![Constraint::parse(&["rack", "GROUP_BY"]).expect("it is valid")];
    bench.cluster.activate_only(0);
    bench.deploy(&app)?;
    bench.cluster.activate_all();
    app.instances = 6;
    bench.deploy(&app)?;
    bench.maybe_fail_over()?;
    app.instances = bench.pick(&[2, 4]);
    bench.deploy(&app)?;
    let tasks = bench.tasks(&app);
    let in_a = tasks
        .iter()
        .filter(|task| task.agent.field("rack") == Some("a"))
        .count();
    require(2 * in_a == tasks.len(), "the racks keep equally many tasks")
}

fn users_kill_what_they_select(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 3);
    app.constraints = vec![Constraint::parse(&["hostname", "UNIQUE"]).expect("it is valid")];
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let mut others = ids(bench, &app);
    others.remove(&task.id);
    let tasks = bench.pick(&[
        Selection::Task(app.id.clone(), task.id.clone()),
        Selection::Tasks(vec![task.id.clone(), task.id.clone()]),
        Selection::App {
            id: app.id.clone(),
            host: Some(task.agent.hostname.clone()),
        },
    ]);
    if bench.toss() {
        bench.order(Request::Kill { tasks, wipe: false })?;
    } else {
        app.instances = 2;
        // A client may repeat its request.
        for _ in 0..bench.number(1, 2) {
            bench.change(Change::KillAndScale(tasks.clone()))?;
        }
    }
    bench.wait(bench.config.drain + SECOND)?;
    let left = ids(bench, &app);
    require(
        left.is_superset(&others) && !left.contains(&task.id),
        "only that task is killed",
    )?;
    require(
        left.len() == app.instances as usize,
        "it is replaced unless the app is scaled",
    )
}

fn balanced_apps_follow_the_kill_selection(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 2);
    app.constraints = vec![Constraint::parse(&["rack", "GROUP_BY"]).expect("it is valid")];
    bench.deploy(&app)?;
    let older = ids(bench, &app);
    for instances in [4, 2] {
        app.instances = instances;
        bench.deploy(&app)?;
    }
    let keeps_older = app.kill_selection == KillSelection::YoungestFirst;
    require(
        (ids(bench, &app) == older) == keeps_older,
        "killSelection decides within a rack",
    )
}

fn ended_tasks_leave_the_load_balancers(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 1);
    bench.deploy(&app)?;
    confirm(bench, "edge", &[])?;
    let id = bench.any_task(&app)?.id.clone();
    bench.kill(&id)?;
    bench.crash(&id)?;
    require(
        bench.services.balancers().values().all(|count| *count == 0),
        "no kill waits",
    )
}

fn scaling_by_a_kill_waits_for_no_dependency(bench: &mut Bench) -> Checked {
    let base = bench.app("/base", 2);
    let mut app = bench.app("/web", 2);
    app.dependencies = vec![base.id.clone()];
    bench.deploy(&base)?;
    bench.deploy(&app)?;
    let tasks = vec![
        bench.any_task(&base)?.id.clone(),
        bench.any_task(&app)?.id.clone(),
    ];
    bench.change(Change::KillAndScale(Selection::Tasks(tasks)))?;
    bench.stays(5 * SECOND, "no such task is replaced", |b| {
        b.launches.len() == 4
    })
}
