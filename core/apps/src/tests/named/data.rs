//! Tests that no change separates an app from its data silently.

use super::*;
use crate::tests::hosts::sized;

fn owners(changes: &DataChanges) -> (Vec<String>, Vec<String>) {
    let left = changes.left_behind.iter().map(|one| one.owner.to_string());
    let empty = changes.start_empty.iter().map(|one| one.owner.shown());
    (left.collect(), empty.collect())
}

fn rename(from: PathId, to: PathId) -> Vec<LikelyRename> {
    vec![LikelyRename { from, to }]
}

#[test]
fn an_unused_volume_stays_and_returns_with_its_data() {
    let mut cluster = Cluster::with_config(Config {
        keep_volumes: Duration::ZERO,
        ..config()
    });
    let with_db = || shop(&["data"], &[writer("/shop/db", "data")]);
    let changed = cluster.deploy(with_db());
    assert_eq!(owners(&changed.data), (vec![], vec!["/shop/data".into()]));
    let key = cluster.key("/shop/data");
    let mut removal = Intent::of(Change::DeleteGroup(path("/shop")), true);
    removal.wipe = true;
    let reply = cluster.host.bench.request(Request::apply(removal)).unwrap();
    let left = &reply.changed().unwrap().data.left_behind;
    assert_eq!(left[0].fate, DataFate::KeptIndefinitely);
    cluster.run(40);

    // Neither time nor an app that lacks disk space deletes it.
    cluster.submit(put(&sized("/big", 10, 450)));
    cluster.fail_over();
    cluster.host.bench.wait(2 * DAY);
    cluster.run(40);
    cluster.deploy(Change::DeleteApp(path("/big")));
    assert_eq!(cluster.host.deletions(), []);
    assert_eq!(
        cluster.host.keys(VolumeState::Kept),
        [Arc::clone(&key)].into()
    );
    assert_eq!(cluster.services().named_volumes()[0].definition, None);
    assert!(!cluster.row("/shop/data").is_open);

    assert_eq!(cluster.deploy(with_db()).data, DataChanges::default());
    assert_eq!(cluster.key_in_use("/shop/db"), key);
}

#[test]
fn rollbacks_drop_and_restore_volumes_with_their_data() {
    let mut cluster = Cluster::with_db();
    let key = cluster.key("/shop/data");
    let first = cluster.services().group(&path("/shop")).unwrap().version;
    let removal = cluster.submit(Change::DeleteGroup(path("/shop")));
    cluster.fail_over();
    cluster.deploy(Change::Rollback(removal.deployment.id.clone()));
    assert_eq!(cluster.key_in_use("/shop/db"), key);

    let log = writer("/shop/log", "logs");
    let both = || {
        shop(
            &["data", "logs"],
            &[writer("/shop/db", "data"), log.clone()],
        )
    };
    let added = cluster.submit(both());
    cluster.host.run(1);
    let logs = cluster.key("/shop/logs");
    cluster.deploy(Change::Rollback(added.deployment.id.clone()));
    assert_eq!(
        cluster.host.keys(VolumeState::Kept),
        [Arc::clone(&logs)].into()
    );

    cluster.deploy(both());
    assert_eq!(cluster.key_in_use("/shop/log"), logs);
    cluster.deploy(Change::RevertGroup(path("/shop"), first));
    assert_eq!(cluster.host.keys(VolumeState::Kept), [logs].into());
}

#[test]
fn only_a_volume_without_apps_and_tasks_can_be_wiped() {
    let mut cluster = Cluster::with_db();
    let key = cluster.key("/shop/data");
    cluster.deploy(Change::ScaleGroup(path("/shop"), Ratio::ZERO));
    assert!(format!("{:?}", cluster.wipe(&key)).contains("definition mounts"));
    cluster.jobs.insert("/shop/data", 1);
    cluster.deploy(shop(&["data"], &[]));
    assert!(format!("{:?}", cluster.wipe(&key)).contains("A task mounts"));

    // A job starts between the last report and the wipe.
    direct(&mut cluster.host.bench, &BTreeMap::new());
    cluster.wipe(&key).unwrap();
    cluster.host.run(2);
    cluster.fail_over();
    cluster.run(3);
    assert_eq!(cluster.host.on_disk(0), [Arc::clone(&key)].into());
    assert!(!cluster.row("/shop/data").is_open);

    cluster.jobs.clear();
    cluster.run(4);
    assert_ne!(cluster.key("/shop/data"), key);
    assert_eq!(cluster.host.on_disk(0), [cluster.key("/shop/data")].into());
}

#[test]
fn a_job_on_a_lost_agent_does_not_block_the_name_of_a_wiped_volume() {
    let mut cluster = Cluster::new();
    cluster.deploy(shop(&["data"], &[]));
    let wiped = cluster.key("/shop/data");
    cluster.wipe(&wiped).unwrap();
    let report = MountReport {
        revision: directory(&cluster.host.bench).revision,
        volumes: vec![VolumeUsers {
            name: "/shop/data".into(),
            is_complete: false,
            count: 1,
            writers: 1,
            tasks: Vec::new(),
        }],
    };
    let directives = Directives {
        mounts: Some(Arc::new(report)),
        ..Directives::default()
    };
    let bench = &mut cluster.host.bench;
    bench.step(|services, now, step| services.on_directives(now, &directives, step));
    cluster.host.run(4);
    assert_ne!(cluster.key("/shop/data"), wiped);
}

/// A cluster whose volume `/shop/data` has an earlier copy, and the key of that copy.
fn with_earlier_copy() -> (Cluster, Arc<str>) {
    let mut cluster = Cluster::new();
    cluster.deploy(shop(&["data"], &[]));
    let earlier = cluster.key("/shop/data");
    let set_aside = Request::SetAside(Arc::clone(&earlier));
    cluster.host.bench.request(set_aside).unwrap();
    cluster.run(4);
    (cluster, earlier)
}

#[test]
fn an_earlier_copy_does_not_replace_the_one_that_a_job_mounts() {
    let (mut cluster, earlier) = with_earlier_copy();
    let undelete = Change::Attach {
        volumes: [Arc::clone(&earlier)].into(),
        replace: [cluster.key("/shop/data")].into(),
    };
    cluster.jobs.insert("/shop/data", 1);
    cluster.run(1);
    cluster.refuses(undelete.clone(), "A job or command mounts");

    cluster.jobs.clear();
    cluster.run(1);
    cluster.deploy(undelete);
    assert_eq!(cluster.key("/shop/data"), earlier);
}

#[test]
fn an_unused_volume_can_be_undeleted_or_set_aside() {
    let mut cluster = Cluster::with_db();
    let key = cluster.key("/shop/data");
    cluster.deploy(Change::DeleteGroup(path("/shop")));
    cluster.host.take_back(&key);
    assert!(cluster.row("/shop/data").is_open && cluster.key("/shop/data") == key);

    cluster.deploy(Change::DeleteGroup(path("/shop")));
    cluster.host.bench.request(Request::SetAside(key)).unwrap();
    let changed = cluster.deploy(shop(&["data"], &[]));
    assert_eq!(changed.data.start_empty.len(), 1);
    assert_eq!(cluster.host.on_disk(0).len(), 2);
}

#[test]
fn an_earlier_copy_replaces_the_data_of_an_unused_volume() {
    let (mut cluster, earlier) = with_earlier_copy();
    let later = cluster.key("/shop/data");
    cluster.deploy(Change::DeleteGroup(path("/shop")));

    cluster.host.take_back(&earlier);
    assert_eq!(cluster.key("/shop/data"), earlier);
    assert_eq!(cluster.host.keys(VolumeState::Replaced), [later].into());
    cluster.deploy(Change::DeleteGroup(path("/shop")));
    assert_eq!(cluster.host.keys(VolumeState::Kept), [earlier].into());
}

#[test]
fn renaming_a_volume_needs_an_order() {
    let mut cluster = Cluster::with_db();
    let (old, new) = (volume_id("/shop/data"), volume_id("/shop/files"));
    let renamed = || shop(&["files"], &[writer("/shop/db", "files")]);
    cluster.refuses(renamed(), "`tepui volumes rename /shop/data /shop/files`");
    let other = [old.clone()];
    assert!(cluster.start_empty(renamed(), &other, false).is_err());

    let preview = cluster.start_empty(renamed(), &[], true).unwrap();
    assert_eq!(preview.data.unconfirmed, [new.clone()].into());
    assert_eq!(preview.data.renames, rename(old, new.clone()));
    let left = &preview.data.left_behind[0];
    assert_eq!(left.copies, [(cluster.key("/shop/data"), "host".into())]);
    assert_eq!(left.paths, ["/srv/0".into()].into());
    assert!(
        preview.hints[0]
            .text
            .starts_with("/shop/files: the volume /shop/files starts empty")
    );

    let changed = cluster.start_empty(renamed(), &[new], false).unwrap();
    assert!(changed.data.unconfirmed.is_empty() && changed.hints.is_empty());
    cluster.run(8);
    assert_eq!(cluster.key_in_use("/shop/db"), cluster.key("/shop/files"));

    // Both have data now.
    cluster.deploy(shop(&["data"], &[writer("/shop/db", "data")]));
}

#[test]
fn a_path_gets_an_empty_volume_only_with_an_order() {
    let mut cluster = Cluster::with_db();
    let both = |app: App| shop(&["data", "files"], &[app]);
    cluster.refuses(both(writer("/shop/db", "files")), "starts empty");
    // Neither an earlier definition of the volume nor a new name of the app hides it.
    cluster.deploy(both(writer("/shop/db", "data")));
    cluster.refuses(
        put(&writer("/shop/db", "files")),
        "--start-empty /shop/files",
    );
    cluster.refuses(both(writer("/shop/pg", "files")), "starts empty");
    let mut root = update("/", &[], &[]);
    let mode = Mode::Put;
    root.groups = Some(vec![update("/store", &[volume("data", None)], &[])]);
    cluster.refuses(
        Change::Group { group: root, mode },
        "rename /shop/data /store/data",
    );

    cluster.jobs.insert("/shop/files", 1);
    cluster.run(1);
    let changed = cluster.deploy(put(&writer("/shop/db", "files")));
    assert_eq!(changed.data.left_behind[0].fate, DataFate::StaysDefined);
}

#[test]
fn an_own_volume_is_replaced_by_a_named_one_only_with_an_order() {
    let mut cluster = Cluster::with_config(Config {
        keep_volumes: Duration::ZERO,
        ..config()
    });
    let own = resident("/shop/db", 1);
    cluster.deploy(put(&own));
    let key = cluster.host.used_key();
    let mut db = with_cmd(&writer("/shop/db", "data"), "two");
    db.rollout.canaries = 1;
    let named = || shop(&["data"], &[db.clone()]);
    cluster.refuses(named(), "leaves the volume of /shop/db behind");
    let order = [volume_id("/shop/data")];
    let changed = cluster.start_empty(named(), &order, false).unwrap();
    assert_eq!(
        changed.data.renames,
        rename(path("/shop/db"), order[0].clone())
    );
    cluster.run(8);
    assert_eq!(cluster.key_in_use("/shop/db"), cluster.key("/shop/data"));
    assert_eq!(
        cluster.host.keys(VolumeState::Kept),
        [Arc::clone(&key)].into()
    );

    cluster.deploy(Change::Rollback(changed.deployment.id.clone()));
    assert_eq!(
        (cluster.host.used_key(), cluster.host.on_disk(0).len()),
        (key, 2)
    );
}

#[test]
fn renaming_an_app_with_its_own_volume_is_only_warned_about() {
    let mut cluster = Cluster::new();
    let changed = cluster.deploy(shop(&[], &[resident("/shop/db", 1)]));
    assert_eq!(
        (changed.data.start_empty.len(), changed.hints.len()),
        (1, 0)
    );
    let changed = cluster.submit(shop(&[], &[resident("/shop/pg", 1)]));
    assert_eq!(
        changed.data.renames,
        rename(path("/shop/db"), path("/shop/pg"))
    );
    assert_eq!(changed.data.left_behind[0].fate, DataFate::KeptFor(DAY));
    assert!(changed.hints[0].text.contains("keep the id /shop/db"));

    let undone = cluster.deploy(Change::Rollback(changed.deployment.id.clone()));
    assert_eq!(undone.data, DataChanges::default());
}

#[test]
fn an_app_that_loses_its_mount_leaves_the_volume_behind() {
    let mut cluster = Cluster::new();
    let dump = mounting("/shop/dump", 1, &[("data", Access::Read)]);
    cluster.deploy(shop(&["data"], &[writer("/shop/db", "data"), dump.clone()]));
    let elsewhere = |id, volume| {
        let mut app = writer(id, volume);
        app.container.as_mut().unwrap().mounts[0].container_path = "/other".into();
        app
    };
    let both = |apps: &[App]| shop(&["data", "files"], apps);
    let words = "leaves the volume /shop/data behind";
    // Neither another app on the old volume nor another path hides that the data is left behind.
    cluster.refuses(both(&[writer("/shop/pg", "files"), dump.clone()]), words);
    cluster.refuses(both(&[elsewhere("/shop/db", "files"), dump.clone()]), words);
    cluster.refuses(both(&[elsewhere("/shop/pg", "files")]), words);
    cluster.refuses(put(&resident("/shop/db", 1)), words);

    let preview = |cluster: &mut Cluster, change| {
        owners(&cluster.start_empty(change, &[], true).unwrap().data).0
    };
    assert_eq!(
        preview(&mut cluster, put(&app("/shop/db", 1))),
        ["/shop/data"]
    );
    let renamed = both(&[elsewhere("/shop/pg", "data"), writer("/shop/new", "files")]);
    assert!(preview(&mut cluster, renamed).is_empty());
}
