//! Keeps the agent's disk from filling up. Old sandboxes and unused images are deleted by age: the
//! fuller the disk, the sooner. If the disk is still almost full after all of them are deleted, the
//! agent starts no tasks. Destroyed volumes are deleted immediately, see
//! [`volumes`](super::volumes).
//!
//! A single thread does this work. It stores no state: a sandbox's modification time records when
//! its container exited.

pub(super) mod deleted;
mod images;
mod named;
mod oversize;
mod policy;
mod queue;
pub mod quota;
pub(super) mod room;
pub(super) mod trash;
pub(super) mod usage;

pub use policy::{ImageRule, Policy};

use super::launch::Containers;
use super::sandbox::WorkDir;
use images::{ImageCollector, is_same_disk};
use policy::Space;
use queue::Queue;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant, SystemTime};
use tepui_core::agent::{AgentNode, Input};
use tepui_process::driver::Handle;
use trash::Trash;

/// How often free space is measured.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// How long to collect further exited containers after the first one, so that the disk is measured
/// once for all of them.
const GATHER: Duration = Duration::from_millis(100);

/// How many sandboxes are moved to the trash before the disk is measured again.
const STEP_SANDBOXES: usize = 64;

/// How many files are deleted before other work gets a turn.
const STEP_FILES: usize = 10_000;

/// How long to delete sandboxes before tasks are refused because the disk is full.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The metrics of the thread that deletes old sandboxes.
#[derive(Debug, Default)]
pub struct Figures {
    /// How many sandboxes are not old enough to be deleted.
    pub pending: AtomicU64,
    /// How many sandboxes were deleted.
    pub succeeded: AtomicU64,
    /// How many sandboxes, or parts of them, could not be deleted.
    pub failed: AtomicU64,
    /// The current maximum age of sandboxes, in seconds. Older ones are deleted.
    pub max_age_secs: AtomicU64,
}

struct Collector {
    work_dir: WorkDir,
    policy: Policy,
    containers: Containers,
    node: Handle<AgentNode>,
    queue: Queue,
    trash: Trash,
    /// Deletes unused images. `None` if the agent does not run containers from images.
    images: Option<ImageCollector>,
    figures: Arc<Figures>,
    full: bool,
}

/// Starts the thread that measures the disk and deletes sandboxes. `ended` receives the sandboxes
/// of exited containers.
///
/// # Errors
/// If a system call fails.
pub fn start(
    policy: Policy,
    containers: Containers,
    node: Handle<AgentNode>,
    ended: mpsc::Receiver<PathBuf>,
) -> io::Result<Arc<Figures>> {
    let figures = Arc::new(Figures::default());
    let work_dir = containers.settings().work_dir.clone();
    let mut collector = Collector {
        trash: Trash::open(&work_dir.trash())?,
        work_dir,
        images: ImageCollector::new(&containers.settings().roots),
        policy,
        containers,
        node,
        queue: Queue::default(),
        figures: Arc::clone(&figures),
        full: false,
    };
    let run = move || collector.run(&ended);
    thread::Builder::new()
        .name(String::from("disk"))
        .spawn(run)?;
    Ok(figures)
}

impl Collector {
    fn run(&mut self, ended: &mpsc::Receiver<PathBuf>) {
        let mut looked: Option<Instant> = None;
        loop {
            let due = looked.is_none_or(|at| at.elapsed() >= self.policy.interval);
            match Space::measure(self.work_dir.root()) {
                Ok(space) => {
                    let space = self.watch_room(space, due);
                    let max_age = match self.full {
                        true => Duration::ZERO,
                        false => self.policy.max_age(space.used()),
                    };
                    if due && let Some(images) = &mut self.images {
                        images.check(&self.policy);
                    }
                    self.trash.look();
                    let has_work = due || self.full || self.trash.has_work();
                    let has_more = has_work && self.collect(max_age);
                    // Restart the interval only when a scheduled check has finished. If unscheduled
                    // work restarted it too, images would never be checked while the disk is full.
                    if due && !has_more {
                        looked = Some(Instant::now());
                    }
                }
                Err(error) => tracing::error!(%error, "cannot measure the disk"),
            }
            let pause = match self.trash.has_work() {
                true => Duration::from_millis(1),
                false => MEASURE_INTERVAL,
            };
            match ended.recv_timeout(pause) {
                Ok(sandbox) => {
                    self.queue.add(SystemTime::now(), sandbox);
                    if !self.full {
                        thread::sleep(pause.min(GATHER));
                    }
                    for sandbox in ended.try_iter() {
                        self.queue.add(SystemTime::now(), sandbox);
                    }
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Notifies the agent when the disk becomes too full for new tasks, and when it has enough
    /// space again. Tries to free space first, and returns the resulting usage.
    fn watch_room(&mut self, mut space: Space, due: bool) -> Space {
        let margin = self.policy.margin(&space);
        // Require a little more space before tasks are accepted again, so that the state does not
        // flap.
        let wanted = match self.full {
            true => margin + margin / 8,
            false => margin,
        };
        if space.free_bytes < wanted && (due || !self.full) {
            space = self.make_room(space, wanted);
        }
        let full = space.free_bytes < wanted;
        if full != self.full {
            self.full = full;
            let free_bytes = space.free_bytes;
            tracing::info!(free_bytes, margin, full, "free space changed");
            self.node.input_blocking(Input::Room { left: !full });
        }
        space
    }

    /// Frees disk space by deleting unused data: the sandboxes of all exited containers, then the
    /// fetcher's cache, then as many images as necessary. Returns the resulting disk usage.
    fn make_room(&mut self, space: Space, wanted: u64) -> Space {
        let began = Instant::now();
        while self.collect(Duration::ZERO) && began.elapsed() < CLEANUP_TIMEOUT {}
        let root = self.work_dir.root();
        let measure = || Space::measure(root).unwrap_or(space);
        let fetcher = &self.containers.settings().fetcher;
        if measure().free_bytes < wanted && is_same_disk(fetcher.cache_dir(), root) {
            fetcher.clear_unused();
        }
        let missing = wanted.saturating_sub(measure().free_bytes);
        if missing > 0
            && let Some(images) = &mut self.images
        {
            images.free(root, missing);
        }
        measure()
    }

    /// Deletes sandboxes whose containers ended at least `max_age` ago. Returns whether there is
    /// more to do at once.
    fn collect(&mut self, max_age: Duration) -> bool {
        self.figures
            .max_age_secs
            .store(max_age.as_secs(), Ordering::Relaxed);
        if self.queue.needs_scan() {
            let containers = &self.containers;
            let in_use = |name: &str| containers.is_in_use(name);
            self.queue.scan(&self.work_dir.sandboxes(), in_use);
            self.queue.scan_standalone(&self.work_dir.standalone());
        }
        let mut taken = 0;
        while taken < STEP_SANDBOXES
            && let Some(sandbox) = self.queue.next_older_than(max_age)
        {
            taken += 1;
            self.delete(&sandbox);
        }
        let failed = self.trash.empty(STEP_FILES);
        self.figures.failed.fetch_add(failed, Ordering::Relaxed);
        self.figures
            .pending
            .store(self.queue.len(), Ordering::Relaxed);
        taken == STEP_SANDBOXES || self.trash.has_work()
    }

    /// Moves a sandbox into the trash.
    fn take(&mut self, sandbox: &Path) -> io::Result<()> {
        let parts = sandbox.parent().zip(sandbox.file_name());
        let (around, name) = parts.ok_or(io::ErrorKind::InvalidInput)?;
        self.trash.take(&self.work_dir.enter(around)?, name)
    }

    fn delete(&mut self, sandbox: &Path) {
        let inner = self.work_dir.inner_name(sandbox);
        let taken = match &inner {
            None => self.take(sandbox),
            Some(name) => {
                let containers = self.containers.clone();
                let taken = containers
                    .nested()
                    .while_unused(name, || self.take(sandbox));
                // `None` means that a new container with the same name now uses this sandbox. Treat
                // that as not found, so that the sandbox is not deleted.
                taken.unwrap_or(Err(io::ErrorKind::NotFound.into()))
            }
        };
        match taken {
            Ok(()) => {
                tracing::debug!(sandbox = %sandbox.display(), "deleted a sandbox");
                self.figures.succeeded.fetch_add(1, Ordering::Relaxed);
                if inner.is_none() {
                    self.work_dir.forget_sandbox(sandbox);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                // The sandbox may be a mount point. Retry later, as if its container had just
                // exited.
                tracing::warn!(sandbox = %sandbox.display(), %error, "cannot delete a sandbox");
                self.figures.failed.fetch_add(1, Ordering::Relaxed);
                // Do not retry a nested sandbox: it is deleted with its parent.
                if inner.is_none() {
                    self.queue.add(SystemTime::now(), sandbox.to_owned());
                }
            }
        }
    }
}
