//! Tests that command checks report their results, and leave no processes behind in their tasks.

use super::images::{container, image, is_possible};
use super::installed::Registry;
use super::{Host, sandboxes};
use crate::support::framework::{little, task};
use crate::support::until;
use serde_json::{Value, json};
use std::fs;

/// A task whose health check runs `command` repeatedly.
fn checked(line: &str, command: &Value) -> Value {
    let mut checked = task("t", line, &little());
    checked["health_check"] = json!({
        "type": "COMMAND", "command": command, "delay_seconds": 0.0, "interval_seconds": 0.05,
        "grace_period_seconds": 0.0, "consecutive_failures": 100_000,
    });
    checked
}

fn stderr(host: &Host) -> String {
    fs::read_to_string(sandboxes(&host.path("agent"))[0].join("stderr")).unwrap()
}

#[test]
fn a_check_that_takes_too_long_is_killed_with_all_its_processes() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let line = "cd $MESOS_SANDBOX; test -e second && exit; setsid sleep 771 & \
                (setsid sleep 772 &); touch second; timeout 770 sleep 773; true";
    let mut slow = checked("sleep 1000", &json!({ "value": line }));
    slow["health_check"]["timeout_seconds"] = json!(1.0);
    framework.launch(&[slow]);
    until("the task is healthy", || {
        (framework.until("t", "TASK_RUNNING")["healthy"] == true).then_some(())
    });
    let runs = |start: &str| {
        host.processes()
            .iter()
            .any(|(_, line)| line.starts_with(start))
    };
    until("only the task's own processes are left", || {
        (runs("sleep 1000") && !runs("sleep 77") && !runs("timeout 770")).then_some(())
    });
    let text = stderr(&host);
    assert!(
        text.contains("Health check failed: it took longer than 1s"),
        "{text}"
    );
}

#[test]
fn orphans_of_a_check_are_also_killed_below_a_program_that_is_process_1() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    // The first check starts an orphan process and then times out. Later checks succeed only if
    // that orphan was killed.
    let line = "cd $MESOS_SANDBOX; if test -s pid; then ! grep -q sleep /proc/$(cat pid)/cmdline; \
                else (busybox setsid sh -c 'echo $$ >pid; exec sleep 772' &); sleep 773; fi";
    let mut slow = checked("test $$ = 1 && exec sleep 1000", &json!({ "value": line }));
    slow["health_check"]["timeout_seconds"] = json!(1.0);
    slow["container"] = container(&image);
    let variable = json!({ "name": "TEPUI_INIT", "value": "false" });
    slow["command"]["environment"] = json!({ "variables": [variable] });
    framework.launch(&[slow]);
    until("the task is healthy", || {
        (framework.until("t", "TASK_RUNNING")["healthy"] == true).then_some(())
    });
}

#[test]
fn the_cause_of_failed_health_checks_is_written_once() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let mut sick = checked(
        "sleep 1000",
        &json!({ "shell": false, "value": "/missing" }),
    );
    sick["health_check"]["consecutive_failures"] = json!(3);
    framework.launch(&[sick]);
    framework.until("t", "TASK_KILLED");
    let text = stderr(&host);
    let cause = "Health check failed: cannot run /missing";
    assert_eq!(text.matches(cause).count(), 1, "{text}");
}

#[test]
fn the_cause_is_not_written_through_a_link() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let other = host.path("other");
    fs::write(&other, "").unwrap();
    let line = format!("ln -sf {} $MESOS_SANDBOX/stderr; false", other.display());
    let mut sick = checked("sleep 1000", &json!({ "value": line }));
    sick["health_check"]["consecutive_failures"] = json!(1);
    framework.launch(&[sick]);
    framework.until("t", "TASK_KILLED");
    assert!(
        sandboxes(&host.path("agent"))[0]
            .join("stderr")
            .is_symlink()
    );
    assert_eq!(fs::read_to_string(other).unwrap(), "");
}

#[test]
fn the_cause_does_not_create_a_deleted_file_again() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let line = "rm $MESOS_SANDBOX/stderr; false";
    let mut sick = checked("sleep 1000", &json!({ "value": line }));
    sick["health_check"]["consecutive_failures"] = json!(1);
    framework.launch(&[sick]);
    framework.until("t", "TASK_KILLED");
    assert!(!sandboxes(&host.path("agent"))[0].join("stderr").exists());
}

#[test]
fn a_high_exit_code_is_reported() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let mut runner = task("t", "sleep 1000", &little());
    runner["check"] = json!({
        "type": "COMMAND", "command": { "command": { "value": "exit 200" } },
        "delay_seconds": 0.0, "interval_seconds": 0.1,
    });
    framework.launch(&[runner]);
    while framework.until("t", "TASK_RUNNING")["check_status"]["command"]["exit_code"] != 200 {}
}
