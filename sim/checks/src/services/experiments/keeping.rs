//! Experiments on volumes that are retained after they have been detached from their app.

use super::super::bench::{Bench, Checked, DAY, HOUR, MINUTE, SECOND, put, require};
use super::Experiment;
use super::volumes::{Key, attach, listed, make_spare, require_deleted, used};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{App, Change, DeletionCause, Intent, Reclaim, Request};
use tepui_core::access::{Rights, Verb};
use tepui_core::resources::Scalar;

pub(super) const ALL: &[Experiment] = &[
    kept_volumes_expire,
    without_a_keep_time_volumes_end_with_their_app,
    kept_volumes_can_be_taken_back,
    a_wipe_of_a_removal_spares_older_volumes,
    only_the_oldest_kept_volumes_give_way,
    some_volumes_never_give_way,
    reclaiming_needs_the_authors_permission,
    an_author_who_only_deploys_reclaims_nothing,
];

/// Deploys an app with one instance, and removes it. Returns the key of its volume, and the version
/// of the deployment that removed the app.
fn leave_volume(bench: &mut Bench, app: &App) -> Checked<Key> {
    bench.deploy(app)?;
    let key = used(bench, app).remove(0);
    bench.change(Change::DeleteApp(app.id.clone()))?;
    bench.wait(5 * SECOND)?;
    Ok(key)
}

fn kept_volumes_expire(bench: &mut Bench) -> Checked {
    let app = bench.database("/db", 1, 50);
    let time = bench.config.keep_volumes;
    let key = leave_volume(bench, &app)?;
    let mut due = bench.now - 5 * SECOND + time;
    let reserved = ["cpus", "mem", "disk"].map(|name| bench.cluster.reserved(name));
    require(
        reserved == [0, 0, 50],
        "a kept volume holds only its disk space",
    )?;
    if bench.rng.chance(1, 3) {
        bench.order(Request::SetAside(Arc::clone(&key)))?;
        bench.maybe_fail_over()?;
        let rule = "a volume that is set aside does not expire";
        return bench.stays(40 * DAY, rule, |b| listed(b, &key).is_some());
    }
    let wait = bench.pick(&[MINUTE, time - HOUR / 2]);
    bench.wait(wait)?;
    if bench.maybe_fail_over()? {
        due = due.max(bench.now + HOUR);
    }
    bench.at(due, "a volume expires after its keep time", |b| {
        listed(b, &key).is_none()
    })?;
    require_deleted(bench, &[&key], DeletionCause::Expired)
}

fn without_a_keep_time_volumes_end_with_their_app(bench: &mut Bench) -> Checked {
    bench.configure(|config| config.keep_volumes = Duration::ZERO)?;
    let app = bench.database("/db", 1, 50);
    bench.deploy(&app)?;
    let key = used(bench, &app).remove(0);
    let removal = bench
        .change(Change::DeleteApp(app.id.clone()))?
        .deployment
        .id
        .clone();
    bench.maybe_fail_over()?;
    match bench.number(0, 2) {
        0 => bench.wait(5 * SECOND)?,
        1 => {
            bench.deploy(&app)?;
            require(
                used(bench, &app) != [Arc::clone(&key)],
                "a new app starts empty",
            )?;
        }
        _ => {
            bench.change(Change::Rollback(removal))?;
            bench.finish(&app)?;
            return require(
                used(bench, &app) == [key],
                "a rollback in time keeps the volume",
            );
        }
    }
    require_deleted(bench, &[&key], DeletionCause::AppRemoved)
}

fn kept_volumes_can_be_taken_back(bench: &mut Bench) -> Checked {
    let app = bench.database("/db", 1, 50);
    let key = leave_volume(bench, &app)?;
    bench.maybe_fail_over()?;
    if bench.toss() {
        bench.change(attach(&key, &[]))?;
    } else {
        bench.deploy(&app)?;
        let other = used(bench, &app).remove(0);
        require(other != key, "a new app with the same id starts empty")?;
        for (taken, replaced) in [(&key, &other), (&other, &key), (&key, &other)] {
            bench.change(attach(taken, &[replaced]))?;
            bench.wait_up_to(5 * SECOND)?;
            bench.maybe_fail_over()?;
        }
        bench.order(Request::Wipe(Arc::clone(&other)))?;
        require_deleted(bench, &[&other], DeletionCause::Wiped)?;
    }
    bench.within(10 * SECOND, "the app runs on its volume", |b| {
        used(b, &app) == [Arc::clone(&key)]
    })?;
    bench.stays(3 * DAY, "a recovered volume stays", |b| {
        b.serving(&app) == 1
    })
}

fn a_wipe_of_a_removal_spares_older_volumes(bench: &mut Bench) -> Checked {
    let app = bench.database("/db", 1, 50);
    leave_volume(bench, &app)?;
    bench.deploy(&app)?;
    let key = used(bench, &app).remove(0);
    bench.maybe_fail_over()?;
    let mut removal = Intent::of(Change::DeleteApp(app.id.clone()), true);
    removal.wipe = true;
    bench.order(Request::apply(removal))?;
    bench.wait(5 * SECOND)?;
    require_deleted(bench, &[&key], DeletionCause::Wiped)
}

/// An app that needs this much disk space, for a volume or for its sandbox.
fn greedy(bench: &mut Bench, size: u32) -> App {
    match bench.toss() {
        true => bench.database("/shop/new", 1, u64::from(size)),
        false => App {
            disk: Scalar::from_units(size),
            ..bench.app("/shop/new", 1)
        },
    }
}

fn only_the_oldest_kept_volumes_give_way(bench: &mut Bench) -> Checked {
    bench.cluster.activate_only(0);
    let mut ids = ["/a", "/b", "/c", "/d"];
    bench.rng.shuffle(&mut ids);
    let mut keys = Vec::new();
    for (id, size) in ids.into_iter().zip([10, 300, 300, 300]) {
        let app = bench.database(id, 1, size);
        keys.push(leave_volume(bench, &app)?);
    }
    bench.maybe_fail_over()?;
    // The small volume is the oldest, but reclaiming it would not help.
    let (size, count) = bench.pick(&[(200, 1), (600, 2), (2_000, 0)]);
    let mut app = greedy(bench, size);
    if count == 0 {
        (app.disk, app.cpus) = bench.pick(&[(app.disk, app.cpus), (Scalar::ZERO, Scalar::MAX)]);
        bench.put(&app)?;
        return bench.wait(2 * MINUTE);
    }
    bench.put(&app)?;
    let times = [bench.now + 30 * SECOND, bench.now + 31 * SECOND];
    bench.between(times, "an app gets the space after 30 s", |b| {
        b.alive(&app) == 1
    })?;
    require_deleted(
        bench,
        &Vec::from_iter(&keys[1..=count]),
        DeletionCause::Reclaimed,
    )
}

fn some_volumes_never_give_way(bench: &mut Bench) -> Checked {
    bench.cluster.activate_only(0);
    let mut owner = bench.database("/db", 1, 450);
    match bench.number(0, 3) {
        0 => {
            bench.configure(|config| config.reclaim = Reclaim::Never)?;
            leave_volume(bench, &owner)?;
        }
        1 => {
            let key = leave_volume(bench, &owner)?;
            bench.order(Request::SetAside(key))?;
        }
        2 => {
            bench.deploy(&owner)?;
            let key = used(bench, &owner).remove(0);
            bench.scale(&mut owner, 0)?;
            bench.finish(&owner)?;
            bench.order(Request::SetAside(key))?;
        }
        _ => {
            owner.instances = 0;
            bench.deploy(&owner)?;
            make_spare(bench, &owner, 0)?;
        }
    }
    bench.maybe_fail_over()?;
    let app = greedy(bench, 700);
    bench.put(&app)?;
    bench.stays(2 * MINUTE, "such a volume keeps its space", |b| {
        b.launched(&app) == 0
    })
}

fn put_as(bench: &mut Bench, app: &App, pattern: &str) -> Checked {
    put_with(bench, app, Verb::Run, pattern)
}

fn put_with(bench: &mut Bench, app: &App, verb: Verb, pattern: &str) -> Checked {
    let rights = Rights {
        may: vec![verb],
        apps: vec![pattern.into()],
        ..Rights::default()
    };
    bench.order(Request::apply_as(Intent::of(put(&[app]), true), rights))?;
    bench.maybe_fail_over().map(drop)
}

fn reclaiming_needs_the_authors_permission(bench: &mut Bench) -> Checked {
    let reclaim = bench.pick(&[Reclaim::Always, Reclaim::ByPermission]);
    bench.configure(|config| config.reclaim = reclaim)?;
    bench.cluster.activate_only(0);
    let owner = bench.database("/bank/db", 1, 600);
    let key = leave_volume(bench, &owner)?;
    let mut app = App {
        instances: 0,
        ..greedy(bench, 700)
    };
    let patterns = ["/shop/%", "%", "%"];
    let earlier = bench.pick(&patterns);
    let author = bench.pick(&patterns);
    let scaler = bench.pick(&patterns);
    put_as(bench, &app, earlier)?;
    app.labels.insert("note".into(), "changed".into());
    put_as(bench, &app, author)?;
    app.instances = 1;
    put_as(bench, &app, scaler)?;
    bench.wait(MINUTE)?;
    let keys = if author == "%" && scaler == "%" {
        vec![&key]
    } else {
        Vec::new()
    };
    require_deleted(bench, &keys, DeletionCause::Reclaimed)
}

fn an_author_who_only_deploys_reclaims_nothing(bench: &mut Bench) -> Checked {
    bench.configure(|config| config.reclaim = Reclaim::ByPermission)?;
    bench.cluster.activate_only(0);
    let owner = bench.database("/shop/db", 1, 600);
    let key = leave_volume(bench, &owner)?;
    // The new app may have the id of the volume's owner.
    let id = bench.pick(&["/shop/db", "/shop/new"]);
    let app = bench.database(id, 1, 700);
    let verb = bench.pick(&[Verb::Deploy, Verb::Run]);
    put_with(bench, &app, verb, "%")?;
    bench.wait(MINUTE)?;
    let keys = match verb {
        Verb::Run => vec![&key],
        _ => Vec::new(),
    };
    require_deleted(bench, &keys, DeletionCause::Reclaimed)
}
