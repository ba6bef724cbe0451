//! Gives every process in a Docker container its grace period.
//!
//! The engine's init signals only the main program, and kills the container as soon as that program
//! exits. A shell exits immediately, so its children would be killed without receiving the signal.
//! The agent therefore pauses the shell, stops the other processes, and signals the shell last. If
//! the agent restarts in between, it repeats these steps.

use crate::container::disk::deleted::with_descendants;
use crate::container::proc_fs::Process;
use crate::container::tree::Tree;
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;
use tepui_docker::Running;
use tokio::sync::oneshot;

/// The pause between two searches for the container's processes.
const PAUSE: Duration = Duration::from_millis(25);

/// The shells that are paused while the container's other processes are stopped. Other programs are
/// not paused, because they may want to stop their children in a specific order.
const SHELLS: [&str; 5] = ["sh", "ash", "bash", "busybox", "dash"];

/// Asks all processes of the container to exit. The caller decides when to kill the container.
pub(in crate::container) async fn terminate(running: Running, tree: Tree) {
    let signal = running.stop_signal();
    let mut paused = None;
    if running.has_init() {
        let (done, shell) = oneshot::channel();
        // Avoid tokio's blocking pool, which would delay the agent's exit by the grace period.
        let _ = thread::Builder::new().spawn(move || done.send(stop_below_shell(&tree, signal)));
        paused = shell.await.ok().flatten();
    }
    // Also send the signal through the engine. That detects an engine that is down, which would
    // never report the container's exit.
    if let Err(error) = running.terminate().await {
        tracing::warn!("{error}");
    }
    if let Some(shell) = paused {
        // Signal the paused shell directly before resuming it. The init may not have forwarded the
        // signal yet, and the shell must not run another command. Both calls fail harmlessly if the
        // container was killed in the meantime.
        let _ = shell.signal(signal);
        let _ = shell.signal(Signal::CONT);
    }
}

/// If the container's program is a shell that `signal` would kill immediately, pauses it and stops
/// all other processes. Blocks until they have exited, and returns the shell. Returns `None` for
/// other programs, or if this agent cannot signal the shell.
fn stop_below_shell(tree: &Tree, signal: Signal) -> Option<Process> {
    let shell = Process::read(tree.first_process()?.pid)?;
    if !is_shell(&shell) || shell.handles(signal) || !shell.signal(Signal::STOP) {
        return None;
    }
    let mut signalled = BTreeSet::new();
    let mut empty_searches = 0;
    // Stop only after two searches have found nothing. A single search can miss a process whose
    // parent is just exiting.
    while empty_searches < 2 {
        let others = others(tree, &shell);
        if others.is_empty() {
            empty_searches += 1;
        } else {
            empty_searches = 0;
        }
        let is_first = signalled.is_empty();
        for process in others {
            // As in the agent's own containers, signal the shell's process group first, and then
            // each process that has no parent left to stop it.
            let is_in_group = is_first && process.group == shell.group;
            let is_orphan = [tree.root, shell.pid].contains(&process.parent);
            if (is_in_group || is_orphan) && signalled.insert((process.pid, process.start_ticks)) {
                // The process may already have exited.
                let _ = process.signal(signal);
            }
        }
        thread::sleep(PAUSE);
    }
    Some(shell)
}

/// Whether the process runs a shell. The process name is unreliable, because it shows the name of
/// the script.
fn is_shell(process: &Process) -> bool {
    let program = std::fs::read_link(format!("/proc/{}/exe", process.pid));
    program.is_ok_and(|path| SHELLS.iter().any(|name| path.ends_with(name)))
}

/// The living processes of the container, apart from its init and `shell`.
fn others(tree: &Tree, shell: &Process) -> Vec<Process> {
    let init = Process::read(tree.root);
    if init.is_none_or(|init| init.start_ticks != tree.root_start_ticks) {
        return Vec::new();
    }
    let pids = with_descendants(&[tree.root])
        .into_iter()
        .filter(|pid| ![tree.root, shell.pid].contains(pid));
    let processes = pids.filter_map(Process::read);
    processes.filter(|process| !process.zombie).collect()
}
