//! Connects the subscriptions of a real scheduler to the simulation. Each subscription gets a
//! simulated connection from the scheduler's simulated node to a master.

use crate::port::Port;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::{FrameworkId, OfferId, Peer, TaskId, UpdateId};
use tepui_core::message::Reject;
use tepui_core::message::scheduler::{Call, CallId, Event, ToMaster, ToScheduler};
use tepui_core::model::{Reason, TaskState};
use tepui_sim::machine::SimNode;
use tepui_sim::node::{NodeIndex, Process};
use tepui_sim::world::{Delivery, Payload, World};

const LINKS_MAX: usize = 8;

/// The maximum number of calls of one subscription that may wait for an answer at the same time.
const CALLS_MAX: usize = 64;

/// The rejection to send when a master is not the leader. It names no leader to redirect to,
/// because the scheduler cannot reach a simulated master's address.
const NO_LEADER: Reject = Reject::NotLeading { leader: None };

#[derive(Debug, Default)]
struct Link {
    /// The `SUBSCRIBE` call, which is held here until the simulated connection is established.
    first: Option<ToMaster>,
    /// `None` before the subscription is accepted, and after a teardown.
    framework: Option<FrameworkId>,
    calls: BTreeSet<CallId>,
    teardown: Option<CallId>,
    /// Whether the master will close the stream in an orderly way.
    is_ending: bool,
    /// The offers that the scheduler has not yet accepted or declined.
    offers: BTreeSet<OfferId>,
    updates: BTreeSet<UpdateId>,
}

/// The subscriptions of real schedulers. Each has one number, which identifies both its inbound
/// connection on the real TCP port and its outbound connection in the simulation.
#[derive(Debug)]
pub(crate) struct Links {
    node: NodeIndex,
    open: BTreeMap<u64, Link>,
    /// The tasks for which the scheduler has received a final state.
    ended: BTreeSet<TaskId>,
    /// The last state that the scheduler has received for each task, if that is a transitional
    /// state such as `TASK_KILLING`.
    changing: BTreeMap<(FrameworkId, TaskId), TaskState>,
    /// Whether the simulator has stopped waiting for the scheduler to subscribe.
    is_absent: bool,
    /// Every framework ID that the scheduler has had. It gets a new ID if it subscribes without its
    /// previous one.
    pub frameworks: BTreeSet<FrameworkId>,
    /// Whether the scheduler has torn down its latest framework.
    pub is_torn_down: bool,
}

const fn number((Peer::Inbound(number) | Peer::Outbound(number)): Peer) -> u64 {
    number
}

fn refuse(port: &Port, number: u64, id: CallId, why: Reject) {
    let result = Err(why);
    let reply = ToScheduler::Reply { id, result };
    port.streams.send(Peer::Inbound(number), reply);
}

impl Links {
    pub(crate) fn new(node: NodeIndex) -> Links {
        Links {
            node,
            open: BTreeMap::new(),
            ended: BTreeSet::new(),
            changing: BTreeMap::new(),
            is_absent: false,
            frameworks: BTreeSet::new(),
            is_torn_down: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// The frameworks whose streams the scheduler still reads. Their masters may be dead.
    pub(crate) fn subscribed(&self) -> impl Iterator<Item = &FrameworkId> {
        self.open.values().flat_map(|link| &link.framework)
    }

    /// Finds a task whose last state at the scheduler is transitional, and no longer true. The
    /// simulator's own checker ignores such states, because Tepui's driver always acknowledges and
    /// reconciles, but an external scheduler may not.
    pub(crate) fn outdated(&self, world: &World) -> Option<(&TaskId, TaskState)> {
        let framework = self.subscribed().next()?;
        let running: BTreeSet<_> = world.observer.tasks.running_of(framework).collect();
        self.changing.iter().find_map(|((owner, task), state)| {
            let is_true = *state == TaskState::Killing && running.contains(task);
            (owner == framework && !is_true).then_some((task, *state))
        })
    }

    /// What the scheduler is expected to do next. `None` while it waits for the cluster.
    pub(crate) fn awaited(&self, has_leader: bool) -> Option<&'static str> {
        let any = |has: fn(&Link) -> bool| self.open.values().any(has);
        if any(|link| !link.calls.is_empty()) {
            None
        } else if any(|link| !link.offers.is_empty()) {
            Some("accept or decline an offer")
        } else if any(|link| !link.updates.is_empty()) {
            Some("acknowledge an update")
        } else {
            let may_subscribe = has_leader && self.open.is_empty() && !self.is_torn_down;
            (may_subscribe && !self.is_absent).then_some("subscribe")
        }
    }

    /// Stops waiting for the scheduler's outstanding responses.
    pub(crate) fn stop_awaiting(&mut self) {
        self.is_absent = self.open.is_empty();
        for link in self.open.values_mut() {
            link.offers.clear();
            link.updates.clear();
        }
    }

    /// Called when the scheduler's node has died, which has closed its simulated connections.
    pub(crate) fn on_death(&mut self, port: &Port) {
        self.open.clear();
        self.is_absent = false;
        port.break_connections();
    }

    /// Called when the scheduler has closed a stream.
    pub(crate) fn on_closed(&mut self, world: &mut World, peer: Peer) {
        if self.open.remove(&number(peer)).is_some() {
            world.close_stream(self.node, Peer::Outbound(number(peer)));
        }
    }

    /// Called with each call of the scheduler.
    pub(crate) fn on_call(&mut self, world: &mut World, port: &Port, peer: Peer, call: ToMaster) {
        let number = number(peer);
        if matches!(call.call, Call::Subscribe { .. }) {
            return self.subscribe(world, port, number, call);
        }
        let Some(link) = self.open.get_mut(&number) else {
            // The connection broke while the call was in the port's queue.
            return port.streams.close(peer);
        };
        if call.id != CallId(0) {
            if link.calls.len() == CALLS_MAX {
                let why = format!("{CALLS_MAX} calls wait for their answers");
                return refuse(port, number, call.id, Reject::Busy(why));
            }
            link.calls.insert(call.id);
        }
        match &call.call {
            Call::Accept { offer_ids, .. } | Call::Decline { offer_ids, .. } => {
                offer_ids.iter().for_each(|id| _ = link.offers.remove(id));
            }
            Call::Acknowledge { update_id, .. } => _ = link.updates.remove(update_id),
            Call::Teardown => link.teardown = Some(call.id),
            _ => {}
        }
        self.send(world, number, call);
    }

    fn subscribe(&mut self, world: &mut World, port: &Port, number: u64, call: ToMaster) {
        self.is_absent = false;
        if world.node(self.node).process == Process::Down {
            return refuse(port, number, call.id, NO_LEADER);
        }
        let Some((leader, _)) = world.observer.leading else {
            return refuse(port, number, call.id, NO_LEADER);
        };
        if self.open.len() == LINKS_MAX {
            let why = format!("{LINKS_MAX} subscriptions are open: close the old ones");
            return refuse(port, number, call.id, Reject::Busy(why));
        }
        let link = Link {
            calls: BTreeSet::from([call.id]),
            first: Some(call),
            ..Link::default()
        };
        self.open.insert(number, link);
        let address = format!("{}:5050", world.node(leader).name);
        world.dial(self.node, Peer::Outbound(number), &address);
    }

    /// Tells the simulator's observer which framework this link belongs to. The observer stores
    /// only one framework per node, but each link of the scheduler's node may have a different one.
    fn name_framework(&self, world: &mut World, number: u64) {
        if let Some(framework) = &self.open[&number].framework {
            let frameworks = &mut world.observer.frameworks;
            frameworks.insert(self.node, framework.clone());
        }
    }

    fn send(&self, world: &mut World, number: u64, call: ToMaster) {
        self.name_framework(world, number);
        let now = world.now;
        let peer = Peer::Outbound(number);
        world.observer.on_scheduler_call(now, self.node, &call);
        world.send_stream(self.node, peer, Payload::SchedulerToMaster(call));
    }

    /// Forwards the messages that have arrived at the scheduler's simulated node to the real
    /// scheduler.
    pub(crate) fn deliver(&mut self, world: &mut World, port: &Port) {
        let Some(SimNode::Outside(inbox)) = &mut world.nodes[self.node.slot()].machine else {
            return;
        };
        for delivery in std::mem::take(inbox) {
            match delivery {
                Delivery::Connected { peer } => {
                    let link = self.open.get_mut(&number(peer));
                    if let Some(call) = link.and_then(|link| link.first.take()) {
                        self.send(world, number(peer), call);
                    }
                }
                Delivery::Disconnected { peer } => self.on_broken(port, number(peer)),
                Delivery::Message {
                    peer,
                    payload: Payload::MasterToScheduler(message),
                } => self.on_message(world, port, number(peer), message),
                other => unreachable!("a scenario that causes {other:?} is refused"),
            }
        }
    }

    fn on_broken(&mut self, port: &Port, number: u64) {
        let Some(link) = self.open.remove(&number) else {
            return;
        };
        // Close all real connections only if no other subscription is open. The failure of an older
        // subscription must not break a newer one.
        if link.framework.is_some() && !link.is_ending && self.open.is_empty() {
            return port.break_connections();
        }
        for id in link.calls {
            refuse(port, number, id, NO_LEADER);
        }
        port.streams.close(Peer::Inbound(number));
    }

    fn on_message(&mut self, world: &mut World, port: &Port, number: u64, message: ToScheduler) {
        if !self.open.contains_key(&number) {
            return;
        }
        if self.is_news(&message) {
            self.name_framework(world, number);
            let now = world.now;
            world.observer.on_scheduler_event(now, self.node, &message);
        }
        let note = |world: &mut World, text: String| {
            world.observer.note(world.now, self.node, &text);
        };
        let link = self.open.get_mut(&number).expect("checked above");
        match &message {
            ToScheduler::Reply { id, result } => {
                link.calls.remove(id);
                match result {
                    Err(Reject::NotLeading { .. }) => return refuse(port, number, *id, NO_LEADER),
                    Err(why) => note(world, format!("a call has no effect: {why}")),
                    Ok(()) => {}
                }
                if link.teardown == Some(*id) && result.is_ok() {
                    // The scheduler receives no more updates, so stop comparing its view of the
                    // tasks with the cluster's.
                    world.observer.frameworks.remove(&self.node);
                    (link.framework, self.is_torn_down) = (None, true);
                }
            }
            ToScheduler::Event(Event::Subscribed { framework_id, .. }) => {
                link.framework = Some(framework_id.clone());
                self.frameworks.insert(framework_id.clone());
                self.is_torn_down = false;
            }
            ToScheduler::Event(Event::Offers(offers)) => {
                link.offers.extend(offers.iter().map(|one| one.id.clone()));
            }
            ToScheduler::Event(Event::Rescind { offer_id }) => _ = link.offers.remove(offer_id),
            ToScheduler::Event(Event::Update { status }) => {
                use TaskState::{Killing, Staging, Starting};
                link.updates.extend(status.update_id);
                if let Some(framework) = link.framework.clone() {
                    let task = (framework, status.task_id.clone());
                    match status.state {
                        Staging | Starting | Killing => self.changing.insert(task, status.state),
                        _ => self.changing.remove(&task),
                    };
                }
            }
            ToScheduler::Event(Event::Error { message }) => {
                link.is_ending = true;
                note(world, format!("receives the error: {message}"));
            }
            _ => {}
        }
        port.streams.send(Peer::Inbound(number), message);
    }

    /// Whether a message should be passed to the simulator's checkers. Unlike Tepui's driver, an
    /// external scheduler may reconcile a task whose terminal state it has already received. The
    /// master may then report the task as unknown, which must not count as a violation.
    fn is_news(&mut self, message: &ToScheduler) -> bool {
        let ToScheduler::Event(Event::Update { status }) = message else {
            return true;
        };
        if status.reason == Some(Reason::Reconciliation) && self.ended.contains(&status.task_id) {
            return status.update_id.is_some();
        }
        let may_return = matches!(status.state, TaskState::Lost | TaskState::GoneByOperator);
        if status.state.is_terminal() && !may_return {
            self.ended.insert(status.task_id.clone());
        }
        true
    }
}
