//! Tests what rehearsals say about masters, load balancers and the victims of a change.

use super::Directory;
use serde_json::json;
use std::time::Duration;
use tepui_capacity::sample::{
    Cluster, add_batch, agent_id, app, batch_role, daemon_on, path, published,
};
use tepui_export::{Export, Gap, Topology};

/// Three agents with 4 CPUs. A published app runs on the first two.
fn saved(edit: impl FnOnce(&mut Export)) -> Directory {
    let web = published(app("/web", 2, 1.0), "shop.example");
    let mut cluster = Cluster::new(&[4, 4, 4]);
    cluster.start_on(&web, &[0, 1]);
    let mut export = cluster.export();
    edit(&mut export);
    Directory::with(|copy| *copy = tepui_export::file::write(&export))
}

#[test]
fn a_loss_fails_with_the_quorum_or_the_last_load_balancer() {
    let directory = saved(|export| {
        export.topology = Some(Topology {
            names: [(agent_id(2), "edge".into())].into(),
            masters: vec![daemon_on(0), daemon_on(1), daemon_on(2)],
            balancers: vec![daemon_on(2)],
            backups: Vec::new(),
        });
    });
    directory.expect("--lose host0", 0, &["Fits."]);
    directory.expect("--drain edge", 0, &["Fits."]);
    directory.expect(
        "--lose edge",
        1,
        &["shop.example stops answering", "tepui balancer add"],
    );
    directory.expect("--lose-any host --runs 3", 1, &["with 1 of 3 losses: edge"]);
    directory.expect(
        "--lose host0 --lose host1 --at-least 0",
        1,
        &["has no leader"],
    );
    saved(|_| {}).expect("--lose host2", 0, &["their loss was not checked"]);
}

#[test]
fn a_change_fails_if_it_stops_what_a_domain_depends_on() {
    let mut web = published(app("/web", 1, 1.0), "shop.example");
    web.dependencies.push(path("/db"));
    let mut cluster = Cluster::new(&[4]);
    cluster.start_on(&app("/db", 1, 1.0), &[0]);
    cluster.start_on(&web, &[0]);
    let directory = super::troubled::saved(&cluster.export());
    let parts = ["/web, shop.example depend on /db", "Keep /db"];
    directory.expect("--scale /db=0", 1, &parts);
    directory.expect("--scale /db=0 --scale /web=0", 0, &["Fits"]);
}

fn fill(export: &mut Export) {
    add_batch(export, &[0, 0, 0, 1, 1, 1, 2, 2, 2, 2]);
    export.operator.preemptible.insert(batch_role());
}

#[test]
fn a_victim_that_may_outlast_the_deadline_leaves_no_verdict() {
    let directory = saved(|export| {
        fill(export);
        for task in &mut export.frameworks[1].tasks {
            task.grace = Duration::from_secs(40);
        }
    });
    for (deadline, code, answer) in [(10, 7, "may take 40 s"), (60, 0, "Fits by stopping")] {
        let rollout = json!({ "deadlineSeconds": deadline });
        let new = json!({ "id": "/new", "cmd": "x", "cpus": 1, "mem": 32, "rollout": rollout });
        directory.write("app.json", &new);
        directory.expect("@app.json", code, &[answer]);
    }
}

#[test]
fn hidden_victims_leave_no_verdict_unless_nothing_could_help() {
    let directory = saved(|export| {
        fill(export);
        export.retain_frameworks(&|one| one.apps().is_some());
        export.gaps.insert(Gap::HiddenPreemptible);
    });
    directory.expect("--scale /web=3 --within 1min", 7, &["Cannot tell"]);
    directory.expect("--scale /web=30 --within 1min", 1, &["Goes wrong"]);
}
