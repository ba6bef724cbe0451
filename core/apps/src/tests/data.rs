//! Tests resizing the instances of apps with volumes, and retaining volumes that are no longer
//! attached to an app.

use super::hosts::{DAY, Host, agent_id, sized};
use super::*;
use alloc::collections::BTreeSet;

#[test]
fn an_instance_is_resized_with_its_volume_and_its_port() {
    let mut host = Host::with(&sized("/db", 100, 100));
    let port = |host: &Host| {
        host.bench
            .view("/db")
            .tasks
            .values()
            .next()
            .unwrap()
            .host_ports[0]
    };
    let before = (host.used(), port(&host));
    for (mem, size) in [(600, 300), (50, 300)] {
        host.change(put(&sized("/db", mem, size)));
        assert_eq!(host.reserved(), [1, mem.into(), size as i64]);
        assert_eq!((host.used(), port(&host)), before);
        assert_eq!(host.bench.services.deployments(), []);
    }
    let smaller = host.bench.try_change(put(&sized("/db", 50, 299)), false);
    assert_eq!(
        paths(&smaller.expect_err("refused")),
        ["/container/volumes"]
    );
}

#[test]
fn no_task_is_killed_for_a_size_that_its_agent_has_no_room_for() {
    let mut host = Host::with(&sized("/db", 100, 100));
    let tasks = host.bench.task_ids("/db");
    host.change(put(&sized("/db", 1001, 100)));
    assert_eq!(host.bench.count("/db", Task::is_ready), 1);
    assert!(
        host.bench
            .why("/db")
            .contains("another 901 MiB of memory on host")
    );
    // A larger version makes the scheduler reserve additional resources. It must release them again
    // if the rolling update is undone before the next offer arrives.
    let larger = put(&sized("/db", 900, 200));
    host.bench.try_change(larger, true).expect("forced");
    host.run(1);
    assert_eq!(host.reserved(), [1, 900, 200]);
    host.bench.fail_over();
    let first = *host
        .bench
        .services
        .app_versions(&path("/db"))
        .unwrap()
        .last()
        .unwrap();
    let apps = vec![(path("/db"), AppChange::Revert(first))];
    host.change(Change::Apps {
        apps,
        mode: Mode::Update,
    });
    assert_eq!(
        (host.reserved(), host.bench.task_ids("/db")),
        ([1, 100, 100], tasks)
    );
}

#[test]
fn a_return_leaves_a_grown_volume_as_it_is() {
    let mut host = Host::with(&sized("/db", 100, 100));
    let mut broken = sized("/db", 200, 300);
    broken.health_checks = vec![HealthCheck::default()];
    broken.rollout.deadline = Some(20 * SECOND);
    broken.rollout.auto_revert = true;
    let volume = host.used();
    host.change(put(&broken));
    host.run(30);
    assert_eq!((host.reserved(), host.used()), ([1, 100, 300], volume));
    assert_eq!(host.bench.count("/db", Task::is_ready), 1);
    // The agent has 200 MiB of disk left. Growing the reservation from 300 to 450 MiB must succeed,
    // because it needs only the difference.
    host.change(put(&sized("/db", 100, 450)));
    assert_eq!(host.reserved(), [1, 100, 450]);
}

/// Two instances with volumes whose update awaits promotion: the old task and the canary.
fn held_update() -> (Host, Arc<Task>, Arc<Task>) {
    let mut db = sized("/db", 100, 100);
    db.instances = 2;
    db.rollout.canaries = 1;
    let mut host = Host::with(&db);
    host.change(put(&with_cmd(&db, "two")));
    let tasks = host.bench.view("/db").tasks;
    let [old, canary] =
        [true, false].map(|is_old| tasks.values().find(|t| t.is_outdated == is_old).unwrap());
    (host, Arc::clone(old), Arc::clone(canary))
}

fn assert_new_version_only_on_volume_of(canary: &Task, host: &Host) {
    let tasks = host.bench.view("/db").tasks;
    let is_upgraded = |task: &Arc<Task>| task.reservation == canary.reservation;
    assert!(tasks.len() == 2 && tasks.values().all(|t| t.is_outdated != is_upgraded(t)));
}

#[test]
fn the_volume_of_a_canary_does_not_return_to_the_old_version() {
    let (mut host, old, canary) = held_update();
    host.bench.report(&canary.id, TaskState::Killed);
    let tasks = Selection::Tasks(vec![old.id.clone()]);
    let wipe = false;
    host.bench.request(Request::Kill { tasks, wipe }).unwrap();
    host.run(4);
    assert_new_version_only_on_volume_of(&canary, &host);
}

#[test]
fn a_stopping_canary_is_not_replaced_on_a_volume_of_the_old_version() {
    let (mut host, old, canary) = held_update();
    let tasks = Selection::Tasks(vec![canary.id.clone()]);
    let wipe = false;
    host.bench.request(Request::Kill { tasks, wipe }).unwrap();
    host.end_all_tasks();
    // The old version waits after this failure, so canaries come first.
    host.bench.report(&old.id, TaskState::Failed);
    host.run(2);
    host.bench.report(&canary.id, TaskState::Killed);
    host.run(8);
    assert_new_version_only_on_volume_of(&canary, &host);
}

#[test]
fn a_canary_does_not_wait_for_the_end_of_a_surplus_task_whose_volume_is_too_small() {
    let mut host = Host::with(&sized("/db", 100, 200));
    host.change(Change::DeleteApp(path("/db")));
    let mut db = sized("/db", 100, 100);
    db.instances = 2;
    host.change(put(&db));
    let volumes = host.keys(VolumeState::Kept);
    let replace = BTreeSet::from([host.used_key()]);
    host.change(Change::Attach { volumes, replace });

    let mut db = sized("/db", 100, 200);
    db.rollout.canaries = 1;
    db.kill_selection = KillSelection::OldestFirst;
    host.bench.change(put(&db));
    assert_eq!(host.bench.count("/db", |task| task.kill.is_some()), 2);
}

#[test]
fn a_kept_volume_holds_only_disk_and_can_be_taken_back() {
    let mut host = Host::with(&sized("/db", 100, 100));
    let first = host.used();
    host.change(Change::DeleteApp(path("/db")));
    host.bench.fail_over();
    assert_eq!(host.reserved(), [0, 0, 100]);
    let volumes = host.keys(VolumeState::Kept);
    let replace = BTreeSet::new();
    host.change(Change::Attach { volumes, replace });
    assert_eq!(
        (host.reserved(), host.used()),
        ([1, 100, 100], first.clone())
    );

    // A new app with the same id starts on an empty volume. The removed app's volume can still be
    // attached to it.
    host.bench.change(Change::DeleteApp(path("/db")));
    host.change(put(&sized("/db", 100, 150)));
    assert_ne!(host.used(), first);
    let attach = |replace| Change::Attach {
        volumes: host.keys(VolumeState::Kept),
        replace,
    };
    let [unclear, clear] = [BTreeSet::new(), host.keys(VolumeState::Attached)].map(attach);
    assert!(host.bench.try_change(unclear, false).is_err());
    host.change(clear);
    assert_eq!((host.reserved(), host.used()), ([1, 100, 300], first));
    // The replaced volume has the newer data.
    host.bench.wait(2 * DAY);
    host.run(1);
    assert_eq!(host.reserved(), [1, 100, 300]);
    assert_eq!(host.bench.services.data_warnings().len(), 1);
}

#[test]
fn a_rollback_of_a_removal_takes_the_volume_back() {
    let mut host = Host::with(&sized("/db", 100, 100));
    let first = host.used();
    let id = host.bench.change(Change::DeleteApp(path("/db"))).id.clone();
    host.change(Change::Rollback(id));
    assert_eq!((host.used(), host.bench.launched.len()), (first, 2));
}

fn reclaiming(app: &App) -> Host {
    let config = Config {
        reclaim: Reclaim::Always,
        ..hosts::config()
    };
    Host::with_config(config, app)
}

#[test]
fn the_oldest_kept_volume_gives_way_only_if_that_helps() {
    let mut host = reclaiming(&sized("/a", 100, 200));
    host.change(put(&sized("/b", 100, 200)));
    for id in ["/b", "/a"] {
        host.change(Change::DeleteApp(path(id)));
    }
    host.change(put(&sized("/c", 2000, 300)));
    host.run(60);
    host.change(put(&sized("/c", 100, 300)));
    assert_eq!(host.reserved(), [0, 0, 400]);
    host.run(30);
    assert_eq!(host.reserved(), [1, 100, 500]);
    let kept = host.keys(VolumeState::Kept);
    assert!(kept.len() == 1 && kept.iter().all(|key| key.starts_with("a.")));
}

#[test]
fn a_kept_volume_stays_if_a_younger_one_must_go_anyway() {
    let mut host = reclaiming(&sized("/a", 100, 50));
    host.change(put(&sized("/b", 100, 400)));
    for id in ["/a", "/b"] {
        host.change(Change::DeleteApp(path(id)));
    }
    host.change(put(&sized("/c", 100, 300)));
    host.run(30);
    assert_eq!(host.reserved(), [1, 100, 350]);
}

#[test]
fn an_entry_that_an_earlier_release_has_left_is_skipped() {
    let mut host = Host::with(&sized("/db", 100, 100));
    host.change(Change::DeleteApp(path("/db")));
    let is_dropped =
        |key: &str| key.starts_with(keys::DEFINITION) || key.starts_with(keys::REVISION);
    host.bench.entries.retain(|key, _| !is_dropped(key));
    host.bench.fail_over();
    assert_eq!(host.bench.services.volumes(), []);
}

#[test]
fn an_old_instance_that_starts_during_the_canaries_gets_its_addition_again() {
    let sizes = |mem| {
        let mut db = sized("/db", mem, 100);
        db.instances = 2;
        db.rollout.canaries = 1;
        db
    };
    let mut host = Host::with(&sizes(100));
    host.change(put(&sizes(400)));
    let tasks = host.bench.view("/db").tasks;
    let old = tasks.values().find(|task| task.is_outdated).expect("held");
    host.bench.report(&old.id, TaskState::Killed);
    host.run(4);
    assert_eq!(host.reserved(), [2, 800, 200]);
}

#[test]
fn only_a_volume_on_the_root_disk_grows() {
    let on_path = |size_mib| {
        let mut db = resident("/db", 0);
        let volumes = &mut db.container.as_mut().expect("set").volumes;
        volumes[0].source = VolumeSource::Persistent(PersistentVolume {
            size_mib,
            disk: tepui_workload::DiskKind::Path,
            size_max_mib: None,
        });
        put(&db)
    };
    let mut bench = Bench::new();
    bench.change(on_path(100));
    let error = bench.try_change(on_path(200), true).expect_err("refused");
    assert_eq!(paths(&error), ["/container/volumes"]);
}

#[test]
fn a_spare_is_made_and_replaces_a_volume() {
    let mut host = Host::with(&sized("/db", 100, 100));
    let Ok(Reply::Spare(key)) = host.bench.request(Request::Spare(path("/db"), agent_id())) else {
        panic!("no spare");
    };
    let replace = host.keys(VolumeState::Attached);
    let attach = Change::Attach {
        volumes: [Arc::clone(&key)].into(),
        replace,
    };
    assert!(host.bench.try_change(attach.clone(), false).is_err());
    host.bench.fail_over();
    host.run(2);
    host.change(attach);
    assert_eq!(
        (host.reserved(), host.used()),
        ([1, 100, 200], format!("{key}.0"))
    );
    assert!(host.bench.request(Request::Wipe(key)).is_err());
    let replaced = host.keys(VolumeState::Replaced).pop_first().expect("kept");
    host.bench.request(Request::Wipe(replaced)).expect("unused");
    host.run(1);
    assert_eq!(host.reserved(), [1, 100, 100]);
}

#[test]
fn a_relative_host_path_beside_the_volumes_gets_a_hint() {
    for (from, hints) in [("data", 0), ("./data/in", 0), ("/srv", 0), ("dta", 1)] {
        let mut db = sized("/db", 100, 100);
        let volumes = &mut db.container.as_mut().expect("set").volumes;
        assert_eq!(volumes[0].container_path, "data");
        volumes.push(Volume {
            container_path: "/store".into(),
            source: VolumeSource::Host(from.into()),
            read_only: false,
        });
        let changed = Bench::new().try_change(put(&db), false).expect("valid");
        assert_eq!(changed.hints.len(), hints, "{from}: {:?}", changed.hints);
    }
}

#[test]
fn a_size_that_was_never_granted_can_be_lowered() {
    let mut host = Host::with(&sized("/db", 100, 100));
    let first = host.used();
    host.change(put(&sized("/db", 100, 9000)));
    host.change(Change::DeleteApp(path("/db")));
    let volumes = host.keys(VolumeState::Kept);
    let replace = BTreeSet::new();
    host.change(Change::Attach { volumes, replace });
    assert!(
        host.bench
            .try_change(put(&sized("/db", 100, 99)), true)
            .is_err()
    );
    host.change(put(&sized("/db", 100, 100)));
    assert_eq!(host.bench.count("/db", Task::is_ready), 1);
    assert_eq!((host.reserved(), host.used()), ([1, 100, 100], first));
}

#[test]
fn no_instance_starts_on_a_volume_that_was_scaled_away() {
    let db = |instances| App {
        instances,
        ..sized("/db", 100, 50)
    };
    let in_use = |host: &Host| {
        let all = host.bench.services.volumes().into_iter();
        Vec::from_iter(all.filter(|one| one.task_id.is_some()).map(|one| one.key))
    };
    let mut host = Host::with(&db(4));
    host.change(put(&db(1)));
    // Volume keys are random, so it takes several rounds to show that their order does not decide
    // which volume the instance uses.
    for _ in 0..5 {
        let used = in_use(&host);
        host.change(Change::DeleteApp(path("/db")));
        host.bench.fail_over();
        let volumes = host.keys(VolumeState::Kept);
        let replace = BTreeSet::new();
        host.change(Change::Attach { volumes, replace });
        assert_eq!(in_use(&host), used);

        // Move the volume step by step: suspend the app, create a spare, and attach the spare.
        host.bench.wait(SECOND);
        host.change(put(&db(0)));
        let Ok(Reply::Spare(key)) = host.bench.request(Request::Spare(path("/db"), agent_id()))
        else {
            panic!("no spare");
        };
        host.run(2);
        let volumes = [Arc::clone(&key)].into();
        let replace = [Arc::clone(&used[0])].into();
        host.change(Change::Attach { volumes, replace });
        host.bench
            .request(Request::Wipe(Arc::clone(&used[0])))
            .expect("unused");
        host.change(put(&db(1)));
        assert_eq!(in_use(&host), [key]);
    }
}

/// The app with a further persistent volume.
fn with_volume(app: &App, name: &str, size_mib: u64) -> App {
    let mut app = app.clone();
    let template = sized("/db", 1, size_mib).container.expect("set");
    let mut volume = template.volumes[0].clone();
    volume.container_path = name.into();
    let empty = Container {
        volumes: Vec::new(),
        ..template
    };
    app.container.get_or_insert(empty).volumes.push(volume);
    app.upgrade = UpgradeStrategy::RESIDENT;
    app.unreachable = UnreachableStrategy::Disabled;
    app
}

/// The ids of the volumes of the task that was launched last.
fn mounted(host: &Host) -> BTreeSet<String> {
    let volumes = host.bench.launched.last().expect("any").resources.volumes();
    let all = volumes.iter().filter_map(|item| item.kind.volume());
    all.map(|volume| volume.id.to_string()).collect()
}

fn revert_to_first_version(host: &mut Host) {
    let versions = host.bench.services.app_versions(&path("/db")).unwrap();
    let apps = vec![(path("/db"), AppChange::Revert(*versions.last().unwrap()))];
    let mode = Mode::Update;
    host.change(Change::Apps { apps, mode });
}

#[test]
fn an_app_gains_a_volume_and_keeps_it_in_a_rollback() {
    let db = sized("/db", 100, 100);
    let mut host = Host::with(&db);
    let key = host.used_key();
    let both = BTreeSet::from([format!("{key}.0"), format!("{key}.1")]);
    let gained = with_volume(&with_cmd(&db, "two"), "logs", 50);
    host.change(put(&gained));
    assert_eq!(
        (mounted(&host), host.reserved()),
        (both.clone(), [1, 100, 150])
    );

    let mut reordered = gained.clone();
    reordered.container.as_mut().unwrap().volumes.reverse();
    for refused in [&db, &reordered, &with_volume(&db, "other", 50)] {
        let error = host
            .bench
            .try_change(put(refused), true)
            .expect_err("refused");
        assert_eq!(paths(&error), ["/container/volumes"]);
    }

    revert_to_first_version(&mut host);
    let reverted = Arc::clone(&host.bench.view("/db").definition.app);
    assert_eq!(
        (&reverted.cmd, reverted.persistent_volumes().len()),
        (&db.cmd, 2)
    );
    assert_eq!((mounted(&host), host.ready("/db")), (both, 1));
    assert_eq!(host.deletions(), []);
}

#[test]
fn a_volume_that_does_not_fit_stops_no_task_and_a_rollback_drops_it() {
    let db = sized("/db", 100, 100);
    let mut host = Host::with(&db);
    let tasks = host.bench.task_ids("/db");
    host.change(put(&with_volume(&db, "logs", 401)));
    assert!(host.bench.why("/db").contains("another 401 MiB of disk"));
    revert_to_first_version(&mut host);
    assert_eq!(
        (host.bench.task_ids("/db"), host.reserved()),
        (tasks, [1, 100, 100])
    );
    assert_eq!(host.bench.services.deployments(), []);
}

#[test]
fn a_gained_volume_is_created_until_a_task_has_started_on_it_and_never_after() {
    let db = sized("/db", 100, 100);
    let gained = with_volume(&db, "logs", 50);
    // Each time, the agent is left with only the first volume.
    for has_started in [false, true] {
        let mut host = Host::with(&db);
        let before = host.machines[0].total.clone();
        let mut stopped = gained.clone();
        stopped.instances = 0;
        if has_started {
            host.change(put(&gained));
        }
        host.change(put(&stopped));
        host.machines[0].total = before;
        host.bench.fail_over();
        host.reconcile();
        host.change(put(&gained));
        assert_eq!(host.ready("/db"), if has_started { 0 } else { 1 });
    }
}

#[test]
fn volumes_from_before_the_gain_can_be_attached() {
    let db = sized("/db", 100, 100);
    let mut host = Host::with(&db);
    let original = host.used_key();
    let Ok(Reply::Spare(spare)) = host.bench.request(Request::Spare(path("/db"), agent_id()))
    else {
        panic!("no spare");
    };
    host.run(2);
    host.change(put(&with_volume(&db, "logs", 50)));
    for key in [spare, original] {
        host.take_back(&key);
        assert_eq!(
            mounted(&host),
            [format!("{key}.0"), format!("{key}.1")].into()
        );
        assert_eq!(host.ready("/db"), 1);
    }
}

#[test]
fn an_app_gains_its_first_volume_and_keeps_it_in_a_rollback() {
    let plain = app("/db", 1);
    let mut host = Host::with(&plain);
    host.change(put(&with_volume(&with_cmd(&plain, "two"), "data", 100)));
    let volume = host.used();
    assert_eq!(host.bench.services.deployments(), []);
    revert_to_first_version(&mut host);
    assert_eq!(host.bench.view("/db").definition.app.cmd, plain.cmd);
    assert_eq!((host.used(), host.ready("/db")), (volume, 1));
    assert_eq!(host.deletions(), []);
}

#[test]
fn a_decoded_scheduler_keeps_a_volume_until_it_expires() {
    let mut host = Host::with(&sized("/db", 100, 100));
    let key = host.used_key();
    host.change(Change::DeleteApp(path("/db")));
    stored::decode_again(&mut host.bench);
    assert!(host.keys(VolumeState::Kept).contains(&key));
    host.bench.wait(DAY);
    assert_eq!(host.deletions(), [(key, DeletionCause::Expired)]);
}
