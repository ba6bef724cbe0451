//! Routes the effects of a master's state machines to each other or to the driver.

use super::alive::Listener;
use super::effect::Effect;
use super::leading;
use super::node::MasterNode;
use super::notice::Notice;
use super::out::Out;
use super::state::MasterState;
use crate::log::{self, Action, Fatal, Position};
use crate::registry::{self, Batch, Operation, Outcome, SchedulerChange, snapshot};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use core::mem;
use tepui_core::ids::MasterId;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::replicated::ToInstance;
use tepui_core::message::scheduler::{Event, ToScheduler};
use tepui_core::model::MasterInfo;

/// The maximum number of rounds in which the state machines exchange effects after one input.
const SETTLE_ROUNDS_MAX: usize = 64;

/// Whether the message tells a scheduler that its connection was accepted: either as a
/// subscription, or as an instance of a replicated scheduler.
fn accepts(message: &ToScheduler) -> bool {
    match message {
        ToScheduler::Replicated(message) => {
            matches!(
                **message,
                ToInstance::Standby { .. } | ToInstance::Lead { .. }
            )
        }
        message => matches!(message, ToScheduler::Event(Event::Subscribed { .. })),
    }
}

impl MasterNode {
    /// Passes effects between the master's state machines (the log, the registrar and the leader)
    /// until no effects are pending.
    pub(super) fn settle(&mut self, out: &mut Out<'_>) {
        for _ in 0..SETTLE_ROUNDS_MAX {
            if self.log_fx.is_empty() && self.registrar_fx.is_empty() && self.leading_fx.is_empty()
            {
                return;
            }
            if !self.log_fx.is_empty() {
                let mut effects = mem::take(&mut self.log_scratch);
                self.log_fx.swap_into(&mut effects);
                for effect in effects.drain(..) {
                    self.on_log_effect(effect, out);
                }
                self.log_scratch = effects;
            }

            if !self.registrar_fx.is_empty() {
                let mut effects = mem::take(&mut self.registrar_scratch);
                self.registrar_fx.swap_into(&mut effects);
                for effect in effects.drain(..) {
                    self.on_registrar_effect(effect, out);
                }
                self.registrar_scratch = effects;
            }

            if !self.leading_fx.is_empty() {
                let mut effects = mem::take(&mut self.leading_scratch);
                self.leading_fx.swap_into(&mut effects);
                for effect in effects.drain(..) {
                    self.on_leading_effect(effect, out);
                }
                self.leading_scratch = effects;
            }
        }
        panic!("the machines of {} did not settle", self.log.me());
    }

    fn on_log_effect(&mut self, effect: log::Effect, out: &mut Out<'_>) {
        match effect {
            log::Effect::Send { to, message } => out.fx.push(Effect::ToMaster { to, message }),
            log::Effect::Persist {
                lane,
                sequence,
                write,
            } => out.fx.push(Effect::Persist {
                lane,
                sequence,
                write,
            }),
            log::Effect::Apply { position, action } => self.on_apply(position, &action, out),
            log::Effect::InstallSnapshot { through, state } => {
                self.on_install(through, &state, out);
            }
            log::Effect::TakeSnapshot { through } => self.take_snapshot(through, out),
            log::Effect::Elected { ballot, through } => {
                assert_eq!(
                    through, self.applied,
                    "a leader has applied what was chosen"
                );
                self.on_elected(ballot, out);
            }
            log::Effect::Demoted { ballot, why } => self.on_demoted(ballot, why, out),
            log::Effect::LeaderChanged { leader } => {
                self.handover.on_leader_changed(out.now.mono);
                if leader.is_some_and(|id| id != self.log.me()) {
                    self.history.has_seen_cluster_run = true;
                }
                self.leader = leader.and_then(|id| self.find(id));
                out.notice(Notice::LeaderChanged { leader });
            }
            // Nothing to do: the registrar already handled this record when it was applied.
            log::Effect::Appended { .. } => {}
            log::Effect::Rejected { token, .. } => {
                if token == self.append_token
                    && let Some(registrar) = self.state.registrar_mut()
                {
                    registrar.on_refused(&mut self.registrar_fx);
                }
            }
            log::Effect::Changed { token, state } => {
                if let Some(state) = self.on_masters_change(out.now, token, state) {
                    out.fx.push(Effect::MastersChange { token, state });
                }
            }
            log::Effect::Notice(notice) => out.notice(Notice::Log(notice)),
            log::Effect::Halt(fatal) => out.fx.push(Effect::Halt(fatal)),
        }
    }

    /// Applies one log entry, on leaders and followers alike.
    fn on_apply(&mut self, position: Position, action: &Action, out: &mut Out<'_>) {
        assert_eq!(position, self.applied.next(), "entries come without gaps");
        self.applied = position;
        let reader = self.registry.reader;
        match action {
            Action::Nop => {}
            Action::Membership(_) => self.on_membership(out),
            Action::Append(record) => match reader.batch(record, &self.config.registry.format) {
                Ok(batch) => self.on_batch(&batch, out),
                Err(error) => {
                    let why = error.to_string();
                    out.fx
                        .push(Effect::Halt(Fatal::Unreadable { position, why }));
                }
            },
        }
    }

    fn on_batch(&mut self, batch: &Batch, out: &mut Out<'_>) {
        let named = self.history.before_batch(batch, &self.registry);
        let outcome = self.registry.apply(batch);
        self.history.after_batch(&named, &self.registry);
        self.registry
            .name_cluster(self.log.membership().cluster_id());
        let Some(registrar) = self.state.registrar_mut() else {
            return;
        };
        if let Outcome::Effective(results) = &outcome {
            out.notice(Notice::Stored {
                operations: results.len() as u64,
                version: self.registry.version(),
            });
        }
        registrar.on_applied(out.now, batch, outcome, &mut self.registrar_fx);
    }

    fn take_snapshot(&mut self, through: Position, out: &mut Out<'_>) {
        assert_eq!(through, self.applied, "a snapshot is of what was applied");
        if self.registry.schedulers().is_empty() {
            let state = snapshot::encode(&self.registry, &self.config.registry.format);
            self.feed_log(out.now, log::Input::SnapshotTaken { through, state });
        } else {
            // Let the driver encode the snapshot: with the entries of replicated schedulers,
            // encoding can take longer than the leader's lease lasts.
            let registry = snapshot::Frozen::new(&self.registry);
            out.fx.push(Effect::EncodeSnapshot { through, registry });
        }
    }

    /// Replaces the registry by a snapshot, from the disk or from a peer.
    fn on_install(&mut self, through: Position, state: &Arc<[u8]>, out: &mut Out<'_>) {
        assert!(through >= self.applied, "a snapshot never goes back");
        self.applied = through;
        let reader = self.registry.reader;
        match reader.registry(state, &self.config.registry.format) {
            Ok(registry) => {
                self.registry = registry;
                self.registry.reader = reader;
                self.history.after_snapshot(&self.registry);
            }
            Err(error) => {
                return out.fx.push(Effect::Halt(Fatal::Unreadable {
                    position: through,
                    why: error.to_string(),
                }));
            }
        }
        self.on_membership(out);
        let version = self.registry.version();
        if let Some(registrar) = self.state.registrar_mut() {
            registrar.on_replaced(version, &mut self.registrar_fx);
        }
    }

    fn on_membership(&mut self, out: &mut Out<'_>) {
        let membership = self.log.membership();
        if membership.epoch() != self.membership_epoch {
            self.membership_epoch = membership.epoch();
            self.push_links(out);
        }
    }

    /// The members in the log, with their current addresses.
    pub(super) fn members(&self) -> Arc<[MasterInfo]> {
        let members = self.log.membership().masters().iter();
        members
            .map(|member| self.addresses.current(member))
            .collect()
    }

    /// Emits the current list of masters and their addresses as an `Effect::Membership`. Call this
    /// after the membership or an address has changed.
    pub(super) fn push_links(&mut self, out: &mut Out<'_>) {
        let links = self.addresses.links(self.log.membership());
        let members = self.members();
        if let MasterState::Leading(serving) = &mut self.state {
            serving.alive.set_masters(members);
        }
        out.fx.push(Effect::Membership(links));
    }

    /// Handles a connection from another master, whose address may have changed.
    pub(super) fn on_master_at(&mut self, master: MasterInfo, out: &mut Out<'_>) {
        let id = master.id;
        if id == self.log.me() || !self.addresses.announce(master) {
            return;
        }
        self.push_links(out);
        if self.leader.as_ref().is_some_and(|leader| leader.id == id) {
            self.leader = self.find(id);
        }
    }

    /// Looks up the master `id` in the log's membership, and returns it with its current address.
    fn find(&self, id: MasterId) -> Option<MasterInfo> {
        let links = self.addresses.links(self.log.membership());
        links.iter().find(|master| master.id == id).cloned()
    }

    fn on_registrar_effect(&mut self, effect: registry::Effect, out: &mut Out<'_>) {
        match effect {
            registry::Effect::Store { record, .. } => {
                self.append_token += 1;
                let token = self.append_token;
                let value = self.registry.reader.record(record);
                self.feed_log(out.now, log::Input::Append { token, value });
            }
            registry::Effect::Stored { operation, result } => {
                if let Err(why) = &result {
                    let why = format!("{}: {why}", operation.name());
                    out.notice(Notice::OperationRejected { why });
                }
                self.on_stored(operation, result, out);
            }
            registry::Effect::Ended(why) => {
                out.notice(Notice::RegistrarEnded { why });
                self.step_down(out);
            }
        }
    }

    fn on_stored(
        &mut self,
        operation: Operation,
        result: Result<(), registry::Reject>,
        out: &mut Out<'_>,
    ) {
        match &mut self.state {
            MasterState::Recording(_) => match (&operation, &result) {
                (Operation::SetLeader { .. }, Ok(())) => self.on_recorded(out),
                _ => self.step_down(out),
            },
            MasterState::Leading(serving) => {
                let prunes = matches!(operation, Operation::Prune { .. });
                let elects = matches!(
                    operation,
                    Operation::ChangeScheduler {
                        change: SchedulerChange::Elect(_),
                        ..
                    }
                );
                let input = leading::Input::Stored { operation, result };
                serving.handle_now(out.now, input, &self.registry, &mut self.leading_fx);
                if elects {
                    self.direct_schedulers(out.now);
                }
                if prunes {
                    // One `Prune` operation removes only a limited number of agents, so check
                    // whether more are left.
                    self.prune(out.now);
                }
            }
            MasterState::Following | MasterState::SteppingDown { .. } => {}
        }
    }

    fn on_leading_effect(&mut self, effect: leading::Effect, out: &mut Out<'_>) {
        // Effects that were not carried out before the leadership ended are dropped.
        let MasterState::Leading(serving) = &mut self.state else {
            return;
        };
        match effect {
            leading::Effect::ToAgent { peer, message } => {
                let takes = matches!(
                    message,
                    ToAgent::Registered { .. } | ToAgent::Reregistered { .. }
                );
                out.send_to_agent(peer, message);
                // Start heartbeats only if the connection is still open. It may have broken while
                // the registry was recording this master as the leader.
                if takes && self.connections.contains(&peer) {
                    serving.alive.add(peer, Listener::Agent, out.fx);
                }
            }
            leading::Effect::ToScheduler { peer, message } => {
                let takes = accepts(&message);
                out.send_to_scheduler(peer, message);
                if takes && self.connections.contains(&peer) {
                    serving.alive.add(peer, Listener::Scheduler, out.fx);
                }
            }
            leading::Effect::ToOperator { id, answer } => {
                let waited = self.asked.remove(&id);
                assert!(waited, "{id} is answered once");
                out.answer(id, answer);
            }
            leading::Effect::Close { peer } => {
                self.connections.remove(&peer);
                serving.alive.remove(peer);
                out.close(peer);
            }
            leading::Effect::Store { operation } => {
                let registrar_fx = &mut self.registrar_fx;
                let taken = serving
                    .registrar
                    .store(out.now, operation.clone(), registrar_fx);
                if let Err(why) = taken {
                    let input = leading::Input::StoreRefused { operation, why };
                    serving.handle_now(out.now, input, &self.registry, &mut self.leading_fx);
                }
            }
            leading::Effect::StepDown { why } => {
                out.notice(Notice::SteppingDown { why });
                self.step_down(out);
            }
            leading::Effect::Notice(notice) => {
                out.notice(Notice::Cluster(notice));
            }
        }
    }
}
