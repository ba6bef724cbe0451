//! Tests the launcher: the process that forks the supervisors of an agent's containers.

use super::Host;
use crate::support::framework::{little, task};
use crate::support::{processes_with, until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;

/// Reads a field of `/proc/PID/status`. Returns `None` if the process has exited or is a zombie.
fn status(pid: u32, name: &str) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    (!text.contains("(zombie)")).then(|| value.trim().to_owned())
}

/// The children of the agent that have this name.
fn children(host: &Host, name: &str) -> Vec<u32> {
    let agent = host.agents[0].pid().map(|pid| pid.to_string());
    let helpers = processes_with("container-helper").into_iter();
    let own = helpers
        .map(|(pid, _)| pid)
        .filter(|pid| status(*pid, "PPid:") == agent);
    own.filter(|pid| status(*pid, "Name:").as_deref() == Some(name))
        .collect()
}

#[test]
fn a_killed_launcher_harms_no_task_and_is_replaced() {
    let mut host = Host::start(&[]);
    let mut framework = host.framework(true);
    let go = host.path("go");
    let line = format!("until [ -e {} ]; do sleep 0.01; done; exit 3", go.display());
    let mut launchers = Vec::new();
    for name in ["first", "second"] {
        for pid in &launchers {
            kill(Pid::from_raw(*pid as i32), Signal::SIGKILL).unwrap();
        }
        framework.launch(&[task(name, &line, &little())]);
        framework.until(name, "TASK_RUNNING");
        let previous = std::mem::replace(&mut launchers, children(&host, "tepui-launcher"));
        assert!(
            launchers.len() == 1 && launchers != previous,
            "{launchers:?}"
        );
    }
    let supervisors = children(&host, "tepui-container");
    assert_eq!(supervisors.len(), 2);
    for pid in supervisors {
        let shown = fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
        let sandbox = shown.trim_end_matches('\0').strip_prefix("MESOS_SANDBOX=");
        assert!(fs::exists(format!("{}/stdout", sandbox.unwrap())).unwrap());
    }
    fs::write(&go, "").unwrap();
    for name in ["first", "second"] {
        let failed = framework.until(name, "TASK_FAILED");
        assert_eq!(failed["message"], "Command exited with status 3");
    }
    host.agents[0].kill();
    until("the launcher ends with its agent", || {
        status(launchers[0], "Name:").is_none().then_some(())
    });
}
