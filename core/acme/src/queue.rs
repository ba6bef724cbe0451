//! Starts attempts for the due certificates, a few at a time, and paces those that fail before the
//! CA is asked. The scheduler's records pace the others.

use crate::attempt::{Attempt, Ending};
use crate::client::{Context, Next};
use crate::interface::{Setup, is_same_account};
use crate::{Call, Domains, Error, Job, Query, Reply};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;
use tepui_core::time::Time;

const ATTEMPTS_MAX: usize = 8;

/// A group without an attempt may start one up to this number, so that it never waits for the
/// timeouts of another group's domains.
const ATTEMPTS_MAX_FOR_FIRST: usize = 16;

/// Domains with an error start only below this number of attempts, so that their timeouts cannot
/// delay a new domain.
const ATTEMPTS_MAX_AFTER_ERROR: usize = 4;

/// How often the due certificates are read without an event.
const TICK: Duration = Duration::from_secs(1);

/// The shortest time between two reads, each of which visits all domains in the scheduler's loop.
const ROUND_MIN: Duration = Duration::from_millis(50);

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The pause before the next self-check. It is short while load balancers reload, and grows while
/// the operator corrects a DNS record.
pub fn pause(due_for: Duration) -> Duration {
    (due_for / 8).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// The attempts of one due domain.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    pub due_since: Time,
    next: Time,
    /// Whether the previous attempt has found no usable certificate in the domain's secret.
    pub has_read_secret: bool,
}

#[derive(Debug, Default)]
pub struct Queue {
    setup: Arc<Setup>,
    paces: BTreeMap<String, Pace>,
    attempts: BTreeMap<String, Attempt>,
    /// The top-level group of each due domain.
    owners: BTreeMap<String, String>,
    is_reading: bool,
    /// Whether only an event can make a domain due, because ACME is disabled.
    is_idle: bool,
    /// Whether something has changed since the latest read began.
    is_outdated: bool,
    last_read: Time,
    next_read: Time,
}

impl Queue {
    pub fn deadline(&self) -> Option<Time> {
        let earliest = self.last_read + ROUND_MIN;
        if self.is_reading {
            None
        } else if self.is_outdated {
            Some(earliest)
        } else if self.is_idle {
            None
        } else {
            Some(self.next_read.max(earliest))
        }
    }

    pub fn wake(&mut self) {
        self.is_outdated = true;
    }

    pub fn end_pauses(&mut self, now: Time) {
        for pace in self.paces.values_mut() {
            pace.next = now;
            pace.has_read_secret = false;
        }
        self.wake();
    }

    pub fn cancel_attempts(&mut self, cx: &mut Context) {
        self.paces.clear();
        for domain in mem::take(&mut self.attempts).into_keys() {
            cx.end(Job::Attempt(domain));
        }
    }

    pub fn start_reading(&mut self, cx: &mut Context) {
        self.is_reading = true;
        self.is_outdated = false;
        cx.proceed(Job::Queue, Next::Call(Call::Read(Query::Due)), None);
    }

    pub fn on_read(&mut self, result: Result<Reply, Error>, cx: &mut Context) {
        cx.end(Job::Queue);
        self.is_reading = false;
        self.is_idle = false;
        self.last_read = cx.now.mono;
        self.next_read = cx.now.mono + TICK;
        match result {
            Ok(Reply::Domains(Some(due))) => self.start_attempts(due, cx),
            Ok(Reply::Domains(None)) => {
                self.is_idle = true;
                self.cancel_attempts(cx);
            }
            Ok(reply) => unreachable!("{reply:?} does not list domains"),
            Err(_) => {}
        }
    }

    fn use_setup(&mut self, setup: Setup, cx: &mut Context) {
        if *self.setup == setup {
            return;
        }
        if !is_same_account(Some(&self.setup.acme), &setup.acme) {
            self.cancel_attempts(cx);
        }
        // The change may be the fix, such as a new load balancer.
        self.paces.clear();
        self.setup = Arc::new(setup);
    }

    fn start_attempts(&mut self, due: Domains, cx: &mut Context) {
        let now = cx.now.mono;
        self.use_setup(due.setup, cx);
        let mut previous = mem::take(&mut self.paces);
        // The domain of a running attempt is not due while its order is with the CA.
        self.owners
            .retain(|domain, _| self.attempts.contains_key(domain));
        self.owners.extend(due.owners);
        let mut waiting = Vec::new();
        for (domain, record) in due.records {
            let pace = previous.remove(&domain).unwrap_or(Pace {
                due_since: now,
                next: now,
                has_read_secret: false,
            });
            self.paces.insert(domain.clone(), pace);
            if pace.next > now {
                self.next_read = self.next_read.min(pace.next);
            } else if !self.attempts.contains_key(&domain) {
                waiting.push((domain, record, pace));
            }
        }
        // The longest wait goes first, or the same few domains would take all turns.
        waiting.sort_by_key(|(_, record, pace)| (record.error.is_some(), pace.next));
        // Groups take turns: each domain is ranked by how many of its group go before it.
        let mut running = self.attempts_by_group();
        let mut counts = running.clone();
        let mut turns = Vec::new();
        for next in waiting {
            let count = counts.entry(self.owner(&next.0)).or_default();
            *count += 1;
            turns.push((*count, next));
        }
        turns.sort_by_key(|(turn, _)| *turn);
        for (_, (domain, record, pace)) in turns {
            let of_group = running.entry(self.owner(&domain)).or_default();
            let attempts_max = match record.error {
                _ if *of_group == 0 => ATTEMPTS_MAX_FOR_FIRST,
                Some(_) => ATTEMPTS_MAX_AFTER_ERROR,
                None => ATTEMPTS_MAX,
            };
            if self.attempts.len() >= attempts_max {
                continue;
            }
            *of_group += 1;
            let mut attempt = Attempt::new(Arc::clone(&self.setup), domain.clone(), record, pace);
            let next = attempt.start(cx);
            self.follow(domain, attempt, next, cx);
        }
    }

    fn owner(&self, domain: &str) -> String {
        self.owners.get(domain).cloned().unwrap_or_default()
    }

    fn attempts_by_group(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for domain in self.attempts.keys() {
            *counts.entry(self.owner(domain)).or_default() += 1;
        }
        counts
    }

    /// Returns whether the attempt has ended with the record of a certificate.
    pub fn resume_attempt(
        &mut self,
        domain: String,
        result: Result<Reply, Error>,
        cx: &mut Context,
    ) -> bool {
        let mut attempt = self.attempts.remove(&domain).expect("the job waits");
        let next = attempt.resume(result, cx);
        let has_certificate = attempt.ending == Ending::Certified;
        self.follow(domain, attempt, next, cx);
        has_certificate
    }

    fn follow(&mut self, domain: String, attempt: Attempt, next: Next, cx: &mut Context) {
        let has_ended = matches!(next, Next::End);
        cx.proceed(Job::Attempt(domain.clone()), next, attempt.limit());
        if !has_ended {
            self.attempts.insert(domain, attempt);
            return;
        }
        if let Some(pace) = self.paces.get_mut(&domain) {
            let now = cx.now.mono;
            pace.next = now + pause(now.since(pace.due_since));
            pace.has_read_secret = attempt.ending == Ending::NotReachable;
        }
        self.wake();
    }
}
