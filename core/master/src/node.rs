//! A master, composed of several state machines. They do not call each other: each writes to its
//! own outbox, and the node passes the effects on to the state machine that they are for.

use super::addresses::Addresses;
use super::config::Config;
use super::effect::Effect;
use super::handover::Handover;
use super::history::History;
use super::input::Input;
use super::invariants::INVARIANTS;
use super::leading::{self, Checked, Leading, Whitelist};
use super::opaque::{Opaque, Reader};
use super::out::Out;
use super::state::MasterState;
use super::subscriber::{LaunchReader, Subscriber};
use crate::log::{self, Position};
use crate::registry::{self, Registrar, Registry};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::Peer;
use tepui_core::invariant::{self, Cost, Violation};
use tepui_core::machine::Machine;
use tepui_core::message::{Reject, agent, operator, scheduler};
use tepui_core::model::MasterInfo;
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time, earliest};

/// The state machine of one master: its replica of the log, the registry, and its state as a leader
/// or follower.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MasterNode {
    pub(super) config: Config,
    pub(super) rng: Rng,
    pub(super) log: log::Node,
    pub(super) registry: Registry,
    /// The last log position that is applied to the registry.
    pub(super) applied: Position,
    pub(super) state: MasterState,
    /// The connections of agents and schedulers that are served by this master as leader. They are
    /// closed when it stops leading.
    pub(super) connections: BTreeSet<Peer>,
    /// Requests of operators that are not answered yet.
    pub(super) asked: BTreeSet<operator::RequestId>,
    /// The current leader, if known. Agents, schedulers and operators are redirected to it.
    pub(super) leader: Option<MasterInfo>,
    /// The token of the registrar's latest append, which the log's answer repeats.
    pub(super) append_token: u64,
    pub(super) membership_epoch: u64,
    pub(super) addresses: Addresses,
    pub(super) handover: Handover,
    pub(super) history: History,
    #[serde(skip)]
    pub(super) launch_reader: Option<LaunchReader>,
    /// The whitelist with which each new leadership starts.
    pub(super) whitelist: Option<Whitelist>,
    #[serde(with = "tepui_core::outbox::drained")]
    pub(super) log_fx: Outbox<log::Effect>,
    #[serde(with = "tepui_core::outbox::drained")]
    pub(super) registrar_fx: Outbox<registry::Effect>,
    #[serde(with = "tepui_core::outbox::drained")]
    pub(super) leading_fx: Outbox<leading::Effect>,
    #[serde(skip)]
    pub(super) log_scratch: Vec<log::Effect>,
    #[serde(skip)]
    pub(super) registrar_scratch: Vec<registry::Effect>,
    #[serde(skip)]
    pub(super) leading_scratch: Vec<leading::Effect>,
}

impl MasterNode {
    /// The capacity that a caller's outbox needs for the effects of one input.
    pub const EFFECTS_MAX: usize = 1 << 21;

    /// Creates a master with an empty disk.
    #[must_use]
    pub fn new(config: Config, rng: &Rng, now: Now, fx: &mut Outbox<Effect>) -> MasterNode {
        MasterNode::recover(config, rng, now, log::Recovered::default(), fx)
    }

    /// Creates a master from the contents of its disk. `config` must have passed
    /// [`Config::validate`]. `rng` must produce different numbers at each start, because ids are
    /// generated from it.
    #[must_use]
    pub fn recover(
        config: Config,
        rng: &Rng,
        now: Now,
        recovered: log::Recovered,
        fx: &mut Outbox<Effect>,
    ) -> MasterNode {
        let out = &mut Out { now, fx };
        let mut log_fx = Outbox::new(config.log.effects_max());
        let log_rng = rng.fork("log");
        let log = log::Node::recover(config.log.clone(), log_rng, recovered, out.now, &mut log_fx);
        let registrar_effects_max = config.registry.batch_operations_max + 16;
        let mut node = MasterNode {
            rng: rng.fork("leading"),
            membership_epoch: log.membership().epoch(),
            addresses: Addresses::new(&config.log.bootstrap),
            handover: Handover::default(),
            history: History::default(),
            launch_reader: None,
            whitelist: None,
            log,
            registry: Registry::default(),
            applied: Position::ZERO,
            state: MasterState::Following,
            connections: BTreeSet::new(),
            asked: BTreeSet::new(),
            leader: None,
            append_token: 0,
            log_fx,
            registrar_fx: Outbox::new(registrar_effects_max),
            leading_fx: Outbox::new(MasterNode::EFFECTS_MAX),
            log_scratch: Vec::new(),
            registrar_scratch: Vec::new(),
            leading_scratch: Vec::new(),
            config,
        };
        node.push_links(out);
        node.settle(out);
        node.assert_invariants();
        node
    }

    /// Sets the function that reads what a task requires. Call this before the first input. Without
    /// it, only schedulers with all permissions can launch tasks.
    pub fn read_launches_with(&mut self, reader: LaunchReader) {
        self.launch_reader = Some(reader);
        // A master that was read from a recording may lead already.
        if let MasterState::Leading(serving) = &mut self.state {
            serving.leading.launch_reader = Some(reader);
        }
    }

    /// Makes the master decode opaque bytes with `opaque` instead of [`Direct`](super::Direct), so
    /// that the results can be recorded or replayed.
    pub fn read_opaque_bytes_with(&mut self, opaque: &'static dyn Opaque) {
        self.registry.reader = Reader(opaque);
        self.log.digest_with(Reader(opaque));
    }

    /// This master's replica of the log.
    #[must_use]
    pub const fn log(&self) -> &log::Node {
        &self.log
    }

    /// This master's replica of the registry.
    #[must_use]
    pub const fn registry(&self) -> &Registry {
        &self.registry
    }

    /// The last log position that is applied to the registry.
    #[must_use]
    pub const fn applied(&self) -> Position {
        self.applied
    }

    /// The state that this master has only while it leads; `None` otherwise.
    #[must_use]
    pub fn leading(&self) -> Option<&Leading> {
        match &self.state {
            MasterState::Leading(serving) => Some(&serving.leading),
            _ => None,
        }
    }

    /// The registrar, which exists only while this master leads, from its election on.
    #[must_use]
    pub fn registrar(&self) -> Option<&Registrar> {
        self.state.registrar()
    }

    /// The leader that this master knows of, which may be this master itself.
    #[must_use]
    pub const fn leader(&self) -> Option<&MasterInfo> {
        self.leader.as_ref()
    }

    /// The masters that the log lists as members, with their current addresses.
    #[must_use]
    pub fn masters(&self) -> Vec<MasterInfo> {
        let members = self.log.membership().masters().iter();
        members
            .map(|master| self.addresses.current(master))
            .collect()
    }

    /// The master's timeouts and limits.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Checks all invariants of this master and its parts whose cost is at most `cost`. Returns the
    /// violated ones.
    #[must_use]
    pub fn check(&self, cost: Cost) -> Vec<Violation> {
        let mut violations = self.check_composition(cost, |leading| leading.check(cost));
        let table = log::invariants::INVARIANTS;
        violations.extend(invariant::check(table, &self.log, cost));
        violations
    }

    /// The same result as [`Self::check`] with [`Cost::Linear`]. It is faster if few agents have
    /// changed since the previous call with `checked`.
    #[must_use]
    pub fn check_changes(&self, checked: &mut Checked) -> Vec<Violation> {
        let cost = Cost::Linear;
        let mut violations = self.check_composition(cost, |leading| leading.check_changes(checked));
        let table = log::invariants::INVARIANTS;
        violations.extend(invariant::check(table, &self.log, cost));
        violations
    }

    fn check_composition(
        &self,
        cost: Cost,
        check_leader: impl FnOnce(&Leading) -> Vec<Violation>,
    ) -> Vec<Violation> {
        let mut violations = invariant::check(INVARIANTS, self, cost);
        violations.extend(invariant::check(registry::INVARIANTS, &self.registry, cost));
        if let Some(registrar) = self.registrar() {
            let table = registry::REGISTRAR_INVARIANTS;
            violations.extend(invariant::check(table, registrar, cost));
        }
        if let Some(leading) = self.leading() {
            violations.extend(check_leader(leading));
        }
        violations
    }

    /// Panics if a cheap invariant is violated. The log is left out, because it checks its own
    /// invariants after every input.
    fn assert_invariants(&self) {
        let cost = Cost::Constant;
        let violations = self.check_composition(cost, |leading| leading.check(cost));
        if let Some(Violation { invariant, found }) = violations.first() {
            panic!("{} broke {invariant}: {found}", self.log.me());
        }
    }

    /// This master's id, and its address in the configuration.
    pub(super) fn me(&self) -> MasterInfo {
        let mut configured = self
            .config
            .log
            .bootstrap
            .masters()
            .iter()
            .filter(|master| master.id == self.log.me());
        let me = configured.next();
        me.cloned()
            .expect("a valid configuration lists this master")
    }

    /// The leader to redirect a sender to; `None` if it is unknown or this master itself.
    pub(super) fn redirect(&self) -> Option<MasterInfo> {
        let leader = self.leader.as_ref();
        leader.filter(|leader| leader.id != self.log.me()).cloned()
    }

    /// If this master leads, its [`Leading`] handles the message. If it was just elected, the
    /// message is held until the registry records this master as the leader. Otherwise the agent is
    /// redirected.
    fn on_agent(&mut self, peer: Peer, message: agent::ToMaster, out: &mut Out<'_>) {
        self.on_registration(out.now.mono, &message);
        match &mut self.state {
            MasterState::Leading(serving) => {
                // Record the connection only on a registration, which is the first message on every
                // agent's connection. Checking the message type is cheaper than looking up the
                // connection for every message, most of which are ping answers.
                if matches!(
                    message,
                    agent::ToMaster::Register { .. } | agent::ToMaster::Reregister(_)
                ) {
                    self.connections.insert(peer);
                }
                let input = leading::Input::FromAgent { peer, message };
                serving.handle(out.now, input, &self.registry, &mut self.leading_fx);
            }
            MasterState::Recording(recording) if recording.held.len() < self.config.held_max => {
                self.connections.insert(peer);
                let input = leading::Input::FromAgent { peer, message };
                recording.held.push(input);
            }
            _ => {
                let leader = self.redirect();
                if leader.is_some() {
                    self.on_redirected(out.now.mono, &message);
                }
                out.send_to_agent(peer, agent::ToAgent::NotLeading { leader });
            }
        }
    }

    fn on_scheduler(
        &mut self,
        peer: Peer,
        subscriber: Option<Arc<Subscriber>>,
        message: scheduler::ToMaster,
        out: &mut Out<'_>,
    ) {
        match &mut self.state {
            MasterState::Leading(serving) => {
                if matches!(
                    message.call,
                    scheduler::Call::Subscribe { .. } | scheduler::Call::Replicated(_)
                ) {
                    self.connections.insert(peer);
                }
                let input = leading::Input::call(peer, subscriber, message);
                serving.handle(out.now, input, &self.registry, &mut self.leading_fx);
            }
            MasterState::Recording(recording) if recording.held.len() < self.config.held_max => {
                self.connections.insert(peer);
                let input = leading::Input::call(peer, subscriber, message);
                recording.held.push(input);
            }
            _ => {
                let leader = self.redirect();
                let message = scheduler::ToScheduler::Reply {
                    id: message.id,
                    result: Err(Reject::NotLeading { leader }),
                };
                out.send_to_scheduler(peer, message);
            }
        }
    }

    fn on_rights_changed(&mut self, now: Now, peer: Peer, subscriber: Arc<Subscriber>) {
        let input = leading::Input::RightsChanged { peer, subscriber };
        match &mut self.state {
            MasterState::Leading(serving) => {
                serving.handle(now, input, &self.registry, &mut self.leading_fx);
            }
            MasterState::Recording(recording) if self.connections.contains(&peer) => {
                recording.held.push(input);
            }
            // Nothing to update: the connection is not subscribed, and its next message will carry
            // the new permissions.
            _ => {}
        }
    }

    fn on_whitelist(&mut self, now: Now, hosts: Whitelist) {
        self.whitelist = Some(Arc::clone(&hosts));
        if let MasterState::Leading(serving) = &mut self.state {
            let input = leading::Input::Whitelist(hosts);
            serving.handle_now(now, input, &self.registry, &mut self.leading_fx);
        }
    }

    fn on_operator(
        &mut self,
        id: operator::RequestId,
        request: operator::Request,
        out: &mut Out<'_>,
    ) {
        if self.asked.contains(&id) {
            let why = format!("{id} is under way already");
            return out.answer(id, Err(operator::Refusal::Conflict(why)));
        }
        if self.asked.len() >= self.config.held_max {
            let why = format!("{} requests wait: try again later", self.asked.len());
            return out.answer(id, Err(operator::Refusal::Busy(why)));
        }
        match &mut self.state {
            MasterState::Leading(serving) => {
                self.asked.insert(id);
                let input = leading::Input::Operator { id, request };
                serving.handle(out.now, input, &self.registry, &mut self.leading_fx);
            }
            MasterState::Recording(recording) if recording.held.len() < self.config.held_max => {
                self.asked.insert(id);
                recording
                    .held
                    .push(leading::Input::Operator { id, request });
            }
            _ => {
                let leader = self.redirect();
                out.answer(id, Err(operator::Refusal::NotLeading { leader }));
            }
        }
    }

    fn on_disconnected(&mut self, now: Now, peer: Peer) {
        let hung = self.connections.remove(&peer);
        let input = leading::Input::Disconnected { peer };
        match &mut self.state {
            MasterState::Leading(serving) => {
                serving.alive.remove(peer);
                serving.handle(now, input, &self.registry, &mut self.leading_fx);
            }
            MasterState::Recording(recording) if hung => recording.held.push(input),
            MasterState::Recording(_)
            | MasterState::Following
            | MasterState::SteppingDown { .. } => {}
        }
    }

    fn on_tick(&mut self, out: &mut Out<'_>) {
        let now = out.now;
        self.tick_handover(out);
        if let Some(registrar) = self.state.registrar_mut() {
            registrar.tick(now, &mut self.registrar_fx);
        }
        if let MasterState::Leading(serving) = &mut self.state {
            serving.alive.on_tick(now.mono, out.fx);
            let input = leading::Input::Tick;
            serving.handle_now(now, input, &self.registry, &mut self.leading_fx);
            if serving.gc_at <= now.mono {
                serving.gc_at = now.mono + self.config.registry.gc_interval;
                self.prune(now);
            }
        }
        self.review_procedures(now);
    }

    pub(super) fn feed_log(&mut self, now: Now, input: log::Input) {
        self.log.handle(now, input, &mut self.log_fx);
    }
}

impl Machine for MasterNode {
    type Input = Input;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) {
        let out = &mut Out { now, fx };
        // A master whose process was suspended may no longer be the leader. So check whether its
        // lease has expired before handling this input or any messages that were queued earlier.
        if self.log.deadline().is_some_and(|due| due <= now.mono) {
            self.feed_log(now, log::Input::Tick);
            self.settle(out);
        }
        self.work_off_held(now);
        match input {
            Input::Tick => self.on_tick(out),
            Input::FromMaster { from, message } => self.on_master(from, message, out),
            Input::LinkBroken { with } => {
                if self.addresses.forget_stranger(with, self.log.membership()) {
                    self.push_links(out);
                }
                self.feed_log(now, log::Input::LinkBroken { with });
            }
            Input::MasterAt(master) => self.on_master_at(master, out),
            Input::ChangeMasters { token, change } => {
                self.feed_log(now, log::Input::Change { token, change });
            }
            Input::FromAgent { peer, message } => self.on_agent(peer, message, out),
            Input::FromScheduler { peer, message } => self.on_scheduler(peer, None, message, out),
            Input::FromPrincipal {
                peer,
                subscriber,
                message,
            } => self.on_scheduler(peer, Some(subscriber), message, out),
            Input::RightsChanged { peer, subscriber } => {
                self.on_rights_changed(now, peer, subscriber);
            }
            Input::Whitelist(hosts) => self.on_whitelist(now, hosts),
            Input::Disconnected { peer } => self.on_disconnected(now, peer),
            Input::Operator { id, request } => self.on_operator(id, request, out),
            Input::SnapshotEncoded { through, state } => {
                self.feed_log(now, log::Input::SnapshotTaken { through, state });
            }
            Input::NotListening { address } => {
                if let MasterState::Leading(serving) = &mut self.state {
                    serving.elections.on_not_listening(&address, &self.registry);
                }
            }
            Input::Persisted { lane, up_to } => {
                self.feed_log(now, log::Input::Persisted { lane, up_to });
            }
        }
        self.settle(out);
        self.assert_invariants();
    }

    fn deadline(&self) -> Option<Time> {
        let log = self.log.deadline();
        let registrar = self.registrar().and_then(Registrar::deadline);
        let leading = match &self.state {
            MasterState::Leading(serving) => Some(serving.deadline()),
            _ => None,
        };
        let deadlines = [log, registrar, leading, self.handover.deadline()];
        earliest(&deadlines)
    }
}
