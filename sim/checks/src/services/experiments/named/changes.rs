//! Experiments on what changes of definitions do to named volumes and their data.

use super::super::super::apps::path;
use super::super::super::bench::{Bench, Checked, DAY, MINUTE, Program, SECOND, put, require};
use super::super::Experiment;
use super::super::volumes::{attach, require_deleted, used};
use super::{deploy, group, is_defined, key_of, mounting, refuse, runs_on, shop, sized, writer};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    Access, App, BackupPolicy, Change, DataFate, DeletionCause, GroupVolume, Intent, PathId,
    Request, VolumeBackup, VolumeLimits,
};

pub(in super::super) const ALL: &[Experiment] = &[
    a_name_means_the_nearest_volume,
    previews_name_the_data,
    limits_bound_the_total,
    unused_volumes_return,
    rollbacks_keep_the_data,
    wipes_wait_for_jobs,
];

/// A forced change, with the order that the named volumes `names` may start empty.
fn starting_empty(change: Change, names: &[&str], dry_run: bool) -> Request {
    let volumes = names.iter().filter_map(|name| PathId::of_volume_name(name));
    let mut intent = Intent::of(change, true);
    intent.start_empty = volumes.collect();
    if dry_run {
        Request::plan(intent)
    } else {
        Request::apply(intent)
    }
}

fn a_name_means_the_nearest_volume(bench: &mut Bench) -> Checked {
    let data = |id| group(id, Some(vec![sized("data", None)]), None);
    for id in ["/", "/a", "/ab"] {
        deploy(bench, data(id))?;
    }
    let db = writer(bench, "/a/b/db", "data");
    bench.deploy(&db)?;
    deploy(bench, data("/a/b"))?;
    deploy(bench, Change::Restart(db.id.clone()))?;
    let key = key_of(bench, "/a/data")?;
    require(runs_on(bench, &db, &key), "a mount keeps its volume")?;
    refuse(bench, put(&[&db]), "a nearer, empty volume needs an order")?;
    let outsider = mounting(bench, "/ab/web", &["/a/data"], Access::Read);
    refuse(bench, put(&[&outsider]), "a volume is only for its group")?;
    let removal = group("/a", Some(Vec::new()), None);
    refuse(bench, removal, "a mounted volume cannot be removed")?;
    let names = ["/data", "/ab/data", "/a/data", "/a/b/data"];
    let defined = |b: &Bench| names.map(|name| is_defined(b, name));
    deploy(bench, group("/a", None, Some(&[])))?;
    deploy(bench, data("/a"))?;
    require(defined(bench) == [true; 4], "omitted lists change nothing")?;
    deploy(bench, Change::DeleteGroup(path("/a")))?;
    let rule = "a group is removed with exactly its volumes";
    require(defined(bench) == [true, true, false, false], rule)
}

/// Asserts which owners in `/shop` a change leaves behind and starts empty, and that it is refused
/// if it does both with a named volume.
fn preview(bench: &mut Bench, change: Change, left: &[(&str, DataFate)], empty: &str) -> Checked {
    let reply = bench.order(starting_empty(change.clone(), &[], true))?;
    let Some(changed) = reply.changed() else {
        return Err("a preview describes its change".into());
    };
    let name = |owner: &PathId| owner.shown().replace("/shop/", "");
    let data = &changed.data;
    let mut found = Vec::from_iter(
        data.left_behind
            .iter()
            .map(|one| (name(one.owner.id()), one.fate)),
    );
    found.sort_by(|one, other| one.0.cmp(&other.0));
    let found = Vec::from_iter(found.iter().map(|(name, fate)| (name.as_str(), *fate)));
    require(found == left, &format!("{left:?} is left, not {found:?}"))?;
    let found = Vec::from_iter(data.start_empty.iter().map(|one| name(&one.owner))).join(" ");
    require(
        found == empty,
        &format!("'{empty}' is empty, not '{found}'"),
    )?;
    let does_both = !left.is_empty() && !empty.is_empty();
    let are_both_own = matches!(left, [("own", _)]) && empty == "renamed";
    let needs_order = does_both && !are_both_own;
    let rule = "exactly the loss of data with a named volume needs an order";
    require(data.unconfirmed.is_empty() != needs_order, rule)?;
    let mut hints = changed.hints.iter();
    let has_remedy = hints.any(|hint| hint.text.contains("To keep using that data"));
    require(has_remedy == does_both, "a preview says how to keep data")?;
    if needs_order {
        bench.refuse(starting_empty(change, &["/shop/data"], false), rule)?;
    }
    Ok(())
}

fn previews_name_the_data(bench: &mut Bench) -> Checked {
    let all = ["blank", "data", "filled"];
    let db = writer(bench, "/shop/db", "data");
    let own = bench.database("/shop/own", 1, 50);
    bench.cluster.jobs = [
        ("/shop/blank", Access::Read),
        ("/shop/filled", Access::Concurrent),
    ]
    .into();
    deploy(bench, shop(&all, &[&db, &own]))?;
    bench.cluster.jobs.clear();
    deploy(bench, shop(&["data"], &[&db, &own]))?;
    preview(bench, shop(&all, &[&db, &own]), &[], "blank")?;
    deploy(bench, shop(&all, &[&db, &own]))?;

    let data = [("data", DataFate::StaysDefined)];
    let on = |bench: &mut Bench, id: &str, volume| writer(bench, &format!("/shop/{id}"), volume);
    let elsewhere = |mut app: App| {
        app.container.as_mut().expect("it has one").mounts[0].container_path = "/other".into();
        app
    };
    let web = mounting(bench, "/shop/web", &["data"], Access::Read);
    let plain = bench.app("/shop/db", 1);
    let resident = bench.database("/shop/db", 1, 50);
    preview(bench, Change::DeleteApp(db.id.clone()), &[], "")?;
    preview(bench, put(&[&plain]), &data, "")?;
    preview(bench, put(&[&resident]), &data, "db")?;
    preview(bench, put(&[&elsewhere(db.clone())]), &[], "")?;
    let switched = on(bench, "db", "filled");
    preview(bench, put(&[&switched]), &data, "")?;
    let switched = on(bench, "db", "blank");
    preview(bench, put(&[&switched]), &data, "blank")?;
    preview(bench, put(&[&elsewhere(switched.clone())]), &data, "blank")?;
    let pg = on(bench, "pg", "blank");
    let moved = elsewhere(pg.clone());
    let heir = on(bench, "heir", "data");
    preview(bench, put(&[&pg]), &[], "blank")?;
    preview(bench, shop(&all, &[&own, &moved]), &data, "blank")?;
    preview(bench, shop(&all, &[&own, &pg, &web]), &data, "blank")?;
    preview(bench, shop(&all, &[&own, &pg, &heir]), &[], "blank")?;
    let filled = [("filled", DataFate::KeptIndefinitely)];
    preview(bench, shop(&["blank", "data"], &[&db, &own]), &filled, "")?;
    let other = ["blank", "data", "new"];
    preview(bench, shop(&other, &[&db, &own]), &filled, "new")?;
    let converted = on(bench, "own", "blank");
    let left = [("own", DataFate::KeptIndefinitely)];
    preview(bench, put(&[&converted]), &left, "blank")?;
    let left = [("own", DataFate::KeptFor(bench.config.keep_volumes))];
    let renamed = bench.database("/shop/renamed", 1, 50);
    preview(bench, shop(&all, &[&db, &renamed]), &left, "renamed")?;
    preview(bench, shop(&all, &[&db, &pg]), &left, "blank")?;
    bench.order(starting_empty(put(&[&switched]), &["/shop/blank"], false))?;
    bench.finish(&switched)
}

/// Whether the limits allow the sizes of the volumes, by full name, to change like this.
fn is_allowed(limits: &VolumeLimits, sizes: [&BTreeMap<String, u64>; 2]) -> bool {
    ["/", "/a", "/a/b", "/ab"].into_iter().all(|id| {
        let listed = limits.groups.get(&path(id)).copied();
        let is_counted = |name: &str| match id {
            "/" => listed.is_some() || !name[1..].contains('/'),
            _ => name.starts_with(&format!("{id}/")),
        };
        let [before, after] = sizes.map(|sizes| {
            let counted = sizes.iter().filter(|(name, _)| is_counted(name));
            counted.map(|(_, size)| size).sum::<u64>()
        });
        let most = match id {
            "/a/b" => listed,
            _ => listed.or(limits.each_mib),
        };
        after <= before || most.is_none_or(|most| after <= most)
    })
}

fn limits_bound_the_total(bench: &mut Bench) -> Checked {
    let groups = ["/", "/a", "/a/b", "/ab"];
    // Includes the unused volumes.
    let mut sizes = BTreeMap::new();
    for round in 0..12 {
        if round % 6 == 0 {
            let mut limits = VolumeLimits {
                each_mib: Some(10 * u64::from(bench.number(2, 5))),
                groups: BTreeMap::new(),
            };
            for id in groups {
                if bench.rng.chance(1, 3) {
                    let most = 10 * u64::from(bench.number(2, 9));
                    limits.groups.insert(path(id), most);
                }
            }
            bench.configure(|config| config.volume_limits = limits)?;
        }
        let id = bench.pick(&groups);
        let without_size = group(id, Some(vec![sized("z", None)]), None);
        let rule = "a limited volume needs a size";
        bench.refuse(starting_empty(without_size, &[], true), rule)?;
        let short = bench.pick(&["x", "y"]);
        let name = format!("{}/{short}", id.trim_end_matches('/'));
        let mut after = sizes.clone();
        let size = after.entry(name.clone()).or_insert(10);
        *size += 10 * u64::from(bench.number(0, 2));
        let change = group(id, Some(vec![sized(short, Some(*size))]), None);
        let request = starting_empty(change, &[&name], false);
        if is_allowed(&bench.config.volume_limits, [&sizes, &after]) {
            bench.order(request)?;
            bench.wait(2 * SECOND)?;
            sizes = after;
        } else {
            bench.refuse(request, "a limit counts subgroups and unused volumes")?;
        }
    }
    // Such large changes are slow, so few seeds try them.
    if bench.rng.chance(1, 16) {
        bench.configure(|config| config.volume_limits = VolumeLimits::default())?;
        let adding = |count: usize| {
            let volumes = (0..count).map(|index| sized(&format!("v{index}"), None));
            starting_empty(group("/many", Some(volumes.collect()), None), &[], true)
        };
        bench.order(adding(4_096 - sizes.len()))?;
        bench.refuse(adding(4_097 - sizes.len()), "a cluster has 4,096 volumes")?;
    }
    Ok(())
}

fn unused_volumes_return(bench: &mut Bench) -> Checked {
    if bench.toss() {
        bench.configure(|config| config.keep_volumes = Duration::ZERO)?;
    }
    bench.cluster.activate_only(0);
    let db = writer(bench, "/shop/db", "data");
    let first = deploy(bench, shop(&["data"], &[&db]))?.deployment.version;
    let key = key_of(bench, "/shop/data")?;
    let removal = bench.pick(&[shop(&[], &[]), Change::DeleteGroup(path("/shop"))]);
    let wipe = matches!(removal, Change::DeleteGroup(_));
    bench.order(Request::apply(Intent {
        wipe,
        ..Intent::of(removal, true)
    }))?;
    bench.maybe_fail_over()?;
    bench.within(2 * MINUTE, "the removal ends", |b| {
        b.services.deployments().is_empty()
    })?;
    let hungry = bench.database("/hungry", 1, 950);
    bench.put(&hungry)?;
    bench.wait(MINUTE)?;
    deploy(bench, Change::DeleteApp(hungry.id.clone()))?;
    bench.wait(40 * DAY)?;
    bench.maybe_fail_over()?;
    require(bench.cluster.has_volume(&key), "an unused volume stays")?;
    match bench.number(0, 3) {
        0 => drop(deploy(bench, Change::RevertGroup(PathId::root(), first))?),
        1 => drop(deploy(bench, attach(&key, &[]))?),
        2 => {
            bench.order(Request::SetAside(Arc::clone(&key)))?;
            deploy(bench, shop(&["data"], &[&db]))?;
            let rule = "a volume that was set aside does not return";
            return require(!runs_on(bench, &db, &key), rule);
        }
        _ => drop(deploy(bench, shop(&["data"], &[]))?),
    }
    bench.deploy(&db)?;
    require(runs_on(bench, &db, &key), "an unused volume returns")
}

/// An app changes from its own volume to a named one, in a deployment that is rolled back.
fn rollbacks_keep_the_data(bench: &mut Bench) -> Checked {
    let own = bench.database("/shop/db", 1, 50);
    let data = |size_mib, keep| GroupVolume {
        backup: Some(VolumeBackup {
            policy: BackupPolicy {
                keep,
                ..BackupPolicy::every(DAY)
            },
            app: None,
        }),
        ..sized("data", Some(size_mib))
    };
    deploy(
        bench,
        group("/shop", Some(vec![data(50, 2)]), Some(&[&own])),
    )?;
    let keys = used(bench, &own);
    let mut db = writer(bench, "/shop/db", "new");
    db.rollout.canaries = 1;
    let volumes = vec![data(80, 5), sized("new", None)];
    let change = group("/shop", Some(volumes), Some(&[&db]));
    bench.order(starting_empty(change, &["/shop/new"], false))?;
    bench.within(MINUTE, "the canary starts", |b| b.serving(&db) == 1)?;
    let key = key_of(bench, "/shop/new")?;
    let is_needed = bench.toss();
    if is_needed {
        let web = mounting(bench, "/shop/web", &["new"], Access::Read);
        bench.deploy(&web)?;
    }
    bench.wait_up_to(3 * DAY)?;
    bench.maybe_fail_over()?;
    bench.roll_back(&db)?;
    bench.finish(&own)?;
    require(used(bench, &own) == keys, "an app gets its own volume back")?;
    let rule = "a rollback removes a new volume unless a later app mounts it";
    require(is_defined(bench, "/shop/new") == is_needed, rule)?;
    let shop = bench.services.group(&path("/shop"));
    let is_restored = shop.is_some_and(|shop| shop.volumes[0] == data(50, 5));
    require(
        is_restored,
        "a rollback restores a volume's settings, but keeps its backups",
    )?;
    let rule = "a rollback deletes and shrinks no volume";
    // The app's own volume, `data` at its larger size, and at least 1 MiB for `new`.
    let is_reserved = bench.cluster.reserved("disk") > 50 + 80;
    require(key_of(bench, "/shop/new")? == key && is_reserved, rule)
}

fn wipes_wait_for_jobs(bench: &mut Bench) -> Checked {
    let mut db = writer(bench, "/shop/db", "data");
    *bench.program(&db) = Program::stops_after(10 * SECOND);
    deploy(bench, shop(&["data"], &[&db]))?;
    let key = key_of(bench, "/shop/data")?;
    let wipe = || Request::Wipe(Arc::clone(&key));
    if bench.toss() {
        bench.scale(&mut db, 0)?;
        bench.finish(&db)?;
        bench.refuse(wipe(), "a volume that a definition mounts cannot be wiped")?;
    } else {
        bench.change(Change::DeleteApp(db.id.clone()))?;
        bench.refuse(wipe(), "a volume that a task mounts cannot be wiped")?;
    }
    let access = bench.pick(&[Access::Read, Access::Concurrent]);
    bench.cluster.jobs.insert("/shop/data", access);
    deploy(bench, shop(&["data"], &[]))?;
    bench.refuse(wipe(), "a volume that a job mounts cannot be wiped")?;
    bench.refuse(Request::SetAside(Arc::clone(&key)), "nor set aside")?;
    bench.cluster.jobs.clear();
    bench.wait(SECOND)?;
    // A job starts between the master's last report and the wipe.
    bench.cluster.jobs.insert("/shop/data", access);
    bench.order(wipe())?;
    bench.maybe_fail_over()?;
    bench.stays(MINUTE, "wiped data stays while a job mounts it", |b| {
        b.cluster.has_volume(&key)
    })?;
    bench.cluster.jobs.clear();
    require_deleted(bench, &[&key], DeletionCause::Wiped)?;
    bench.within(5 * SECOND, "a wiped volume is replaced", |b| {
        key_of(b, "/shop/data").is_ok_and(|new| new != key)
    })
}
