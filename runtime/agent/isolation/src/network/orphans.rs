//! Finds CNI plugins that are still running after their agent has died. Anything that such a plugin
//! adds after the next agent has detached the container would never be removed.

use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

/// The pause between two searches for plugin processes that are still running for a container.
const PAUSE: Duration = Duration::from_millis(50);

/// Waits until no plugin is running for the container. Kills the remaining ones after `timeout`.
pub fn wait(container: &str, timeout: Duration) {
    let deadline = Instant::now() + timeout;
    let variable = format!("CNI_CONTAINERID={container}");
    while processes_with(&variable).next().is_some() && Instant::now() < deadline {
        thread::sleep(PAUSE);
    }
    for pid in processes_with(&variable) {
        // The plugin may already have exited.
        let _ = kill_process(pid, Signal::KILL);
    }
}

fn processes_with(variable: &str) -> impl Iterator<Item = Pid> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.filter_map(move |entry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let all = fs::read(entry.path().join("environ")).ok()?;
        let mut variables = all.split(|byte| *byte == 0);
        variables
            .any(|one| one == variable.as_bytes())
            .then_some(pid)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn a_plugin_that_hangs_is_killed() {
        let container = format!("hangs-{}", std::process::id());
        let mut command = Command::new("sleep");
        let mut plugin = command
            .arg("60")
            .env("CNI_CONTAINERID", &container)
            .spawn()
            .unwrap();
        let variable = format!("CNI_CONTAINERID={container}");
        while processes_with(&variable).next().is_none() {
            thread::sleep(PAUSE);
        }
        wait(&container, Duration::ZERO);
        assert!(!plugin.wait().unwrap().success());
    }
}
