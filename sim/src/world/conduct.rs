//! Makes frameworks misbehave by dropping or adding calls on their way to the master. Their logic
//! is unchanged, so this works for any scheduler.

use super::{Payload, World};
use crate::machine::SimNode;
use crate::node::NodeIndex;
use crate::scenario::Misbehaviour;
use tepui_core::message::scheduler::{Call, CallId, ToMaster};

impl World {
    /// Whether the framework's misbehaviour requires this call to be dropped.
    pub(super) fn omits(&self, node: NodeIndex, call: &Call) -> bool {
        use Misbehaviour::{Flood, Hoard, NeverAcknowledge};
        matches!(
            (self.misbehaving.get(&node), call),
            (Some(Hoard), Call::Decline { .. })
                | (Some(Hoard | Flood), Call::Suppress { .. })
                | (Some(NeverAcknowledge), Call::Acknowledge { .. })
        )
    }

    /// Sends a call on behalf of a framework, if its scheduler is running and subscribed.
    pub(crate) fn add_call(&mut self, index: NodeIndex, call: Call) {
        let node = self.node(index);
        if let Some(SimNode::Framework(framework)) = &node.machine
            && node.is_up()
            && framework.driver().is_subscribed()
            && let Some(&(peer, _)) = node.outbound.last()
        {
            let message = ToMaster {
                // The driver never uses this id, so it ignores the answer.
                id: CallId(u64::MAX),
                framework_id: framework.driver().framework_id().cloned(),
                call,
            };
            self.observer.on_scheduler_call(self.now, index, &message);
            self.send_stream(index, peer, Payload::SchedulerToMaster(message));
        }
    }
}
