//! The invariants about certificates, as `runtime/docs/reference/acme.md` promises them. They watch
//! the ACME client's calls, and never its state. Its driver calls them, because each call must be
//! judged just before the CA executes it.
//!
//! | invariant | checked |
//! |---|---|
//! | `orders-are-checked` | at each order: the domain is published, and has passed the self-check |
//! | `orders-are-needed` | at each order: the domain has no certificate, or that is due |
//! | `orders-back-off` | at each order or self-check after a failure, and each urgent renewal |
//! | `retry-after-is-respected` | at each request to the CA |
//! | `orders-complete` | when an order ends: only a failure that lasts keeps it from its secret |
//! | `order-failures-are-reported` | when an order fails, and while a self-check does |
//! | `orders-are-bounded` | all the time: their number and their duration |
//! | `orders-are-timely` | every second: orders, retries and renewals start by their deadline |
//! | `accounts-are-kept` | when ACME is enabled: the account and the settings are kept or stored |

mod deadlines;
mod self_checks;
mod windows;

use crate::site::hosts::ca::{Issued, LINK_LOCAL, Session, World, after_percent};
use crate::site::{Context, services};
use deadlines::{ORDER_TAKES_MAX, Waits};
use self_checks::SelfChecks;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_acme::{CaCall, Call, Change, Error, Job, Reply};
use tepui_apps::{Acme, OrderStep, Services};
use tepui_core::time::{Wall, doubled};
use windows::{Plan, Review, Reviews};

const FIRST_WAIT: Duration = Duration::from_secs(2 * 60);
const WAIT_MAX: Duration = Duration::from_secs(6 * 3_600);
const FAILURES_COUNT_FOR: Duration = Duration::from_secs(3_600);

/// An order waits out a `Retry-After` up to this length. A longer one is recorded.
const SHORT_WAIT_MAX: Duration = Duration::from_secs(30);

/// The percentages of the lifetime after which a certificate is renewed: by default, and at the
/// latest.
const RENEWAL: f64 = 200.0 / 3.0;
const RENEWAL_MAX: f64 = 500.0 / 6.0;

/// How far the leaders' clocks may differ from the CA's.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(5);

/// How far a leader's clock may drift during a pause of up to a minute.
const DRIFT_MAX: Duration = Duration::from_millis(100);

fn later(time: Wall, span: Duration) -> Wall {
    Wall(time.0 + span.as_millis() as i64)
}

/// The orders of one domain at the current CA.
#[derive(Debug, Default)]
struct History {
    /// The orders that have reached the CA since it last issued a certificate.
    failures: u32,
    /// The orders that the scheduler may have counted since it last recorded a certificate.
    starts: u32,
    last_start: Duration,
    last_order: Duration,
    /// The end of the CA's `Retry-After`.
    limited_until: Duration,
    /// When an operator last ended the wait.
    retried: Duration,
    /// When the backoff ends at the latest.
    waits_until: Duration,
}

/// What one job has done.
#[derive(Debug, Default)]
struct Run {
    began: Duration,
    has_right_records: bool,
    has_passed: bool,
    /// Whether the load balancers answered the domain's challenge when the job asked.
    is_served: bool,
    skips_self_check: bool,
    /// The account that the scheduler had recorded when the job selected the CA.
    thumbprint: String,
    /// The certificate that the job has read last.
    read: Option<Issued>,
    /// When the start of the order was sent to the scheduler, while the domain was published.
    started: Option<Duration>,
    first_request: Option<Duration>,
    has_ordered: bool,
    has_stored: bool,
    has_reported_failure: bool,
    /// The problem type of the CA's latest response, if that was a refusal or a failed challenge.
    problem: Option<String>,
    /// Why the job must send no further request to the CA.
    must_stop: Option<&'static str>,
    /// The ends of the CA's latest `Retry-After` on an error, and on a success.
    resumes_at: Duration,
    polls_at: Duration,
    /// Whether the client has learned something from the CA that the scheduler has not stored.
    has_news: bool,
    /// Whether the job cannot finish, because the account has changed or the scheduler refuses.
    is_outdated: bool,
    /// Whether the client has read that the job's account is no longer in use.
    is_cancelled: bool,
}

impl Run {
    fn on_response(&mut self, request: &CaCall, result: &Result<Reply, Error>) {
        let refusal = match result {
            Ok(Reply::Order(state)) => state
                .authorizations
                .iter()
                .find_map(|one| one.error.as_ref()),
            // An invalid order need not name the failure to read its authorizations.
            Err(Error::Refused(refusal)) if *request != CaCall::ReadAuthorizations => Some(refusal),
            _ => None,
        };
        self.problem = refusal.map(|refusal| refusal.kind.clone());
        if self.problem.as_deref() == Some("rateLimited") {
            self.must_stop = Some("the CA's rate limit is reached");
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Promises {
    /// The stored settings, and the domains that they apply to.
    acme: Option<Acme>,
    directory: Option<String>,
    pub published: BTreeSet<String>,
    histories: BTreeMap<String, History>,
    /// By serial number.
    plans: BTreeMap<u64, Plan>,
    runs: BTreeMap<Job, Run>,
    self_checks: SelfChecks,
    /// By domain, in this term.
    reviews: BTreeMap<String, Reviews>,
    review: Option<Review>,
    waits: Waits,
    term_start: Duration,
}

/// The domains that need an automatic certificate.
fn published(leader: &Services) -> BTreeSet<String> {
    let apps = leader.published_apps();
    let routes = apps.iter().flat_map(|id| leader.routes(id));
    let automatic = routes.filter(|route| route.acme_thumbprint.is_some());
    automatic.map(|route| route.publication.name()).collect()
}

fn check_order(cx: &mut Context<'_>, run: &Run, domain: &str, replaces: Option<&String>) {
    let previous = run
        .read
        .as_ref()
        .and_then(|one| one.certificate.id.as_ref());
    let flaw = if run.started.is_none() {
        "its start was not recorded while it was published"
    } else if !run.has_passed && !run.skips_self_check {
        "it has not passed the self-check"
    } else if replaces != previous {
        "the order does not name the previous certificate"
    } else {
        return;
    };
    let found = format!("{domain} is ordered although {flaw}");
    cx.violate("network.orders-are-checked", found);
}

impl Promises {
    pub fn on_term(&mut self, now: Duration) {
        self.term_start = now;
        self.self_checks = SelfChecks::default();
        self.reviews.clear();
        for plan in self.plans.values_mut() {
            plan.ask_from = Duration::ZERO;
            plan.ask_by = Duration::ZERO;
        }
        self.on_disturbance();
    }

    /// The client could not use the scheduler or the masters, so its deadlines start again.
    pub fn on_disturbance(&mut self) {
        self.waits = Waits::default();
    }

    /// Follows the leader's state, which the masters have stored.
    pub fn observe(&mut self, leader: &Services, world: &mut World) {
        let thumbprint = |acme: Option<&Acme>| acme.map(|acme| acme.thumbprint.clone());
        if thumbprint(leader.acme()) != thumbprint(self.acme.as_ref()) {
            for run in self.runs.values_mut() {
                run.is_outdated = true;
            }
        }
        self.acme = leader.acme().cloned();
        if let Some(acme) = &self.acme
            && self.directory.as_ref() != Some(&acme.directory)
        {
            self.directory = Some(acme.directory.clone());
            self.histories.clear();
            world.epoch += 1;
        }
        self.published = published(leader);
        for (domain, issued) in &world.secrets {
            if !self.published.contains(domain) {
                self.plan(issued).ask_from = Duration::ZERO;
            }
        }
        for (domain, reviews) in &mut self.reviews {
            if !self.published.contains(domain) {
                reviews.urgent_in_a_row = 0;
            }
        }
    }

    fn is_ordering(&self, domain: &str) -> bool {
        let run = self.runs.get(&Job::Attempt(domain.into()));
        run.is_some_and(|run| run.started.is_some())
    }

    /// Whether the domain may be waiting for the end of a backoff.
    pub fn is_waiting(&self, domain: &str, now: Duration) -> bool {
        let history = self.histories.get(domain);
        history.is_some_and(|history| now < history.waits_until) && !self.is_ordering(domain)
    }

    pub fn on_retry(&mut self, domain: &str, now: Duration) {
        self.histories.entry(domain.into()).or_default().retried = now;
    }

    pub fn on_retry_accepted(&mut self, domain: &str) {
        self.self_checks.end_pauses();
        if let Some(history) = self.histories.get_mut(domain)
            && history.last_start < history.retried
        {
            history.waits_until = Duration::ZERO;
        }
    }

    fn attempts(&self) -> usize {
        let jobs = self.runs.keys();
        jobs.filter(|job| matches!(job, Job::Attempt(_))).count()
    }

    pub fn on_start(&mut self, cx: &mut Context<'_>, job: &Job) {
        let run = Run {
            began: cx.now(),
            ..Run::default()
        };
        self.runs.insert(job.clone(), run);
        if let Job::Attempt(domain) = job {
            self.check_room(cx, domain);
            self.self_checks.check_pause(cx, domain);
        }
    }

    /// Checks a call just before it is executed.
    pub fn on_call(
        &mut self,
        cx: &mut Context<'_>,
        world: &World,
        job: &Job,
        session: &Session,
        call: &Call,
    ) {
        let now = cx.now();
        let run = self.runs.get_mut(job).expect("the job has started");
        match call {
            Call::Resolve(name, _) => {
                run.has_right_records =
                    *job == Job::Attempt(name.clone()) && world.has_right_records(name);
            }
            Call::Fetch {
                domain,
                addresses,
                thumbprint,
            } => {
                run.is_served = world.serves(domain, thumbprint);
                run.has_passed = run.has_right_records && run.is_served;
                if addresses.iter().any(|one| LINK_LOCAL.contains(&one.ip())) {
                    let found = format!("the self-check of {domain} uses a link-local address");
                    cx.violate("network.orders-are-checked", found);
                }
            }
            Call::ReadCertificate(domain) => {
                run.read = world.secrets.get(domain).cloned();
                run.has_news = false;
                if *job == Job::Renewals {
                    self.start_review(domain);
                }
            }
            Call::ReadAccount if !run.is_served => {
                if let Job::Attempt(domain) = job {
                    self.self_checks.check_grace(cx, domain, run.began);
                }
            }
            Call::SelectCa(acme) => {
                run.skips_self_check = acme.skips_self_check;
                run.thumbprint.clone_from(&acme.thumbprint);
            }
            Call::Change(Change::Step { domain, step, .. }) => {
                run.has_reported_failure |= matches!(step, OrderStep::Failed { .. });
                if let OrderStep::SelfCheckFailed(_) = step {
                    self.self_checks.check_grace(cx, domain, run.began);
                }
                if let (OrderStep::Failed { why, .. }, Some(problem)) = (step, &run.problem)
                    && !why.contains(problem)
                    && run
                        .first_request
                        .is_some_and(|at| now + CLOCK_ERROR_MAX < at + ORDER_TAKES_MAX)
                {
                    let found = format!("{domain} has failed with {problem}, and shows: {why}");
                    cx.violate("network.order-failures-are-reported", found);
                }
                let history = self.histories.entry(domain.clone()).or_default();
                if *step == OrderStep::Started {
                    let is_published =
                        services(cx).is_some_and(|one| published(one).contains(domain));
                    run.started = is_published.then_some(now);
                    let wait = doubled(FIRST_WAIT, history.starts, WAIT_MAX);
                    history.waits_until = history.waits_until.max(now + wait);
                    history.starts += 1;
                    history.last_start = now;
                }
                if let OrderStep::Issued {
                    renew_at: Some(at), ..
                } = step
                    && *job == Job::Renewals
                {
                    self.check_replanning(cx, *at);
                }
            }
            Call::Ca(request) => self.on_request(cx, world, job, session, request),
            _ => {}
        }
    }

    fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        world: &World,
        job: &Job,
        session: &Session,
        request: &CaCall,
    ) {
        let now = cx.now();
        let run = self.runs.get_mut(job).expect("the job has started");
        run.first_request.get_or_insert(now);
        if run.is_cancelled {
            let found = format!("{job:?} sends {request:?} for an account that is not in use");
            cx.violate("network.orders-are-checked", found);
        }
        if let Some(reason) = run.must_stop {
            let found = format!("{job:?} sends {request:?} although {reason}");
            cx.violate("network.orders-are-checked", found);
        }
        let mut earliest = run.resumes_at;
        if *request == CaCall::Poll {
            earliest = earliest.max(run.polls_at);
        }
        if matches!(job, Job::Attempt(_)) && now + DRIFT_MAX < earliest {
            let found = format!("{job:?} sends {request:?} {:?} early", earliest - now);
            cx.violate("network.retry-after-is-respected", found);
        }
        match request {
            CaCall::CreateOrder { domain, replaces } if !run.has_ordered => {
                run.has_ordered = true;
                check_order(cx, run, domain, replaces.as_ref());
                if session.epoch == world.epoch {
                    self.check_pace(cx, world, job, domain);
                }
            }
            CaCall::ReadRenewal(id) => {
                let issued = run.read.clone().expect("the job has read the id");
                let ask_from = self.plan(&issued).ask_from;
                if now + CLOCK_ERROR_MAX < ask_from {
                    let found = format!("the CA is asked about {id} before {ask_from:?}");
                    cx.violate("network.retry-after-is-respected", found);
                }
            }
            _ => {}
        }
    }

    fn check_pace(&mut self, cx: &mut Context<'_>, world: &World, job: &Job, domain: &str) {
        let now = cx.now();
        if let Some(issued) = world.secrets.get(domain)
            && issued.epoch == world.epoch
            && later(cx.wall(), CLOCK_ERROR_MAX) < self.plan(issued).renew_from
        {
            let found = format!("{domain} is ordered although {issued:?} is not due");
            cx.violate("network.orders-are-needed", found);
        }
        let history = self.histories.entry(domain.into()).or_default();
        if now >= history.last_order + FAILURES_COUNT_FOR {
            history.failures = 0;
        }
        let is_retried = history.retried >= history.last_order;
        if !is_retried && now + CLOCK_ERROR_MAX < history.limited_until {
            let found = format!("{domain} is ordered again after {history:?}");
            cx.violate("network.retry-after-is-respected", found);
        }
        if history.failures > 0 && !is_retried {
            cx.probe("network.order-repeated");
            let wait = doubled(FIRST_WAIT, history.failures - 1, FAILURES_COUNT_FOR);
            if now + CLOCK_ERROR_MAX < history.last_order + wait {
                let found = format!("{domain} is ordered again after {history:?}");
                cx.violate("network.orders-back-off", found);
            }
        }
        history.failures += 1;
        history.last_order = self.runs[job].started.unwrap_or(now);
        history.limited_until = Duration::ZERO;
    }

    /// Follows the result of a call, before the client gets it.
    pub fn on_result(
        &mut self,
        cx: &mut Context<'_>,
        world: &World,
        job: &Job,
        call: &Call,
        result: &Result<Reply, Error>,
    ) {
        let now = cx.now();
        if let Err(error) = result {
            if *job == Job::Renewals {
                self.on_review_failed(now, call, error);
            }
            if !matches!(call, Call::Ca(_)) {
                self.on_disturbance();
            }
        }
        let run = self.runs.get_mut(job).expect("the job has started");
        // Only the CA's latest response says when to poll.
        run.polls_at = Duration::ZERO;
        if let (Job::Attempt(_), Call::Ca(request)) = (job, call) {
            run.on_response(request, result);
        }
        match (job, call, result) {
            (Job::Attempt(domain), _, Err(Error::Refused(refusal))) => {
                let Some(wait) = refusal.retry_after else {
                    return;
                };
                run.resumes_at = now + wait;
                let history = self.histories.entry(domain.clone()).or_default();
                history.waits_until = history.waits_until.max(now + wait);
                if wait > SHORT_WAIT_MAX && !run.is_outdated {
                    cx.probe("network.order-limited");
                    history.limited_until = now + wait;
                    run.has_news = true;
                }
            }
            // An enrollment stores its key before the scheduler records the new account.
            (Job::Attempt(_), _, Ok(Reply::Thumbprint(thumbprint)))
                if *thumbprint != run.thumbprint =>
            {
                run.is_outdated = true;
                run.must_stop = Some("it has the key of another account");
            }
            (_, _, Ok(Reply::Order(state))) => {
                run.polls_at = now + state.retry_after.unwrap_or_default();
            }
            (_, _, Ok(Reply::Renewal(renewal))) => {
                run.has_news = true;
                let issued = run.read.clone().expect("the job has read the id");
                self.on_window(cx, &issued, renewal);
            }
            (_, Call::StoreCertificate(domain), _) => {
                let stored = world.secrets.get(domain).map(|issued| issued.serial);
                if stored.is_none() || stored == run.read.as_ref().map(|issued| issued.serial) {
                    return;
                }
                run.has_stored = true;
                if run.read.is_some() {
                    cx.probe("network.certificate-renewed");
                }
                let validity = world.secrets[domain].certificate.validity;
                if cx.wall() < after_percent(validity, RENEWAL) {
                    self.histories.entry(domain.clone()).or_default().failures = 0;
                }
            }
            (_, Call::Change(Change::Step { domain, step, .. }), Ok(_)) => {
                run.has_news = false;
                if let OrderStep::Issued {
                    validity,
                    renew_at: None,
                } = step
                    && later(cx.wall(), CLOCK_ERROR_MAX) < after_percent(*validity, RENEWAL)
                {
                    let history = self.histories.entry(domain.clone()).or_default();
                    history.starts = 0;
                    history.waits_until = Duration::ZERO;
                }
            }
            (_, Call::Change(_), Err(_)) => {
                run.is_outdated = true;
                self.excuse_news(job);
            }
            _ => {}
        }
    }

    /// What a job could not record is lost through no fault of the client.
    fn excuse_news(&mut self, job: &Job) {
        let run = &self.runs[job];
        if !run.has_news {
            return;
        }
        if let Job::Attempt(domain) = job {
            self.histories
                .entry(domain.clone())
                .or_default()
                .limited_until = Duration::ZERO;
        } else if let Some(issued) = run.read.clone() {
            self.plan(&issued).renew_by = after_percent(issued.certificate.validity, RENEWAL_MAX);
        }
    }

    /// The job has ended, by itself or with its leader.
    pub fn on_end(&mut self, cx: &mut Context<'_>, job: &Job, session: &Session, is_killed: bool) {
        let run = &self.runs[job];
        if is_killed || run.is_outdated {
            if run.started.is_some() {
                cx.probe("network.order-interrupted");
            }
            self.excuse_news(job);
        } else if run.started.is_some() && !run.has_stored && !session.is_doomed {
            let found = format!("{job:?} gives up an order that could succeed: {session:?}");
            cx.violate("network.orders-complete", found);
        } else if run.started.is_some() && !run.has_stored && !run.has_reported_failure {
            let found = format!("{job:?} does not record why its order has failed");
            cx.violate("network.order-failures-are-reported", found);
        }
        let run = self.runs.remove(job).expect("the job has started");
        match job {
            Job::Attempt(domain) if !run.is_cancelled => self.self_checks.on_end(domain, cx.now()),
            Job::Renewals if is_killed => self.review = None,
            Job::Renewals => self.end_review(),
            _ => {}
        }
    }
}

/// The domains without a valid and recorded certificate of the current CA.
pub(crate) fn uncertified(leader: &Services, world: &World, now: Wall) -> Vec<String> {
    let is_certified = |domain: &String| {
        let record = leader.certificate_orders().get(domain);
        world.secrets.get(domain).is_some_and(|issued| {
            let validity = issued.certificate.validity;
            let is_recorded = record.is_some_and(|record| record.validity == Some(validity));
            is_recorded && issued.epoch == world.epoch && now < validity.until
        })
    };
    published(leader)
        .into_iter()
        .filter(|domain| !is_certified(domain))
        .collect()
}
