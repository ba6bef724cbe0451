//! The master's ports, which perform the effects of its state machine on disks and connections.

use crate::counters::Counters;
use crate::host_services::AssignmentReader;
use crate::http::api::next_change::RegistryVersion;
use crate::http::api::{Mirror, Unexplained};
use crate::http::leader::Leader;
use crate::http::masters::Masters;
use crate::http::operator::{Events, Requests};
use crate::http::scheduler::Streams;
use crate::listening;
use crate::occupants::Occupants;
use crate::old_nodes::OldNodes;
use crate::peers::{self, Admitted, Connections, PeerGuard};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use tepui_core::durable::WriteSequence;
use tepui_core::ids::{FrameworkId, MasterId, Peer};
use tepui_core::message::operator::RequestId;
use tepui_core::message::{agent, scheduler};
use tepui_core::model::MasterInfo;
use tepui_core::time::Now;
use tepui_core_master::log::{self, ChangeState, Lane};
use tepui_core_master::registry::snapshot::Frozen;
use tepui_core_master::{Effect, Input, MasterNode, Notice, leading};
use tepui_process::disk::{ReplacedFile, SavedMasters, Wal};
use tepui_process::driver::{Ended, Handle, Ports};
use tepui_process::net::Wire;
use tepui_process::net::connection::{converse, converse_batching};
use tepui_process::net::framing::FrameError;
use tepui_process::net::masters::{ClusterIdentity, MasterLinks};
use tepui_process::net::{Answers, FrameReader, Hello, Kind, Links};
use tokio::runtime::Handle as Runtime;
use tokio::sync::{Notify, mpsc};

/// For each other master, a signal that makes the link to that master reconnect immediately.
pub type Wakers = Arc<Mutex<BTreeMap<MasterId, Arc<Notify>>>>;

/// Performs the effects that the master's state machine requests.
#[derive(Debug)]
pub struct MasterPorts {
    /// The state machine, which receives the results of checking whether a scheduler instance still
    /// listens.
    pub node: Handle<MasterNode>,
    /// The file to which the log's records are appended.
    pub journal: Wal,
    /// The file with the latest snapshot. Each new snapshot replaces the previous one.
    pub snapshot: ReplacedFile,
    /// Holds a snapshot that a background thread has encoded, until it is passed to the state
    /// machine.
    pub encoded: Arc<Mutex<Option<Input>>>,
    /// Links to the other masters.
    pub masters: MasterLinks<log::Message>,
    /// Signals that make the links to other masters reconnect immediately.
    pub wakers: Wakers,
    /// Which master has announced each address last.
    pub occupants: Occupants,
    /// Connections of agents.
    pub agents: Links<agent::ToAgent>,
    /// Connections of schedulers.
    pub schedulers: Links<scheduler::ToScheduler>,
    /// Subscriptions of schedulers over HTTP.
    pub streams: Streams,
    /// Publishes which master currently leads to the tokio tasks that serve clients.
    pub leader: Leader,
    /// The principals and their permissions, for the tokio tasks that serve clients.
    pub access: crate::security::Replica,
    /// What the app scheduler asks hosts to run.
    pub assignment: AssignmentReader,
    /// The registry's version, for commands that wait for a change.
    pub registry_version: RegistryVersion,
    /// The open connections. When the state machine refuses an action, the refusal is passed here
    /// to be written to the audit log.
    pub connections: Connections,
    /// Operators' requests that wait for an answer.
    pub requests: Requests,
    /// Requests that change the set of masters, and wait for an answer.
    pub changes: Requests<ChangeState>,
    /// The cluster that this master's log belongs to.
    pub cluster: ClusterIdentity,
    /// The list of masters that is saved outside of the work directory, in case this master later
    /// starts with an empty disk.
    pub saved_masters: SavedMasters,
    /// Subscribers to the cluster's events.
    pub events: Events,
    /// The copy of the leader's state for the web UI.
    pub mirror: Mirror,
    /// Timeline events that are queued until the failure reasons of their tasks are known.
    pub unexplained: Unexplained,
    /// The counters from which the master's metrics are built.
    pub counters: Counters,
    /// The last write to `journal` that was reported to the state machine as durable.
    pub reported_log: WriteSequence,
    /// The last write to `snapshot` that was reported to the state machine as durable.
    pub reported_snapshot: WriteSequence,
}

impl MasterPorts {
    fn noticed(&mut self, now: Now, notice: &Notice) {
        log_notice(notice);
        if let Notice::Cluster(leading::Notice::Denied { who, action, why }) = notice {
            self.connections.denied(who, action, why);
        }
        if let Notice::Cluster(leading::Notice::Procedure { id, outcome, .. }) = notice
            && let Some(outcome) = outcome
        {
            let result = format!("operation {id}: {}", outcome.name());
            self.connections.operation_ended(result);
        }
        if let Notice::Cluster(leading::Notice::HostRevoked { id, host }) = notice {
            self.connections.host_revoked(id.clone(), *host);
        }
        self.counters.noticed(now, notice);
        self.events.noticed(notice);
        self.mirror.changes().noticed(notice);
        let event = self.mirror.timeline().event(now.wall, notice);
        if let Some(event) = event.and_then(|event| self.unexplained.add(event)) {
            self.mirror.timeline().add(event);
        }
    }

    /// Encodes a snapshot in a thread of its own.
    fn encode(&self, through: log::Position, registry: Frozen) -> ControlFlow<Ended> {
        let encoded = Arc::clone(&self.encoded);
        let progress = self.snapshot.progress();
        let thread = std::thread::Builder::new().name(String::from("encoder"));
        let started = thread.spawn(move || {
            let state = registry.encode();
            *encoded.lock() = Some(Input::SnapshotEncoded { through, state });
            progress.notify_one();
        });
        match started {
            Ok(_) => ControlFlow::Continue(()),
            Err(error) => {
                let why = format!("cannot start a thread to encode a snapshot: {error}");
                ControlFlow::Break(Ended::Failed(why))
            }
        }
    }
}

impl Ports<MasterNode> for MasterPorts {
    fn perform(&mut self, now: Now, effect: Effect) -> ControlFlow<Ended> {
        match effect {
            Effect::ToMaster { to, message } => self.masters.send(to, message),
            Effect::ToAgent { peer, mut message } => {
                // The state machine cannot add this: a flight recording hides the scheduler's
                // entries, so a replay would produce a different message.
                if let agent::ToAgent::Alive { assignment, .. } = &mut message {
                    *assignment = self.assignment.current.get();
                }
                self.counters.sent_to_agent(&message);
                self.agents.send(peer, message);
            }
            Effect::ToScheduler { peer, message } => {
                self.counters.sent_to_scheduler(peer, &message);
                let greeted = greeted(&message).cloned();
                match self.streams.send(peer, message) {
                    Some(message) => self.schedulers.send(peer, message),
                    None => {
                        if let Some(framework_id) = greeted {
                            self.counters.statistics().frameworks.greeted(&framework_id);
                        }
                    }
                }
            }
            Effect::Close { peer } => {
                self.agents.close(peer);
                self.schedulers.close(peer);
                self.streams.close(peer);
            }
            Effect::Persist {
                lane: Lane::Log,
                sequence,
                write,
            } => {
                let starts_over = write.is_checkpoint();
                self.journal.append(sequence, &write, starts_over);
            }
            Effect::Persist {
                lane: Lane::Snapshot,
                sequence,
                write,
            } => self.snapshot.replace(sequence, write),
            Effect::EncodeSnapshot { through, registry } => return self.encode(through, registry),
            Effect::CheckListening { address } => {
                tepui_spawn::spawn(listening::check(address, self.node.clone()));
            }
            Effect::Membership(members) => {
                self.masters.keep(self.occupants.current(&members));
                *self.wakers.lock() = self.masters.wakers();
            }
            Effect::Notice(notice) => self.noticed(now, &notice),
            Effect::ToOperator { id, answer } => self.requests.answer(id, answer),
            Effect::MastersChange { token, state } => self.changes.answer(RequestId(token), state),
            Effect::Halt(fatal @ log::Fatal::Removed) => {
                // Being removed is not a failure: exit without an error, so that no supervisor
                // restarts the process.
                tracing::warn!("{fatal}");
                return ControlFlow::Break(Ended::Done);
            }
            Effect::Halt(fatal) => {
                return ControlFlow::Break(Ended::Failed(fatal.to_string()));
            }
        }
        ControlFlow::Continue(())
    }

    fn flush(&mut self) {
        self.journal.flush();
    }

    fn on_input(&mut self, now: Now, input: &Input) {
        self.counters.on_input(now, input);
    }

    fn observe(&mut self, machine: &MasterNode) {
        self.counters.settle(machine);
        // Update the access state before the leader: a handler that sees this master as the leader
        // must also see the up-to-date access state.
        self.access.observe(machine);
        self.assignment.observe(machine);
        self.leader.observe(machine);
        self.registry_version.observe(machine);
        let membership = machine.log().membership();
        self.cluster.set(membership.cluster_id());
        if membership.epoch() > 0 {
            self.saved_masters
                .note(membership.epoch(), || Masters::list(machine));
        }
        self.events.observe(machine);
        while let Some(event) = self.unexplained.take(machine) {
            self.mirror.timeline().add(event);
        }
    }

    fn persisted(&mut self) -> Result<Option<Input>, Ended> {
        let failed = |error: tepui_process::disk::DiskError| Ended::Failed(error.to_string());
        let up_to = self.journal.durable().map_err(failed)?;
        if up_to > self.reported_log {
            self.reported_log = up_to;
            let lane = Lane::Log;
            return Ok(Some(Input::Persisted { lane, up_to }));
        }
        let up_to = self.snapshot.durable().map_err(failed)?;
        if up_to > self.reported_snapshot {
            self.reported_snapshot = up_to;
            let lane = Lane::Snapshot;
            return Ok(Some(Input::Persisted { lane, up_to }));
        }
        Ok(self.encoded.lock().take())
    }
}

/// The framework whose event stream begins with this message.
fn greeted(message: &scheduler::ToScheduler) -> Option<&FrameworkId> {
    match message {
        scheduler::ToScheduler::Event(scheduler::Event::Subscribed { framework_id, .. }) => {
            Some(framework_id)
        }
        _ => None,
    }
}

fn log_notice(notice: &Notice) {
    match notice {
        Notice::Cluster(leading::Notice::Probe(_)) => tracing::debug!("{notice}"),
        Notice::Elected { .. }
        | Notice::Leading { .. }
        | Notice::LeaderChanged { .. }
        | Notice::Log(
            log::Notice::StatusChanged { .. }
            | log::Notice::SnapshotInstalled { .. }
            | log::Notice::MastersChanged { .. },
        )
        | Notice::Cluster(_) => tracing::info!("{notice}"),
        Notice::Demoted { .. }
        | Notice::RegistrarEnded { .. }
        | Notice::SteppingDown { .. }
        | Notice::TakingOver { .. }
        | Notice::HandedOver { .. }
        | Notice::OperationRejected { .. }
        | Notice::Log(
            log::Notice::Suspecting { .. }
            | log::Notice::Removed
            | log::Notice::Joining { .. }
            | log::Notice::TooFewVotes { .. }
            | log::Notice::BallotRefused { .. }
            | log::Notice::Diverged { .. }
            | log::Notice::CorruptRecordRepaired { .. },
        ) => tracing::warn!("{notice}"),
        _ => tracing::debug!("{notice}"),
    }
}

/// What the tokio tasks that serve a master's connections share.
#[derive(Clone, Debug)]
pub struct MasterPeers {
    /// The master's state machine.
    pub node: Handle<MasterNode>,
    /// The state machine's queue for the messages of other masters. They overtake other inputs.
    pub from_masters: mpsc::Sender<Input>,
    /// Connections of agents.
    pub agents: Links<agent::ToAgent>,
    /// Connections of schedulers.
    pub schedulers: Links<scheduler::ToScheduler>,
    /// Signals that make the links to other masters reconnect immediately.
    pub wakers: Wakers,
    /// Which master has announced each address last.
    pub occupants: Occupants,
    /// The cluster that this master's log belongs to.
    pub cluster: ClusterIdentity,
    /// The newest link from each other master.
    pub newest: NewestLinks,
    /// The async runtime of this master's node. Masters and schedulers are served on it.
    pub own: Runtime,
    /// The nodes that this master has refused because of their release.
    pub old_nodes: Arc<OldNodes>,
    /// Authenticates peers.
    pub guard: PeerGuard,
}

/// The newest link from each master. After a network outage a master reconnects, and this host may
/// notice only later that the older link is dead. The closing of that older link must not count as
/// a disconnection.
#[derive(Clone, Debug, Default)]
pub struct NewestLinks(Arc<Mutex<BTreeMap<MasterId, Arc<Notify>>>>);

impl NewestLinks {
    fn table(&self) -> MutexGuard<'_, BTreeMap<MasterId, Arc<Notify>>> {
        self.0.lock()
    }

    /// Registers a new link from a master, and closes that master's previous link. The returned
    /// `Notify` fires when a still newer link replaces this one.
    fn begin(&self, from: MasterId) -> Arc<Notify> {
        let replaced = Arc::new(Notify::new());
        if let Some(previous) = self.table().insert(from, Arc::clone(&replaced)) {
            previous.notify_one();
        }
        replaced
    }

    /// Removes a link that has ended. Returns whether it was the newest.
    fn end(&self, from: MasterId, replaced: &Arc<Notify>) -> bool {
        let mut table = self.table();
        let is_newest = table
            .get(&from)
            .is_some_and(|own| Arc::ptr_eq(own, replaced));
        if is_newest {
            table.remove(&from);
        }
        is_newest
    }
}

impl MasterPeers {
    /// Serves one native connection until it ends.
    pub async fn serve(&self, hello: Hello, peer: Peer, stream: FrameReader<Wire>) {
        let admitted = match self.guard.admit(peer, &hello, stream.arrival()).await {
            Ok(admitted) => admitted,
            Err(why) => return stream.refuse(&why).await,
        };
        match hello.kind {
            Kind::Master(from) => {
                if self.admits(from, &hello) {
                    let peers = self.clone();
                    self.own.spawn(async move {
                        peers.report_address(from, hello.address.clone()).await;
                        peers.read_master(from, &hello, stream, &admitted).await;
                    });
                }
            }
            Kind::Executor => tracing::warn!("refused an executor: it belongs to an agent"),
            Kind::Agent => self.serve_agent(peer, stream, &admitted).await,
            Kind::Scheduler => {
                // Schedulers are few, and wait for each answer. On the node's thread, their
                // messages wake no other thread.
                let peers = self.clone();
                self.own.spawn(async move {
                    peers.serve_scheduler(peer, stream, &admitted).await;
                });
            }
        }
    }

    async fn serve_agent(&self, peer: Peer, stream: FrameReader<Wire>, admitted: &Admitted) {
        let requests = self.agents.open(peer);
        // Schedulers send acknowledgements one by one, so each would cost a write of its own.
        let is_acknowledgement =
            |message: &agent::ToAgent| matches!(message, agent::ToAgent::Acknowledge { .. });
        let answers = Answers::new(is_acknowledgement);
        let to_input = |message: agent::ToMaster| {
            if let agent::ToMaster::Update(update) = &message
                && update.status.update_id.is_some()
            {
                answers.expect_one();
            }
            let message = admitted.stamped(message);
            Input::FromAgent { peer, message }
        };
        let node = &self.node;
        let ended = tokio::select! {
            ended = converse_batching(stream.split(), requests, node, to_input, Some(&answers)) => {
                Some(ended)
            }
            () = admitted.cut() => None,
        };
        tracing::debug!(?peer, ?ended, "an agent's connection is closed");
        if self.agents.ended(peer) {
            self.node.input(Input::Disconnected { peer }).await;
        }
    }

    async fn serve_scheduler(&self, peer: Peer, stream: FrameReader<Wire>, admitted: &Admitted) {
        let stream = match stream.moved_here() {
            Ok(stream) => stream,
            Err(error) => return tracing::warn!(%error, "cannot read a scheduler's connection"),
        };
        let requests = self.schedulers.open(peer);
        let to_input = |message| peers::call(peer, admitted.subscriber(), message);
        // `follow` may close the connection. The scheduler is not told the reason now, but receives
        // it when it reconnects.
        let ended = tokio::select! {
            ended = converse(stream.split(), requests, &self.node, to_input) => Ok(ended),
            why = admitted.follow(&self.node) => Err(why),
        };
        tracing::debug!(?peer, ?ended, "a scheduler's connection is closed");
        if self.schedulers.ended(peer) {
            self.node.input(Input::Disconnected { peer }).await;
        }
    }

    /// Whether another master may connect to this one: both must belong to the same cluster.
    fn admits(&self, from: MasterId, hello: &Hello) -> bool {
        self.cluster.note(from, hello.history);
        let fits = self.cluster.fits(hello.history);
        if !fits && self.cluster.refuse(hello.history) {
            tracing::warn!(
                "refused master {} at {}: its log is of another cluster. Before you change \
                 anything, run 'tepui masters list --master' for each of them to see which \
                 masters it lists; the one that is in the wrong cluster joins this one with an \
                 empty --work_dir. Keep its previous one: it contains the agents, quotas, apps \
                 and jobs of that cluster",
                from.0,
                hello.address
            );
        }
        fits
    }

    /// Reports another master's address to the state machine: that master may have moved.
    async fn report_address(&self, id: MasterId, address: String) {
        if !address.is_empty() {
            let master = MasterInfo { id, address };
            self.occupants.note(&master);
            self.node.input(Input::MasterAt(master)).await;
        }
    }

    /// A master that connects to this one is alive, so connect to it without further delay.
    fn wake(&self, master: MasterId) {
        let wakers = self.wakers.lock();
        if let Some(waker) = wakers.get(&master) {
            waker.notify_one();
        }
    }

    /// Reads the messages that another master sends on this connection. Replies use a separate
    /// connection, which this master opens to that master.
    async fn read_master(
        &self,
        from: MasterId,
        hello: &Hello,
        stream: FrameReader<Wire>,
        admitted: &Admitted,
    ) {
        let mut stream = match stream.moved_here() {
            Ok(stream) => stream,
            Err(error) => return tracing::warn!(%from, %error, "cannot read a master's link"),
        };
        let replaced = self.newest.begin(from);
        self.wake(from);
        let ended = loop {
            let read = tokio::select! {
                read = stream.next::<log::Message>() => read,
                () = replaced.notified() => return,
                () = admitted.cut() => break None,
            };
            match read {
                // Check again: this master's log may have become part of a different cluster since
                // the link was opened.
                Ok(Some(_)) if !self.admits(from, hello) => break None,
                Ok(Some(message)) if self.cluster.get() == 0 && self.old_nodes.blocks(&message) => {
                }
                Ok(Some(message)) => {
                    let input = Input::FromMaster { from, message };
                    if self.from_masters.send(input).await.is_err() {
                        return;
                    }
                }
                Ok(None) => break None,
                Err(error) => break Some(error),
            }
        };
        if let Some(error @ (FrameError::Checksum | FrameError::Decode(_))) = ended {
            tracing::warn!(%from, %error, "closed a master's link");
        }
        if self.newest.end(from, &replaced) {
            // Ignore an error, which only means that the node has ended.
            let _ = (self.from_masters.send(Input::LinkBroken { with: from })).await;
        }
    }
}

/// Reports this master's broken links to its state machine, until the node stops.
pub async fn forward_broken(mut broken: mpsc::Receiver<MasterId>, node: mpsc::Sender<Input>) {
    while let Some(with) = broken.recv().await {
        if node.send(Input::LinkBroken { with }).await.is_err() {
            return;
        }
    }
}
