//! `plan sharing`, and preemption in the other answers about an export.

use crate::pages::ask;
use tepui_capacity::sample::{Cluster, add_batch, app, batch_role};
use tepui_export::file;

const ONE_MACHINE: &str = "sn,cpu_milli,memory_mib\nm,4000,8192\n";
const HEADER: &str = "name,cpu_milli,memory_mib,count,qos,creation_time,deletion_time\n";

#[track_caller]
fn says(name: &str, files: &[(&str, &str)], command: &str, status: u8, parts: &[&str]) {
    let (actual, page) = ask(&format!("sharing-{name}"), files, command);
    assert_eq!(actual, status, "{page}");
    for part in parts {
        assert!(page.contains(part), "no '{part}' in {page}");
    }
}

#[track_caller]
fn trace_says(name: &str, rows: &str, flags: &str, status: u8, parts: &[&str]) {
    let tasks = format!("{HEADER}{rows}");
    let files = [("n.csv", ONE_MACHINE), ("t.csv", &tasks)];
    let command = format!("sharing --nodes n.csv --tasks t.csv {flags}");
    says(name, &files, command.trim(), status, parts);
}

#[test]
fn work_at_different_times_shares_all_machines() {
    let rows = "day,4000,1,3,LS,0,1000\nnight,4000,1,3,BE,1000,5000\n";
    let parts = [
        "Sharing saves 3 of 6 machines (50 %)",
        "Together they need 3 even without preemption",
    ];
    trace_says("times", rows, "", 0, &parts);
}

#[test]
fn preemption_saves_machines_unless_it_destroys_too_much_work() {
    // The services arrive when the batch work has run for 5,000 s, and leave after 100 s.
    let rows = "long,4000,1,2,BE,0,9000\nburst,4000,1,2,LS,5000,5100\n";
    trace_says("lost", rows, "", 0, &["Sharing saves no machine"]);
    let parts = ["Together they need 2 if batch work is preemptible, and 4 if not"];
    trace_says("kept", rows, "--checkpoints", 0, &parts);
}

#[test]
fn batch_work_uses_the_capacity_that_services_keep_for_a_peak() {
    let rows = "web,4000,1,4,LS,,\nreport,4000,1,2,BE,,\n";
    trace_says("flat", rows, "", 0, &["Sharing saves no machine"]);
    let parts = [
        "Sharing saves 2 of 8 machines",
        "services have 2 more tasks",
    ];
    trace_says("peak", rows, "--peak 50", 0, &parts);
    trace_says("small", rows, "--peak 10", 0, &["rounds to 0"]);
}

#[test]
fn impossible_work_is_named_and_bad_input_is_refused() {
    let rows = "web,1000,1,1,LS,,\nhuge,9000,1,1,LS,,\nreport,1000,1,1,BE,,\n";
    trace_says(
        "huge",
        rows,
        "",
        0,
        &["no machine can run them: 1 task (huge)"],
    );
    trace_says("no-batch", rows, "--batch other", 1, &[]);
    trace_says("backwards", "a,1,1,1,LS,9,3\nb,1,1,1,BE,0,1\n", "", 1, &[]);
    let cluster = "machines: [{ name: m, resources: 'cpus:4;mem:4096', attributes: { rack: a } }]\n\
        arrivals:\n\
        - { name: db, instances: 2, shape: 'cpus=1,mem=1MB', constraints: ['rack:UNIQUE'] }\n\
        - { name: report, role: batch, instances: 1, shape: 'cpus=1,mem=1MB' }\n";
    let command = "sharing --cluster c.yaml";
    says(
        "racks",
        &[("c.yaml", cluster)],
        command,
        2,
        &["No number of machines is enough: db"],
    );
}

#[test]
fn an_export_tells_which_work_is_preemptible() {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.start_on(&app("/web", 2, 1.0), &[0, 1]);
    let mut export = cluster.export();
    add_batch(&mut export, &[0, 0, 0, 1, 1, 1]);
    export.operator.preemptible.insert(batch_role());
    let copy = file::write(&export).to_string();
    let files = [("copy.json", &*copy)];
    let parts = [
        "Sharing saves 1 of 3 machines",
        "2 tasks of services and 6 of batch",
    ];
    says("export", &files, "sharing --state copy.json", 0, &parts);
    let parts = ["survives the loss of host=host0 by stopping 1 preemptible task (1 of spark on"];
    let command = "what-if --state copy.json --lose host=host0";
    says("loss", &files, command, 0, &parts);
}
