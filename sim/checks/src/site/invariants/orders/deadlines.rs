//! Checks that the client starts and ends its work in time.

use super::self_checks::{has_error, pause};
use super::{CLOCK_ERROR_MAX, Promises, later};
use crate::site::Context;
use crate::site::hosts::ca::World;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_acme::Job;
use tepui_apps::Services;

pub(super) const ORDER_TAKES_MAX: Duration = Duration::from_secs(180);
const ENROLLMENT_TAKES_MAX: Duration = Duration::from_secs(20);

/// How long an undisturbed client may take to start what is due.
const REACTION_MAX: Duration = Duration::from_secs(25);

/// Since when each domain has needed something, while nothing has hindered the client.
#[derive(Debug, Default)]
pub(super) struct Waits {
    unordered: BTreeMap<String, Duration>,
    /// The record of a failed self-check.
    unreported: BTreeMap<String, Duration>,
    /// A request for its renewal information.
    pub unasked: BTreeMap<String, Duration>,
}

/// Keeps the time since which `holds` has been true for a domain. Returns how long that is.
fn lasted(
    clocks: &mut BTreeMap<String, Duration>,
    domain: &str,
    holds: bool,
    now: Duration,
) -> Duration {
    if !holds {
        clocks.remove(domain);
        return Duration::ZERO;
    }
    now - *clocks.entry(domain.into()).or_insert(now)
}

impl Promises {
    /// Checks that a job which is waiting for the CA is within its time limit.
    pub fn check_limit(&self, cx: &mut Context<'_>, job: &Job) {
        let limit = match job {
            Job::Attempt(_) => ORDER_TAKES_MAX,
            Job::Enrollment => ENROLLMENT_TAKES_MAX,
            Job::Queue | Job::Renewals => return,
        };
        if let Some(since) = self.runs[job].first_request
            && cx.now() > since + limit + CLOCK_ERROR_MAX
        {
            let found = format!("{job:?} has waited for the CA since {since:?}");
            cx.violate("network.orders-are-bounded", found);
        }
    }

    /// Checks that the client starts in time what is due.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, leader: &Services, world: &World) {
        let now = cx.now();
        let Some(acme) = self.acme.clone().filter(|acme| world.has_key_of(acme)) else {
            return self.on_disturbance();
        };
        let waits = &mut self.waits;
        for clocks in [
            &mut waits.unordered,
            &mut waits.unreported,
            &mut waits.unasked,
        ] {
            clocks.retain(|domain, _| self.published.contains(domain));
        }
        // The pause between self-checks grows slowly, and starts again with each leader.
        let reaction = REACTION_MAX + pause(now - self.term_start);
        for domain in self.published.clone() {
            let current = world
                .secrets
                .get(&domain)
                .filter(|one| one.epoch == world.epoch);
            let is_due = current.is_none_or(|issued| self.plan(issued).renew_by <= cx.wall());
            let must_start = is_due
                && self.attempts() < self.places(leader, &domain)
                && !self.is_ordering(&domain)
                && !self.is_waiting(&domain, now);
            let passes = acme.skips_self_check
                || (world.has_right_records(&domain) && world.serves(&domain, &acme.thumbprint));
            let must_order = must_start && passes;
            if lasted(&mut self.waits.unordered, &domain, must_order, now) > reaction {
                let found = format!("{domain} is not ordered, and has {current:?}");
                cx.violate("network.orders-are-timely", found);
            }
            let must_report = must_start && !passes && !has_error(leader, &domain);
            if lasted(&mut self.waits.unreported, &domain, must_report, now) > reaction {
                let found = format!("{domain} fails the self-check, and shows no error");
                cx.violate("network.order-failures-are-reported", found);
            }
            let history = self.histories.get(&domain);
            let is_recorded = history.is_some_and(|one| one.starts == 0);
            let must_ask = world.has_renewal_info
                && is_recorded
                && current.is_some_and(|issued| {
                    let plan = self.plan(issued);
                    plan.ask_by <= now && later(cx.wall(), CLOCK_ERROR_MAX) < plan.renew_from
                });
            if lasted(&mut self.waits.unasked, &domain, must_ask, now) > REACTION_MAX {
                let found = format!("the CA is not asked when to renew {domain}");
                cx.violate("network.orders-are-timely", found);
            }
        }
    }
}
