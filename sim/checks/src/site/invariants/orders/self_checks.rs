//! Checks how many attempts run at once, and the pauses between those of one domain.

use super::{DRIFT_MAX, Promises};
use crate::site::{Context, services};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_acme::Job;
use tepui_apps::{Acme, Services};
use tepui_core::time::Now;

const ATTEMPTS_MAX: usize = 8;
const ATTEMPTS_MAX_FOR_FIRST_OF_GROUP: usize = 16;
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// How long an order without a self-check waits for the load balancers.
const GRACE: Duration = Duration::from_secs(5);

/// The pause after an attempt, for a domain that has been due for this long.
pub(super) fn pause(due_for: Duration) -> Duration {
    (due_for / 8).clamp(PAUSE_MIN, PAUSE_MAX)
}

pub(super) fn has_error(leader: &Services, domain: &str) -> bool {
    let record = leader.certificate_orders().get(domain);
    record.is_some_and(|record| record.error.is_some())
}

#[derive(Debug)]
struct Due {
    since: Duration,
    pauses_until: Duration,
}

/// What the client has read about the due domains.
#[derive(Debug, Default)]
pub(super) struct SelfChecks {
    acme: Option<Acme>,
    balancers: usize,
    due: BTreeMap<String, Due>,
    /// The top-level group of each domain, when it was last due.
    owners: BTreeMap<String, Option<String>>,
}

impl SelfChecks {
    pub fn end_pauses(&mut self) {
        for due in self.due.values_mut() {
            due.pauses_until = Duration::ZERO;
        }
    }

    pub fn on_end(&mut self, domain: &str, now: Duration) {
        if let Some(due) = self.due.get_mut(domain) {
            due.pauses_until = now + pause(now - due.since);
        }
    }

    pub fn check_pause(&self, cx: &mut Context<'_>, domain: &str) {
        let due = self.due.get(domain);
        if due.is_none_or(|due| cx.now() + DRIFT_MAX < due.pauses_until) {
            let found = format!("{domain} is checked again although it is {due:?}");
            cx.violate("network.orders-back-off", found);
        }
    }

    /// An attempt proceeds or reports a failure, although no load balancer has answered it.
    pub fn check_grace(&self, cx: &mut Context<'_>, domain: &str, began: Duration) {
        // An attempt keeps the settings with which it began.
        if let Some(due) = self.due.get(domain).filter(|due| due.since <= began)
            && cx.now() + DRIFT_MAX < due.since + GRACE
        {
            let found = format!("{domain} leaves the load balancers no time to reload");
            cx.violate("network.orders-are-checked", found);
        }
    }
}

impl Promises {
    /// The client reads the due domains.
    pub fn on_due_read(&mut self, leader: &Services, clock: Now, now: Duration) {
        let checks = &mut self.self_checks;
        let account = |acme: Option<&Acme>| acme.map(|acme| acme.thumbprint.clone());
        if account(leader.acme()) != account(checks.acme.as_ref()) {
            for (job, run) in &mut self.runs {
                run.is_cancelled |= matches!(job, Job::Attempt(_));
            }
        }
        // New settings may be the fix, so all pauses start again.
        let balancers = leader.host_services().balancers.len();
        if leader.acme() != checks.acme.as_ref() || balancers != checks.balancers {
            checks.acme = leader.acme().cloned();
            checks.balancers = balancers;
            checks.due.clear();
        }
        let domains = leader.due_certificates(clock);
        checks.due.retain(|domain, _| domains.contains(domain));
        for domain in domains {
            let owner = leader.owner_of(&domain).map(String::from);
            checks.owners.insert(domain.clone(), owner);
            checks.due.entry(domain).or_insert(Due {
                since: now,
                pauses_until: now,
            });
        }
    }

    /// How many attempts may run once that of this domain has started.
    pub(super) fn places(&self, leader: &Services, domain: &str) -> usize {
        let owners = &self.self_checks.owners;
        let is_of_same_group = |job: &Job| {
            matches!(job, Job::Attempt(other)
                if other != domain && owners.get(other) == owners.get(domain))
        };
        if !self.runs.keys().any(is_of_same_group) {
            ATTEMPTS_MAX_FOR_FIRST_OF_GROUP
        } else if has_error(leader, domain) {
            ATTEMPTS_MAX / 2
        } else {
            ATTEMPTS_MAX
        }
    }

    pub(super) fn check_room(&self, cx: &mut Context<'_>, domain: &str) {
        let leader = services(cx).expect("only a leader has a client");
        if self.attempts() > self.places(leader, domain) {
            let found = format!("{domain} starts as one of {} attempts", self.attempts());
            cx.violate("network.orders-are-bounded", found);
        }
    }
}
