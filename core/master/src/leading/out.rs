//! Collects the effects that the leader's components produce for the master's node while they
//! handle an input.

use super::effect::Effect;
use super::notice::{Notice, Probe};
use crate::registry::Operation;
use alloc::string::String;
use tepui_core::ids::Peer;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::{Answer, Refusal, RequestId};
use tepui_core::message::scheduler::{Event, ToScheduler};
use tepui_core::outbox::Outbox;
use tepui_core::time::Now;

/// What the leader needs while it handles one input: the current time, and the outbox for its
/// effects.
pub(super) struct Out<'a> {
    pub now: Now,
    pub fx: &'a mut Outbox<Effect>,
}

impl Out<'_> {
    pub fn send_to_agent(&mut self, peer: Peer, message: ToAgent) {
        self.fx.push(Effect::ToAgent { peer, message });
    }

    pub fn send_to_scheduler(&mut self, peer: Peer, message: ToScheduler) {
        self.fx.push(Effect::ToScheduler { peer, message });
    }

    /// Sends an event to a subscribed scheduler.
    pub fn event(&mut self, peer: Peer, event: Event) {
        self.send_to_scheduler(peer, ToScheduler::Event(event));
    }

    /// Answers an operator.
    pub fn answer(&mut self, id: RequestId, answer: Result<Answer, Refusal>) {
        self.fx.push(Effect::ToOperator { id, answer });
    }

    pub fn close(&mut self, peer: Peer) {
        self.fx.push(Effect::Close { peer });
    }

    /// Passes an operation to the registrar. It takes effect only once it is stored.
    pub fn store(&mut self, operation: Operation) {
        self.fx.push(Effect::Store { operation });
    }

    pub fn notice(&mut self, notice: Notice) {
        self.fx.push(Effect::Notice(notice));
    }

    /// Reports that a rare path was taken.
    pub fn probe(&mut self, probe: Probe) {
        self.notice(Notice::Probe(probe));
    }

    /// Reports an input that was ignored, and why.
    pub fn ignored(&mut self, what: String) {
        self.notice(Notice::Ignored { what });
    }
}
