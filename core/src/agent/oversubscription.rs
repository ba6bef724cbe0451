//! Revocable resources. The agent lends resources that tasks have requested but do not use to other
//! tasks, which can be killed at any time.

use super::Context;
use super::node::{AgentNode, Stage};
use crate::message::agent::ToMaster;
use crate::resources::{Resources, ResourcesError};

impl AgentNode {
    /// Handles a new estimate of the unused resources. Reports it to the leader if it changes the
    /// agent's revocable resources.
    pub(super) fn on_oversubscribed(&mut self, estimate: &Resources, cx: &mut Context<'_>) {
        // Revocable resources that are in use remain available, even if the new estimate is
        // smaller.
        let revocable = match self.with_lent(estimate) {
            Ok(revocable) => revocable,
            Err(error) => return cx.refuse(alloc::format!("the estimate {estimate}: {error}")),
        };
        if revocable != self.revocable {
            self.revocable = revocable;
            self.report_capacity(cx);
        }
    }

    /// For each kind of resource, returns the estimate or the amount in use, whichever is larger.
    fn with_lent(&self, estimate: &Resources) -> Result<Resources, ResourcesError> {
        let estimate = estimate.filter(|item| item.kind.revocable);
        let lent = self.used()?.filter(|item| item.kind.revocable);
        estimate.checked_add(&lent.checked_sub(&lent.intersection(&estimate))?)
    }

    /// Sends the leader whether the agent takes new tasks, and its revocable resources.
    pub(super) fn report_capacity(&mut self, cx: &mut Context<'_>) {
        let message = ToMaster::Room {
            left: !self.full && !matches!(self.stage, Stage::Ending { .. }),
            revocable: self.revocable.clone(),
            used_at: self.checkpoint.used_at,
        };
        self.send_to_master(message, cx);
    }
}
