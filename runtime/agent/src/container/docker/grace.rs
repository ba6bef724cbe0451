//! Gives all processes in a container of Docker Engine their grace period.
//!
//! The engine's init signals only the program, and ends the container as soon as that has ended.
//! A shell ends at once, so the processes that it has started would be killed without a signal.
//! The agent therefore pauses such a program, stops the other processes, and signals the program
//! last. An agent that restarts meanwhile repeats these steps.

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

/// The programs that are paused. Others may stop their children in an order of their own.
const SHELLS: [&str; 5] = ["sh", "ash", "bash", "busybox", "dash"];

/// Asks all processes of the container to end. The caller decides when to kill it.
pub(in crate::container) async fn terminate(running: Running, tree: Tree) {
    let signal = running.stop_signal();
    let mut paused = None;
    if running.has_init() {
        let (done, shell) = oneshot::channel();
        // Not in the runtime's pool: the end of the agent would wait for the grace period.
        let _ = thread::Builder::new().spawn(move || done.send(stop_below_shell(&tree, signal)));
        paused = shell.await.ok().flatten();
    }
    // This also notices an engine that is away, and would never report the container's end.
    if let Err(error) = running.terminate().await {
        tracing::warn!("{error}");
    }
    if let Some(shell) = paused {
        // The init may not have passed the signal on yet, and the shell must run no further
        // command. Both calls fail if the container was killed meanwhile.
        let _ = shell.signal(signal);
        let _ = shell.signal(Signal::CONT);
    }
}

/// Pauses the container's program if it is a shell that `signal` would end at once, and stops all
/// other processes. Blocks until they have ended, and returns the shell. `None` if the program is
/// another one, or if this agent cannot signal it.
fn stop_below_shell(tree: &Tree, signal: Signal) -> Option<Process> {
    let shell = Process::read(tree.first_process()?.pid)?;
    if !is_shell(&shell) || shell.handles(signal) || !shell.signal(Signal::STOP) {
        return None;
    }
    let mut signalled = BTreeSet::new();
    let mut empty_searches = 0;
    // One search can miss a process whose parent is just ending.
    while empty_searches < 2 {
        let others = others(tree, &shell);
        if others.is_empty() {
            empty_searches += 1;
        } else {
            empty_searches = 0;
        }
        let is_first = signalled.is_empty();
        for process in others {
            // As in the agent's own containers: the shell's process group, and then each process
            // that has no parent to stop it.
            let is_in_group = is_first && process.group == shell.group;
            let is_orphan = [tree.root, shell.pid].contains(&process.parent);
            if (is_in_group || is_orphan) && signalled.insert((process.pid, process.start_ticks)) {
                // It may have ended.
                let _ = process.signal(signal);
            }
        }
        thread::sleep(PAUSE);
    }
    Some(shell)
}

/// Whether the process runs a shell. Its name would not tell: a script gives it its own.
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
