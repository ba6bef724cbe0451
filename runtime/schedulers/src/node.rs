//! One replica of a replicated scheduler: the ports that perform its effects, and its event loop.
//! Nothing is stored on disk, because the masters store the state.

use crate::instance::{Command, Hosted, Leader, Owner, Release, Status, Unavailable};
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};
use tepui_core::ids::Peer;
use tepui_core::message::replicated::{self, PING_INTERVAL};
use tepui_core::message::scheduler::{self, ToMaster};
use tepui_core::scheduler::replicated::{
    Effect, Failure, Input, Recordable, Replicated, ReplicatedNode,
};
use tepui_core::time::Now;
use tepui_process::driver::{Alarm, Clock, Ended, Event, Handle, NodeLoop, Ports};
use tepui_process::net::dial::{Call, dial};
use tepui_process::net::find::Masters;
use tepui_process::net::{FrameRoom, Kind, Links};
use tepui_recorder::{Recording, Tapped};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// The maximum number of calls queued for the master. It is large because one step may launch or
/// kill all tasks of a cluster.
const CALLS_QUEUED_MAX: usize = 1 << 21;

/// The maximum number of messages from the master that are handled before the next client command.
const MESSAGES_AT_ONCE_MAX: usize = 256;

/// For how long the instance keeps telling the master that it is alive, while it works on one
/// command. After that, it counts as hung, and another instance takes over.
const BUSY_MAX: Duration = Duration::from_secs(60);

/// How long to wait at shutdown for the last messages to reach the master.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// A scheduler that can run in an instance, and whose inputs the flight recorder can record.
pub trait HostedRecordable: Hosted + Recordable<Request: serde::Serialize> + Clone {}

impl<L: Hosted + Recordable<Request: serde::Serialize> + Clone> HostedRecordable for L {}

/// The loop of one instance.
pub struct InstanceLoop<L: Hosted> {
    node: NodeLoop<ReplicatedNode<L>, Tapped<InstancePorts<L>>>,
    inputs: mpsc::Receiver<Event<ReplicatedNode<L>>>,
    clock: Clock,
    alarm: Alarm,
    last_id: u64,
}

impl<L: HostedRecordable> InstanceLoop<L> {
    /// Creates a loop that connects to `masters`, and handles the commands that arrive through
    /// `owner`.
    #[must_use]
    pub fn new(
        machine: ReplicatedNode<L>,
        clock: Clock,
        masters: Masters,
        owner: Owner<L>,
        recording: Option<Recording>,
    ) -> Self {
        let (node, inputs) = Handle::queue();
        let ports = InstancePorts {
            masters,
            links: Links::with_queue_max(CALLS_QUEUED_MAX),
            last_link: None,
            last_ping: None,
            node,
            owner,
            answers: HashMap::new(),
            reads: HashMap::new(),
            refusals: HashMap::new(),
            to_publish: Vec::new(),
            is_subscribed: false,
            oldest_version: None,
        };
        InstanceLoop {
            node: NodeLoop::new(machine, Tapped::new(ports, recording)),
            inputs,
            clock,
            alarm: Alarm::new(),
            last_id: 0,
        }
    }

    /// A handle for inputs, such as [`Input::Stop`].
    #[must_use]
    pub fn handle(&self) -> Handle<ReplicatedNode<L>> {
        self.node.ports().ports.node.clone()
    }

    /// Runs until the instance ends.
    pub async fn run(mut self) -> Ended {
        let mut batch = Vec::with_capacity(MESSAGES_AT_ONCE_MAX);
        let ended = loop {
            let flow;
            (self, flow) = match self.turn(&mut batch).await {
                ControlFlow::Break(ended) => break ended,
                ControlFlow::Continue(None) => continue,
                ControlFlow::Continue(Some(command)) => self.obey_while_pinging(command).await,
            };
            if let ControlFlow::Break(ended) = flow {
                break ended;
            }
        };
        let ports = &mut self.node.ports_mut().ports;
        ports.links.close_all();
        if let Some(link) = ports.last_link.take() {
            // Ignore a timeout: the master will notice that the connection closed.
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, link).await;
        }
        ended
    }

    /// Handles some messages and a due tick, and returns one command, so that none of them starves
    /// the others.
    async fn turn(
        &mut self,
        batch: &mut Vec<Event<ReplicatedNode<L>>>,
    ) -> ControlFlow<Ended, Option<Command<L>>> {
        let deadline = self.node.deadline();
        let is_busy = !self.inputs.is_empty()
            || self.node.ports().ports.owner.has_next()
            || deadline.is_some_and(|due| due <= self.clock.now().mono);
        if is_busy {
            // The connection to the master runs on this thread too.
            tokio::task::yield_now().await;
        }
        let deadline = deadline.map(|due| self.clock.instant(due));
        let owner = &mut self.node.ports_mut().ports.owner;
        let command = tokio::select! {
            biased;
            // This channel never closes, because the node's `Ports` value holds one of its senders.
            // So the number of received messages can be ignored.
            _ = self.inputs.recv_many(batch, MESSAGES_AT_ONCE_MAX) => None,
            Some(command) = owner.next() => Some(command),
            () = self.alarm.until(deadline) => None,
        };
        for event in batch.drain(..) {
            match event {
                Event::Input(input) => self.node.handle(self.clock.now(), input)?,
                Event::Inspect(read) => read(self.node.machine()),
                Event::Stop => return ControlFlow::Break(Ended::Stopped),
            }
        }
        self.node.tick(&self.clock)?;
        ControlFlow::Continue(command.or_else(|| self.node.ports_mut().ports.owner.try_next()))
    }

    /// Handles a command on another thread, while this one repeats the last ping. So no change or
    /// plan, however large, costs the leadership. A repeated ping confirms nothing new.
    async fn obey_while_pinging(mut self, command: Command<L>) -> (Self, ControlFlow<Ended>) {
        let ports = &self.node.ports().ports;
        let (links, ping) = (ports.links.clone(), ports.last_ping.clone());
        let mut work = tepui_spawn::spawn_blocking(move || {
            let flow = self.obey(command);
            (self, flow)
        });
        let started = Instant::now();
        loop {
            match tokio::time::timeout(PING_INTERVAL, &mut work).await {
                Ok(Ok(done)) => return done,
                Ok(Err(error)) => std::panic::resume_unwind(error.into_panic()),
                Err(_) => {}
            }
            if let Some((peer, message)) = ping.as_ref().filter(|_| started.elapsed() < BUSY_MAX) {
                links.send(*peer, message.clone());
            }
        }
    }

    fn obey(&mut self, command: Command<L>) -> ControlFlow<Ended> {
        self.last_id += 1;
        let id = self.last_id;
        let now = self.clock.now();
        let input = match (command, self.node.machine().logic()) {
            (Command::Ask { request, answer }, _) => {
                self.node.ports_mut().ports.answers.insert(id, answer);
                Input::Request { id, request }
            }
            (Command::Prepare { prepare, answer }, Some(logic)) => match prepare(logic, now) {
                Ok(request) => {
                    self.node.ports_mut().ports.answers.insert(id, answer);
                    // Handle the request with the same timestamp that was used to prepare it.
                    return self.node.handle(now, Input::Request { id, request });
                }
                // A refusal can reveal state that is not stored yet, so delay it until pending
                // writes are stored, like a read.
                Err(refusal) => {
                    let refusals = &mut self.node.ports_mut().ports.refusals;
                    refusals.insert(id, (answer, refusal));
                    Input::Barrier { id }
                }
            },
            (Command::Prepare { answer, .. }, None) => {
                // Ignore a failure to send the answer, because the caller may have stopped waiting.
                let _ = answer.send(Err(Unavailable::NotLeading));
                return ControlFlow::Continue(());
            }
            (Command::Read(read), Some(logic)) => {
                let release = read(Some((logic, now)));
                self.node.ports_mut().ports.reads.insert(id, release);
                Input::Barrier { id }
            }
            (Command::Read(read), None) => {
                read(None)();
                return ControlFlow::Continue(());
            }
            (Command::Abdicate { answer }, logic) => {
                // Ignore a send error, because the caller may have stopped waiting for the answer.
                let _ = answer.send(logic.map(drop).ok_or(Unavailable::NotLeading));
                Input::Abdicate
            }
        };
        self.node.handle(self.clock.now(), input)
    }
}

type Answer<L> = oneshot::Sender<Result<<L as Replicated>::Answer, Unavailable>>;

/// An update for subscribers: a change of leader, or a scheduler output.
enum Publication<O> {
    Leader {
        address: Option<String>,
        is_self: bool,
    },
    Output(O),
}

struct InstancePorts<L: Hosted> {
    masters: Masters,
    links: Links<ToMaster>,
    last_link: Option<JoinHandle<()>>,
    last_ping: Option<(Peer, ToMaster)>,
    node: Handle<ReplicatedNode<L>>,
    owner: Owner<L>,
    /// Pending answers, by id. The node answers each request and barrier exactly once, and bounds
    /// their number.
    answers: HashMap<u64, Answer<L>>,
    reads: HashMap<u64, Release>,
    refusals: HashMap<u64, (Answer<L>, L::Answer)>,
    /// Updates for subscribers. They are held until [`Ports::observe`], which has access to the
    /// current term.
    to_publish: Vec<Publication<L::Output>>,
    is_subscribed: bool,
    oldest_version: Option<u16>,
}

impl<L: Hosted> Ports<ReplicatedNode<L>> for InstancePorts<L> {
    fn perform(&mut self, _now: Now, effect: Effect<L::Answer, L::Output>) -> ControlFlow<Ended> {
        match effect {
            Effect::Connect { peer, address } => {
                let call = Call {
                    kind: Kind::Scheduler,
                    peer,
                    connected: |peer| Input::Connected { peer },
                    disconnected: |peer| Input::Disconnected { peer },
                    to_input: |peer, message| Input::FromMaster { peer, message },
                    room: FrameRoom::default(),
                };
                let target = self.masters.target(address);
                self.last_link = Some(dial(target, call, &self.links, self.node.clone()));
            }
            Effect::Close { peer } => self.links.close(peer),
            Effect::ToMaster { peer, message } => {
                if let scheduler::Call::Replicated(call) = &message.call
                    && matches!(**call, replicated::ToMaster::Ping { .. })
                {
                    self.last_ping = Some((peer, message.clone()));
                }
                self.links.send(peer, message);
            }
            Effect::Answer { id, result } => {
                if let Some(answer) = self.answers.remove(&id) {
                    // The caller may have stopped waiting.
                    let _ = answer.send(result.map_err(|failure| unavailable(&failure)));
                }
            }
            Effect::Barrier { id, result } => {
                let result = result.map_err(|failure| unavailable(&failure));
                if let Some((answer, refusal)) = self.refusals.remove(&id) {
                    // The caller may have stopped waiting.
                    let _ = answer.send(result.map(|()| refusal));
                } else if let (Some(release), Ok(())) = (self.reads.remove(&id), result) {
                    release();
                }
            }
            Effect::Output(output) => self.to_publish.push(Publication::Output(output)),
            Effect::Leader { address, is_self } => {
                self.to_publish
                    .push(Publication::Leader { address, is_self });
            }
            Effect::Notice(notice) => tracing::info!("{notice}"),
            Effect::Exit(exit) if exit.code == 0 => return ControlFlow::Break(Ended::Done),
            Effect::Exit(exit) => return ControlFlow::Break(Ended::Failed(exit.message)),
        }
        ControlFlow::Continue(())
    }

    fn observe(&mut self, node: &ReplicatedNode<L>) {
        let driver = node.driver();
        let describe = |status: &mut Status| {
            status.framework_id = node.framework_id().map(ToString::to_string);
            // Only the leading instance subscribes to the master, so only it learns the address
            // that the master reports for itself.
            let subscribed = if driver.is_subscribed() {
                driver.master().map(|master| master.address.clone())
            } else {
                None
            };
            status.master = subscribed.or_else(|| self.masters.called());
        };
        if self.is_subscribed != driver.is_subscribed() {
            self.is_subscribed = driver.is_subscribed();
            self.owner.update(describe);
        }
        if self.oldest_version != node.oldest_version() {
            self.oldest_version = node.oldest_version();
            self.owner.update(|status| {
                status.oldest_version = node.oldest_version();
            });
        }
        for publication in self.to_publish.drain(..) {
            match publication {
                Publication::Output(output) => self.owner.publish(output),
                Publication::Leader { address, is_self } => self.owner.update(|status| {
                    describe(status);
                    status.leader = match (address, node.term()) {
                        (_, Some(term)) if is_self => Leader::This { term },
                        (Some(address), _) if !is_self => Leader::Other { address },
                        _ => Leader::Unknown,
                    };
                }),
            }
        }
    }
}

pub(crate) fn unavailable(failure: &Failure) -> Unavailable {
    match *failure {
        Failure::NotLeading { .. } => Unavailable::NotLeading,
        Failure::UnknownOutcome => Unavailable::Unconfirmed,
        Failure::Busy => Unavailable::Busy,
        Failure::Full { bytes, limit } => Unavailable::Full { bytes, limit },
    }
}
