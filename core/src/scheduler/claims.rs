//! Keeps the framework's claims, and repeats them to each new leader.

use super::{Context, SchedulerDriver};
use crate::message::scheduler::Call;
use crate::model::{Claim, ClaimStatus};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Claims {
    /// The logic's last set of claims.
    pub(super) wanted: Vec<Claim>,
    /// States that the logic has yet to handle.
    pub(super) news: Option<Vec<ClaimStatus>>,
}

impl SchedulerDriver {
    /// The claims that the logic has made last.
    #[must_use]
    pub fn claims(&self) -> &[Claim] {
        &self.claims.wanted
    }

    pub(super) fn set_claims(&mut self, claims: Vec<Claim>, cx: &mut Context<'_>) {
        let had_claims = !self.claims.wanted.is_empty();
        self.claims.wanted = claims;
        if had_claims || !self.claims.wanted.is_empty() {
            self.send_claims(cx);
        }
    }

    /// Call this after a subscription, because claims end with the previous one.
    pub(super) fn repeat_claims(&mut self, cx: &mut Context<'_>) {
        if !self.claims.wanted.is_empty() {
            self.send_claims(cx);
        }
    }

    fn send_claims(&mut self, cx: &mut Context<'_>) {
        if self.is_subscribed() {
            self.call(Call::Claims(self.claims.wanted.clone()), cx);
        }
    }
}
