//! Runs a small version of the measurement that produces the `tasks` report.

use crate::support::tepui;
use serde_json::Value;

#[test]
fn one_master_launches_tasks_until_all_of_them_run() {
    let mut command = tepui();
    command.args(["measure", "tasks", "--agents=50", "--tasks=2000"]);
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let last = report["progress"].as_array().unwrap().last().unwrap();
    assert_eq!(last["tasks"], 2_000);
    assert_eq!(last["seconds"], report["seconds"]);
}
