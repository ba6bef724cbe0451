//! Kills the process trees of many containers with one scan of `/proc`.
//!
//! The kernel can kill a container that has a cgroup. Other containers require a scan of `/proc`,
//! whose cost grows with the number of processes. If each container did its own scan, a thousand
//! that stop together would each scan a thousand processes. So one thread scans for all of them,
//! and pauses between scans.

use super::proc_fs::Process;
use super::tree::{Marks, ProcessSnapshot, Tree, adopters};
use std::sync::{OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The shortest pause between two scans, so that killed processes have time to exit.
const REST_MIN: Duration = Duration::from_millis(2);

/// The longest pause between two scans. The pause must be capped, because scans are slow while a
/// fork bomb keeps the host busy, and only further scans can kill the bomb.
const REST_MAX: Duration = Duration::from_millis(50);

/// The pause after a scan is this many times as long as the scan, within the bounds above.
const REST_FACTOR: u32 = 3;

/// How often to log that a process tree still has running processes. A process that hangs in the
/// kernel may never exit.
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(30);

/// A process tree that is being killed, and the callers that wait for its end.
struct Doomed {
    tree: Tree,
    complained: Instant,
    done: Vec<oneshot::Sender<()>>,
}

/// Kills all of `tree` and returns when nothing but zombies is left of it, however long that takes.
///
/// # Errors
/// When the thread that kills the processes does not run.
pub(crate) async fn kill(tree: Tree) -> Result<(), String> {
    static QUEUE: OnceLock<mpsc::Sender<Doomed>> = OnceLock::new();
    let queue = QUEUE.get_or_init(|| {
        let (queue, doomed) = mpsc::channel();
        let started = thread::Builder::new().name(String::from("sweeper"));
        if let Err(error) = started.spawn(move || sweep(&doomed)) {
            tracing::error!(%error, "cannot start the thread that kills containers");
        }
        queue
    });
    let (done, over) = oneshot::channel();
    let doomed = Doomed {
        tree,
        complained: Instant::now(),
        done: vec![done],
    };
    let gone = || String::from("the thread that kills containers is gone");
    queue.send(doomed).map_err(|_| gone())?;
    over.await.map_err(|_| gone())
}

fn sweep(queue: &mpsc::Receiver<Doomed>) {
    let mut waiting: Vec<Doomed> = Vec::new();
    let mut marks = Marks::default();
    loop {
        if waiting.is_empty() {
            marks = Marks::default();
            match queue.recv() {
                Ok(first) => waiting.push(first),
                Err(_) => return,
            }
        }
        for doomed in queue.try_iter() {
            // If the tree is already being killed, only add the new caller to those that are
            // notified.
            match waiting.iter_mut().find(|known| known.tree == doomed.tree) {
                Some(known) => known.done.extend(doomed.done),
                None => waiting.push(doomed),
            }
        }
        let began = Instant::now();
        waiting = sweep_once(waiting, &mut marks);
        thread::sleep((began.elapsed() * REST_FACTOR).clamp(REST_MIN, REST_MAX));
    }
}

/// Kills the processes of each tree. Returns the trees that still had processes.
fn sweep_once(waiting: Vec<Doomed>, marks: &mut Marks) -> Vec<Doomed> {
    let mut left = Vec::new();
    let mut without_group = Vec::new();
    for doomed in waiting {
        match doomed.tree.kill_group() {
            Some(killed) => settle(doomed, killed, &mut left),
            None => without_group.push(doomed),
        }
    }
    if without_group.is_empty() {
        return left;
    }
    match Process::all() {
        Ok(all) => {
            let mut snapshot = ProcessSnapshot::new(all, &adopters(std::process::id()), marks);
            for doomed in without_group {
                let killed = snapshot.kill(&doomed.tree);
                settle(doomed, killed, &mut left);
            }
        }
        Err(error) => {
            tracing::error!(%error, "cannot read /proc");
            left.extend(without_group);
        }
    }
    left
}

/// If the last scan found no process to kill in this container's process tree, notifies the callers
/// that wait for it. Otherwise adds the tree to `left` for the next scan.
fn settle(mut doomed: Doomed, killed: usize, left: &mut Vec<Doomed>) {
    if killed == 0 {
        for done in doomed.done {
            // The caller may be gone.
            let _ = done.send(());
        }
        return;
    }
    if doomed.complained.elapsed() > COMPLAINT_INTERVAL {
        doomed.complained = Instant::now();
        tracing::warn!(pid = doomed.tree.root, killed, "a container does not exit");
    }
    left.push(doomed);
}
