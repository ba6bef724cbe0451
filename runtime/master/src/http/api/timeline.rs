//! The timeline of the cluster's events. Every master keeps the newest events in memory and in a
//! file, and copies the leader's events, so that a failover loses almost none.

mod sentences;

use super::mirror::copy::moment;
use crate::http::leader::{Leader, LeaderView};
use parking_lot::Mutex;
use sentences::{event_of, sentence};
use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;
use tepui_api::model::{Cluster, Event, EventKind};
use tepui_api::time::MINUTE;
use tepui_core::time::Wall;
use tepui_core_master::Notice;
use tepui_process::http::client;

/// How many events are kept in memory.
const EVENTS_MAX: usize = 20_000;

/// The size in bytes at which the timeline starts a new file. The previous file is not deleted.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// How many events may wait to be written. Further events are not written to the file.
const WRITES_MAX: usize = 4_096;

/// How often a follower copies the leader's events into its own timeline.
const COPY_INTERVAL: Duration = Duration::from_secs(1);

/// How long an event about a claim is not repeated, in milliseconds. A claim may hold and rest in
/// turns for hours.
const CLAIM_REPEAT_AFTER: u64 = 10 * MINUTE;

/// How many of the newest events are searched for such a repetition.
const CLAIM_LOOK_BACK: usize = 256;

/// The maximum number of timeline events in one response.
pub const ANSWER_MAX: usize = 1_000;

/// The newest events of the timeline. All clones of this value share the same list.
#[derive(Clone, Debug, Default)]
pub struct Timeline(Arc<Mutex<Events>>);

#[derive(Debug, Default)]
struct Events {
    kept: VecDeque<Event>,
    /// How many events there were, including those that are no longer kept.
    count: u64,
    /// An id that distinguishes this run of the master's process from its earlier and later runs.
    run: u64,
    /// The number of this master.
    me: u32,
    file: Option<mpsc::SyncSender<Event>>,
}

impl Events {
    fn push(&mut self, event: Event) {
        if self.kept.len() >= EVENTS_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back(event);
        self.count += 1;
    }

    fn repeats_claim(&self, event: &Event) -> bool {
        let mut newest = self.kept.iter().rev().take(CLAIM_LOOK_BACK);
        event.kind == EventKind::Framework
            && event.claim.is_some()
            && newest.any(|old| {
                event.at.since(old.at) < CLAIM_REPEAT_AFTER
                    && old.framework_id == event.framework_id
                    && old.text == event.text
            })
    }

    fn store(&mut self, event: Event) {
        // Queue the event for the file without waiting, so that a slow disk cannot delay the
        // master. If the queue is full, the event stays only in memory.
        if let Some(file) = &self.file {
            let _ = file.try_send(event.clone());
        }
        self.push(event);
    }
}

impl Timeline {
    /// Reads the stored events, and stores new ones from now on.
    ///
    /// # Errors
    /// When the file cannot be opened. Then events are only kept in memory.
    pub fn open(&self, path: &Path, me: u32, run: u64) -> io::Result<()> {
        let mut events = self.0.lock();
        (events.me, events.run) = (me, run);
        for path in [old(path), path.to_owned()] {
            let lines = File::open(path).map(BufReader::new).into_iter();
            let lines = lines.flat_map(BufRead::lines).map_while(Result::ok);
            // Skip lines that cannot be parsed, because the last line of the file may be
            // incomplete.
            let stored = lines.filter_map(|line| serde_json::from_str(&line).ok());
            stored.for_each(|event| events.push(event));
        }
        let mut file = Appended::open(path)?;
        let (sender, receiver) = mpsc::sync_channel(WRITES_MAX);
        let write = move || {
            for event in &receiver {
                if let Err(error) = file.append(&event) {
                    tracing::warn!(%error, "cannot store the timeline");
                }
            }
        };
        let thread = thread::Builder::new().name(String::from("timeline"));
        thread.spawn(write)?;
        events.file = Some(sender);
        Ok(())
    }

    /// The event for a notice, if that matters to operators.
    #[must_use]
    pub fn event(&self, at: Wall, notice: &Notice) -> Option<Event> {
        let event = event_of(notice, || self.0.lock().me)?;
        Some(Event {
            at: moment(at),
            ..event
        })
    }

    /// Assigns an id to `event`, and adds it to the timeline.
    pub fn add(&self, event: Event) {
        let mut events = self.0.lock();
        if events.repeats_claim(&event) {
            return;
        }
        let id = Arc::from(format!("{}.{}:{}", events.me, events.run, events.count));
        events.store(Event { id, ..event });
    }

    /// Copies the events after the first `seen` into `cluster`. Returns the total number of events
    /// so far, which is the next call's `seen`.
    pub fn copy(&self, seen: u64, cluster: &mut Cluster) -> u64 {
        // Hold the lock only briefly, because the leader waits for it.
        let (events, count): (Vec<Event>, u64) = {
            let events = self.0.lock();
            let new = usize::try_from(events.count - seen).unwrap_or(usize::MAX);
            let skipped = events.kept.len().saturating_sub(new);
            (
                events.kept.iter().skip(skipped).cloned().collect(),
                events.count,
            )
        };
        for event in events {
            let text = sentence(&event, cluster);
            cluster.happened(Event { text, ..event });
        }
        count
    }

    /// The events that follow the event with this ID. If the ID is unknown, the newest events.
    #[must_use]
    pub fn after(&self, id: &str) -> Vec<Event> {
        let events = self.0.lock();
        let found = events.kept.iter().rposition(|event| &*event.id == id);
        let newest = events.kept.len().saturating_sub(ANSWER_MAX);
        let first = found.map_or(newest, |at| at + 1);
        events
            .kept
            .iter()
            .skip(first)
            .take(ANSWER_MAX)
            .cloned()
            .collect()
    }

    /// Copies the leader's events while another master leads. Never returns.
    pub async fn follow(self, leader: Leader) {
        let mut last = String::new();
        let mut views = leader.subscribe();
        loop {
            // This cannot fail, because `leader` holds the sender.
            let is_other = |view: &LeaderView| matches!(view, LeaderView::Other(_));
            drop(views.wait_for(is_other).await);
            tokio::time::sleep(COPY_INTERVAL).await;
            let LeaderView::Other(other) = leader.view() else {
                continue;
            };
            let path = format!("{HISTORY}?after={last}");
            let Ok(answer) = client::get(&other.address, &path).await else {
                continue;
            };
            let new: Vec<Event> = serde_json::from_slice(&answer.body).unwrap_or_default();
            let mut events = self.0.lock();
            for event in new {
                last = event.id.to_string();
                // Skip duplicates: this master may have been the leader itself, or may have copied
                // the event from an earlier leader.
                if !events.kept.iter().any(|known| known.id == event.id) {
                    events.store(event);
                }
            }
        }
    }
}

/// The HTTP path at which a master provides its timeline events to the other masters.
pub const HISTORY: &str = "/tepui/v1/history";

/// A file that events are appended to.
struct Appended {
    path: PathBuf,
    file: File,
    bytes: u64,
}

fn old(path: &Path) -> PathBuf {
    path.with_extension("old")
}

impl Appended {
    fn open(path: &Path) -> io::Result<Appended> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        Ok(Appended {
            path: path.to_owned(),
            bytes: file.metadata()?.len(),
            file,
        })
    }

    fn append(&mut self, event: &Event) -> io::Result<()> {
        if self.bytes >= FILE_BYTES_MAX {
            fs::rename(&self.path, old(&self.path))?;
            *self = Appended::open(&self.path)?;
        }
        let mut line = serde_json::to_vec(event)?;
        line.push(b'\n');
        self.bytes += line.len() as u64;
        self.file.write_all(&line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_api::time::Moment;
    use tepui_core::ids::{AgentId, FrameworkId};
    use tepui_core::model::ClaimState;
    use tepui_core_master::leading::Notice as Of;

    fn add_unreachable(timeline: &Timeline, number: u32) {
        let notice = Notice::Cluster(Of::AgentUnreachable {
            agent_id: AgentId::new(&format!("S{number}")).unwrap(),
            tasks: 3,
        });
        timeline.add(timeline.event(Wall(number.into()), &notice).unwrap());
    }

    #[test]
    fn a_failure_is_read_back_from_its_sentence() {
        for (text, failure) in [
            ("failed", Some("")),
            ("failed: oom", Some("oom")),
            ("is lost", None),
        ] {
            let mut event = Event::new(Moment(0), EventKind::Task, text);
            event.task_id = Some(Arc::from("web.1"));
            event.text = sentence(&event, &Cluster::default());
            assert_eq!(event.task_failure(), failure);
        }
    }

    #[test]
    fn events_survive_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("timeline");
        let timeline = Timeline::default();
        timeline.open(&path, 1, 1).unwrap();
        add_unreachable(&timeline, 1);
        add_unreachable(&timeline, 2);
        let first = timeline.after("")[0].id.to_string();
        assert_eq!(timeline.after(&first).len(), 1);
        let started = std::time::Instant::now();
        while fs::read_to_string(&path).unwrap().lines().count() < 2 {
            assert!(started.elapsed() < Duration::from_secs(60));
            thread::yield_now();
        }
        let next = Timeline::default();
        next.open(&path, 1, 2).unwrap();
        add_unreachable(&next, 3);
        let agents: Vec<_> = next
            .after("")
            .into_iter()
            .map(|event| event.agent_id)
            .collect();
        assert_eq!(agents, ["S1", "S2", "S3"].map(|id| Some(Arc::from(id))));
        let mut cluster = Cluster::default();
        assert_eq!(next.copy(0, &mut cluster), 3);
        add_unreachable(&next, 4);
        assert_eq!(next.copy(3, &mut cluster), 4);
        assert_eq!(cluster.timeline().len(), 4);
    }

    #[test]
    fn a_claim_that_holds_and_rests_in_turns_does_not_flood_the_timeline() {
        let timeline = Timeline::default();
        for minute in 0..12 {
            for state in [ClaimState::Holding, ClaimState::Resting] {
                let notice = Notice::Cluster(Of::Claim {
                    framework_id: FrameworkId::new("F1").unwrap(),
                    name: String::from("/web"),
                    state,
                });
                timeline.add(timeline.event(Wall(minute * 60_000), &notice).unwrap());
            }
        }
        assert_eq!(timeline.after("").len(), 4);
    }

    #[test]
    fn memory_is_bounded() {
        let timeline = Timeline::default();
        for number in 0..=EVENTS_MAX as u32 {
            add_unreachable(&timeline, number);
        }
        assert_eq!(timeline.0.lock().kept.len(), EVENTS_MAX);
    }
}
