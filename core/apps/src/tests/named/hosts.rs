//! Tests where sets are placed, and what happens when their host is lost.

use super::*;
use tepui_core::scheduler::replicated::RESCUED;

fn on(host: &str, app: App) -> App {
    App {
        constraints: constraint(&["hostname", "IS", host]),
        ..app
    }
}

fn with_mem(mem: u32, app: App) -> App {
    App {
        mem: Scalar::from_units(mem),
        ..app
    }
}

#[test]
fn a_set_goes_to_a_host_that_suits_all_its_apps() {
    let mut cluster = Cluster::new();
    let other = cluster.host.add("other");
    let both = mounting("/shop/web", 1, &[("a", Access::Read), ("b", Access::Read)]);
    let apps = [
        both,
        writer("/shop/x", "a"),
        on("other", writer("/shop/y", "b")),
    ];
    cluster.deploy(shop(&["a", "b"], &apps));
    assert_eq!(cluster.hosts_of("/shop/x"), ["other"]);
    assert_eq!(cluster.host.on_disk(1).len(), 2);
    let placement = cluster.services().placement(&path("/shop/x")).unwrap();
    assert_eq!(placement.census.pinned(), Some(&other));

    // A volume that joins the set later follows it.
    let more = [("a", Access::Exclusive), ("c", Access::Exclusive)];
    let [web, _, y] = apps;
    let apps = [web, mounting("/shop/x", 1, &more), y];
    cluster.deploy(shop(&["a", "b", "c"], &apps));
    assert_eq!(cluster.row("/shop/c").agent_id, other);
}

#[test]
fn sets_are_not_placed_where_their_apps_would_not_fit() {
    let mut cluster = Cluster::new();
    cluster.host.add("other");
    let big = |id, volume| with_mem(600, writer(id, volume));
    let apps = [
        big("/shop/x", "a"),
        big("/shop/y", "b"),
        big("/shop/z", "c"),
    ];
    cluster.submit(shop(&["a", "b", "c"], &apps));
    cluster.run(6);
    assert_eq!(cluster.hosts_of("/shop/x"), ["host"]);
    assert_eq!(cluster.hosts_of("/shop/y"), ["other"]);
    cluster.says("/shop/z", "has capacity for all their instances");
    cluster.says(
        volume_id("/shop/c").as_str(),
        "has capacity for all their instances",
    );
    cluster.host.add("third");
    cluster.run(4);
    assert_eq!(cluster.hosts_of("/shop/z"), ["third"]);
}

#[test]
fn a_set_needs_a_port_for_each_instance() {
    let mut cluster = Cluster::new();
    cluster.host.machines[0].total = "cpus:4;mem:1000;disk:500;ports:[31000-31001]"
        .parse()
        .unwrap();
    let web = mounting("/shop/web", 3, &[("data", Access::Read)]);
    cluster.submit(shop(&["data"], &[web]));
    cluster.run(4);
    assert_eq!(directory(&cluster.host.bench).unplaced, ["/shop/data"]);
    cluster.host.add("other");
    cluster.run(6);
    assert_eq!(cluster.hosts_of("/shop/web"), ["other"; 3]);
}

#[test]
fn a_running_app_gets_its_first_volume_on_a_full_host() {
    let mut cluster = Cluster::new();
    cluster.deploy(put(&with_mem(900, app("/shop/db", 1))));
    cluster.deploy(shop(
        &["data"],
        &[with_mem(900, writer("/shop/db", "data"))],
    ));
    assert_eq!(cluster.key_in_use("/shop/db"), cluster.key("/shop/data"));
}

#[test]
fn a_change_that_needs_two_hosts_is_refused() {
    let mut cluster = Cluster::new();
    cluster.host.add("other");
    let apps = [
        on("host", writer("/shop/x", "a")),
        on("other", writer("/shop/y", "b")),
    ];
    cluster.deploy(shop(&["a", "b"], &apps));
    let both = mounting("/shop/web", 1, &[("a", Access::Read), ("b", Access::Read)]);
    cluster.refuses(put(&both), "`tepui volumes move /shop/b --to host`");
    cluster.refuses(put(&on("other", writer("/shop/x", "a"))), "rule out host");
    let moves = vec![(cluster.task("/shop/x"), None)];
    let answer = cluster.host.bench.request(Request::Move(moves));
    assert!(format!("{answer:?}").contains("use tepui volumes move"));
}

#[test]
fn a_lost_creation_is_repeated() {
    let mut cluster = Cluster::new();
    cluster.submit(shop(&["data"], &[writer("/shop/db", "data")]));
    cluster.host.bench.agents = 1;
    cluster.host.bench.offer();
    cluster.host.bench.operations.clear();
    let lost = cluster.key("/shop/data");
    cluster.run(25);
    assert_ne!(cluster.key_in_use("/shop/db"), lost);
    assert_eq!(cluster.services().data_warnings(), []);
}

#[test]
fn a_volume_that_only_the_master_has_seen_is_created_again_but_no_older_one() {
    for is_new in [true, false] {
        let mut cluster = Cluster::new();
        let empty = cluster.host.machines[0].total.clone();
        cluster.deploy(shop(&["data"], &[]));
        let key = cluster.key("/shop/data");
        if !is_new {
            cluster.host.bench.wait(DAY / 24);
            cluster.run(1);
        }
        cluster.host.machines[0].total = empty;
        cluster.run(10);
        assert_eq!(cluster.key("/shop/data"), key);
        assert_eq!(cluster.host.on_disk(0).contains(&key), is_new);
    }
}

#[test]
fn a_jump_of_the_clock_does_not_prove_that_a_volume_was_created() {
    let mut cluster = Cluster::new();
    let empty = cluster.host.machines[0].total.clone();
    cluster.deploy(shop(&["data"], &[]));
    let key = cluster.key("/shop/data");
    cluster.host.bench.set_clock_forward(DAY);
    cluster.run(1);
    cluster.host.machines[0].total = empty;
    cluster.run(10);
    assert!(cluster.host.on_disk(0).contains(&key));
}

#[test]
fn a_volume_is_created_again_if_its_agent_has_only_the_reservation() {
    let mut cluster = Cluster::new();
    cluster.deploy(shop(&["data"], &[]));
    let key = cluster.key("/shop/data");
    let total = &mut cluster.host.machines[0].total;
    *total = total.without_volumes().unwrap();
    cluster.run(10);
    assert!(cluster.host.on_disk(0).contains(&key));
}

#[test]
fn a_task_on_another_copy_does_not_prove_that_a_volume_was_created() {
    let mut cluster = Cluster::new();
    let empty = cluster.host.machines[0].total.clone();
    cluster.deploy(shop(&["data"], &[]));
    let lost = cluster.key("/shop/data");
    cluster.host.machines[0].total = empty;
    let set_aside = Request::SetAside(Arc::clone(&lost));
    cluster.host.bench.request(set_aside).unwrap();
    cluster.deploy(shop(&["data"], &[writer("/shop/db", "data")]));
    cluster.run(4);
    assert!(!cluster.host.on_disk(0).contains(&lost));
    cluster.submit(Change::Attach {
        volumes: [Arc::clone(&lost)].into(),
        replace: [cluster.key("/shop/data")].into(),
    });
    // A real master would refuse the app's next task.
    cluster.submit(shop(&["data"], &[]));
    cluster.run(15);
    assert!(cluster.host.on_disk(0).contains(&lost));
}

#[test]
fn a_new_volume_on_which_a_task_has_run_is_never_created_again() {
    let mut cluster = Cluster::new();
    let empty = cluster.host.machines[0].total.clone();
    cluster.deploy(shop(&["data"], &[writer("/shop/db", "data")]));
    cluster.run(2);
    cluster.deploy(shop(&["data"], &[]));
    let key = cluster.key("/shop/data");
    cluster.host.machines[0].total = empty;
    cluster.run(10);
    assert!(!cluster.host.on_disk(0).contains(&key));
}

#[test]
fn apps_wait_for_their_host_and_follow_its_new_id() {
    for state in [TaskState::Unreachable, TaskState::GoneByOperator] {
        let mut cluster = Cluster::with_config(Config {
            keep_volumes: Duration::ZERO,
            ..config()
        });
        let web = mounting("/shop/web", 1, &[("data", Access::Read)]);
        cluster.deploy(shop(&["data"], &[writer("/shop/db", "data"), web]));
        let key = cluster.key("/shop/data");
        cluster.host.add("other");
        cluster.host.lose(0, state);
        cluster.run(8);
        assert!(cluster.host.on_disk(1).is_empty() && cluster.host.ready("/shop/db") == 0);
        cluster.says(
            "/shop/db",
            "It mounts the volume /shop/data. Its data is on host",
        );
        cluster.says("/shop/db", "`tepui volumes restore /shop/data FILE");
        assert!(cluster.services().data_warnings()[0].is_critical);

        cluster.host.rejoin(0);
        cluster.run(6);
        assert_eq!(
            (
                cluster.host.ready("/shop/db"),
                cluster.host.ready("/shop/web")
            ),
            (1, 1)
        );
        assert_eq!(cluster.key_in_use("/shop/db"), key);
        assert_eq!(
            cluster.row("/shop/data").agent_id,
            cluster.host.machines[0].agent_id
        );
    }
}

#[test]
fn apps_continue_without_a_lost_volume_only_on_an_order() {
    let mut cluster = Cluster::with_db();
    let key = cluster.key("/shop/data");
    let set_aside = || Request::SetAside(Arc::clone(&key));
    assert!(cluster.host.bench.request(set_aside()).is_err());
    cluster.host.add("other");
    cluster.host.lose(0, TaskState::Unreachable);
    cluster.host.bench.request(set_aside()).unwrap();
    cluster.run(6);
    assert_eq!(cluster.hosts_of("/shop/db"), ["other"]);

    cluster.host.rejoin(0);
    cluster.run(4);
    let warning = cluster.services().data_warnings().remove(0);
    assert!(warning.text.contains("undelete"), "{warning:?}");
    cluster.host.take_back(&key);
    assert_eq!(cluster.key_in_use("/shop/db"), key);
}

#[test]
fn apps_do_not_return_to_an_older_volume_after_a_rescue() {
    for is_replaced in [false, true] {
        let mut cluster = Cluster::with_db();
        let other = cluster.host.add("other");
        let backup = cluster.host.bench.entries.clone();
        if is_replaced {
            cluster
                .host
                .restore(volume_id("/shop/data").as_str(), &other);
            assert_eq!(cluster.hosts_of("/shop/db"), ["other"]);
        }
        let newest = cluster.key("/shop/data");
        let bench = &mut cluster.host.bench;
        bench.entries = backup;
        let now = wire::encode(&bench.now.wall);
        bench.entries.insert(RESCUED.into(), now.into());
        cluster.host.end_all_tasks();
        cluster.fail_over();
        cluster.run(3);
        assert!(
            !directory(&cluster.host.bench)
                .volumes
                .iter()
                .any(|row| row.is_open)
        );
        cluster.run(65);
        if is_replaced {
            assert_eq!(cluster.host.ready("/shop/db"), 0);
            cluster.says("/shop/db", "until you choose its data");
            cluster.host.take_back(&newest);
        }
        assert_eq!(cluster.key_in_use("/shop/db"), newest);
    }
}

#[test]
fn a_new_set_whose_constraints_need_two_hosts_is_refused() {
    let mut cluster = Cluster::new();
    let with_reader = |parts: &[&str]| {
        let mut web = mounting("/shop/web", 1, &[("data", Access::Read)]);
        web.constraints = constraint(parts);
        shop(&["data"], &[on("host", writer("/shop/db", "data")), web])
    };
    let words = "none can satisfy both";
    cluster.refuses(with_reader(&["hostname", "IS", "other"]), words);
    cluster.refuses(with_reader(&["hostname", "UNLIKE", "ho.*"]), words);
    cluster.deploy(with_reader(&["hostname", "LIKE", "ho.*"]));
}

#[test]
fn two_apps_of_a_set_cannot_have_the_same_host_port() {
    let mut cluster = Cluster::new();
    let with_port = |mut app: App, port| {
        app.network = tepui_workload::Network::Bridge;
        app.ports[0].host_port = Some(port);
        app
    };
    let site = |port| {
        let web = mounting("/shop/web", 1, &[("data", Access::Read)]);
        let db = with_port(writer("/shop/db", "data"), 31_000);
        shop(&["data"], &[db, with_port(web, port)])
    };
    cluster.refuses(site(31_000), "two of them need its port 31000");
    cluster.submit(site(31_001));
}

#[test]
fn a_new_set_says_that_other_apps_have_the_free_capacity() {
    let mut cluster = Cluster::new();
    let big = |id, volume| with_mem(600, writer(id, volume));
    let mut later = big("/shop/x", "a");
    later.dependencies = vec![path("/shop/y")];
    cluster.submit(shop(&["a", "b"], &[later, big("/shop/y", "b")]));
    cluster.run(4);
    cluster.says("/shop/y", "Some capacity is set aside for other apps");
    cluster.says("/shop/y", "reclaims no kept volume");
}

#[test]
fn a_deployment_does_not_fail_while_its_data_is_undecided() {
    let mut cluster = Cluster::with_db();
    let bench = &mut cluster.host.bench;
    let now = wire::encode(&bench.now.wall);
    bench.entries.insert(RESCUED.into(), now.into());
    cluster.fail_over();
    let mut db = with_cmd(&writer("/shop/db", "data"), "two");
    db.rollout.deadline = Some(5 * SECOND);
    cluster.submit(put(&db));
    cluster.run(10);
    assert_eq!(cluster.services().deployments().len(), 1);
}
