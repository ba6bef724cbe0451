//! How a leadership begins and ends.

use super::alive::Alive;
use super::effect::Effect;
use super::elections::Elections;
use super::leading::Leading;
use super::node::MasterNode;
use super::notice::Notice;
use super::out::Out;
use super::procedures::{Procedures, STORE_NAME};
use super::state::{MasterState, Recording, Serving};
use crate::log::{self, Ballot, Demotion};
use crate::registry::{Operation, Registrar};
use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;
use core::mem;
use tepui_core::message::operator;
use tepui_core::time::Now;

/// The maximum number of queued messages that are handled along with each input. Messages are
/// queued while the registry records a new leader, and are handled in portions of this size
/// afterwards.
const HELD_PER_INPUT: usize = 512;

impl MasterNode {
    /// Removes outdated records of unreachable and gone agents from the registry, if any exist.
    pub(super) fn prune(&mut self, now: Now) {
        if let MasterState::Leading(serving) = &mut self.state
            && let Some(prune) = self.registry.prunable(now.wall, &self.config.registry)
        {
            // If the registrar's queue is full, this is tried again at the next interval.
            let fx = &mut self.registrar_fx;
            let _ = serving.registrar.store(now, prune, fx);
        }
    }

    /// Begins a leadership. Before this master serves agents and frameworks, the registry must
    /// record it as the leader.
    pub(super) fn on_elected(&mut self, ballot: Ballot, out: &mut Out<'_>) {
        assert!(
            matches!(self.state, MasterState::Following),
            "elected while still in state {:?}",
            self.state.ballot()
        );
        out.notice(Notice::Elected { ballot });
        let version = self.registry.version();
        let mut registrar = Registrar::new(self.config.registry.clone(), ballot, version);
        let master = self.me();
        registrar
            .store(
                out.now,
                Operation::SetLeader { master, ballot },
                &mut self.registrar_fx,
            )
            .expect("the queue is empty, and a valid batch size fits this operation");
        self.state = MasterState::Recording(Box::new(Recording {
            ballot,
            registrar,
            held: Vec::new(),
        }));
    }

    /// Starts to handle agents and frameworks, because the registry now records this master as the
    /// leader. Messages that were queued since the election are handled first.
    pub(super) fn on_recorded(&mut self, out: &mut Out<'_>) {
        let state = mem::replace(&mut self.state, MasterState::Following);
        let MasterState::Recording(recording) = state else {
            panic!("a leader is recorded once");
        };
        let Recording {
            ballot,
            registrar,
            held,
        } = *recording;
        // Fork a separate random number generator for each ballot. The leader generates ids from
        // it, and these must not repeat those of an earlier leadership.
        let rng = self.rng.fork(&format!("{ballot}"));
        let me = self.me();
        let registry = &self.registry;
        let mut leading = Leading::new(&self.config.leading, &rng, ballot, me, registry, out.now);
        if !self.history.has_seen_cluster_run {
            leading.on_cold_start();
        }
        leading.launch_reader = self.launch_reader;
        leading.whitelist.clone_from(&self.whitelist);
        out.notice(Notice::Leading {
            ballot,
            version: registry.version(),
            agents: registry.admitted().len() as u64,
        });
        // The leading instances of replicated schedulers may have failed together with the previous
        // leading master. Check whether they still accept connections, to shorten the wait for dead
        // ones.
        for (name, record) in registry.schedulers() {
            if name != STORE_NAME {
                let address = record.term().address.clone();
                out.fx.push(Effect::CheckListening { address });
            }
        }
        let masters = self.members();
        self.state = MasterState::Leading(Box::new(Serving {
            registrar,
            leading,
            elections: Elections::new(self.config.ping_interval),
            procedures: Procedures::recover(registry, out.now),
            alive: Alive::new(out.now.mono, self.config.alive_interval, masters),
            gc_at: out.now.mono + self.config.registry.gc_interval,
            held: held.into(),
        }));
        self.work_off_held(out.now);
    }

    /// Handles the next batch of the messages that were queued while the registry was storing this
    /// master as the leader. The queue may contain a message from every agent, so handling all of
    /// them at once would delay the leader's heartbeats.
    pub(super) fn work_off_held(&mut self, now: Now) {
        let MasterState::Leading(serving) = &mut self.state else {
            return;
        };
        let part = serving.held.len().min(HELD_PER_INPUT);
        for input in serving.held.drain(..part).collect::<Vec<_>>() {
            serving.handle_now(now, input, &self.registry, &mut self.leading_fx);
        }
    }

    pub(super) fn on_demoted(&mut self, ballot: Ballot, why: Demotion, out: &mut Out<'_>) {
        self.stop_acting(out);
        self.state = MasterState::Following;
        self.explain_demotion(why, out);
        out.notice(Notice::Demoted { ballot, why });
    }

    /// Stops acting as the leader voluntarily, while the replicated log still considers this master
    /// the leader.
    pub(super) fn step_down(&mut self, out: &mut Out<'_>) {
        let Some(ballot) = self.state.ballot() else {
            return;
        };
        self.stop_acting(out);
        self.state = MasterState::SteppingDown { ballot };
        self.feed_log(out.now, log::Input::StepDown);
    }

    /// Drops all effects that were not carried out, and closes the leadership's connections, so
    /// that agents and schedulers look for the next leader.
    pub(super) fn stop_acting(&mut self, out: &mut Out<'_>) {
        if let Some(leading) = self.leading()
            && leading.summary().agents_missing == 0
        {
            self.history.has_seen_cluster_run = true;
        }
        self.registrar_fx.drain().for_each(drop);
        self.leading_fx.drain().for_each(drop);
        for peer in mem::take(&mut self.connections) {
            out.close(peer);
        }
        // It is unknown whether these requests were stored. The operators must ask the next leader.
        for id in mem::take(&mut self.asked) {
            let leader = self.redirect();
            let answer = Err(operator::Refusal::NotLeading { leader });
            out.answer(id, answer);
        }
    }
}
