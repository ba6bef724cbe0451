//! Plug-ins that go on after the agent that started them has died. What they add after the next
//! agent has detached their container would stay forever.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

/// The pause between two searches.
const PAUSE: Duration = Duration::from_millis(50);

/// Waits until no plug-in works for a container any more, but no longer than `patience`.
pub fn wait(container: &str, patience: Duration) {
    let deadline = Instant::now() + patience;
    let variable = format!("CNI_CONTAINERID={container}");
    while any_process_has(variable.as_bytes()) && Instant::now() < deadline {
        thread::sleep(PAUSE);
    }
}

fn any_process_has(variable: &[u8]) -> bool {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut environments = processes.flat_map(|entry| fs::read(entry.path().join("environ")));
    environments.any(|all| all.split(|byte| *byte == 0).any(|one| one == variable))
}
