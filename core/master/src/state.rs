use super::alive::Alive;
use super::elections::{Context, Elections};
use super::leading::{self, Leading};
use super::procedures::Procedures;
use crate::log::Ballot;
use crate::registry::{Registrar, Registry};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::machine::Machine;
use tepui_core::outbox::Outbox;
use tepui_core::time::{Now, Time};

/// What a master does now. Only [`MasterState::Leading`] contains records of agents and frameworks,
/// so a master that does not lead cannot act on them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum MasterState {
    /// Applies the log, and redirects agents and schedulers to the leader.
    Following,
    /// This master was elected. It starts to serve agents and frameworks once the registry has
    /// durably recorded it as the leader.
    Recording(Box<Recording>),
    /// The registry records this master as the leader. It serves agents and frameworks.
    Leading(Box<Serving>),
    /// This master no longer acts as the leader, and has requested the log to end its leadership.
    SteppingDown {
        /// The ballot under which this master was the leader.
        ballot: Ballot,
    },
}

/// The state of a leader from its election until the registry has recorded it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Recording {
    pub(super) ballot: Ballot,
    pub(super) registrar: Registrar,
    /// Inputs from agents, schedulers and operators that have arrived since the election, in order
    /// of arrival. They are handled once the registry records this master as the leader. The list
    /// has at most one `Disconnected` input per connection.
    pub(super) held: Vec<leading::Input>,
}

/// The state of a master that the registry has recorded as the leader, and that handles agents and
/// frameworks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Serving {
    pub(super) registrar: Registrar,
    pub(super) leading: Leading,
    pub(super) elections: Elections,
    pub(super) procedures: Procedures,
    pub(super) alive: Alive,
    /// Inputs that arrived before the registry recorded this leader, and are not handled yet. Later
    /// inputs wait behind them.
    pub(super) held: VecDeque<leading::Input>,
    /// When outdated entries are next removed from the registry.
    pub(super) gc_at: Time,
}

impl Serving {
    /// Passes an input to the leader's state machine. If earlier inputs are still queued in `held`,
    /// the input is queued behind them instead.
    pub(super) fn handle(
        &mut self,
        now: Now,
        input: leading::Input,
        registry: &Registry,
        fx: &mut Outbox<leading::Effect>,
    ) {
        if self.held.is_empty() {
            self.handle_now(now, input, registry, fx);
        } else {
            self.held.push_back(input);
        }
    }

    /// Passes an input to the leader's state machine immediately, ahead of any inputs that are
    /// queued in `held`.
    pub(super) fn handle_now(
        &mut self,
        now: Now,
        input: leading::Input,
        registry: &Registry,
        fx: &mut Outbox<leading::Effect>,
    ) {
        self.leading.follow_access(registry);
        let has_new_volumes = self.leading.follow_volumes(registry);
        // Read both before anything is sent, because the jobs of a release may mount its volumes.
        if self.leading.handovers.follow(registry) || has_new_volumes {
            self.elections.on_published(&self.leading, fx);
        }
        let Some(input) = self.procedures.intercept(now, input, fx) else {
            return;
        };
        let mut cx = Context {
            now,
            registry,
            leading: &mut self.leading,
            fx,
        };
        self.elections.handle(input, &mut cx);
        if self.elections.take_news() {
            self.procedures.review_soon(now);
        }
        if self.elections.take_lack_of_records() {
            self.procedures.on_records_exhausted(now);
        }
    }

    pub(super) fn deadline(&self) -> Time {
        if !self.held.is_empty() {
            return Time::ZERO;
        }
        let own = self.gc_at.min(self.alive.deadline());
        let parts = [
            self.leading.deadline(),
            self.elections.deadline(),
            self.procedures.deadline(),
        ];
        parts.into_iter().flatten().fold(own, Time::min)
    }
}

impl MasterState {
    /// The ballot with which this master leads, from its election until the log has ended its
    /// leadership; otherwise `None`.
    pub(super) fn ballot(&self) -> Option<Ballot> {
        match self {
            MasterState::Following => None,
            MasterState::Recording(recording) => Some(recording.ballot),
            MasterState::Leading(serving) => Some(serving.leading.ballot()),
            MasterState::SteppingDown { ballot } => Some(*ballot),
        }
    }

    pub(super) fn registrar(&self) -> Option<&Registrar> {
        match self {
            MasterState::Recording(recording) => Some(&recording.registrar),
            MasterState::Leading(serving) => Some(&serving.registrar),
            MasterState::Following | MasterState::SteppingDown { .. } => None,
        }
    }

    pub(super) fn registrar_mut(&mut self) -> Option<&mut Registrar> {
        match self {
            MasterState::Recording(recording) => Some(&mut recording.registrar),
            MasterState::Leading(serving) => Some(&mut serving.registrar),
            MasterState::Following | MasterState::SteppingDown { .. } => None,
        }
    }
}
