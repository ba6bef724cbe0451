//! Holds on to a few unused offers while the next job is due soon. The job then starts at once,
//! without a request for new offers from all agents, which would cost the master far more than
//! launching the job.

use super::{Batch, Timer};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::frameworks::Context;
use tepui_core::frameworks::filters;
use tepui_core::ids::OfferId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::Offer;
use tepui_core::scheduler::Action;

/// The maximum number of unused offers that the scheduler holds back for upcoming jobs instead of
/// declining them.
const KEPT_MAX: usize = 16;

/// The scheduler holds on to at most one in this many unused offers, for jobs that arrive later. It
/// declines the rest, because other frameworks may need whole agents.
const KEPT_SHARE: usize = 8;

impl Batch {
    /// Starts waiting jobs on the unused offers that the scheduler has held back for them.
    pub(super) fn use_kept(&mut self, cx: &mut Context<'_>) {
        if self.waiting.is_empty() || self.kept.is_empty() {
            return;
        }
        let offers = core::mem::take(&mut self.kept);
        self.kept = self.place(offers, cx);
    }

    /// Keeps some of the unused offers for the next jobs, and declines the rest.
    pub(super) fn keep_or_decline(&mut self, mut unused: Vec<Arc<Offer>>, cx: &mut Context<'_>) {
        let until = cx.now.mono + self.config.keep_offer;
        let arrives = self.timers.at(&Timer::Arrive);
        if self.waiting.is_empty() && arrives.is_some_and(|due| due < until) {
            let most = KEPT_MAX.min(unused.len() / KEPT_SHARE);
            let room = most.saturating_sub(self.kept.len());
            if room > 0 {
                self.kept.extend(unused.drain(..room));
                self.timers.set(Timer::Decline, until);
            }
        }
        self.decline(&unused, cx);
    }

    /// Declines the unused offers that were held back for upcoming jobs, because no job needed them
    /// in time.
    pub(super) fn decline_kept(&mut self, cx: &mut Context<'_>) {
        let kept = core::mem::take(&mut self.kept);
        self.decline(&kept, cx);
    }

    fn decline(&self, offers: &[Arc<Offer>], cx: &mut Context<'_>) {
        if offers.is_empty() {
            return;
        }
        cx.push(Action::Call(Call::Decline {
            offer_ids: offers.iter().map(|offer| offer.id.clone()).collect(),
            filters: filters(self.waiting.is_empty(), self.config.refuse),
        }));
    }

    /// Removes an offer that is no longer valid from the offers that the scheduler has saved for
    /// later use.
    pub(super) fn forget_offer(&mut self, id: &OfferId) {
        self.kept.retain(|offer| offer.id != *id);
    }
}
