//! Tests rehearsals on clusters with named volumes and running procedures.

use super::troubled::saved;
use serde_json::json;
use tepui_apps::Access;
use tepui_capacity::sample::{Cluster, agent_id, app, group, path, with_mount};
use tepui_export::Export;

/// `/shop` takes both CPUs of `host0`, and `host1` is empty.
fn full_host() -> Export {
    let db = with_mount(app("/shop/db", 1, 1.0), "data", Access::Exclusive);
    let web = with_mount(app("/shop/web", 1, 1.0), "data", Access::Read);
    let mut cluster = Cluster::new(&[2, 8]);
    cluster.deploy_on(&group("/shop", &[("data", 100)], &[db, web]), 0);
    cluster.export()
}

#[test]
fn apps_stay_on_the_real_host_of_their_volume() {
    let directory = saved(&full_host());
    directory.expect("--restart /shop/db", 0, &["Fits"]);
    directory.expect("--scale /shop/web=2 --within 1min", 1, &["host0"]);
    let advice = ["tepui volumes move"];
    directory.expect("--drain host0 --within 1min", 1, &advice);
    directory.expect("--drain host1", 0, &["Fits."]);
}

#[test]
fn a_new_group_needs_one_host_and_its_backup_command_stays_private() {
    let directory = saved(&full_host());
    for (instances, code, part) in [(8, 0, "Fits."), (9, 1, "needs one host")] {
        let mount = json!({ "volume": "files", "path": "files", "concurrent": true });
        let backup = json!({ "every": "1h", "app": "web", "command": "hunter2" });
        let blog = json!({
            "id": "/blog", "volumes": { "files": { "size": "100Mi", "backup": backup } },
            "apps": [{ "id": "web", "cmd": "x", "instances": instances, "volumes": [mount] }],
        });
        directory.write("blog.json", &blog);
        directory.expect("@blog.json --within 1min --scenario @s.yaml", code, &[part]);
        assert!(!directory.read("s.yaml").contains("hunter2"));
    }
}

#[test]
fn a_running_procedure_leaves_no_verdict_about_its_apps_and_hosts() {
    let mut export = full_host();
    export.procedures.held.insert(path("/shop/db"));
    export.procedures.data_agents.insert(agent_id(1));
    let directory = saved(&export);
    directory.expect(
        "--restart /shop/db",
        7,
        &["operation that works on /shop/db"],
    );
    directory.expect("--drain host1", 7, &["operation that works on host1"]);
}
