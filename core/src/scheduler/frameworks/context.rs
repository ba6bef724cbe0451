//! The context in which a framework's logic handles one event.

use crate::ids::TaskId;
use crate::message::scheduler::Call;
use crate::model::Offer;
use crate::scheduler::{Action, Notice};
use crate::wire;
use alloc::string::String;
use serde::Serialize;

/// The context in which the logic handles an event: the time, and the buffer for its actions.
pub type Context<'a> = crate::context::Context<'a, Action>;

impl Context<'_> {
    /// Reports something to the framework's user.
    pub fn notice(&mut self, notice: Notice) {
        self.push(Action::Notice(notice));
    }

    /// Reports to operators that a task is sent to the agent of an offer.
    pub fn launching(&mut self, task_id: &TaskId, offer: &Offer) {
        self.notice(Notice::Launching {
            task_id: task_id.clone(),
            agent_id: offer.agent_id.clone(),
            hostname: offer.hostname.clone(),
        });
    }

    /// Reports to operators that one of their requests was rejected.
    pub fn refuse(&mut self, why: String) {
        self.notice(Notice::RequestRefused { why });
    }

    /// Sends a call to the master.
    pub fn call(&mut self, call: Call) {
        self.push(Action::Call(call));
    }

    /// Stores a record of the logic.
    pub fn persist<R: Serialize>(&mut self, record: &R) {
        self.push(Action::Persist(wire::encode(record)));
    }
}
