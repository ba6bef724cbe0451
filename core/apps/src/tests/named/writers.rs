//! Tests that a writer has ended before the next one starts. The bench checks the invariant after
//! every step, so most of these only need to show that the change completes.

use super::*;

fn commands(cluster: &Cluster, app: &str) -> Vec<String> {
    let tasks = cluster.host.bench.view(app).tasks;
    let commands = tasks.values().map(|task| task.definition.app.cmd.clone());
    commands.flatten().collect()
}

/// Runs a round in which no task obeys its kill.
fn run_without_kills(cluster: &mut Cluster) -> usize {
    let bench = &mut cluster.host.bench;
    bench.wait(2 * SECOND);
    bench.offer().len()
}

#[test]
fn an_update_stops_the_writer_first_whatever_its_strategy() {
    let mut cluster = Cluster::with_db();
    let old = cluster.task("/shop/db");
    cluster.submit(put(&with_cmd(&writer("/shop/db", "data"), "two")));
    assert_eq!(run_without_kills(&mut cluster), 0);
    cluster.says("/shop/db", &format!("until its task {old} has stopped"));
    cluster.run(4);
    assert_eq!(commands(&cluster, "/shop/db"), ["two"]);
    assert_eq!(cluster.services().deployments(), []);
}

#[test]
fn concurrent_writers_are_replaced_without_a_gap() {
    let mut cluster = Cluster::new();
    let web = mounting("/shop/web", 2, &[("data", Access::Concurrent)]);
    let other = mounting("/shop/other", 1, &[("data", Access::Concurrent)]);
    cluster.deploy(shop(&["data"], &[web.clone(), other]));
    cluster.submit(put(&with_cmd(&web, "two")));
    assert_eq!(
        cluster
            .host
            .bench
            .count("/shop/web", |task| task.kill.is_some()),
        0
    );
    cluster.run(4);
    assert_eq!(commands(&cluster, "/shop/web"), ["two"; 2]);
}

#[test]
fn an_app_can_opt_out_and_in_again_also_with_canaries() {
    for canaries in [0, 1] {
        let mut cluster = Cluster::with_db();
        let shared = mounting("/shop/db", 3, &[("data", Access::Concurrent)]);
        for (mut app, cmd) in [(shared, "two"), (writer("/shop/db", "data"), "three")] {
            app.rollout.canaries = canaries;
            let id = cluster
                .submit(put(&with_cmd(&app, cmd)))
                .deployment
                .id
                .clone();
            cluster.run(5);
            if canaries > 0 {
                assert_eq!(commands(&cluster, "/shop/db"), [cmd]);
                let promote =
                    Request::command(Command::Control(id, Control::Promote { force: false }));
                cluster.host.bench.request(promote).unwrap();
                cluster.run(3);
            }
            assert_eq!(
                commands(&cluster, "/shop/db"),
                vec![cmd; app.instances as usize]
            );
            assert_eq!(cluster.services().deployments(), []);
        }
    }
}

#[test]
fn a_rollback_waits_for_the_canary() {
    let mut cluster = Cluster::with_db();
    let mut db = with_cmd(&writer("/shop/db", "data"), "two");
    db.rollout.canaries = 1;
    let id = cluster.submit(put(&db)).deployment.id.clone();
    cluster.run(4);
    assert_eq!(commands(&cluster, "/shop/db"), ["two"]);
    cluster.deploy(Change::Rollback(id));
    assert_eq!(commands(&cluster, "/shop/db"), ["one"]);
}

#[test]
fn a_renamed_app_waits_for_its_predecessor_and_keeps_the_data() {
    for is_one_change in [true, false] {
        let mut cluster = Cluster::with_db();
        let key = cluster.key("/shop/data");
        if !is_one_change {
            cluster.submit(Change::DeleteApp(path("/shop/db")));
        }
        let changed = cluster.submit(shop(&["data"], &[writer("/shop/pg", "data")]));
        assert_eq!(changed.data, DataChanges::default());
        cluster.fail_over();
        direct(&mut cluster.host.bench, &BTreeMap::new());
        assert_eq!(run_without_kills(&mut cluster), 0);
        if !is_one_change {
            cluster.says("/shop/pg", "a task of another app has stopped");
        }
        cluster.run(4);
        assert_eq!(cluster.key_in_use("/shop/pg"), key);
    }
}

#[test]
fn an_unreachable_writer_of_a_removed_app_still_counts() {
    let mut cluster = Cluster::with_db();
    let old = cluster.task("/shop/db");
    cluster.host.lose(0, TaskState::Unreachable);
    cluster.deploy(Change::DeleteApp(path("/shop/db")));
    cluster.submit(put(&writer("/shop/pg", "data")));
    cluster.host.bench.wait(DAY / 24);
    cluster.host.bench.fail_over();

    // The agent's offers arrive before the state of its task.
    cluster.host.machines[0].away = None;
    cluster.run(3);
    cluster.host.bench.report(&old, TaskState::Running);
    assert_eq!(run_without_kills(&mut cluster), 0);
    assert!(cluster.host.bench.signalled.contains(&old));
    assert_eq!(cluster.host.ready("/shop/pg"), 0);
    cluster.host.bench.report(&old, TaskState::Killed);
    cluster.run(2);
    assert_eq!(cluster.host.ready("/shop/pg"), 1);
}

#[test]
fn an_unreachable_writer_of_an_earlier_copy_does_not_prevent_a_wipe() {
    let mut cluster = Cluster::new();
    let both = [("data", Access::Exclusive), ("more", Access::Exclusive)];
    cluster.deploy(shop(&["data", "more"], &[mounting("/shop/db", 1, &both)]));
    let lost = cluster.key("/shop/data");
    cluster.host.add("other");
    cluster.host.lose(0, TaskState::Unreachable);
    cluster.deploy(Change::DeleteApp(path("/shop/db")));
    assert!(cluster.wipe(&lost).is_err());
    cluster.host.bench.request(Request::SetAside(lost)).unwrap();
    cluster.run(6);
    let current = cluster.key("/shop/data");
    cluster.wipe(&current).unwrap();
}

#[test]
fn a_task_without_a_record_delays_writers_on_its_agent() {
    let mut cluster = Cluster::with_db();
    let old = cluster.task("/shop/db");
    cluster.host.bench.entries.remove(&format!("task:{old}"));
    cluster.host.bench.elect();
    direct(&mut cluster.host.bench, &BTreeMap::new());
    assert_eq!(run_without_kills(&mut cluster), 0);
    cluster.host.reconcile();
    cluster
        .host
        .bench
        .event(&tepui_core::scheduler::Event::Reconciled);
    assert_eq!(run_without_kills(&mut cluster), 0);
    cluster.says("/shop/db", "unknown task");
    cluster.run(3);
    assert_ne!(cluster.task("/shop/db"), old);
}

#[test]
fn two_apps_can_exchange_their_volumes() {
    let mut cluster = Cluster::new();
    let apps = |one, other| [writer("/shop/x", one), writer("/shop/y", other)];
    cluster.deploy(shop(&["a", "b"], &apps("a", "b")));
    let changed = cluster.deploy(shop(&["a", "b"], &apps("b", "a")));
    assert_eq!(
        (changed.data.renames.len(), changed.data.start_empty.len()),
        (2, 0)
    );
    assert_eq!(cluster.key_in_use("/shop/x"), cluster.key("/shop/b"));
}

#[test]
fn a_handover_against_the_order_of_deployment_is_refused() {
    let mut cluster = Cluster::with_db();
    let mut db = mounting("/shop/db", 1, &[("data", Access::Read)]);
    let next = writer("/shop/next", "data");
    db.dependencies = vec![next.id.clone()];
    cluster.refuses(
        shop(&["data"], &[db.clone(), next.clone()]),
        "Change /shop/db first",
    );
    db.dependencies.clear();
    cluster.deploy(shop(&["data"], &[db, next]));
}

#[test]
fn a_handover_from_a_writer_whose_change_still_waits_is_refused() {
    let mut cluster = Cluster::with_db();
    let mut db = mounting("/shop/db", 1, &[("data", Access::Read)]);
    let mut next = app("/shop/next", 1);
    next.mem = Scalar::from_units(1_000_000);
    db.lifecycle.depends_on = [(next.id.clone(), Awaited::Healthy)].into();
    let writing = cluster.task("/shop/db");
    cluster.submit(shop(&["data"], &[db.clone(), next]));
    cluster.run(8);
    assert_eq!(cluster.task("/shop/db"), writing);
    cluster.refuses(
        shop(&["data"], &[db, writer("/shop/next", "data")]),
        "Change /shop/db first",
    );
}

#[test]
fn an_unapproved_version_keeps_the_data_that_it_has_written() {
    for (has_canary_run, expected) in [(true, "two"), (false, "one")] {
        let mut cluster = Cluster::with_db();
        let mut db = with_cmd(&writer("/shop/db", "data"), "two");
        db.rollout.canaries = 1;
        let id = cluster.submit(put(&db)).deployment.id.clone();
        if has_canary_run {
            cluster.run(4);
        }
        for request in [
            Request::command(Command::Control(id.clone(), Control::Pause)),
            Request::command(Command::Cancel(id)),
        ] {
            cluster.host.bench.request(request).unwrap();
            let task = cluster.task("/shop/db");
            cluster.host.bench.report(&task, TaskState::Killed);
            cluster.host.end_all_tasks();
            cluster.fail_over();
            cluster.run(4);
            assert_eq!(commands(&cluster, "/shop/db"), [expected]);
        }
    }
}

#[test]
fn a_concurrent_writer_without_extra_capacity_stops_first() {
    let mut cluster = Cluster::new();
    let mut db = mounting("/shop/db", 1, &[("data", Access::Concurrent)]);
    db.upgrade = UpgradeStrategy::RESIDENT;
    let dump = mounting("/shop/dump", 1, &[("data", Access::Concurrent)]);
    cluster.deploy(shop(&["data"], &[db.clone(), dump]));
    cluster.submit(put(&with_cmd(&db, "two")));
    assert_eq!(run_without_kills(&mut cluster), 0);
    cluster.run(4);
    assert_eq!(commands(&cluster, "/shop/db"), ["two"]);

    let kill = Request::Kill {
        tasks: Selection::Tasks(vec![cluster.task("/shop/db")]),
        wipe: false,
    };
    cluster.host.bench.request(kill).unwrap();
    assert_eq!(run_without_kills(&mut cluster), 0);
}

#[test]
fn writers_can_opt_out_while_they_exchange_their_volumes() {
    let mut cluster = Cluster::new();
    let apps = [writer("/shop/x", "a"), writer("/shop/y", "b")];
    cluster.deploy(shop(&["a", "b"], &apps));
    let shared = |id, volume| mounting(id, 1, &[(volume, Access::Concurrent)]);
    let apps = [shared("/shop/x", "b"), shared("/shop/y", "a")];
    cluster.deploy(shop(&["a", "b"], &apps));
}

#[test]
fn a_writer_waits_while_the_tasks_of_a_teardown_may_still_run() {
    let mut cluster = Cluster::with_db();
    let report = MountReport {
        revision: directory(&cluster.host.bench).revision,
        volumes: vec![VolumeUsers {
            name: "/shop/data".into(),
            is_complete: false,
            count: 0,
            writers: 0,
            tasks: Vec::new(),
        }],
    };
    let directives = Directives {
        mounts: Some(Arc::new(report)),
        ..Directives::default()
    };
    let task = cluster.task("/shop/db");
    let bench = &mut cluster.host.bench;
    bench.step(|services, now, step| services.on_directives(now, &directives, step));
    bench.report(&task, TaskState::Killed);
    cluster.host.run(3);
    assert_eq!(cluster.host.bench.launched.len(), 1);
    cluster.says("/shop/db", "until host has reported which tasks use");
    cluster.run(2);
    assert_eq!(cluster.host.ready("/shop/db"), 1);
}

#[test]
fn an_unreachable_writer_of_an_earlier_copy_blocks_no_writer_of_the_current_one() {
    let mut cluster = Cluster::new();
    let both = [("data", Access::Exclusive), ("cache", Access::Exclusive)];
    cluster.deploy(shop(&["data", "cache"], &[mounting("/shop/db", 1, &both)]));
    let earlier = cluster.key("/shop/cache");
    cluster.host.add("other");
    cluster.host.lose(0, TaskState::Unreachable);
    let apps = [writer("/shop/db", "data"), writer("/shop/web", "cache")];
    cluster.submit(shop(&["data", "cache"], &apps));
    let answer = cluster.host.bench.request(Request::SetAside(earlier));
    answer.expect("its only task is unreachable");
    cluster.run(10);
    assert_eq!(cluster.host.ready("/shop/web"), 1);
}
