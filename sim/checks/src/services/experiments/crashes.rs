//! Experiments on tasks that exit, do not start, or are unreachable.

use super::super::bench::{Bench, Checked, MINUTE, NEVER, Program, SECOND, require};
use super::Experiment;
use super::launches::pod;
use super::upgrades::strategy;
use std::time::Duration;
use tepui_apps::{App, Backoff, KillSelection, Ratio, Request, UnreachableStrategy};
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_core::scheduler::Event;
use tepui_workload::Constraint;

pub(super) const ALL: &[Experiment] = &[
    delays_grow_and_end,
    some_ends_are_no_failures,
    tasks_must_start_in_time,
    old_statuses_change_nothing,
    unreachable_tasks_follow_their_strategy,
    tasks_without_a_strategy_are_awaited,
    returning_tasks_break_no_constraint,
    only_current_tasks_delay_launches,
    tasks_that_return_keep_their_start,
    a_user_can_give_up_a_task_that_is_being_replaced,
];

/// Crashes all tasks at once, and asserts that they are launched again after `delay`.
fn crash_all(bench: &mut Bench, app: &App, delay: Duration) -> Checked {
    bench.wait(SECOND / 4)?;
    let state = bench.pick(&[TaskState::Failed, TaskState::Finished]);
    let due = bench.now + delay;
    let tasks = bench.instances(app);
    for task in &tasks {
        bench.exit(&task.id, state)?;
    }
    if state == TaskState::Failed {
        let failure = bench.view(app).last_failure.map(|one| one.task_id.clone());
        require(
            failure == tasks.last().map(|one| one.id.clone()),
            "the last failure is shown",
        )?;
    }
    require(bench.why(app).contains("delayed"), "a backoff is explained")?;
    bench.at_despite_failover(due, "launches follow the backoff", |b| b.alive(app) > 0)?;
    require(
        bench.alive(app) == tasks.len(),
        "all tasks are replaced together",
    )
}

fn delays_grow_and_end(bench: &mut Bench) -> Checked {
    let instances = bench.number(1, 3);
    let mut app = bench.app("/web", instances);
    let first = bench.seconds(1, 3);
    let max = bench.seconds(6, 20);
    let percent = bench.number(150, 250);
    let factor = Ratio::percent(percent);
    app.backoff = Backoff { first, factor, max };
    bench.deploy(&app)?;
    let mut delay = first;
    for _ in 0..bench.number(1, 5) {
        crash_all(bench, &app, delay)?;
        delay = (delay * percent / 100).min(max);
    }
    match bench.number(0, 3) {
        // Let the app run long enough for the backoff to reset to its initial delay.
        0 => bench.wait(max + SECOND)?,
        1 => {
            app.labels.insert("note".into(), "changed".into());
            bench.deploy(&app)?;
            return crash_all(bench, &app, delay);
        }
        way => {
            for task in bench.instances(&app) {
                bench.crash(&task.id)?;
            }
            if way == 2 {
                bench.order(Request::ResetDelay(app.id.clone()))?;
            } else {
                app = bench.rebuilt(&app, Program::GOOD);
                bench.put(&app)?;
            }
            let is_whole = bench.alive(&app) == instances as usize;
            require(is_whole, "a reset or a new version ends the backoff")?;
            bench.finish(&app)?;
        }
    }
    crash_all(bench, &app, first)
}

fn some_ends_are_no_failures(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 2);
    bench.deploy(&app)?;
    let id = bench.any_task(&app)?.id.clone();
    let (state, reason) = bench.pick(&[
        (TaskState::Dropped, Some(Reason::InvalidOffers)),
        (TaskState::Dropped, Some(Reason::MasterDisconnected)),
        (TaskState::Gone, Some(Reason::AgentDraining)),
        (TaskState::Killed, None),
        (TaskState::Dropped, None),
    ]);
    if (state, reason) == (TaskState::Dropped, None) {
        bench.cluster.processes.remove(&id);
        bench.event(&Event::LaunchDropped { task_ids: vec![id] })?;
    } else {
        bench.report(TaskStatus {
            reason,
            ..bench.status(&id, state)
        })?;
    }
    bench.at_once("such a task is replaced without a delay", |b| {
        b.launched(&app) == 3
    })?;
    require(
        bench.view(&app).last_failure.is_none(),
        "such an exit is not a failure",
    )
}

fn tasks_must_start_in_time(bench: &mut Bench) -> Checked {
    let app = bench.app("/web", 1);
    let app = bench.rebuilt(&app, Program::STUCK);
    bench.put(&app)?;
    *bench.program(&app) = Program::GOOD;
    let id = bench.any_task(&app)?.id.clone();
    let timeout = bench.config.launch_timeout;
    let mut due = bench.now + timeout;
    bench.wait_up_to(timeout / 2)?;
    if bench.maybe_fail_over()? {
        due = bench.now + timeout;
    }
    if bench.toss() {
        bench.wait(3 * SECOND)?;
        bench.exit(&id, TaskState::Starting)?;
    }
    if bench.toss() {
        bench.disconnect()?;
        bench.stays(timeout, "timeouts wait for the states of tasks", |b| {
            b.keeps(&id)
        })?;
        bench.subscribe()?;
        bench.reconcile()?;
        bench.within(SECOND, "a postponed timeout passes", |b| !b.keeps(&id))?;
    } else {
        bench.at(due, "a task is given up at its launch timeout", |b| {
            !b.keeps(&id)
        })?;
    }
    bench.at_once("it is killed without draining", |b| b.signalled(&id) > 0)?;
    bench.finish(&app)?;
    require(
        bench.view(&app).last_failure.is_some(),
        "a launch timeout is a failure",
    )
}

fn old_statuses_change_nothing(bench: &mut Bench) -> Checked {
    let app = bench.checked_app("/web", 1);
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let state = bench.pick(&[TaskState::Staging, TaskState::Starting, TaskState::Running]);
    bench.report(bench.status(&task.id, state))?;
    require(
        bench.instances(&app) == [task],
        "a repeated status changes nothing",
    )
}

fn unreachable_tasks_follow_their_strategy(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 1);
    let inactive_after = bench.seconds(3, 20);
    let expunge_after = inactive_after + bench.seconds(3, 40);
    let strategy = UnreachableStrategy::Enabled {
        inactive_after,
        expunge_after,
    };
    app.unreachable = bench.pick(&[strategy, UnreachableStrategy::Disabled]);
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let id = &task.id;
    let host = bench.host_of(&task);
    if bench.toss() {
        // Start with a short outage, which must not count towards the timeouts of the next outage.
        bench.lose_host(host, TaskState::Unreachable)?;
        bench.wait(inactive_after - SECOND)?;
        bench.return_host(host)?;
        bench.stays(2 * SECOND, "a task that returns in time stays", |b| {
            b.launched(&app) == 1
        })?;
    }
    let lost_at = bench.now;
    bench.lose_host(host, TaskState::Unreachable)?;
    bench.wait_up_to(2 * SECOND)?;
    app.unreachable = strategy;
    bench.put(&app)?;
    let rule = "a replacement starts after inactiveAfterSeconds";
    bench.at_despite_failover(lost_at + inactive_after, rule, |b| b.launched(&app) == 2)?;
    let is_forgotten = bench.toss();
    if is_forgotten {
        let rule = "the task is forgotten after expungeAfterSeconds";
        bench.at_despite_failover(lost_at + expunge_after, rule, |b| {
            b.services.task(id).is_none()
        })?;
        require(
            bench.view(&app).last_failure.is_some(),
            "a lost task is a failure",
        )?;
    }
    bench.return_host(host)?;
    let stays = !is_forgotten && app.kill_selection == KillSelection::YoungestFirst;
    require(
        bench.keeps(id) == stays,
        "a task that returns counts until it is forgotten",
    )?;
    let rule = "one of the two tasks is killed";
    bench.within(bench.config.drain, rule, |b| b.cluster.processes.len() == 1)
}

fn tasks_without_a_strategy_are_awaited(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/solo", 1);
    app.unreachable = UnreachableStrategy::Disabled;
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let id = &task.id;
    let host = bench.host_of(&task);
    bench.lose_host(host, TaskState::Unreachable)?;
    bench.maybe_fail_over()?;
    bench.stays(30 * MINUTE, "such a task is never replaced", |b| {
        b.launched(&app) == 1
    })?;
    if bench.toss() {
        bench.kill(id)?;
    } else {
        bench.scale(&mut app, 0)?;
    }
    bench.at_once("a user can give it up", |b| b.services.task(id).is_none())?;
    bench.finish(&app)?;
    bench.return_host(host)?;
    bench.at_once("it is killed when it returns", |b| {
        !b.cluster.processes.contains_key(id)
    })
}

fn returning_tasks_break_no_constraint(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 1);
    app.constraints = vec![Constraint::parse(&["rack", "UNIQUE"]).expect("it is valid")];
    app.unreachable = UnreachableStrategy::Enabled {
        inactive_after: SECOND,
        expunge_after: NEVER,
    };
    bench.deploy(&app)?;
    bench.scale(&mut app, 2)?;
    let task = bench.any_task(&app)?;
    let host = bench.host_of(&task);
    bench.lose_host(host, TaskState::Unreachable)?;
    bench.after(SECOND, "the task is replaced in its rack", |b| {
        b.launched(&app) == 3
    })?;
    bench.maybe_fail_over()?;
    bench.return_host(host)?;
    bench.wait(10 * SECOND)?;
    let tasks = bench.tasks(&app);
    let racks: Vec<_> = tasks.iter().map(|task| task.agent.field("rack")).collect();
    require(
        racks.len() == 2 && racks[0] != racks[1],
        "the constraint holds again",
    )
}

fn only_current_tasks_delay_launches(bench: &mut Bench) -> Checked {
    let mut old = bench.app("/web", 2);
    old.backoff.first = MINUTE;
    old.unreachable = UnreachableStrategy::Enabled {
        inactive_after: SECOND,
        expunge_after: NEVER,
    };
    bench.deploy(&old)?;
    let task = bench.any_task(&old)?;
    let mut app = old.clone();
    if bench.toss() {
        app = bench.rebuilt(&old, Program::STUCK);
        bench.put(&app)?;
    } else {
        bench.lose_host(bench.host_of(&task), TaskState::Unreachable)?;
        bench.wait(2 * SECOND)?;
    }
    bench.exit(&task.id, TaskState::Gone)?;
    let id = bench.any_task(&app)?.id.clone();
    bench.kill(&id)?;
    bench.within(SECOND, "a task that is replaced causes no backoff", |b| {
        b.alive(&app) == 2
    })
}

fn tasks_that_return_keep_their_start(bench: &mut Bench) -> Checked {
    let mut app = if bench.toss() {
        pod(bench, 1)
    } else {
        bench.app("/web", 1)
    };
    app.unreachable = UnreachableStrategy::Disabled;
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    bench.lose_host(bench.host_of(&task), TaskState::Unreachable)?;
    bench.wait(5 * SECOND)?;
    bench.maybe_fail_over()?;
    bench.return_host(bench.host_of(&task))?;
    let is_back = bench.shows(&task.id, |now| {
        now.is_ready() && now.started_at == task.started_at
    });
    require(is_back, "a task that returns is ready as before")
}

fn a_user_can_give_up_a_task_that_is_being_replaced(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/solo", 1);
    (app.unreachable, app.upgrade) = (UnreachableStrategy::Disabled, strategy(0, 0));
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    bench.lose_host(bench.host_of(&task), TaskState::Unreachable)?;
    let new = bench.rebuilt(&app, Program::GOOD);
    bench.put(&new)?;
    bench.stays(
        MINUTE,
        "a rolling update waits for the unreachable task",
        |b| b.launched(&new) == 0,
    )?;
    bench.kill(&task.id)?;
    bench.finish(&new)
}
