//! Where the parts of a node put their output: effects for the driver, and messages of the node to
//! itself, which are handled like those of its peers.

use super::effect::{Effect, Notice};
use super::membership::Membership;
use super::message::Message;
use alloc::collections::VecDeque;
use tepui_core::ids::MasterId;
use tepui_core::outbox::Outbox;
use tepui_core::time::Time;

/// The context in which one input is handled, and where its effects go.
pub(super) struct Out<'a> {
    pub me: MasterId,
    pub now: Time,
    pub fx: &'a mut Outbox<Effect>,
    pub loopback: &'a mut VecDeque<Message>,
}

impl Out<'_> {
    pub fn send(&mut self, to: MasterId, message: Message) {
        if to == self.me {
            self.loopback.push_back(message);
        } else {
            self.fx.push(Effect::Send { to, message });
        }
    }

    /// Sends a message to every master but this one.
    pub fn send_others(&mut self, membership: &Membership, message: &Message) {
        for to in membership.others(self.me) {
            self.fx.push(Effect::Send {
                to,
                message: message.clone(),
            });
        }
    }

    /// Sends a message to every master, to this one last.
    pub fn send_all(&mut self, membership: &Membership, message: Message) {
        self.send_others(membership, &message);
        self.loopback.push_back(message);
    }

    pub fn notice(&mut self, notice: Notice) {
        self.fx.push(Effect::Notice(notice));
    }
}
