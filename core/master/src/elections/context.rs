//! What elections need from the rest of the master.

use crate::Subscriber;
use crate::leading::{Effect, Input, Leading, Notice};
use crate::log::Ballot;
use crate::registry::{Operation, Registry, SchedulerChange};
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use tepui_core::access::Action;
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::machine::Machine;
use tepui_core::message::Reject;
use tepui_core::message::operator::{Refusal, RequestId};
use tepui_core::message::replicated::ToInstance;
use tepui_core::message::scheduler::{CallId, Event, ToScheduler};
use tepui_core::outbox::Outbox;
use tepui_core::time::Now;

/// The context in which one input is handled.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub registry: &'a Registry,
    pub leading: &'a mut Leading,
    pub fx: &'a mut Outbox<Effect>,
}

impl<'a> Context<'a> {
    pub(super) fn now(&self) -> Now {
        self.now
    }

    pub(super) fn registry(&self) -> &'a Registry {
        self.registry
    }

    pub(super) fn ballot(&self) -> Ballot {
        self.leading.ballot()
    }

    pub(super) fn new_framework_id(&mut self) -> FrameworkId {
        self.leading.new_framework_id()
    }

    /// Passes an input to the leader's state machine.
    pub(super) fn pass(&mut self, input: Input) {
        self.leading.handle(self.now, input, self.fx);
    }

    pub(super) fn send(&mut self, peer: Peer, message: ToInstance) {
        let message = ToScheduler::Replicated(Box::new(message));
        self.fx.push(Effect::ToScheduler { peer, message });
    }

    /// Rejects a call. A call without an id gets no reply, so its connection ends with an error.
    pub(super) fn reject(&mut self, peer: Peer, id: CallId, reject: Reject) {
        if id != CallId::default() {
            let result = Err(reject);
            let message = ToScheduler::Reply { id, result };
            return self.fx.push(Effect::ToScheduler { peer, message });
        }
        let message = reject.to_string();
        let message = ToScheduler::Event(Event::Error { message });
        self.fx.push(Effect::ToScheduler { peer, message });
        self.close(peer);
    }

    pub(super) fn deny(&mut self, subscriber: &Subscriber, action: Action, why: &str) {
        let notice = Notice::denied(&subscriber.principal, action.name(), why);
        self.fx.push(Effect::Notice(notice));
    }

    pub(super) fn refuse(&mut self, id: RequestId, refusal: Refusal) {
        let answer = Err(refusal);
        self.fx.push(Effect::ToOperator { id, answer });
    }

    /// Closes a connection, and ends its subscription at once.
    pub(super) fn close(&mut self, peer: Peer) {
        self.fx.push(Effect::Close { peer });
        self.pass(Input::Disconnected { peer });
    }

    pub(super) fn store(&mut self, name: &str, change: SchedulerChange) {
        let name = String::from(name);
        let operation = Operation::ChangeScheduler { name, change };
        self.fx.push(Effect::Store { operation });
    }

    pub(super) fn notice(&mut self, name: &str, what: String) {
        let name = String::from(name);
        self.fx
            .push(Effect::Notice(Notice::Election { name, what }));
    }
}
