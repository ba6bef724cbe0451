//! Asks the CA when to renew each certificate that is not due yet (ARI, RFC 9773). A CA uses this
//! to spread its load, and to have certificates replaced before it revokes them.

use crate::client::{Context, Next};
use crate::{CaCall, Call, Change, Error, Level, Query, Renewal, Reply};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::String;
use core::mem;
use core::ops::Range;
use core::time::Duration;
use tepui_apps::{Acme, CertificateOrder, OrderStep, Validity};
use tepui_core::rng::Rng;
use tepui_core::time::{Time, Wall, doubled};

/// The bounds and the default of the time between two requests for one certificate, as section 4.3
/// of the RFC suggests.
const INTERVAL_MIN: Duration = Duration::from_secs(60);
const INTERVAL_MAX: Duration = Duration::from_secs(24 * 3_600);
const INTERVAL_DEFAULT: Duration = Duration::from_secs(6 * 3_600);

/// How often the list of certificates is read.
const TICK: Duration = Duration::from_secs(15);

/// The requests for one domain.
#[derive(Debug, Default)]
pub struct Watch {
    /// The certificate that `next` is for.
    validity: Option<Validity>,
    pub next: Time,
    failures: u32,
    /// How many certificates in a row the CA has wanted renewed at once.
    urgent_renewals: u32,
}

impl Watch {
    /// The new time of renewal, or `None` if the `planned` one suits the window.
    pub fn choose(
        &mut self,
        window: &Range<Wall>,
        planned: Wall,
        now: Wall,
        rng: &mut Rng,
    ) -> Option<Wall> {
        if window.start > now {
            self.urgent_renewals = 0;
        }
        if window.contains(&planned) {
            return None;
        }
        let length = window.end.0.abs_diff(window.start.0);
        let offset = rng.below(length);
        let chosen = Wall(window.start.0.saturating_add_unsigned(offset));
        if window.start > now {
            return Some(chosen);
        }
        // A CA that wants every new certificate renewed at once must not cause a flood of orders.
        let delay = match self.urgent_renewals.checked_sub(1) {
            Some(repeats) => doubled(INTERVAL_MIN, repeats, INTERVAL_MAX),
            None => Duration::ZERO,
        };
        let earliest = Wall(now.0.saturating_add_unsigned(delay.as_secs() * 1_000));
        let chosen = chosen.max(earliest);
        if chosen >= planned {
            return None;
        }
        self.urgent_renewals += 1;
        Some(chosen)
    }

    /// Sets the time of the next request, after one that has returned the CA's `Retry-After`.
    pub fn schedule(&mut self, result: &Result<Option<Duration>, Error>, now: Time) {
        let interval = match result {
            Ok(requested) => {
                self.failures = 0;
                requested.unwrap_or(INTERVAL_DEFAULT)
            }
            // A window that the scheduler has not recorded may announce a revocation.
            Err(error) if error.is_temporary() || matches!(error, Error::Rejected(_)) => {
                let backoff = doubled(INTERVAL_MIN, self.failures, INTERVAL_DEFAULT);
                self.failures = self.failures.saturating_add(1);
                backoff.max(error.retry_after().unwrap_or_default())
            }
            Err(error) => INTERVAL_DEFAULT.max(error.retry_after().unwrap_or_default()),
        };
        self.next = now + interval.clamp(INTERVAL_MIN, INTERVAL_MAX);
    }
}

/// What a round waits for. A text is the id of the certificate that is being reviewed.
#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    Listing,
    ReadingSecret,
    SelectingCa(Option<String>),
    ReadingDirectory(Option<String>),
    Asking,
    /// The record of a new time. Has the CA's `Retry-After`.
    Replanning(Option<Duration>),
}

/// How the review of one certificate continues.
enum Review {
    Continues(Step, Call),
    /// Has the CA's `Retry-After`.
    Ended(Option<Duration>),
}

/// Passes over all certificates in rounds, each of which fetches the directory at most once.
#[derive(Debug, Default)]
pub struct Renewals {
    watches: BTreeMap<String, Watch>,
    step: Step,
    next_round: Time,
    /// Whether a certificate was recorded since the latest round began.
    is_outdated: bool,
    acme: Acme,
    /// The domains that the round has yet to review. The first one is being reviewed.
    records: VecDeque<(String, CertificateOrder)>,
    /// `None` until the round has read the directory.
    has_renewal_info: Option<bool>,
}

impl Renewals {
    pub fn deadline(&self) -> Option<Time> {
        match self.step {
            Step::Idle if self.is_outdated => Some(Time::ZERO),
            Step::Idle => Some(self.next_round),
            _ => None,
        }
    }

    pub fn wake(&mut self) {
        self.is_outdated = true;
    }

    pub fn start_round(&mut self) -> Next {
        self.is_outdated = false;
        self.has_renewal_info = None;
        self.step = Step::Listing;
        Next::Call(Call::Read(Query::Recorded))
    }

    pub fn resume(&mut self, result: Result<Reply, Error>, cx: &mut Context) -> Next {
        let step = mem::take(&mut self.step);
        if matches!(step, Step::Listing) {
            if let Ok(Reply::Domains(Some(domains))) = result {
                let mut previous = mem::take(&mut self.watches);
                let names = domains.records.iter().map(|(domain, _)| domain);
                self.watches
                    .extend(names.filter_map(|domain| previous.remove_entry(domain)));
                self.acme = domains.setup.acme;
                self.records = domains.records.into();
            }
            return self.review_next(cx);
        }
        let result = match result.and_then(|reply| self.review(step, reply, cx)) {
            Ok(Review::Continues(step, call)) => {
                self.step = step;
                return Next::Call(call);
            }
            Ok(Review::Ended(retry_after)) => Ok(retry_after),
            Err(error) => Err(error),
        };
        let (domain, _) = self.records.pop_front().expect("a domain is reviewed");
        if let Err(error) = &result {
            let text = format!("cannot check when to renew the certificate of {domain}: {error}");
            cx.log(Level::Info, text);
            if self.has_renewal_info.is_none() {
                // Without the directory, the other requests would fail too.
                self.records.clear();
            }
        }
        let watch = self.watches.entry(domain).or_default();
        watch.schedule(&result, cx.now.mono);
        self.review_next(cx)
    }

    fn review_next(&mut self, cx: &Context) -> Next {
        while let Some((domain, record)) = self.records.front() {
            let watch = self.watches.entry(domain.clone()).or_default();
            // A due certificate is being replaced, and a new record would end its backoff.
            let is_due = record.renew_at.is_none_or(|at| at <= cx.now.wall) || record.failures > 0;
            let is_early = cx.now.mono < watch.next && watch.validity == record.validity;
            if !is_due && !is_early {
                watch.validity = record.validity;
                self.step = Step::ReadingSecret;
                return Next::Call(Call::ReadCertificate(domain.clone()));
            }
            self.records.pop_front();
        }
        self.next_round = cx.now.mono + TICK;
        Next::End
    }

    fn review(&mut self, step: Step, reply: Reply, cx: &mut Context) -> Result<Review, Error> {
        let (_, record) = &self.records[0];
        Ok(match (step, reply) {
            (Step::ReadingSecret, Reply::StoredCertificate(stored)) => match stored {
                Some(stored) if Some(stored.validity) == record.validity => self.ask(stored.id),
                // Someone has replaced the secret. An attempt adopts its value, or orders again.
                _ => self.replan(cx.now.wall, None),
            },
            (Step::SelectingCa(id), _) => {
                Review::Continues(Step::ReadingDirectory(id), Call::Ca(CaCall::ReadDirectory))
            }
            (Step::ReadingDirectory(id), Reply::Directory(directory)) => {
                self.has_renewal_info = Some(directory.has_renewal_info);
                self.ask(id)
            }
            (Step::Asking, Reply::Renewal(renewal)) => self.follow(&renewal, cx)?,
            (Step::Replanning(retry_after), _) => Review::Ended(retry_after),
            (step, reply) => unreachable!("{reply:?} does not answer {step:?}"),
        })
    }

    fn ask(&self, id: Option<String>) -> Review {
        match (self.has_renewal_info, id) {
            (None, id) => {
                Review::Continues(Step::SelectingCa(id), Call::SelectCa(self.acme.clone()))
            }
            (Some(true), Some(id)) => {
                Review::Continues(Step::Asking, Call::Ca(CaCall::ReadRenewal(id)))
            }
            (Some(_), _) => Review::Ended(None),
        }
    }

    fn follow(&mut self, renewal: &Renewal, cx: &mut Context) -> Result<Review, Error> {
        if renewal.window.is_empty() {
            let why = "its renewal window does not end after its start";
            return Err(Error::Protocol(why.into()));
        }
        let (domain, record) = &self.records[0];
        let watch = self.watches.entry(domain.clone()).or_default();
        let planned = record.renew_at.unwrap_or_default();
        let Some(at) = watch.choose(&renewal.window, planned, cx.now.wall, &mut cx.rng) else {
            return Ok(Review::Ended(renewal.retry_after));
        };
        if let Some(page) = &renewal.explanation {
            let text = format!("the CA has moved the renewal of {domain}: {page}");
            cx.log(Level::Info, text);
        }
        Ok(self.replan(at, renewal.retry_after))
    }

    /// Changes the time of renewal, unless the record or the account has changed meanwhile.
    fn replan(&self, at: Wall, retry_after: Option<Duration>) -> Review {
        let (domain, record) = &self.records[0];
        let Some(validity) = record.validity else {
            return Review::Ended(retry_after);
        };
        let renew_at = Some(at);
        let change = Change::Step {
            acme: Box::new(self.acme.clone()),
            domain: domain.clone(),
            record: Some(record.clone()),
            step: OrderStep::Issued { validity, renew_at },
        };
        Review::Continues(Step::Replanning(retry_after), Call::Change(change))
    }
}
