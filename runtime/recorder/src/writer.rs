//! The recorder's thread, and the bounded queue that feeds it. The thread holds the queue's lock
//! only briefly, to take the queued items, and never while it writes.

use crate::Recording;
use crate::directory::{self, Directory};
use crate::format::{self, Header, Stretch};
use crate::pack::{Key, Packed, Packer};
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// How many bytes of steps may wait for the disk. It is below the largest payload of a frame.
const QUEUED_BYTES_MAX: usize = 32 << 20;

/// Queued steps are written once they reach this many bytes, or after the interval below. If the
/// process is killed, the steps that are still queued are lost.
const WRITE_AT_BYTES: usize = 256 << 10;
const WRITE_EVERY: Duration = Duration::from_millis(200);

/// A few steps without a log line or a change of a gauge, such as heartbeats, wait longer. Writing
/// is a large part of what an idle node does.
const QUIET_BYTES_MAX: usize = 2 << 10;
const WRITE_QUIET_EVERY: Duration = Duration::from_secs(1);

/// At the end of the process, how long to wait for the disk.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The minimum size of one task or agent in a packed state.
const OBJECT_BYTES: u64 = 256;

/// After a gap in the recording, the pause before the state is copied again is at least this many
/// times as long as the previous copy took.
const RETRY_FACTOR: u32 = 50;
const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);

/// The longest pause between attempts to write a copy of the node's state. The pause doubles after
/// each failed attempt, because taking a copy blocks the node.
const RETRY_AFTER_FAILURES: Duration = Duration::from_secs(300);

/// The pause before the state is copied again. `before` is the previous pause, `work` is how long
/// the previous copy took, and `is_written` is whether that copy reached the disk.
pub fn retry_after(before: Duration, work: Duration, is_written: bool) -> Duration {
    let least = match is_written {
        true => RETRY_AFTER_MIN,
        false => RETRY_AFTER_FAILURES.min(2 * before),
    };
    least.max(work * RETRY_FACTOR)
}

/// A function that packs a copy of the node's state at the start of a recording segment.
pub type Start = Box<dyn FnOnce(&mut Packer) -> Packed + Send>;

enum Item {
    Start(Start, i64),
    Steps(Vec<u8>, Stretch),
    Gap(&'static str),
}

/// How soon the queued items must be written.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    #[default]
    Quiet,
    Usual,
    AtOnce,
}

#[derive(Default)]
struct Queue {
    items: Vec<Item>,
    bytes: usize,
    urgency: Urgency,
    /// An empty buffer for steps. A busy node reuses it, instead of growing a new one.
    spare: Vec<u8>,
    /// A lower bound for the size of the node's packed state.
    state_bytes: u64,
    /// Whether a segment is open, so that further steps can be queued.
    is_open: bool,
    needs_state: bool,
    is_stopping: bool,
    has_stopped: bool,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

impl Shared {
    #[inline]
    fn urge(&self, queue: &mut Queue, urgency: Urgency) {
        if queue.urgency < urgency {
            queue.urgency = urgency;
            self.changed.notify_one();
        }
    }

    fn interrupt(&self, queue: &mut Queue, why: &'static str) {
        queue.is_open = false;
        queue.items.push(Item::Gap(why));
        self.urge(queue, Urgency::Usual);
    }

    /// Waits until the queued items must be written.
    fn wait(&self) -> MutexGuard<'_, Queue> {
        let mut queue = self.queue.lock();
        let is_quiet = |queue: &mut Queue| queue.urgency == Urgency::Quiet;
        (self.changed).wait_while_for(&mut queue, is_quiet, WRITE_QUIET_EVERY);
        let is_usual = |queue: &mut Queue| queue.urgency == Urgency::Usual;
        (self.changed).wait_while_for(&mut queue, is_usual, WRITE_EVERY);
        queue
    }
}

/// The handle through which a node adds data to the queue that the recorder's thread writes to
/// disk.
pub struct Writer {
    shared: Arc<Shared>,
    key: Key,
    size: u64,
    _lock: Option<std::fs::File>,
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Writer")
    }
}

fn wall() -> i64 {
    let since = SystemTime::UNIX_EPOCH.elapsed();
    since.map_or(0, |since| since.as_millis() as i64)
}

impl Writer {
    pub fn start(recording: Recording) -> Option<Writer> {
        let warn = |error| tracing::warn!("the flight recorder is off: {error}");
        let lock = directory::lock(&recording.directory).map_err(warn).ok()?;
        let key = directory::key(&recording.directory).map_err(warn).ok()?;
        let shared = Arc::<Shared>::default();
        let size = recording.size;
        shared.queue.lock().needs_state = true;
        let mut packer = Packer::for_many(key);
        packer.directory = Some(Box::new(Directory::new(recording.directory, size)));
        let header = Header {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            commit: tepui_process::http::version::commit().to_owned(),
            role: recording.role.to_owned(),
            node: recording.node,
            started: wall(),
            at: 0,
        };
        let theirs = Arc::clone(&shared);
        let thread = std::thread::Builder::new().name(String::from("recorder"));
        let started = thread.spawn(move || run(&theirs, packer, header));
        started.map_err(warn).ok()?;
        Some(Writer {
            shared,
            key,
            size,
            _lock: lock,
        })
    }

    pub fn needs_state(&self) -> bool {
        self.shared.queue.lock().needs_state
    }

    /// Queues a packed step, and moves the step's log lines and gauge changes from `news` into the
    /// queue. Returns whether the step was queued, and [`Self::needs_state`]. Nothing is queued
    /// while no segment is open.
    #[inline]
    pub fn add(&self, step: &[u8], news: &mut Stretch) -> (bool, bool) {
        let queue = &mut *self.shared.queue.lock();
        let lines = news.lines.iter().map(|(_, text)| text.len() + 32);
        let bytes = queue.bytes + step.len() + lines.sum::<usize>() + 64 * news.gauges.len();
        if queue.is_open && bytes > QUEUED_BYTES_MAX {
            let why = "the disk was too slow for the recording";
            self.shared.interrupt(queue, why);
        }
        if !queue.is_open {
            return (false, queue.needs_state);
        }
        let has_news = !news.lines.is_empty() || !news.gauges.is_empty();
        if bytes > WRITE_AT_BYTES {
            self.shared.urge(queue, Urgency::AtOnce);
        } else if bytes > QUIET_BYTES_MAX || has_news {
            self.shared.urge(queue, Urgency::Usual);
        }
        if !matches!(queue.items.last(), Some(Item::Steps(..))) {
            let steps = Item::Steps(std::mem::take(&mut queue.spare), Stretch::default());
            queue.items.push(steps);
        }
        if let Some(Item::Steps(steps, stretch)) = queue.items.last_mut() {
            steps.extend_from_slice(step);
            stretch.until = news.until;
            stretch.inputs += 1;
            stretch.lines.append(&mut news.lines);
            stretch.lines_dropped += std::mem::take(&mut news.lines_dropped);
            stretch.gauges.append(&mut news.gauges);
        }
        queue.bytes = bytes;
        (true, queue.needs_state)
    }

    /// Interrupts the recording: closes the current segment, and marks a gap after it. `why` is the
    /// reason.
    pub fn interrupt(&self, why: &'static str) {
        self.shared.interrupt(&mut self.shared.queue.lock(), why);
    }

    /// Notes how many tasks and agents the node has. The larger its state, the longer a segment.
    pub fn note_size(&self, things: usize) {
        self.shared.queue.lock().state_bytes = things as u64 * OBJECT_BYTES;
    }

    /// Whether a state with this many tasks and agents could fit within the recording's size limit.
    /// If not, recording is interrupted.
    pub fn may_fit(&self, things: usize) -> bool {
        let fits = things as u64 * OBJECT_BYTES <= directory::state_bytes_max(self.size);
        if !fits {
            let mut queue = self.shared.queue.lock();
            queue.needs_state = false;
            self.shared.interrupt(&mut queue, directory::TOO_SMALL);
        }
        fits
    }

    /// Begins a segment, and returns the key for its steps.
    pub fn begin(&self, start: Start) -> Key {
        let mut queue = self.shared.queue.lock();
        (queue.needs_state, queue.is_open) = (false, true);
        queue.items.push(Item::Start(start, wall()));
        self.shared.urge(&mut queue, Urgency::AtOnce);
        self.key
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let mut queue = self.shared.queue.lock();
        queue.is_stopping = true;
        self.shared.urge(&mut queue, Urgency::AtOnce);
        let is_busy = |queue: &mut Queue| !queue.has_stopped;
        (self.shared.changed).wait_while_for(&mut queue, is_busy, LAST_WRITE_TIMEOUT);
    }
}

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("plain data can always be encoded")
}

fn run(shared: &Shared, mut packer: Packer, mut header: Header) {
    fn directory(packer: &mut Packer) -> &mut Directory {
        packer.directory.as_mut().expect("it was set at the start")
    }
    let mut retry_at = Instant::now();
    let mut retry_after = RETRY_AFTER_MIN;
    loop {
        let mut queue = shared.wait();
        let items = std::mem::take(&mut queue.items);
        let is_stopping = queue.is_stopping;
        let state_bytes = queue.state_bytes;
        queue.bytes = 0;
        queue.urgency = Urgency::Quiet;
        drop(queue);
        let mut spare = Vec::new();
        for item in items {
            match item {
                Item::Start(pack, at) => {
                    let began = Instant::now();
                    header.at = at;
                    directory(&mut packer).begin(at, &json(&header));
                    let packed = pack(&mut packer).and_then(|()| packer.spill());
                    packer.bytes = Vec::new();
                    directory(&mut packer).end_state(packed.is_ok());
                    let is_written = directory(&mut packer).is_open();
                    retry_after = self::retry_after(retry_after, began.elapsed(), is_written);
                    retry_at = Instant::now() + retry_after;
                }
                Item::Steps(mut steps, stretch) => {
                    directory(&mut packer).write_steps(&steps, &json(&stretch));
                    if steps.len() > WRITE_AT_BYTES / 2 {
                        steps.clear();
                        steps.shrink_to(4 * WRITE_AT_BYTES);
                        spare = steps;
                    }
                }
                Item::Gap(why) => {
                    directory(&mut packer).give_up(why);
                    retry_at = Instant::now() + retry_after;
                }
            }
        }
        let directory = directory(&mut packer);
        if is_stopping {
            directory.end(format::STOPPED);
            shared.queue.lock().has_stopped = true;
            shared.changed.notify_all();
            return;
        }
        let needs_state = match directory.is_open() {
            true => directory.is_segment_full(state_bytes),
            false => retry_at <= Instant::now() && directory.has_space(),
        };
        let mut queue = shared.queue.lock();
        queue.spare = spare;
        // Do not update the flags if the node has queued the start of a new segment meanwhile: they
        // already refer to that segment.
        if !queue
            .items
            .iter()
            .any(|item| matches!(item, Item::Start(..)))
        {
            queue.is_open &= directory.is_open();
            queue.needs_state |= needs_state;
        }
    }
}
