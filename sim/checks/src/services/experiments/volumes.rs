//! Experiments on volumes that belong to an app.

use super::super::bench::{Bench, Checked, DAY, MINUTE, Program, SECOND, put, require, unforced};
use super::super::requests::forced;
use super::Experiment;
use super::upgrades::strategy;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_apps::{App, Change, DeletionCause, Reply, Request, Selection, VolumeState, VolumeView};
use tepui_core::resources::Scalar;
use tepui_workload::{Constraint, VolumeSource};

pub(super) const ALL: &[Experiment] = &[
    the_volume_that_stopped_last_starts_first,
    instances_wait_for_their_volumes,
    resizes_reserve_first,
    volumes_never_shrink,
    wipes_delete_what_they_name,
    spares_take_the_place_of_a_volume,
    lost_requests_for_volumes_are_repeated,
    each_resize_reserves_its_own_addition,
    reservations_are_awaited_while_offers_are_missing,
    a_wipe_spares_a_replaced_volume,
    an_app_gains_a_volume,
];

pub(super) type Key = Arc<str>;

/// The volumes of the app's instances, in the order of their launches.
pub(super) fn used(bench: &Bench, app: &App) -> Vec<Key> {
    bench
        .instances(app)
        .iter()
        .filter_map(|task| task.reservation.clone())
        .collect()
}

pub(super) fn listed(bench: &Bench, key: &Key) -> Option<VolumeView> {
    bench
        .services
        .volumes()
        .into_iter()
        .find(|view| view.key == *key)
}

pub(super) fn attach(volume: &Key, replace: &[&Key]) -> Change {
    Change::Attach {
        volumes: BTreeSet::from([Arc::clone(volume)]),
        replace: replace.iter().map(|key| Arc::clone(key)).collect(),
    }
}

pub(super) fn make_spare(bench: &mut Bench, app: &App, host: usize) -> Checked<Key> {
    let agent_id = bench.cluster.hosts[host].agent_id.clone();
    let Reply::Spare(key) = bench.order(Request::Spare(app.id.clone(), agent_id))? else {
        return Err("a spare has a key".into());
    };
    let is_made = |b: &Bench| listed(b, &key).is_some_and(|view| view.agent.is_some());
    bench.within(3 * SECOND, "a spare is made", is_made)?;
    Ok(key)
}

/// Asserts that exactly these volumes were deleted since the last call, and that they disappear
/// from their disks.
pub(super) fn require_deleted(bench: &mut Bench, keys: &[&Key], cause: DeletionCause) -> Checked {
    let mut expected: Vec<_> = keys.iter().map(|key| (Arc::clone(key), cause)).collect();
    expected.sort_by(|one, other| one.0.cmp(&other.0));
    let deleted = bench.take_deletions();
    require(
        deleted == expected,
        &format!("{expected:?} are deleted, and not {deleted:?}"),
    )?;
    bench.within(10 * SECOND, "a deleted volume leaves its disk", |b| {
        let is_pending = !b.services.pending_deletions().is_empty();
        !is_pending && !keys.iter().any(|key| b.cluster.has_volume(key))
    })
}

fn resized(app: &App, size_mib: u64) -> App {
    let mut app = app.clone();
    for volume in app.container.iter_mut().flat_map(|one| &mut one.volumes) {
        if let VolumeSource::Persistent(space) = &mut volume.source {
            space.size_mib = size_mib;
        }
    }
    app
}

fn the_volume_that_stopped_last_starts_first(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 4, 50);
    bench.deploy(&app)?;
    let mut stopped = Vec::new();
    for _ in 0..bench.number(2, 3) {
        let task = bench.any_task(&app)?;
        bench.change(Change::KillAndScale(Selection::Tasks(vec![
            task.id.clone(),
        ])))?;
        app.instances -= 1;
        bench.finish(&app)?;
        stopped.extend(task.reservation.clone());
    }
    require(
        bench.cluster.reserved("cpus") == 4,
        "a stopped instance keeps its resources",
    )?;
    if bench.toss() {
        let removal = Change::DeleteApp(app.id.clone());
        let id = bench.change(removal)?.deployment.id.clone();
        bench.change(Change::Rollback(id))?;
        bench.finish(&app)?;
    }
    bench.maybe_fail_over()?;
    let task = bench.any_task(&app)?;
    bench.crash(&task.id)?;
    bench.within(MINUTE, "the instance starts again", |b| {
        b.alive(&app) == app.instances as usize
    })?;
    require(
        used(bench, &app).pop() == task.reservation,
        "an instance returns to its volume",
    )?;
    while let Some(key) = stopped.pop() {
        app.instances += 1;
        bench.deploy(&app)?;
        require(
            used(bench, &app).pop() == Some(key),
            "the volume that stopped last starts first",
        )?;
    }
    Ok(())
}

fn instances_wait_for_their_volumes(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 2, 50);
    app.constraints = vec![Constraint::parse(&["rack", "UNIQUE"]).expect("it is valid")];
    bench.deploy(&app)?;
    let task = bench.any_task(&app)?;
    let host = bench.host_of(&task);
    let mut changed = app.clone();
    if bench.toss() {
        bench.cluster.hosts[host].is_active = false;
        bench.crash(&task.id)?;
    } else {
        let elsewhere = ["hostname", "UNLIKE", &task.agent.hostname];
        changed
            .constraints
            .push(Constraint::parse(&elsewhere).expect("it is valid"));
        changed.upgrade = strategy(0, 0);
        bench.put(&changed)?;
    }
    bench.wait(10 * SECOND)?;
    bench.maybe_fail_over()?;
    bench.stays(MINUTE, "an instance waits for its own volume", |b| {
        b.alive(&app) == 1
    })?;
    require(
        bench.why(&app).contains(&task.agent.hostname),
        "the wait names the host",
    )?;
    bench.cluster.activate_all();
    app.instances = 3;
    bench.put(&app)?;
    bench.wait(20 * SECOND)?;
    require(
        bench.services.volumes().len() == 2,
        "constraints count the volumes",
    )?;
    require(
        bench.serving(&app) == 2,
        "the instance starts on its volume",
    )
}

fn resizes_reserve_first(bench: &mut Bench) -> Checked {
    bench.cluster.activate_only(0);
    let old = bench.database("/db", 1, 100);
    bench.deploy(&old)?;
    let keys = used(bench, &old);
    let mut filler = bench.app("/filler", 1);
    (filler.cpus, filler.mem, filler.disk) = (
        Scalar::from_units(31),
        Scalar::from_units(8_000),
        Scalar::from_units(890),
    );
    bench.deploy(&filler)?;
    let mut new = old.clone();
    let mut expected = [1, 128, 100];
    match bench.number(0, 3) {
        0 => (new.cpus, expected[0]) = (Scalar::from_units(3), 3),
        1 => (new.mem, expected[1]) = (Scalar::from_units(512), 512),
        2 => (new.disk, expected[2]) = (Scalar::from_units(50), 150),
        _ => (new, expected[2]) = (resized(&old, 300), 300),
    }
    let id = bench.any_task(&old)?.id.clone();
    bench.put(&new)?;
    bench.maybe_fail_over()?;
    bench.stays(
        20 * SECOND,
        "the old task runs until there is capacity",
        |b| b.keeps(&id),
    )?;
    require(
        bench.why(&new).contains("waits for another"),
        "what is missing is named",
    )?;
    if bench.toss() {
        // Free the space that the filler app uses, so that the larger reservation succeeds. The
        // old, smaller version may then be deployed again, which no longer needs that space.
        bench.scale(&mut filler, 0)?;
        bench.finish(&new)?;
        if expected[2] != 300 {
            bench.deploy(&old)?;
            expected = [1, 128, 100];
        }
    } else {
        bench.roll_back(&new)?;
        expected = [1, 128, 100];
    }
    bench.within(
        MINUTE,
        "exactly the instance's resources are reserved",
        |b| ["cpus", "mem", "disk"].map(|name| b.cluster.reserved(name)) == expected,
    )?;
    require(used(bench, &old) == keys, "the instance keeps its volume")
}

fn volumes_never_shrink(bench: &mut Bench) -> Checked {
    let small = bench.database("/db", 1, 100);
    bench.deploy(&small)?;
    // First request a size that fits on no agent. That size is never applied, so the smaller size
    // below must not be rejected as shrinking the volume.
    bench.put(&resized(&small, 5_000))?;
    let mut large = bench.rebuilt(&resized(&small, 200), Program::STUCK);
    (large.rollout.deadline, large.rollout.auto_revert) = (Some(15 * SECOND), true);
    bench.put(&large)?;
    bench.within(10 * SECOND, "the volume grows", |b| b.launched(&large) == 1)?;
    bench.maybe_fail_over()?;
    let smaller = forced(put(&[&resized(&large, 150)]));
    bench.refuse(smaller, "a volume cannot shrink")?;
    bench.within(MINUTE, "the rolling update is rolled back", |b| {
        b.is_defined(&small)
    })?;
    bench.finish(&small)?;
    require(
        bench.cluster.reserved("disk") == 200,
        "a rollback does not touch a volume",
    )
}

fn wipes_delete_what_they_name(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 3, 50);
    app.constraints = vec![Constraint::parse(&["hostname", "UNIQUE"]).expect("it is valid")];
    bench.deploy(&app)?;
    let tasks = bench.instances(&app);
    bench.scale(&mut app, 1)?;
    bench.finish(&app)?;
    let task = bench.pick(&tasks);
    let key = task.reservation.clone().ok_or("the task has a volume")?;
    let host = Some(task.agent.hostname.clone());
    let on_host = Request::Kill {
        tasks: Selection::App {
            id: app.id.clone(),
            host,
        },
        wipe: true,
    };
    let wipe = Request::Wipe(Arc::clone(&key));
    if bench.keeps(&task.id) {
        bench.refuse(wipe, "a volume with a task cannot be wiped")?;
        bench.refuse(
            Request::SetAside(Arc::clone(&key)),
            "nor can it be set aside",
        )?;
        bench.order(on_host)?;
    } else {
        // The request to wipe the volume survives a failover.
        let host = bench.host_of(&task);
        bench.cluster.hosts[host].is_active = false;
        let request = bench.pick(&[wipe, on_host]);
        bench.order(request)?;
        require(
            bench.services.pending_deletions().len() == 1,
            "the deletion is listed",
        )?;
        bench.wait_up_to(2 * DAY)?;
    }
    bench.maybe_fail_over()?;
    bench.cluster.activate_all();
    require_deleted(bench, &[&key], DeletionCause::Wiped)?;
    bench.within(10 * SECOND, "the app runs on another volume", |b| {
        b.serving(&app) == 1
    })?;
    bench.at_once("the reservation is freed", |b| {
        b.cluster.reserved("cpus") == 2
    })
}

fn spares_take_the_place_of_a_volume(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 2, 50);
    bench.deploy(&app)?;
    bench.scale(&mut app, 1)?;
    bench.finish(&app)?;
    let old = used(bench, &app).remove(0);
    let host = bench.number(0, 3) as usize;
    let made_at = bench.now;
    let spare = make_spare(bench, &app, host)?;
    bench.maybe_fail_over()?;
    bench.refuse(
        unforced(attach(&spare, &[])),
        "the volume to replace must be named",
    )?;
    if bench.toss() {
        let is_gone = |b: &Bench| listed(b, &spare).is_none();
        bench.at(
            made_at + DAY,
            "an unused spare is deleted after a day",
            is_gone,
        )?;
        return require_deleted(bench, &[&spare], DeletionCause::Expired);
    }
    let is_idle = |view: &VolumeView| view.state == VolumeState::Attached && view.key != old;
    let idle = bench
        .services
        .volumes()
        .into_iter()
        .find(is_idle)
        .ok_or("a volume is idle")?
        .key;
    let replaced = bench.pick(&[&old, &idle]);
    bench.change(attach(&spare, &[replaced]))?;
    bench.wait(8 * SECOND)?;
    let id = bench.any_task(&app)?.id.clone();
    bench.crash(&id)?;
    bench.wait(5 * SECOND)?;
    let expected = if *replaced == old { &spare } else { &old };
    require(
        used(bench, &app) == [Arc::clone(expected)],
        "a spare takes the replaced one's place",
    )?;
    bench.maybe_fail_over()?;
    let time = bench.config.keep_volumes + 2 * DAY;
    bench.stays(time, "a replaced volume waits for a decision", |b| {
        listed(b, replaced).is_some() && b.services.data_warnings().len() == 1
    })?;
    bench.order(Request::Wipe(Arc::clone(replaced)))?;
    require_deleted(bench, &[replaced], DeletionCause::Wiped)
}

fn lost_requests_for_volumes_are_repeated(bench: &mut Bench) -> Checked {
    let app = bench.database("/db", 1, 50);
    bench.cluster.loses_accepts = true;
    bench.put(&app)?;
    bench.cluster.loses_accepts = false;
    bench.maybe_fail_over()?;
    let rule = "a reservation that never appears is given up";
    bench.after(bench.config.reservation_timeout, rule, |b| {
        b.alive(&app) == 1
    })?;
    bench.finish(&app)?;
    require(
        bench.services.volumes().len() == 1,
        "the app has one volume",
    )
}

fn each_resize_reserves_its_own_addition(bench: &mut Bench) -> Checked {
    bench.cluster.activate_only(0);
    let mut app = bench.database("/db", 2, 50);
    bench.deploy(&app)?;
    let mut larger = bench.rebuilt(&app, Program::STUCK);
    larger.mem = Scalar::from_units(256);
    bench.put(&larger)?;
    bench.within(10 * SECOND, "the first instance is resized", |b| {
        b.launched(&larger) == 1
    })?;
    let id = bench.any_task(&app)?.id.clone();
    (app.mem, app.upgrade) = (Scalar::from_units(100_000), strategy(0, 0));
    bench.put(&app)?;
    bench.stays(
        10 * SECOND,
        "no task is killed for a size that does not fit",
        |b| b.keeps(&id),
    )
}

fn reservations_are_awaited_while_offers_are_missing(bench: &mut Bench) -> Checked {
    let mut app = bench.database("/db", 1, 50);
    *bench.program(&app) = Program::STUCK;
    bench.put(&app)?;
    let keys = used(bench, &app);
    let id = bench.any_task(&app)?.id.clone();
    *bench.program(&app) = Program::GOOD;
    let is_cut_off = bench.toss();
    app.backoff.first = MINUTE;
    bench.put(&app)?;
    bench
        .cluster
        .hosts
        .iter_mut()
        .for_each(|host| host.is_active = !is_cut_off);
    bench.crash(&id)?;
    if is_cut_off {
        bench.disconnect()?;
        bench.wait(MINUTE)?;
        bench.cluster.activate_all();
    }
    bench.fail_over()?;
    bench.finish(&app)?;
    require(
        used(bench, &app) == keys,
        "a reservation that exists is used",
    )
}

fn a_wipe_spares_a_replaced_volume(bench: &mut Bench) -> Checked {
    let app = bench.database("/db", 1, 50);
    bench.deploy(&app)?;
    let old = used(bench, &app).remove(0);
    let id = bench.any_task(&app)?.id.clone();
    let spare = make_spare(bench, &app, 1)?;
    bench.change(attach(&spare, &[&old]))?;
    bench.order(Request::Kill {
        tasks: Selection::Tasks(vec![id]),
        wipe: true,
    })?;
    bench.within(10 * SECOND, "the app runs on the spare", |b| {
        b.serving(&app) == 1
    })
}

/// An app with or without a volume gains one, in a rolling update that succeeds or is rolled back.
fn an_app_gains_a_volume(bench: &mut Bench) -> Checked {
    let instances = bench.number(1, 3);
    let database = bench.database("/db", instances, 50);
    let mut old = database.clone();
    let mut new = database;
    if bench.toss() {
        old = bench.app("/db", instances);
    } else if let Some(container) = &mut new.container {
        let mut further = container.volumes[0].clone();
        further.container_path = "further".into();
        container.volumes.push(further);
    }
    bench.deploy(&old)?;
    let keys = used(bench, &old);
    let count = new.persistent_volumes().len();
    if bench.toss() {
        bench.put(&new)?;
        bench.maybe_fail_over()?;
        bench.finish(&new)?;
    } else {
        let mut stuck = bench.rebuilt(&new, Program::STUCK);
        stuck.rollout.canaries = u32::from(bench.toss());
        bench.put(&stuck)?;
        bench.within(MINUTE, "a new task starts", |b| b.launched(&stuck) > 0)?;
        bench.maybe_fail_over()?;
        bench.roll_back(&stuck)?;
        // The previous program runs again, but with all volumes.
        new = old;
    }
    bench.within(2 * MINUTE, "each instance has all volumes", |b| {
        let tasks = b.instances(&new);
        let counts = tasks
            .iter()
            .map(|task| task.definition.app.persistent_volumes().len());
        b.services.deployments().is_empty() && counts.eq(vec![count; instances as usize])
    })?;
    let now = used(bench, &new);
    require(
        keys.iter().all(|key| now.contains(key)),
        "the instances keep their data",
    )?;
    require(bench.take_deletions().is_empty(), "no volume is deleted")
}
