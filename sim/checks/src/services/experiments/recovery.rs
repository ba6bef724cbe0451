//! Experiments on lost or cloned hosts with volumes, and on masters that are restored from a
//! backup.

use super::super::bench::{Bench, Checked, DAY, HOUR, MINUTE, Program, SECOND, require};
use super::Experiment;
use super::volumes::{Key, attach, listed, make_spare, require_deleted, used};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{App, Change, DeletionCause, Request, Retention};
use tepui_core::ids::FrameworkId;
use tepui_core::model::TaskState;

pub(super) const ALL: &[Experiment] = &[
    apps_wait_for_their_host,
    volumes_of_lost_hosts_do_not_expire,
    wipes_wait_for_their_host,
    clones_are_not_used,
    volumes_outlast_a_teardown,
    rescued_masters_search_first,
    newer_volumes_need_a_decision,
    rescues_shorten_no_keep_time,
    stopped_instances_follow_their_host,
    a_host_with_a_new_address_is_followed_only_if_unreachable,
    unknown_volumes_stop_only_their_own_app,
    a_search_needs_agents,
    rescues_keep_what_was_set_aside,
    copies_decide_no_dispute,
    volumes_that_appear_late_stop_no_app,
];

/// Deploys an app with one volume. Returns the app, the volume's key, and its host.
fn database(bench: &mut Bench) -> Checked<(App, Key, usize)> {
    let app = bench.database("/db", 1, 50);
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let key = used(bench, &app).remove(0);
    Ok((app, key, bench.host_of(&task)))
}

fn runs_on(bench: &Bench, app: &App, key: &Key) -> bool {
    bench.serving(app) == 1 && used(bench, app) == [Arc::clone(key)]
}

fn warnings(bench: &Bench) -> Vec<bool> {
    bench
        .services
        .data_warnings()
        .iter()
        .map(|warning| warning.is_critical)
        .collect()
}

fn apps_wait_for_their_host(bench: &mut Bench) -> Checked {
    let (mut app, key, host) = database(bench)?;
    let state = bench.pick(&[
        TaskState::Unreachable,
        TaskState::GoneByOperator,
        TaskState::Unknown,
    ]);
    let is_stopped = bench.toss();
    if is_stopped {
        bench.scale(&mut app, 0)?;
        bench.finish(&app)?;
    }
    bench.lose_host(host, state)?;
    bench.scale(&mut app, 1)?;
    bench.within(4 * SECOND, "the wait is a critical warning", |b| {
        warnings(b) == [true]
    })?;
    bench.maybe_fail_over()?;
    require(
        bench.why(&app).contains(&format!("host-{host}")),
        "the wait names the host",
    )?;
    bench.stays(MINUTE, "an app does not start without its data", |b| {
        b.launched(&app) == 1
    })?;
    if state == TaskState::Unreachable && bench.toss() {
        bench.return_host(host)?;
    } else {
        bench.reboot_host(host)?;
    }
    bench.within(10 * SECOND, "the app starts when its host returns", |b| {
        runs_on(b, &app, &key)
    })?;
    require(warnings(bench).is_empty(), "the warning ends")
}

fn volumes_of_lost_hosts_do_not_expire(bench: &mut Bench) -> Checked {
    let way = bench.number(0, 4);
    if way == 0 {
        bench.configure(|config| config.keep_volumes = Duration::ZERO)?;
    }
    if way == 3 {
        bench.configure(|config| config.keep_volumes = 2 * DAY)?;
    }
    let (mut app, key, host) = database(bench)?;
    let cpus_of_one = bench.cluster.reserved("cpus");
    match way {
        0 => {
            bench.lose_host(host, TaskState::GoneByOperator)?;
            bench.stays(MINUTE, "the app waits for its volume", |b| {
                b.serving(&app) == 0
            })?;
            bench.order(Request::SetAside(Arc::clone(&key)))?;
        }
        1 => {
            bench.lose_host(host, TaskState::Unreachable)?;
            bench.order(Request::SetAside(Arc::clone(&key)))?;
        }
        4 => replace_before_the_loss_is_noticed(bench, &mut app, &key, host)?,
        _ => {
            if way == 3 {
                // Scale to zero first, so that the scheduler does not notice the loss of the host:
                // it has no tasks there.
                bench.scale(&mut app, 0)?;
                bench.finish(&app)?;
            }
            bench.lose_host(host, TaskState::Unreachable)?;
            let spare = make_spare(bench, &app, (host + 1) % 4)?;
            bench.change(attach(&spare, &[&key]))?;
            bench.scale(&mut app, 1)?;
        }
    }
    bench.within(10 * SECOND, "the app continues on a new volume", |b| {
        b.serving(&app) == 1
    })?;
    let new = used(bench, &app).remove(0);
    bench.maybe_fail_over()?;
    let wait = bench.pick(&[MINUTE, 2 * HOUR, 40 * DAY]);
    bench.wait(wait)?;
    bench.reboot_host(host)?;
    bench.within(11 * MINUTE, "the return of the volume is a warning", |b| {
        warnings(b) == [false]
    })?;
    bench.within(MINUTE, "the returned volume holds no CPUs", |b| {
        b.cluster.reserved("cpus") == cpus_of_one
    })?;
    bench.maybe_fail_over()?;
    bench.stays(40 * DAY, "the app stays on its new volume", |b| {
        runs_on(b, &app, &new)
    })?;
    if bench.toss() {
        bench.change(attach(&key, &[&new]))?;
        bench.within(10 * SECOND, "the old volume can be recovered", |b| {
            runs_on(b, &app, &key)
        })?;
    } else {
        bench.order(Request::SetAside(key))?;
    }
    require(warnings(bench).is_empty(), "a decision ends the warning")
}

/// Replaces the volume `key` while its host is down, but the master still has it as registered.
fn replace_before_the_loss_is_noticed(
    bench: &mut Bench,
    app: &mut App,
    key: &Key,
    host: usize,
) -> Checked {
    if bench.toss() {
        bench.scale(app, 0)?;
        bench.finish(app)?;
    }
    for task in bench.instances(app) {
        bench.process(&task.id).program.stops_after = DAY;
    }
    bench.cluster.hosts[host].is_active = false;
    let spare = make_spare(bench, app, (host + 1) % 4)?;
    bench.change(attach(&spare, &[key]))?;
    bench.maybe_fail_over()?;
    bench.wait_up_to(MINUTE)?;
    bench.lose_host(host, TaskState::Unreachable)?;
    bench.within(MINUTE, "the replaced volume counts as lost", |b| {
        listed(b, key).is_some_and(|view| view.retention == Retention::Lost)
    })?;
    bench.cluster.activate_all();
    bench.scale(app, 1)?;
    Ok(())
}

fn wipes_wait_for_their_host(bench: &mut Bench) -> Checked {
    let (mut app, key, host) = database(bench)?;
    bench.scale(&mut app, 0)?;
    bench.finish(&app)?;
    bench.lose_host(host, TaskState::Unreachable)?;
    bench.order(Request::Wipe(Arc::clone(&key)))?;
    bench.wait_up_to(20 * DAY)?;
    bench.maybe_fail_over()?;
    let is_late = bench.toss();
    bench.wait(if is_late { 31 * DAY } else { 9 * DAY })?;
    bench.return_host(host)?;
    if is_late {
        bench.take_deletions();
        let rule = "after 30 days, the volume is an unknown one";
        return bench.within(11 * MINUTE, rule, |b| b.services.strays().len() == 1);
    }
    require_deleted(bench, &[&key], DeletionCause::Wiped)
}

fn clones_are_not_used(bench: &mut Bench) -> Checked {
    let (mut app, key, host) = database(bench)?;
    let clone = bench.cluster.add_host("a");
    bench.cluster.hosts[clone].total = bench.cluster.hosts[host].total.clone();
    bench.within(MINUTE, "a clone is a warning", |b| warnings(b) == [false])?;
    if bench.toss() {
        bench.wait(130 * SECOND)?;
    } else {
        bench.wait(5 * SECOND)?;
        let id = bench.any_task(&app)?.id.clone();
        bench.report(bench.status(&id, TaskState::Running))?;
    }
    bench.maybe_fail_over()?;
    let state = bench.pick(&[TaskState::Unreachable, TaskState::GoneByOperator]);
    bench.lose_host(host, state)?;
    bench.stays(MINUTE, "an app does not start on a copy", |b| {
        b.launched(&app) == 1
    })?;
    bench.scale(&mut app, 0)?;
    bench.order(Request::SetAside(Arc::clone(&key)))?;
    let agent_id = bench.cluster.hosts[clone].agent_id.clone();
    bench.within(
        3 * MINUTE,
        "the copy takes the place of a volume that is set aside",
        |b| listed(b, &key).is_some_and(|view| view.agent_id == agent_id),
    )?;
    bench.change(attach(&key, &[]))?;
    bench.scale(&mut app, 1)?;
    bench.within(10 * SECOND, "a user can choose the copy", |b| {
        runs_on(b, &app, &key)
    })
}

fn volumes_outlast_a_teardown(bench: &mut Bench) -> Checked {
    let (app, key, _) = database(bench)?;
    bench.cluster.processes.clear();
    bench.cluster.framework_id = FrameworkId::new("second").expect("it is an id");
    bench.fail_over()?;
    bench.within(5 * SECOND, "a new framework uses the volume", |b| {
        runs_on(b, &app, &key)
    })
}

fn rescued_masters_search_first(bench: &mut Bench) -> Checked {
    let (app, key, _) = database(bench)?;
    let backup = bench.entries.clone();
    bench.change(Change::Restart(app.id.clone()))?;
    bench.finish(&app)?;
    bench.rescue(&backup)?;
    let mut due = bench.now + 30 * SECOND;
    bench.wait_up_to(20 * SECOND)?;
    if bench.toss() {
        bench.cluster.add_host("b");
        due = bench.now + 30 * SECOND;
    }
    if bench.maybe_fail_over()? {
        due = bench.now + 30 * SECOND;
    }
    bench.at(due, "an app starts when no further agent appears", |b| {
        runs_on(b, &app, &key)
    })?;
    bench.fail_over()?;
    let id = bench.any_task(&app)?.id.clone();
    bench.kill(&id)?;
    bench.after(bench.config.drain, "the search is over for good", |b| {
        runs_on(b, &app, &key)
    })
}

fn newer_volumes_need_a_decision(bench: &mut Bench) -> Checked {
    let mut backup = bench.entries.clone();
    let (app, mut newer, host) = database(bench)?;
    match bench.number(0, 2) {
        // In this case, the app was created after the backup.
        0 => {}
        1 => {
            backup = bench.entries.clone();
            let spare = make_spare(bench, &app, (host + 1) % 4)?;
            bench.change(attach(&spare, &[&newer]))?;
            newer = spare;
        }
        _ => {
            bench.change(Change::DeleteApp(app.id.clone()))?;
            bench.wait(5 * SECOND)?;
            backup = bench.entries.clone();
            bench.change(attach(&newer, &[]))?;
        }
    }
    bench.wait(10 * SECOND)?;
    let count = bench.launched(&app);
    bench.rescue(&backup)?;
    bench.put(&app)?;
    bench.wait(MINUTE)?;
    bench.maybe_fail_over()?;
    bench.stays(3 * DAY, "the app waits for a decision", |b| {
        b.launched(&app) == count
    })?;
    require(warnings(bench) == [true], "the wait is a critical warning")?;
    if bench.toss() {
        bench.change(attach(&newer, &[]))?;
        bench.within(10 * SECOND, "the app uses the chosen volume", |b| {
            runs_on(b, &app, &newer)
        })?;
    } else {
        let strays = bench.services.strays().into_iter().map(|stray| stray.key);
        let others = bench
            .services
            .volumes()
            .into_iter()
            .map(|volume| volume.key);
        for key in strays.chain(others) {
            bench.order(Request::SetAside(key))?;
        }
        bench.within(10 * SECOND, "the app starts empty", |b| {
            b.serving(&app) == 1
        })?;
    }
    bench.maybe_fail_over()?;
    bench.stays(3 * DAY, "the other volumes are kept quietly", |b| {
        warnings(b).is_empty()
    })
}

fn rescues_shorten_no_keep_time(bench: &mut Bench) -> Checked {
    let (app, key, host) = database(bench)?;
    bench.change(Change::DeleteApp(app.id))?;
    bench.wait(HOUR)?;
    let backup = bench.entries.clone();
    let is_away = bench.toss();
    if is_away {
        bench.lose_host(host, TaskState::Unreachable)?;
    }
    bench.rescue(&backup)?;
    if is_away {
        return bench.stays(
            3 * DAY,
            "a volume that no agent has shown does not expire",
            |b| listed(b, &key).is_some_and(|view| view.retention != Retention::Timed),
        );
    }
    let due = bench.now + bench.config.keep_volumes.max(DAY);
    let rule = "a kept volume gets its whole time again";
    bench.between([due, due + HOUR], rule, |b| listed(b, &key).is_none())?;
    require_deleted(bench, &[&key], DeletionCause::Expired)
}

fn stopped_instances_follow_their_host(bench: &mut Bench) -> Checked {
    let (mut app, key, host) = database(bench)?;
    bench.scale(&mut app, 0)?;
    bench.finish(&app)?;
    bench.lose_host(host, TaskState::Unknown)?;
    bench.reboot_host(host)?;
    let agent_id = bench.cluster.hosts[host].agent_id.clone();
    bench.within(11 * MINUTE, "the next search finds the volume", |b| {
        listed(b, &key).is_some_and(|view| view.agent_id == agent_id)
    })
}

fn a_host_with_a_new_address_is_followed_only_if_unreachable(bench: &mut Bench) -> Checked {
    let (app, key, host) = database(bench)?;
    let state = bench.pick(&[TaskState::Unreachable, TaskState::GoneByOperator]);
    bench.lose_host(host, state)?;
    bench.wait(MINUTE)?;
    bench.cluster.hosts[host].name = "elsewhere".into();
    bench.reboot_host(host)?;
    bench.wait(10 * SECOND)?;
    let is_followed = runs_on(bench, &app, &key);
    require(
        is_followed == (state == TaskState::Unreachable),
        "a gone host may have been cloned",
    )
}

fn unknown_volumes_stop_only_their_own_app(bench: &mut Bench) -> Checked {
    let backup = bench.entries.clone();
    let older = bench.database("/db.old", 1, 50);
    let pair = bench.database("/pair", 2, 50);
    bench.deploy(&older)?;
    bench.deploy(&pair)?;
    let keys = used(bench, &pair);
    for task in bench.instances(&pair) {
        bench.process(&task.id).program.stops_after = MINUTE;
    }
    bench.rescue(&backup)?;
    let app = bench.database("/db", 1, 50);
    bench.put(&app)?;
    bench.put(&pair)?;
    bench.within(3 * MINUTE, "another app starts after the search", |b| {
        b.serving(&app) == 1
    })?;
    require(
        bench.launched(&pair) == 2,
        "the search waits for unknown tasks to end",
    )?;
    bench.change(attach(&keys[0], &[]))?;
    bench.stays(10 * SECOND, "each instance needs a decision", |b| {
        b.launched(&pair) == 2
    })?;
    bench.change(attach(&keys[1], &[]))?;
    bench.within(SECOND, "the app starts after the last one", |b| {
        b.serving(&pair) == 2
    })?;
    bench.heal()
}

fn a_search_needs_agents(bench: &mut Bench) -> Checked {
    let backup = bench.entries.clone();
    let (app, _, _) = database(bench)?;
    bench.cluster.processes.clear();
    bench
        .cluster
        .hosts
        .iter_mut()
        .for_each(|host| host.is_active = false);
    bench.rescue(&backup)?;
    bench.put(&app)?;
    bench.stays(2 * MINUTE, "the search waits for offers", |b| {
        b.why(&app).contains("rescued")
    })
}

fn rescues_keep_what_was_set_aside(bench: &mut Bench) -> Checked {
    let (app, key, _) = database(bench)?;
    let spare = make_spare(bench, &app, 1)?;
    bench.change(Change::DeleteApp(app.id.clone()))?;
    bench.wait(5 * SECOND)?;
    bench.order(Request::SetAside(Arc::clone(&key)))?;
    let backup = bench.entries.clone();
    bench.rescue(&backup)?;
    bench.stays(5 * DAY, "such volumes do not expire", |b| {
        b.cluster.has_volume(&key) && b.cluster.has_volume(&spare)
    })
}

fn copies_decide_no_dispute(bench: &mut Bench) -> Checked {
    let (app, old, _) = database(bench)?;
    let backup = bench.entries.clone();
    let newer = make_spare(bench, &app, 1)?;
    bench.change(attach(&newer, &[&old]))?;
    bench.wait(10 * SECOND)?;
    bench.rescue(&backup)?;
    bench.wait(MINUTE)?;
    let copy = make_spare(bench, &app, 2)?;
    bench.change(attach(&copy, &[]))?;
    bench.stays(MINUTE, "a spare decides nothing", |b| b.alive(&app) == 0)?;
    bench.change(attach(&newer, &[&copy]))?;
    bench.stays(
        5 * DAY,
        "a volume that is replaced in a dispute stays",
        |b| listed(b, &copy).is_some(),
    )
}

fn volumes_that_appear_late_stop_no_app(bench: &mut Bench) -> Checked {
    let app = bench.database("/db", 1, 50);
    *bench.program(&app) = Program::STUCK;
    bench.put(&app)?;
    *bench.program(&app) = Program::GOOD;
    let task = bench.any_task(&app)?;
    let host = bench.host_of(&task);
    bench.cluster.hosts[host].is_active = false;
    bench.crash(&task.id)?;
    bench.finish(&app)?;
    bench.cluster.activate_all();
    bench.within(11 * MINUTE, "the volume is listed", |b| {
        b.services.strays().len() == 1
    })?;
    require(
        warnings(bench).is_empty(),
        "a volume that never had a task needs no decision",
    )
}
