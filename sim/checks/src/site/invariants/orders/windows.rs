//! Follows the CA's renewal information, and derives when each certificate must be renewed.

use super::{CLOCK_ERROR_MAX, Promises, RENEWAL, RENEWAL_MAX, WAIT_MAX, later};
use crate::site::Context;
use crate::site::hosts::ca::{Issued, after_percent};
use std::time::Duration;
use tepui_acme::{Call, Error, Job, Renewal};
use tepui_core::time::{Wall, doubled};

const ASK_INTERVAL_MIN: Duration = Duration::from_secs(60);

/// When one certificate may and must be renewed, and the CA be asked about that.
#[derive(Debug)]
pub(super) struct Plan {
    pub renew_from: Wall,
    pub renew_by: Wall,
    pub ask_from: Duration,
    pub ask_by: Duration,
}

/// The requests for the renewal information of one domain.
#[derive(Debug, Default)]
pub(super) struct Reviews {
    failures: u32,
    /// How often the CA has named a window that may have begun.
    urgent: u32,
    /// How many renewals in a row the client has moved forward for a window that had begun.
    pub urgent_in_a_row: u32,
}

/// The client's current request for renewal information.
#[derive(Debug)]
pub(super) struct Review {
    domain: String,
    /// The certificate, and the time before which it is not renewed once the window is recorded.
    postponed: Option<(u64, Wall)>,
    /// When the CA named a window that had begun.
    urgent_at: Option<Wall>,
}

impl Promises {
    pub(super) fn plan(&mut self, issued: &Issued) -> &mut Plan {
        let at = after_percent(issued.certificate.validity, RENEWAL);
        self.plans.entry(issued.serial).or_insert(Plan {
            renew_from: at,
            renew_by: at,
            ask_from: Duration::ZERO,
            ask_by: Duration::ZERO,
        })
    }

    pub(super) fn start_review(&mut self, domain: &str) {
        self.end_review();
        self.review = Some(Review {
            domain: domain.into(),
            postponed: None,
            urgent_at: None,
        });
    }

    /// Nothing has kept the client from recording the window.
    pub(super) fn end_review(&mut self) {
        if let Some((serial, from)) = self.review.take().and_then(|review| review.postponed) {
            let plan = self.plans.get_mut(&serial).expect("the window has a plan");
            plan.renew_from = from;
        }
    }

    pub(super) fn on_window(&mut self, cx: &mut Context<'_>, issued: &Issued, renewal: &Renewal) {
        cx.probe("network.renewal-window");
        let window = &renewal.window;
        let latest = after_percent(issued.certificate.validity, RENEWAL_MAX);
        let review = self.review.as_mut().expect("the job has read the id");
        review.postponed = Some((issued.serial, window.start.min(latest)));
        let reviews = self.reviews.entry(review.domain.clone()).or_default();
        if later(window.start, CLOCK_ERROR_MAX) < cx.wall() {
            review.urgent_at = Some(cx.wall());
        } else {
            reviews.urgent_in_a_row = 0;
        }
        let mut renew_by = window.end.max(cx.wall());
        if window.start <= later(cx.wall(), CLOCK_ERROR_MAX) {
            // A CA that wants every certificate renewed at once is followed ever more slowly.
            if let Some(repeats) = reviews.urgent.checked_sub(1) {
                renew_by = later(renew_by, doubled(ASK_INTERVAL_MIN, repeats, WAIT_MAX));
            }
            reviews.urgent += 1;
        }
        let plan = self.plan(issued);
        plan.renew_from = plan.renew_from.min(window.start);
        plan.renew_by = renew_by.min(latest);
        plan.ask_from = cx.now() + ASK_INTERVAL_MIN.max(renewal.retry_after.unwrap_or_default());
        plan.ask_by = plan.ask_from;
    }

    /// Checks that a CA which wants every certificate renewed at once gets no flood of orders.
    pub(super) fn check_replanning(&mut self, cx: &mut Context<'_>, at: Wall) {
        let review = self.review.as_ref().expect("the job has read the secret");
        let Some(urgent_at) = review.urgent_at else {
            return;
        };
        let reviews = self.reviews.entry(review.domain.clone()).or_default();
        if let Some(repeats) = reviews.urgent_in_a_row.checked_sub(1) {
            cx.probe("network.urgent-renewal-repeated");
            let earliest = later(urgent_at, doubled(ASK_INTERVAL_MIN, repeats, WAIT_MAX));
            if later(at, CLOCK_ERROR_MAX) < earliest {
                let found = format!("{} is renewed at once after {reviews:?}", review.domain);
                cx.violate("network.orders-back-off", found);
            }
        }
        reviews.urgent_in_a_row += 1;
    }

    pub(super) fn on_review_failed(&mut self, now: Duration, call: &Call, error: &Error) {
        let review = self.review.take().expect("the job has read the secret");
        let reviews = self.reviews.entry(review.domain).or_default();
        let mut backoff = doubled(ASK_INTERVAL_MIN, reviews.failures, WAIT_MAX);
        reviews.failures += 1;
        let mut requested = ASK_INTERVAL_MIN;
        if let Error::Refused(refusal) = error {
            requested = requested.max(refusal.retry_after.unwrap_or_default());
            if refusal.status < Some(500) && !refusal.is_bad_nonce() {
                backoff = WAIT_MAX;
            }
        }
        // The other domains may have to wait for the next round.
        self.waits.unasked.clear();
        let Some(issued) = self.runs[&Job::Renewals].read.clone() else {
            return;
        };
        let plan = self.plan(&issued);
        plan.ask_by = now + backoff.max(requested);
        plan.ask_from = match call {
            Call::Ca(_) => now + requested,
            _ => plan.ask_from.min(now + requested),
        };
    }
}
