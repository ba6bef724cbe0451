//! Experiments on where named volumes are created, and on the loss of their hosts.

use super::super::super::bench::{Bench, Checked, DAY, MINUTE, Program, SECOND, put, require};
use super::super::Experiment;
use super::super::volumes::{attach, make_spare};
use super::{
    deploy, group, host_of, key_of, mounting, named, refuse, runs_on, shop, sized, writer,
};
use std::sync::Arc;
use tepui_apps::{Access, App, Change, Request};
use tepui_core::model::TaskState;
use tepui_core::resources::{Resources, Scalar};
use tepui_workload::{Constraint, Network};

pub(in super::super) const ALL: &[Experiment] = &[
    a_set_needs_capacity_for_all_instances,
    capacity_is_set_aside_for_waiting_apps,
    a_new_volume_only_uses_free_capacity,
    no_change_needs_two_hosts,
    volumes_grow_when_there_is_space,
    only_lost_creations_are_repeated,
    apps_wait_for_their_data,
];

fn require_value(app: &mut App, field: &str, value: &str) {
    app.constraints = vec![Constraint::parse(&[field, "IS", value]).expect("it is valid")];
}

/// The resources for two volumes and nine instances, but with only `count` of a scarce one.
fn capacity(scarce: u32, count: u32) -> Resources {
    let mut counts = [9; 5];
    counts[scarce as usize] = count;
    let [cpus, mem, disk, gpus, ports] = counts;
    let text = format!(
        "cpus:{cpus};mem:{};disk:{};gpus:{gpus};ports:[31001-{}]",
        128 * mem,
        210 + 50 * disk,
        31_000 + ports
    );
    text.parse().expect("they are resources")
}

fn a_set_needs_capacity_for_all_instances(bench: &mut Bench) -> Checked {
    let mut apps = [
        writer(bench, "/shop/db", "a"),
        mounting(bench, "/shop/web", &["a", "b"], Access::Read),
        writer(bench, "/shop/log", "b"),
    ];
    apps[1].instances = bench.number(2, 4);
    for app in &mut apps {
        app.disk = Scalar::from_units(50);
        app.gpus = 1;
    }
    require_value(&mut apps[bench.number(0, 2) as usize], "rack", "b");
    let [db, mut web, log] = apps;
    let scarce = bench.number(0, 4);
    let count = web.instances + 2;
    for host in &mut bench.cluster.hosts {
        host.total = capacity(scarce, if host.rack == "a" { 9 } else { count - 1 });
    }
    bench.change(shop(&["a", "b"], &[&db, &web, &log]))?;
    bench.maybe_fail_over()?;
    bench.stays(12 * SECOND, "a set waits for a host for all apps", |b| {
        b.cluster.reserved("disk") == 0
    })?;
    let is_explained = bench.why(&db).contains("capacity for all their instances");
    require(is_explained, "an app says what its set waits for")?;
    if bench.toss() {
        let host = bench.cluster.add_host("b");
        bench.cluster.hosts[host].total = capacity(scarce, count);
    } else {
        web.instances -= 1;
        bench.put(&web)?;
    }
    bench.at_once("a set is placed when it fits", |b| {
        host_of(b, "/shop/a").is_some() && host_of(b, "/shop/a") == host_of(b, "/shop/b")
    })?;
    bench.maybe_fail_over()?;
    [db, web, log].iter().try_for_each(|app| bench.finish(app))
}

/// Each of two hosts has capacity for one of three sets.
fn capacity_is_set_aside_for_waiting_apps(bench: &mut Bench) -> Checked {
    bench.cluster.hosts.truncate(2);
    let mut slow = bench.app("/shop/slow", 1);
    slow.cpus = Scalar::from_milli(100).expect("it is valid");
    // A random port could be the fixed one below.
    slow.ports.clear();
    *bench.program(&slow) = Program::starts_after(30 * SECOND);
    let has_fixed_port = bench.rng.chance(1, 3);
    let [mut x, mut y, z] = ["x", "y", "z"].map(|name| {
        let id = format!("/shop/{name}");
        let mut app = mounting(bench, &id, &[name], Access::Concurrent);
        app.cpus = Scalar::from_units(10);
        if has_fixed_port {
            app.network = Network::Bridge;
            app.ports[0].host_port = Some(31_050);
        } else {
            app.instances = 2;
        }
        app
    });
    x.dependencies = vec![slow.id.clone()];
    y.dependencies = vec![slow.id.clone()];
    bench.change(shop(&["x", "y"], &[&slow, &x, &y]))?;
    bench.maybe_fail_over()?;
    bench.change(shop(&["x", "y", "z"], &[&slow, &x, &y, &z]))?;
    bench.stays(50 * SECOND, "a set takes no capacity of another", |b| {
        host_of(b, "/shop/z").is_none()
    })?;
    for (app, name) in [(&x, "/shop/x"), (&y, "/shop/y")] {
        let key = key_of(bench, name)?;
        require(runs_on(bench, app, &key), "the capacity goes to its apps")?;
    }
    let mut small = writer(bench, "/small/db", "data");
    small.cpus = Scalar::from_units(11);
    let volumes = vec![sized("data", None)];
    bench.change(group("/small", Some(volumes), Some(&[&small])))?;
    bench.within(3 * SECOND, "running tasks count only once", |b| {
        b.serving(&small) == 1
    })?;
    bench.change(Change::DeleteApp(small.id.clone()))?;
    bench.maybe_fail_over()?;
    bench.change(Change::DeleteApp(x.id.clone()))?;
    let key_is_used = |b: &Bench| key_of(b, "/shop/z").is_ok_and(|key| runs_on(b, &z, &key));
    bench.within(10 * SECOND, "a set gets freed capacity", key_is_used)?;
    // No second copy of the app fits beside it.
    if has_fixed_port {
        deploy(bench, Change::Restart(z.id.clone()))?;
    }
    Ok(())
}

fn a_new_volume_only_uses_free_capacity(bench: &mut Bench) -> Checked {
    bench.cluster.activate_only(0);
    let removed = bench.database("/removed", 1, 750);
    bench.deploy(&removed)?;
    deploy(bench, Change::DeleteApp(removed.id.clone()))?;
    let mut db = bench.app("/shop/db", 1);
    db.cpus = Scalar::from_units(32);
    bench.deploy(&db)?;
    // The app fills its host, so it must be replaced in place.
    for volumes in [&["a"][..], &["a", "b"]] {
        let mut next = mounting(bench, "/shop/db", volumes, Access::Exclusive);
        next.cpus = db.cpus;
        deploy(bench, shop(volumes, &[&next]))?;
        bench.finish(&next)?;
        db = next;
        if volumes.len() == 1 && bench.toss() {
            bench.cluster.hosts[1].is_active = true;
        }
    }
    bench.cluster.activate_only(0);
    bench.change(shop(&["a", "b", "c"], &[&db]))?;
    bench.stays(MINUTE, "a new volume reclaims no kept one", |b| {
        host_of(b, "/shop/c").is_none()
    })
}

fn no_change_needs_two_hosts(bench: &mut Bench) -> Checked {
    let mut x = writer(bench, "/shop/x", "a");
    let mut y = writer(bench, "/shop/y", "b");
    require_value(&mut x, "rack", "a");
    require_value(&mut y, "rack", "b");
    let id = bench.pick(&["/shop/web", "/shop/new"]);
    let both = mounting(bench, id, &["a", "b"], Access::Read);
    let rule = "the constraints of a new set must agree";
    refuse(bench, shop(&["a", "b"], &[&x, &y, &both]), rule)?;
    let mut web = mounting(bench, "/shop/web", &["a"], Access::Read);
    deploy(bench, shop(&["a", "b"], &[&x, &y, &web]))?;
    require_value(&mut web, "rack", "b");
    refuse(bench, put(&[&web]), "constraints must allow the set's host")?;
    x.constraints.clear();
    y.constraints.clear();
    deploy(bench, put(&[&x, &y]))?;
    refuse(bench, put(&[&both]), "an app's volumes must be on one host")
}

fn volumes_grow_when_there_is_space(bench: &mut Bench) -> Checked {
    bench.cluster.activate_only(0);
    let db = writer(bench, "/shop/db", "data");
    let mut filler = bench.app("/filler", 1);
    filler.disk = Scalar::from_units(800);
    bench.deploy(&filler)?;
    deploy(bench, shop(&["data"], &[&db]))?;
    let key = key_of(bench, "/shop/data")?;
    let resize = |size_mib| group("/shop", Some(vec![sized("data", size_mib)]), None);
    // A named volume reserves 1 MiB beside its size.
    let has = |b: &Bench, size_mib: i64| b.cluster.reserved("disk") == size_mib + 1;
    bench.change(resize(Some(150)))?;
    bench.at_once("a volume grows at once", |b| has(b, 150))?;
    bench.wait(2 * SECOND)?;
    deploy(bench, resize(Some(5_000)))?;
    refuse(bench, resize(Some(149)), "a volume cannot shrink")?;
    deploy(bench, resize(Some(300)))?;
    bench.stays(20 * SECOND, "a volume that cannot grow warns", |b| {
        has(b, 150) && b.services.data_warnings().len() == 1
    })?;
    bench.scale(&mut filler, 0)?;
    bench.within(10 * SECOND, "a volume grows into freed space", |b| {
        has(b, 300) && b.services.data_warnings().is_empty()
    })?;
    deploy(bench, resize(None))?;
    bench.stays(10 * SECOND, "a volume keeps its space", |b| has(b, 300))?;
    let is_undisturbed = runs_on(bench, &db, &key) && bench.launched(&db) == 1;
    require(is_undisturbed, "a resize restarts no task")
}

/// The master shows a new volume, and later its agent turns out not to have it.
fn only_lost_creations_are_repeated(bench: &mut Bench) -> Checked {
    bench.cluster.activate_only(0);
    let empty = bench.cluster.hosts[0].total.clone();
    let db = writer(bench, "/shop/db", "data");
    bench.cluster.loses_accepts = bench.toss();
    bench.change(shop(&["data"], &[]))?;
    bench.cluster.loses_accepts = false;
    bench.maybe_fail_over()?;
    bench.within(MINUTE, "a lost request is repeated", |b| {
        key_of(b, "/shop/data").is_ok_and(|key| b.cluster.has_volume(&key))
    })?;
    let key = key_of(bench, "/shop/data")?;
    let case = bench.number(0, 2);
    match case {
        0 => bench.wait_up_to(9 * MINUTE)?,
        1 => bench.wait(13 * MINUTE)?,
        _ => {
            bench.deploy(&db)?;
            bench.wait(20 * SECOND)?;
            deploy(bench, Change::DeleteApp(db.id.clone()))?;
        }
    }
    bench.maybe_fail_over()?;
    bench.cluster.hosts[0].total = empty;
    if case > 0 {
        let rule = "a volume that has existed is not replaced by an empty one";
        return bench.stays(MINUTE, rule, |b| b.cluster.reserved("disk") == 0);
    }
    bench.after(5 * SECOND, "a lost creation is repeated", |b| {
        b.cluster.has_volume(&key)
    })?;
    bench.deploy(&db)?;
    require(runs_on(bench, &db, &key), "the volume keeps its key")
}

fn apps_wait_for_their_data(bench: &mut Bench) -> Checked {
    let db = writer(bench, "/shop/db", "data");
    deploy(bench, shop(&["data"], &[&db]))?;
    let mut key = key_of(bench, "/shop/data")?;
    let host = host_of(bench, "/shop/data").ok_or("the volume has a host")?;
    let is_rescued = bench.toss();
    if is_rescued {
        let backup = bench.entries.clone();
        let volume = named(bench, "/shop/data").and_then(|view| view.definition);
        let volume = volume.ok_or("the volume is defined")?;
        let spare = make_spare(bench, &volume.app, (host + 1) % 4)?;
        deploy(bench, attach(&spare, &[&key]))?;
        key = spare;
        bench.within(MINUTE, "an app follows its data", |b| runs_on(b, &db, &key))?;
        bench.wait(10 * SECOND)?;
        bench.rescue(&backup)?;
    } else {
        let rule = "a volume in use cannot be set aside";
        bench.refuse(Request::SetAside(Arc::clone(&key)), rule)?;
        let state = bench.pick(&[TaskState::Unreachable, TaskState::GoneByOperator]);
        bench.lose_host(host, state)?;
    }
    let count = bench.launched(&db);
    bench.wait(MINUTE)?;
    bench.maybe_fail_over()?;
    bench.wait_up_to(3 * DAY)?;
    let rule = "an app starts on no empty or older volume";
    require(bench.launched(&db) == count, rule)?;
    let mut warnings = bench.services.data_warnings().into_iter();
    let is_reported = warnings.any(|one| one.app == db.id && one.is_critical);
    require(is_reported, "the wait for data is a critical warning")?;
    if is_rescued {
        bench.change(attach(&key, &[]))?;
    } else if bench.toss() {
        bench.order(Request::SetAside(key))?;
        return bench.within(10 * SECOND, "an app starts empty on an order", |b| {
            b.serving(&db) == 1
        });
    } else {
        bench.reboot_host(host)?;
    }
    bench.within(10 * SECOND, "an app returns to its data", |b| {
        runs_on(b, &db, &key)
    })
}
