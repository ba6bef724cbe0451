//! The planner on exports of Tepui's own cluster.

use crate::pages::ask;
use tepui_capacity::sample::{
    Access, Cluster, app, constrained, group, scale, with_mount, with_port, with_volume,
};
use tepui_export::{AgentState, Export, file};
use tepui_plan::cluster::Snapshot;
use tepui_plan::input::{Given, UNKNOWN_RULES, read_export, read_master};

/// A database on host0, and two proxies with one port on host0 and host1.
fn site(cpus: &[u32]) -> Cluster {
    let mut cluster = Cluster::new(cpus);
    cluster.start_on(&with_volume(app("/db", 1, 1.0), 100), &[0]);
    cluster.start_on(&with_port(app("/proxy", 2, 0.5), 31_080), &[0, 1]);
    cluster
}

fn says(export: &Export, command: &str, status: u8, text: &str) {
    let copy = file::write(export).to_string();
    let name: String = command
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .collect();
    let command = format!("{command} --state copy.json");
    let (actual, page) = ask(&format!("own-{name}"), &[("copy.json", &copy)], &command);
    assert!(actual == status && page.contains(text), "{actual}: {page}");
}

fn given(export: Export) -> Given {
    read_export(export, &Snapshot::default()).unwrap().into()
}

#[test]
fn a_loss_names_the_apps_that_wait() {
    let export = site(&[4, 4, 4]).export();
    let waits = "It waits for host0, which has its persistent volume.";
    says(&export, "what-if --lose-any host", 2, waits);
    says(&export, "what-if --lose host=host1", 0, "survives");
    let both = "what-if --lose host=host1 --lose host=host2";
    says(&export, both, 2, "/proxy has 1 of 2 instances");
}

#[test]
fn an_app_with_a_named_volume_is_bound_to_its_host() {
    let web = with_mount(app("/shop/web", 2, 1.0), "data", Access::Concurrent);
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.deploy_on(&group("/shop", &[("data", 100)], &[web]), 0);
    let export = cluster.export();
    let waits = "It can only run on host0, which has its named volume.";
    says(&export, "what-if --lose host=host0", 2, waits);
    let snapshot = given(export.clone()).snapshot;
    assert!(snapshot.running.iter().all(|one| one.pinned));
    let constraints = Vec::from_iter(snapshot.constraints.values().flatten());
    assert_eq!(constraints, [&"hostname:CLUSTER:host0".parse().unwrap()]);
}

#[test]
fn apps_that_a_copy_lacks_leave_no_verdict() {
    let mut export = site(&[4, 4, 4]).export();
    let gap = tepui_export::Gap::NotRecorded("second".into());
    export.gaps.insert(gap);
    says(&export, "what-if --lose host=host1", 7, "Cannot tell.");
}

#[test]
fn the_scheduler_decides_where_the_planner_is_stricter() {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.start_on(
        &constrained(app("/web", 2, 1.0), "rack:GROUP_BY:2"),
        &[0, 1],
    );
    let mut export = cluster.export();
    let survives = "The cluster survives the loss of any one rack.";
    says(&export, "what-if --lose-any rack", 0, survives);
    export.agents.values_mut().next().unwrap().state = AgentState::Silent;
    let open = "is on host0, which does not answer";
    says(&export, "what-if --lose rack=r0", 7, open);
}

#[test]
fn volumes_stay_and_a_fixed_port_keeps_instances_apart() {
    let mut cluster = site(&[4, 4, 4]);
    for instances in [1, 0] {
        cluster.deploy(&scale("/db", instances));
        let snapshot = given(cluster.export()).snapshot;
        let pinned = Vec::from_iter(snapshot.running.iter().filter(|one| one.pinned));
        assert_eq!((pinned.len(), snapshot.running.len()), (1, 3));
        let task = &pinned[0].task;
        let machine = pinned[0].machine;
        assert_eq!((&*task.application, machine), ("marathon/db", 0));
        assert_eq!((task.shape.cpu_milli, task.shape.disk_mib), (1000, 100));
        assert_eq!(snapshot.free()[0].cpu_milli, 2500);
        let constraints = snapshot.constraints_of("marathon/proxy");
        assert_eq!(constraints[0].to_string(), "hostname:UNIQUE");
    }
    says(&cluster.export(), "compact --drain", 0, "1 of 3 machines");
}

#[test]
fn a_port_that_two_apps_need_pins_both() {
    let mut cluster = site(&[4, 4, 4]);
    let mut other = with_port(app("/other", 1, 0.5), 31_080);
    // Only one app may have a service port for each protocol.
    other.ports[0].protocol = tepui_workload::Protocol::Udp;
    cluster.start_on(&other, &[2]);
    let given = given(cluster.export());
    assert!(given.snapshot.running.iter().all(|one| one.pinned));
    assert!(given.warnings[0].contains("a fixed port"), "{given:?}");
}

#[test]
fn a_master_without_an_export_has_no_rules_of_apps() {
    let export = file::write(&site(&[4, 4]).export()).to_string();
    let state = r#"{"slaves": [{"id": "a", "hostname": "a", "active": true,
        "resources": {"cpus": 2}}],
        "roles": [], "frameworks": [{"name": "marathon", "tasks": [{"name": "db", "slave_id": "a",
        "id": "db.6ba7b810-9dad-11d1-80b4-00c04fd430c8", "state": "TASK_RUNNING",
        "resources": {"cpus": 1}}]}]}"#;
    for has_export in [true, false] {
        let ask = |_: &str, path: &str| match path {
            tepui_export::PATH if has_export => Ok(export.clone().into_bytes()),
            tepui_export::PATH => Err("404".to_owned()),
            _ => Ok(state.into()),
        };
        let given = read_master("master:5050", &ask).unwrap();
        assert_eq!(given.export.is_some(), has_export);
        assert_eq!(given.unmodelled.0.contains_key(UNKNOWN_RULES), !has_export);
    }
}

#[test]
fn flags_accept_the_id_of_an_app() {
    let mut cluster = Cluster::new(&[4, 4, 4]);
    let web = constrained(app("/shop/web", 2, 1.0), "hostname:UNIQUE");
    cluster.start_on(&web, &[0, 1]);
    cluster.start_on(&app("/shop/db", 1, 1.0), &[2]);
    let export = cluster.export();
    for name in ["marathon/web.shop", "/shop/web"] {
        for (command, status, text) in [
            ("what-if --grow-app APP+1", 0, "survives"),
            ("what-if --grow-app APP+2", 2, "1 task has no place"),
            ("fit --shape cpus=1,app=APP", 0, "One more task"),
            ("compact --drain --exempt-app APP", 0, "1 of 3 machines"),
            ("sharing --batch APP", 0, "machines"),
        ] {
            says(&export, &command.replace("APP", name), status, text);
        }
    }
}

#[test]
fn a_verdict_admits_that_preemption_may_help() {
    let mut cluster = Cluster::new(&[4]);
    cluster.start_on(&app("/big", 1, 3.0), &[0]);
    let mut export = cluster.export();
    let command = "what-if --grow-app marathon/big+1";
    says(&export, command, 2, "no place, whatever is done");
    let batch = tepui_core::resources::Role::new("batch").unwrap();
    export.operator.preemptible.insert(batch);
    says(&export, command, 2, "no place without preemption");
}
