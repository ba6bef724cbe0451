//! Experiments on apps with one task on every agent.

use super::super::bench::{Bench, Checked, MINUTE, Program, SECOND, require};
use super::Experiment;
use super::placement::constraint;
use super::upgrades::strategy;
use tepui_apps::{App, Control, UnreachableStrategy};
use tepui_core::model::TaskState;
use tepui_core::resources::Scalar;

pub(super) const ALL: &[Experiment] = &[
    every_agent_gets_one_task,
    upgrades_on_every_agent_stop_at_a_bad_version,
    an_agent_keeps_only_one_of_two_tasks,
    upgrades_on_every_agent_skip_lost_agents,
];

fn hosts_of(bench: &Bench, app: &App) -> Vec<usize> {
    let mut hosts: Vec<usize> = bench
        .tasks(app)
        .iter()
        .map(|task| bench.host_of(task))
        .collect();
    hosts.sort_unstable();
    hosts
}

fn every_agent_gets_one_task(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/logs", 1);
    app.every_agent = true;
    app.constraints = constraint(&["rack", "IS", "a"]);
    bench.program(&app).starts_after = 2 * SECOND;
    app.upgrade = strategy(bench.pick(&[0, 50, 100]), 0);
    bench.deploy(&app)?;
    require(
        hosts_of(bench, &app) == [0, 1],
        "each agent that suits has a task",
    )?;
    bench.maybe_fail_over()?;
    bench.cluster.add_host("a");
    bench.wait(SECOND)?;
    require(
        hosts_of(bench, &app) == [0, 1, 4],
        "a new agent gets a task",
    )?;
    let mut new = bench.rebuilt(&app, Program::starts_after(SECOND));
    let loses_host = bench.toss();
    if loses_host {
        new.constraints
            .extend(constraint(&["hostname", "UNLIKE", "host-4"]));
    }
    bench.measure(&app);
    bench.put(&new)?;
    bench.wait_up_to(10 * SECOND)?;
    bench.maybe_fail_over()?;
    bench.within(40 * SECOND, "the upgrade ends", |b| !b.is_deploying(&new))?;
    let hosts = if loses_host { &[0, 1][..] } else { &[0, 1, 4] };
    require(
        hosts_of(bench, &new) == hosts,
        "each agent has one task again",
    )?;
    bench.finish(&new)?;
    require(
        bench.extremes[&new.id].most_tasks == 3,
        "tasks are replaced in place",
    )?;
    bench.scale(&mut new, 0)?;
    bench.within(5 * SECOND, "a suspended app has no task", |b| {
        b.tasks(&new).is_empty()
    })
}

fn upgrades_on_every_agent_stop_at_a_bad_version(bench: &mut Bench) -> Checked {
    let mut old = bench.app("/logs", 1);
    old.every_agent = true;
    let (minimum, least) = bench.pick(&[(50, 2), (100, 3)]);
    old.upgrade = strategy(minimum, 0);
    bench.deploy(&old)?;
    let mut new = bench.rebuilt(&old, Program::GOOD);
    let way = bench.number(0, 3);
    match way {
        0 => new.cpus = Scalar::from_units(1_000),
        1 => *bench.program(&new) = Program::CRASHING,
        _ => {}
    }
    bench.put(&new)?;
    if way == 2 {
        bench.control(&new, Control::Pause)?;
    }
    if way == 3 {
        // If an agent's resources are no longer offered, the rolling update must eventually skip
        // that agent.
        let tasks = bench.tasks(&old);
        let first = tasks
            .iter()
            .find(|task| task.kill.is_some())
            .ok_or("the upgrade begins")?;
        let host = bench.host_of(first);
        bench.cluster.hosts[host].is_active = false;
        let timeout = bench.config.launch_timeout;
        let times = [bench.now + timeout, bench.now + timeout + 30 * SECOND];
        return bench.between(times, "a vacant agent is given up", |b| {
            !b.is_deploying(&new)
        });
    }
    bench.wait(8 * SECOND)?;
    bench.maybe_fail_over()?;
    let length = bench.config.launch_timeout + 10 * SECOND;
    bench.stays(length, "the other agents keep their tasks", |b| {
        b.serving(&old) == least
    })?;
    bench.roll_back(&new)?;
    bench.finish(&old)?;
    require(
        bench.serving(&old) == 4,
        "the rollback fills the vacant agents",
    )
}

fn an_agent_keeps_only_one_of_two_tasks(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/logs", 1);
    app.every_agent = true;
    app.unreachable = UnreachableStrategy::Enabled {
        inactive_after: SECOND,
        expunge_after: 10 * MINUTE,
    };
    bench.deploy(&app)?;
    bench.lose_host(0, TaskState::Unreachable)?;
    bench.wait(5 * SECOND)?;
    // The agent's offer arrives before the status of its task.
    bench.cluster.hosts[0].away = None;
    bench.within(MINUTE, "the agent gets another task", |b| {
        b.launched(&app) == 5
    })?;
    bench.return_host(0)?;
    bench.within(5 * SECOND, "one of the two ends", |b| {
        hosts_of(b, &app) == [0, 1, 2, 3]
    })
}

fn upgrades_on_every_agent_skip_lost_agents(bench: &mut Bench) -> Checked {
    let mut old = App {
        every_agent: true,
        ..bench.app("/logs", 1)
    };
    old.upgrade = strategy(50, 0);
    bench.deploy(&old)?;
    let new = bench.rebuilt(&old, Program::GOOD);
    bench.put(&new)?;
    let host = bench.number(0, 3) as usize;
    bench.lose_host(host, TaskState::Unreachable)?;
    bench.within(30 * SECOND, "a lost agent is not awaited", |b| {
        !b.is_deploying(&new)
    })
}
