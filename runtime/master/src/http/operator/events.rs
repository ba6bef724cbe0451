//! Sends the events of a cluster to the clients that subscribed to them.
//!
//! The node's thread does as little as possible. Without listeners it does nothing. Otherwise it
//! collects references to the objects that a notice names, and queues them. A separate thread
//! converts them to messages, encodes each message once per codec, and puts it into the bounded
//! queue of every listener. A listener that reads too slowly is disconnected and delays no other.

use super::lists;
use crate::http::cluster::{Cluster, UsageSums};
use crate::http::mesos::tasks::Task;
use crate::http::visible;
use hyper::body::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tepui_core::access::Rights;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::model::OperatorState;
use tepui_core::model::{FrameworkInfo, Reason, Source, TaskInfo, TaskState, TaskStatus};
use tepui_core_master::leading::{AgentPart, FrameworkPart, KnownTask, Leading, Notice as Of};
use tepui_core_master::{MasterNode, Notice};
use tepui_mesos::convert::{framework, ids, status, task};
use tepui_mesos::media::Codec;
use tepui_mesos::recordio;
use tepui_mesos::v1;
use tepui_mesos::v1::master::{Event, event};
use tepui_process::driver::Clock;
use tokio::sync::{Notify, mpsc};

/// The maximum number of events that wait to be encoded. If the queue overflows, all listeners are
/// disconnected, because they would miss events.
const WAITING_MAX: usize = 1 << 16;

/// The maximum number of clients that may subscribe to the operator API's event stream, as in
/// Mesos.
pub const LISTENERS_MAX: usize = 1_000;

/// The maximum number of records queued for one listener. A listener that exceeds it is
/// disconnected.
pub const RECORDS_MAX: usize = 1 << 14;

/// The clients that have subscribed to the cluster's events, and the queue of events that wait to
/// be sent to them.
#[derive(Clone, Debug, Default)]
pub struct Events(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    listeners: AtomicUsize,
    /// Whether a listener with limited permissions has joined, so that events need their
    /// [`Subject`].
    is_filtered: AtomicBool,
    writer: Mutex<Option<mpsc::Sender<Item>>>,
    /// Collects the notices that the master's state machine emits while it handles the current
    /// input.
    noticed: Mutex<Vec<Of>>,
}

/// An item for the thread that encodes events. The items are in the order in which they happened.
#[derive(Debug)]
enum Item {
    Joined(Listener),
    ClusterEvent(Box<ClusterEvent>, Option<Subject>),
}

/// The task of an event, and its framework.
type Subject = (Arc<FrameworkInfo>, Arc<TaskInfo>);

/// A client that subscribed to events.
#[derive(Debug)]
pub struct Listener {
    /// The listener's permissions. `None` if it may see everything.
    pub limited: Option<Arc<Rights>>,
    /// The format in which events are encoded for this listener.
    pub codec: Codec,
    /// The queue of records for this listener.
    pub records: mpsc::Sender<Bytes>,
    /// Notified when the queue was full and the listener was removed.
    pub cut: Arc<Notify>,
}

/// One of the [`LISTENERS_MAX`] slots for listeners. The tokio task that serves the listener's
/// connection holds it, and dropping it frees the slot.
#[derive(Debug)]
pub struct Slot(Events);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.0.listeners.fetch_sub(1, Ordering::AcqRel);
    }
}

/// An event for subscribers of the operator API, with the parts of the leader's state that it
/// describes, as they were when it occurred.
#[derive(Debug)]
enum ClusterEvent {
    TaskAdded(FrameworkId, KnownTask),
    /// The framework, the latest status, and the task's state.
    TaskUpdated(FrameworkId, TaskStatus, TaskState),
    FrameworkAdded(FrameworkPart),
    FrameworkUpdated(FrameworkPart),
    FrameworkRemoved(Arc<FrameworkInfo>),
    AgentAdded(AgentPart, OperatorState),
    AgentRemoved(AgentId),
}

impl Events {
    /// The number of listeners.
    #[must_use]
    pub fn listeners(&self) -> usize {
        self.0.listeners.load(Ordering::Acquire)
    }

    /// Reserves a slot for one more listener. `None` if there are too many.
    #[must_use]
    pub fn slot(&self) -> Option<Slot> {
        let taken = self.0.listeners.fetch_add(1, Ordering::AcqRel);
        // Create the slot before checking the limit: if the limit is exceeded, dropping the slot
        // decrements the count again.
        let slot = Slot(self.clone());
        (taken < LISTENERS_MAX).then_some(slot)
    }

    /// Adds a listener for all later events. Call this while the master is not handling an input,
    /// so that a snapshot taken at that moment and the events that follow have no gap and no
    /// overlap.
    pub fn join(&self, listener: Listener) {
        // Discard stale notices, which predate this listener. They remain if the last listener left
        // while the node was handling an input.
        self.0.noticed.lock().clear();
        let is_limited = listener.limited.is_some();
        self.0.is_filtered.fetch_or(is_limited, Ordering::Relaxed);
        self.hand_over(Item::Joined(listener));
    }

    /// Buffers a notice for the listeners until the master has finished handling the input that
    /// caused it.
    pub fn noticed(&self, notice: &Notice) {
        if let Notice::Cluster(notice) = notice
            && self.listeners() > 0
            && is_published(notice)
        {
            let mut noticed = self.0.noticed.lock();
            noticed.push(notice.clone());
        }
    }

    /// Sends the events of an input to the listeners, once the input has been handled.
    pub fn observe(&self, node: &MasterNode) {
        if self.listeners() == 0 {
            return;
        }
        let mut noticed = self.0.noticed.lock();
        let Some(leading) = node.leading() else {
            // This master no longer leads. Close the listeners' streams, so that they subscribe to
            // the next leader.
            noticed.clear();
            self.close();
            return;
        };
        let mut noticed = noticed.drain(..).peekable();
        while let Some(notice) = noticed.next() {
            if is_taken_over(&notice, noticed.peek()) {
                continue;
            }
            if let Some(happened) = happened(leading, node, notice) {
                let is_filtered = self.0.is_filtered.load(Ordering::Relaxed);
                let subject = is_filtered.then(|| subject(leading, &happened)).flatten();
                self.hand_over(Item::ClusterEvent(Box::new(happened), subject));
            }
        }
    }

    /// Ends the streams of all listeners.
    fn close(&self) {
        *self.0.writer.lock() = None;
    }

    fn hand_over(&self, item: Item) {
        let mut writer = self.0.writer.lock();
        let usable = writer.as_ref().filter(|writer| !writer.is_closed());
        let sender = match usable {
            Some(sender) => sender.clone(),
            None => {
                let (sender, items) = mpsc::channel(WAITING_MAX);
                // An ordinary tokio task would run on the node's thread.
                tepui_spawn::spawn_blocking(move || write(items));
                *writer = Some(sender.clone());
                sender
            }
        };
        if let Err(mpsc::error::TrySendError::Full(_)) = sender.try_send(item) {
            tracing::warn!(
                "events occur faster than they can be encoded: disconnecting all listeners"
            );
            *writer = None;
        }
    }
}

/// Whether a notice is sent to listeners.
fn is_published(notice: &Of) -> bool {
    matches!(
        notice,
        Of::AgentAdmitted { .. }
            | Of::AgentReregistered { .. }
            | Of::AgentUnreachable { .. }
            | Of::AgentGone { .. }
            | Of::AgentRemoved { .. }
            | Of::FrameworkSubscribed { .. }
            | Of::FrameworkRecovered { .. }
            | Of::FrameworkFailedOver { .. }
            | Of::FrameworkChanged { .. }
            | Of::FrameworkRemoved { .. }
            | Of::TaskState { .. }
            | Of::TaskSaid { .. }
    )
}

/// Whether the next notice shows that another scheduler took over the framework. Then subscribers
/// receive an update of the framework, not a new framework.
fn is_taken_over(notice: &Of, next: Option<&Of>) -> bool {
    let Of::FrameworkSubscribed { framework_id, .. } = notice else {
        return false;
    };
    matches!(next, Some(Of::FrameworkFailedOver { framework_id: old }) if old == framework_id)
}

fn happened(leading: &Leading, node: &MasterNode, notice: Of) -> Option<ClusterEvent> {
    Some(match notice {
        Of::AgentAdmitted { agent_id, .. } | Of::AgentReregistered { agent_id, .. } => {
            let mut settings = OperatorState::default();
            let marks = &node.registry().operator().marks;
            let mark = marks.get(&agent_id).copied();
            settings
                .marks
                .extend(mark.map(|mark| (agent_id.clone(), mark)));
            ClusterEvent::AgentAdded(leading.known_agent(&agent_id)?, settings)
        }
        Of::AgentUnreachable { agent_id, .. }
        | Of::AgentGone { agent_id }
        | Of::AgentRemoved { agent_id } => ClusterEvent::AgentRemoved(agent_id),
        Of::FrameworkSubscribed { framework_id, .. } | Of::FrameworkRecovered { framework_id } => {
            ClusterEvent::FrameworkAdded(leading.known_framework(&framework_id)?)
        }
        Of::FrameworkFailedOver { framework_id } | Of::FrameworkChanged { framework_id } => {
            ClusterEvent::FrameworkUpdated(leading.known_framework(&framework_id)?)
        }
        Of::FrameworkRemoved { framework_id, .. } => {
            ClusterEvent::FrameworkRemoved(leading.framework_info(&framework_id)?)
        }
        Of::TaskState {
            framework_id,
            task_id,
            agent_id,
            from,
            to,
            reason,
        } => {
            let known = leading.known_task(&framework_id, &task_id);
            match (from, known) {
                (None, Some(known)) => ClusterEvent::TaskAdded(framework_id, known),
                (None, None) => return None,
                (Some(_), known) => {
                    let status = reported_status(known.as_ref(), to, reason)
                        .unwrap_or_else(|| synthesized_status(task_id, agent_id, to, reason));
                    ClusterEvent::TaskUpdated(framework_id, status, to)
                }
            }
        }
        Of::TaskSaid {
            framework_id,
            status,
            state,
        } => ClusterEvent::TaskUpdated(framework_id, TaskStatus::clone(&status), state),
        _ => return None,
    })
}

fn subject(leading: &Leading, happened: &ClusterEvent) -> Option<Subject> {
    let (id, task) = match happened {
        ClusterEvent::TaskAdded(id, known) => (id, Arc::clone(&known.info)),
        ClusterEvent::TaskUpdated(id, status, _) => {
            (id, leading.known_task(id, &status.task_id)?.info)
        }
        _ => return None,
    };
    Some((leading.framework_info(id)?, task))
}

/// The status to report when a task enters `state`: the task's newest status with that state,
/// whether from the agent or the master. If the task has no such status and `reason` is `None`, the
/// agent's update was about an older state, and the task's newest status is returned. In all other
/// cases the result is `None`.
fn reported_status(
    known: Option<&KnownTask>,
    state: TaskState,
    reason: Option<Reason>,
) -> Option<TaskStatus> {
    let statuses = known?.statuses();
    let mut newest_first = statuses.iter().rev();
    let status = match newest_first.find(|status| status.state == state) {
        Some(status) => status,
        None if reason.is_none() => statuses.last()?,
        None => return None,
    };
    Some(TaskStatus::clone(status))
}

/// The status for a state that the master set without an update from the agent.
fn synthesized_status(
    task_id: TaskId,
    agent_id: AgentId,
    state: TaskState,
    reason: Option<Reason>,
) -> TaskStatus {
    TaskStatus {
        source: Source::Master,
        reason,
        ..status::plain(task_id, agent_id, state, Clock::start().now().wall)
    }
}

/// Encodes events and sends them to the listeners until the queue is closed.
fn write(mut items: mpsc::Receiver<Item>) {
    let mut listeners: Vec<Listener> = Vec::new();
    while let Some(item) = items.blocking_recv() {
        match item {
            Item::Joined(listener) => {
                // Remove listeners that have disconnected. While there are no events, nothing else
                // would notice them.
                listeners.retain(|listener| !listener.records.is_closed());
                listeners.push(listener);
            }
            Item::ClusterEvent(happened, subject) => {
                broadcast(&mut listeners, &happened, subject.as_ref());
            }
        }
    }
}

fn is_visible(rights: &Rights, happened: &ClusterEvent, subject: Option<&Subject>) -> bool {
    match happened {
        ClusterEvent::TaskAdded(..) | ClusterEvent::TaskUpdated(..) => {
            subject.is_some_and(|(of, task)| {
                visible::framework(rights, of) && visible::task(rights, of, task)
            })
        }
        ClusterEvent::FrameworkAdded(FrameworkPart { info, .. })
        | ClusterEvent::FrameworkUpdated(FrameworkPart { info, .. })
        | ClusterEvent::FrameworkRemoved(info) => visible::framework(rights, info),
        ClusterEvent::AgentAdded(..) | ClusterEvent::AgentRemoved(_) => true,
    }
}

fn broadcast(listeners: &mut Vec<Listener>, happened: &ClusterEvent, subject: Option<&Subject>) {
    let event = to_v1(happened);
    let mut written: [Option<Bytes>; 2] = [None, None];
    listeners.retain(|listener| {
        let slot = usize::from(listener.codec == Codec::Protobuf);
        let record = match (&listener.limited, happened) {
            (Some(rights), _) if !is_visible(rights, happened, subject) => return true,
            (Some(rights), ClusterEvent::AgentAdded(part, settings)) => {
                let mut own = part.clone();
                visible::filter_agent(rights, &mut own);
                record(
                    listener.codec,
                    &to_v1(&ClusterEvent::AgentAdded(own, settings.clone())),
                )
            }
            _ => written[slot]
                .get_or_insert_with(|| record(listener.codec, &event))
                .clone(),
        };
        match listener.records.try_send(record) {
            Ok(()) => true,
            Err(mpsc::error::TrySendError::Closed(_)) => false,
            Err(mpsc::error::TrySendError::Full(_)) => {
                tracing::info!("disconnected a listener that reads too slowly");
                listener.cut.notify_one();
                false
            }
        }
    });
}

/// An event, encoded as a record of a stream.
#[must_use]
pub fn record(codec: Codec, event: &Event) -> Bytes {
    Bytes::from(recordio::encode(&codec.encode(event)))
}

fn to_v1(happened: &ClusterEvent) -> Event {
    let mut out = Event::default();
    out.r#type = Some(match happened {
        ClusterEvent::TaskAdded(framework_id, known) => {
            let shown = Task {
                framework_id,
                info: &known.info,
                state: TaskState::Staging,
                statuses: known.statuses(),
            };
            let task = Some(lists::task_to_v1(&shown));
            out.task_added = Some(event::TaskAdded { task });
            event::Type::TaskAdded
        }
        ClusterEvent::TaskUpdated(framework_id, reported_status, state) => {
            out.task_updated = Some(event::TaskUpdated {
                framework_id: Some(ids::framework_id_to_v1(framework_id)),
                state: Some(task::state_to_v1(*state)),
                status: Some(status::to_v1(reported_status)),
            });
            event::Type::TaskUpdated
        }
        ClusterEvent::FrameworkAdded(part) => {
            let framework = Some(framework_event(part));
            out.framework_added = Some(event::FrameworkAdded { framework });
            event::Type::FrameworkAdded
        }
        ClusterEvent::FrameworkUpdated(part) => {
            let framework = Some(framework_event(part));
            out.framework_updated = Some(event::FrameworkUpdated { framework });
            event::Type::FrameworkUpdated
        }
        ClusterEvent::FrameworkRemoved(info) => {
            let framework_info = Some(framework::to_v1(info));
            out.framework_removed = Some(event::FrameworkRemoved { framework_info });
            event::Type::FrameworkRemoved
        }
        ClusterEvent::AgentAdded(part, settings) => {
            out.agent_added = Some(event::AgentAdded {
                agent: Some(agent_event(part.clone(), settings.clone())),
            });
            event::Type::AgentAdded
        }
        ClusterEvent::AgentRemoved(id) => {
            let agent_id = Some(ids::agent_id_to_v1(id));
            out.agent_removed = Some(event::AgentRemoved { agent_id });
            event::Type::AgentRemoved
        }
    });
    out
}

/// A framework as events contain it. Its tasks and resources are reported by other events.
fn framework_event(part: &FrameworkPart) -> v1::master::response::get_frameworks::Framework {
    let mut framework = lists::framework_to_v1(part, &UsageSums::default());
    framework.unregistered_time = Some(v1::TimeInfo {
        nanoseconds: Some(0),
    });
    framework.offer_constraints = None;
    framework
}

fn agent_event(
    part: AgentPart,
    settings: OperatorState,
) -> v1::master::response::get_agents::Agent {
    let cluster = Cluster::of_agent(part, settings);
    lists::agent_to_v1(&cluster, &cluster.snapshot.agents[0], &cluster.agents[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_listener_receives_no_notices_from_before_it_joined() {
        let events = Events::default();
        let agent_id = AgentId::new("S1").unwrap();
        let previous = events.slot();
        events.noticed(&Notice::Cluster(Of::AgentGone { agent_id }));
        drop(previous);
        let (records, _queue) = mpsc::channel(1);
        events.join(Listener {
            limited: None,
            codec: Codec::Json,
            records,
            cut: Arc::default(),
        });
        assert!(events.0.noticed.lock().is_empty());
    }

    #[tokio::test]
    async fn events_are_encoded_while_the_nodes_thread_is_busy() {
        let events = Events::default();
        let (records, mut queue) = mpsc::channel(1);
        events.join(Listener {
            limited: None,
            codec: Codec::Json,
            records,
            cut: Arc::default(),
        });
        let removed = ClusterEvent::AgentRemoved(AgentId::new("S1").unwrap());
        events.hand_over(Item::ClusterEvent(Box::new(removed), None));
        let (sender, received) = std::sync::mpsc::channel();
        std::thread::spawn(move || sender.send(queue.blocking_recv()));
        let record = received.recv_timeout(std::time::Duration::from_secs(60));
        let record = record.unwrap().unwrap();
        assert!(String::from_utf8_lossy(&record).contains("AGENT_REMOVED"));
    }
}
