//! The recorder's thread, and the bounded queue that feeds it. The thread holds the queue's lock
//! only briefly, to take the queued items, and never while it writes.

use crate::Recording;
use crate::directory::{self, Directory};
use crate::format::{self, Header, Stretch};
use crate::pack::{Key, Packed, Packer};
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// How many bytes of steps may wait for the disk. It is below the largest payload of a frame.
const QUEUED_BYTES_MAX: usize = 32 << 20;

/// Queued steps are written once they reach this many bytes, or after the interval below. If the
/// process is killed, the steps that are still queued are lost.
const WRITE_AT_BYTES: usize = 256 << 10;
const WRITE_EVERY: Duration = Duration::from_millis(200);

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

#[derive(Default)]
struct Queue {
    items: Vec<Item>,
    bytes: usize,
    /// Whether a segment is open, so that further steps can be queued.
    is_open: bool,
    needs_state: bool,
    is_stopping: bool,
    has_stopped: bool,
}

impl Queue {
    fn interrupt(&mut self, why: &'static str) {
        self.is_open = false;
        self.items.push(Item::Gap(why));
    }
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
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
        let mut packer = Packer::new(Some(key));
        packer.directory = Some(Box::new(Directory::new(recording.directory, size)));
        let header = Header {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            commit: tepui_node::http::version::commit().to_owned(),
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
            queue.interrupt("the disk was too slow for the recording");
        }
        if !queue.is_open {
            return (false, queue.needs_state);
        }
        if !matches!(queue.items.last(), Some(Item::Steps(..))) {
            let steps = Item::Steps(Vec::new(), Stretch::default());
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
        if (queue.bytes..bytes).contains(&WRITE_AT_BYTES) {
            self.shared.changed.notify_one();
        }
        queue.bytes = bytes;
        (true, queue.needs_state)
    }

    /// Interrupts the recording: closes the current segment, and marks a gap after it. `why` is the
    /// reason.
    pub fn interrupt(&self, why: &'static str) {
        self.shared.queue.lock().interrupt(why);
    }

    /// Whether a state with this many tasks and agents could fit within the recording's size limit.
    /// If not, recording is interrupted.
    pub fn may_fit(&self, things: usize) -> bool {
        let fits = things as u64 * OBJECT_BYTES <= directory::state_bytes_max(self.size);
        if !fits {
            let mut queue = self.shared.queue.lock();
            queue.needs_state = false;
            queue.interrupt(directory::TOO_SMALL);
        }
        fits
    }

    /// Begins a segment, and returns the key for its steps.
    pub fn begin(&self, start: Start) -> Key {
        let mut queue = self.shared.queue.lock();
        (queue.needs_state, queue.is_open) = (false, true);
        queue.items.push(Item::Start(start, wall()));
        self.shared.changed.notify_one();
        self.key
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let mut queue = self.shared.queue.lock();
        queue.is_stopping = true;
        self.shared.changed.notify_one();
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
        let mut queue = shared.queue.lock();
        if queue.bytes <= WRITE_AT_BYTES && !queue.is_stopping {
            shared.changed.wait_for(&mut queue, WRITE_EVERY);
        }
        let items = std::mem::take(&mut queue.items);
        let is_stopping = queue.is_stopping;
        queue.bytes = 0;
        drop(queue);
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
                Item::Steps(steps, stretch) => {
                    directory(&mut packer).write(format::STEPS, &steps);
                    directory(&mut packer).write(format::STRETCH, &json(&stretch));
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
            true => directory.is_segment_full(),
            false => retry_at <= Instant::now() && directory.has_space(),
        };
        let mut queue = shared.queue.lock();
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
