//! The timeline of the cluster's events. Every master keeps the newest events in memory and in a
//! file, and copies the leader's events, so that a failover loses almost none.

use super::mirror::copy::moment;
use crate::http::leader::{Leader, LeaderView};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;
use tepui_api::model::{Cluster, Event, EventKind};
use tepui_api::query::start;
use tepui_api::time::{MINUTE, Moment};
use tepui_core::model::{ClaimState, DrainState, TaskState};
use tepui_core::procedure::Outcome;
use tepui_core::time::Wall;
use tepui_core_master::Notice;
use tepui_core_master::leading::Notice as Of;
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

/// The maximum length of a claim's name in an event's text, in bytes.
const CLAIM_NAME_BYTES_MAX: usize = 100;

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

/// Converts a notice to an event, without time and ID. If the event is about an object, its text
/// continues a sentence that starts with the object's name.
fn event_of(notice: &Notice, me: impl Fn() -> u32) -> Option<Event> {
    let event = |kind: EventKind, text: String| Event::new(Moment(0), kind, text);
    let master = |text: String| Some(event(EventKind::Master, text));
    match notice {
        Notice::Leading { .. } => master(format!("Master {} leads.", me())),
        Notice::Demoted { why, .. } => master(format!("Master {} no longer leads: {why}.", me())),
        Notice::SteppingDown { why } => {
            master(format!("Master {} gives up its leadership: {why}.", me()))
        }
        Notice::TakingOver { .. } => master(format!("Master {} {notice}.", me())),
        Notice::Cluster(Of::Procedure {
            id,
            outcome: Some(outcome),
            ..
        }) => {
            let result = match outcome {
                Outcome::Succeeded => "has succeeded",
                Outcome::Failed => "has failed",
                Outcome::TimedOut => "has timed out",
                Outcome::Cancelled => "was cancelled",
            };
            Some(event(
                EventKind::Operator,
                format!("Operation {id} {result}."),
            ))
        }
        Notice::Cluster(Of::HostRevoked { id, host }) => {
            let text = format!("Operation {id} has revoked host {host}.");
            Some(event(EventKind::Operator, text))
        }
        Notice::Cluster(notice) => of_agent(notice)
            .map(|(id, text)| Event {
                agent_id: Some(Arc::from(id)),
                ..event(EventKind::Agent, text)
            })
            .or_else(|| {
                let (id, text) = of_framework(notice)?;
                Some(Event {
                    framework_id: Some(Arc::from(id)),
                    ..event(EventKind::Framework, text.to_owned())
                })
            })
            .or_else(|| of_claim(notice))
            .or_else(|| of_volume(notice, event))
            .or_else(|| of_task(notice, event)),
        _ => None,
    }
}

fn of_agent(notice: &Of) -> Option<(&str, String)> {
    let with = |tasks: usize| match tasks {
        0 => String::new(),
        1 => String::from(", with 1 task"),
        tasks => format!(", with {tasks} tasks"),
    };
    let (id, text) = match notice {
        Of::AgentAdmitted { agent_id, .. } => (agent_id, String::from("joined")),
        // After a failover all agents reregister. Report only those that were unreachable.
        Of::AgentReregistered {
            agent_id,
            was_unreachable: true,
            tasks,
        } => (agent_id, format!("is back{}", with(*tasks))),
        Of::AgentDisconnected { agent_id } => (agent_id, String::from("lost its connection")),
        Of::AgentUnreachable { agent_id, tasks } => {
            (agent_id, format!("is unreachable{}", with(*tasks)))
        }
        Of::AgentGone { agent_id } => (agent_id, String::from("is gone for good")),
        Of::AgentRemoved { agent_id } => (agent_id, String::from("was removed")),
        Of::AgentMarked { agent_id, mark } => {
            let state = mark.map(|mark| mark.drain.map(|drain| drain.state));
            let text = match state {
                None => "is in use again",
                Some(None) => "is deactivated",
                Some(Some(DrainState::Draining)) => "is being drained",
                Some(Some(DrainState::Drained)) => "is drained",
            };
            (agent_id, text.to_owned())
        }
        Of::AgentListed { agent_id, listed } => {
            let is = if *listed { "is" } else { "is not" };
            (agent_id, format!("{is} on the whitelist"))
        }
        Of::AgentRoom { agent_id, left } => {
            let text = match left {
                true => "has disk space again",
                false => "has no disk space for new tasks",
            };
            (agent_id, text.to_owned())
        }
        Of::AgentDuplicate { agent_id, why } => (agent_id, format!("may have a copy. {why}")),
        Of::AgentRefused {
            agent_id: Some(agent_id),
            why,
        } => (agent_id, format!("was refused: {why}")),
        _ => return None,
    };
    Some((id.as_str(), text))
}

fn of_framework(notice: &Of) -> Option<(&str, &'static str)> {
    let (id, text) = match notice {
        Of::FrameworkSubscribed { framework_id, .. } => (framework_id, "subscribed"),
        Of::FrameworkFailedOver { framework_id } => (framework_id, "subscribed again"),
        Of::FrameworkDisconnected { framework_id } => (framework_id, "lost its scheduler"),
        Of::FrameworkRemoved {
            framework_id,
            timed_out,
        } => {
            let text = match timed_out {
                true => "ended: its scheduler stayed away too long",
                false => "ended",
            };
            (framework_id, text)
        }
        _ => return None,
    };
    Some((id.as_str(), text))
}

fn of_claim(notice: &Of) -> Option<Event> {
    match notice {
        Of::Claim {
            framework_id,
            name,
            state,
        } => {
            let outcome = match state {
                ClaimState::Holding => "what becomes free is held for it",
                ClaimState::Preempting => "tasks are stopped for it",
                ClaimState::Resting => "its hold has ended without a launch",
                ClaimState::OverQuota => "its role would exceed its quota limit",
                ClaimState::Impossible => "it can never fit",
                ClaimState::Denied => "it lacks the permission claim_resources",
                ClaimState::Pending | ClaimState::Waiting | ClaimState::Ready => return None,
            };
            let text = format!(
                "claims capacity for {}: {outcome}",
                start(name, CLAIM_NAME_BYTES_MAX)
            );
            Some(Event {
                framework_id: Some(Arc::from(framework_id.as_str())),
                claim: Some(Arc::from(name.as_str())),
                ..Event::new(Moment(0), EventKind::Framework, text)
            })
        }
        Of::Preempted {
            framework_id,
            task_id,
            agent_id,
            claim,
            ..
        } => {
            let text = format!(
                "is preempted: {} needs its capacity",
                start(claim, CLAIM_NAME_BYTES_MAX)
            );
            Some(Event {
                framework_id: Some(Arc::from(framework_id.as_str())),
                task_id: Some(Arc::from(task_id.as_str())),
                agent_id: Some(Arc::from(agent_id.as_str())),
                claim: Some(Arc::from(claim.as_str())),
                ..Event::new(Moment(0), EventKind::Task, text)
            })
        }
        _ => None,
    }
}

/// The event for a deleted persistent volume. The volumes of an app's instance are named like a
/// task of that app, so using the name as the task ID makes the event visible to the same callers.
/// The text includes the operation's ID, which begins with the cause of the deletion.
fn of_volume(notice: &Of, event: impl Fn(EventKind, String) -> Event) -> Option<Event> {
    let Of::VolumeDeleted {
        agent_id,
        framework_id: Some(framework_id),
        volume,
        operation_id,
    } = notice
    else {
        return None;
    };
    let name = match volume.rsplit_once('.') {
        Some((name, index)) if index.parse::<u8>().is_ok() => name,
        _ => volume,
    };
    let operation = operation_id.as_ref().map_or("DESTROY", |id| id.as_str());
    let text = format!("(persistent volume) was deleted: operation {operation}");
    Some(Event {
        framework_id: Some(Arc::from(framework_id.as_str())),
        task_id: Some(Arc::from(name)),
        agent_id: Some(Arc::from(agent_id.as_str())),
        ..event(EventKind::Task, text)
    })
}

fn of_task(notice: &Of, event: impl Fn(EventKind, String) -> Event) -> Option<Event> {
    let Of::TaskState {
        framework_id,
        task_id,
        agent_id,
        to,
        ..
    } = notice
    else {
        return None;
    };
    let text = match to {
        TaskState::Failed => Event::TASK_FAILED,
        TaskState::Error => "was refused",
        TaskState::Dropped => "was dropped",
        TaskState::Lost => "is lost",
        TaskState::Gone => "is gone",
        _ => return None,
    };
    Some(Event {
        framework_id: Some(Arc::from(framework_id.as_str())),
        task_id: Some(Arc::from(task_id.as_str())),
        agent_id: Some(Arc::from(agent_id.as_str())),
        ..event(EventKind::Task, text.to_owned())
    })
}

/// A complete sentence for an event, with readable names instead of IDs.
fn sentence(event: &Event, cluster: &Cluster) -> Arc<str> {
    let name = match event.kind {
        EventKind::Agent => event.agent_id.as_ref().map(|id| cluster.hostname(id)),
        EventKind::Framework => event
            .framework_id
            .as_ref()
            .map(|id| cluster.framework_name(id)),
        EventKind::Task => event.task_id.as_ref(),
        _ => None,
    };
    let Some(name) = name else {
        return Arc::clone(&event.text);
    };
    let ids = event.framework_id.as_ref().zip(event.task_id.as_ref());
    let task = ids.and_then(|(framework, task)| cluster.tasks().get(framework, task));
    // Append the message that explains the task's state only if the event's text has none. The text
    // normally contains it already, after `: `, unless the message arrived late or an earlier
    // release stored the event.
    let task = if event.text.contains(": ") {
        None
    } else {
        task
    };
    let message = task
        .and_then(|task| task.explanation())
        .map(|status| &*status.message);
    let message = message.and_then(|message| message.lines().next());
    match message.filter(|message| !message.is_empty()) {
        Some(message) => Arc::from(format!("{name} {}: {message}", event.text)),
        None => Arc::from(format!("{name} {}", event.text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::ids::{AgentId, FrameworkId};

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
