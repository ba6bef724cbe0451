//! The context that the parts of a master receive with each input: the current time, and the outbox
//! for the effects that the master's driver executes.

use super::effect::Effect;
use super::notice::Notice;
use tepui_core::ids::Peer;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::{Answer, Refusal, RequestId};
use tepui_core::message::scheduler::ToScheduler;
use tepui_core::outbox::Outbox;
use tepui_core::time::Now;

/// The context in which one input is handled, and where its effects go.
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

    /// Answers an operator.
    pub fn answer(&mut self, id: RequestId, answer: Result<Answer, Refusal>) {
        self.fx.push(Effect::ToOperator { id, answer });
    }

    pub fn close(&mut self, peer: Peer) {
        self.fx.push(Effect::Close { peer });
    }

    pub fn notice(&mut self, notice: Notice) {
        self.fx.push(Effect::Notice(notice));
    }
}
