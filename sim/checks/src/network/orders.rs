//! The invariants about certificates, as `runtime/docs/reference/acme.md` promises them. They watch
//! the ACME client's calls, and never its state.

use super::Context;
use super::ca::{Issued, LINK_LOCAL, Session, World, after_percent};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_acme::{CaCall, Call, Change, Error, Job, Renewal, Reply};
use tepui_core::time::{Wall, doubled};
use tepui_services::{Acme, OrderStep, Services};

const FIRST_WAIT: Duration = Duration::from_secs(2 * 60);
const WAIT_MAX: Duration = Duration::from_secs(6 * 3_600);
const FAILURES_COUNT_FOR: Duration = Duration::from_secs(3_600);
const ORDER_TAKES_MAX: Duration = Duration::from_secs(180);
const ENROLLMENT_TAKES_MAX: Duration = Duration::from_secs(20);
const ATTEMPTS_MAX: usize = 8;
const SELF_CHECK_PAUSE_MAX: Duration = Duration::from_secs(60);

/// An order waits out a `Retry-After` up to this length. A longer one is recorded.
const SHORT_WAIT_MAX: Duration = Duration::from_secs(30);

/// The percentages of the lifetime after which a certificate is renewed: by default, and at the
/// latest.
const RENEWAL: f64 = 200.0 / 3.0;
const RENEWAL_MAX: f64 = 500.0 / 6.0;

/// How far the leaders' clocks may differ from the CA's.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(5);

/// How long an undisturbed client may take to start what is due.
const REACTION_MAX: Duration = Duration::from_secs(25);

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
    /// How often the CA has named a renewal window that had begun.
    urgent_windows: u32,
}

/// When one certificate may and must be renewed, and the CA be asked about that.
#[derive(Debug)]
struct Plan {
    renew_from: Wall,
    renew_by: Wall,
    ask_from: Duration,
    ask_by: Duration,
}

/// What one job has done.
#[derive(Debug, Default)]
struct Run {
    has_right_records: bool,
    has_passed: bool,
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
    /// The ends of the CA's latest `Retry-After` on an error, and on a success.
    resumes_at: Duration,
    polls_at: Duration,
    /// Whether the client has learned something from the CA that the scheduler has not stored.
    has_news: bool,
    /// Whether the job cannot finish, because the account has changed or the scheduler refuses.
    is_outdated: bool,
}

#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The stored settings, and the domains that they apply to.
    acme: Option<Acme>,
    directory: Option<String>,
    pub published: BTreeSet<String>,
    histories: BTreeMap<String, History>,
    /// By serial number.
    plans: BTreeMap<u64, Plan>,
    runs: BTreeMap<Job, Run>,
    /// Since when each domain has needed an order, or a request for its renewal information, while
    /// nothing has hindered the client.
    unordered: BTreeMap<String, Duration>,
    unasked: BTreeMap<String, Duration>,
    term_start: Duration,
    /// Whether a request for renewal information has failed in this term.
    has_renewal_failed: bool,
}

/// The domains that need an automatic certificate.
fn published(leader: &Services) -> BTreeSet<String> {
    let apps = leader.published_apps();
    let routes = apps.iter().flat_map(|id| leader.routes(id));
    let automatic = routes.filter(|route| route.acme_thumbprint.is_some());
    automatic.map(|route| route.publication.name()).collect()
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
    fn plan(&mut self, issued: &Issued) -> &mut Plan {
        let at = after_percent(issued.certificate.validity, RENEWAL);
        self.plans.entry(issued.serial).or_insert(Plan {
            renew_from: at,
            renew_by: at,
            ask_from: Duration::ZERO,
            ask_by: Duration::ZERO,
        })
    }

    pub fn on_term(&mut self, now: Duration) {
        self.term_start = now;
        self.has_renewal_failed = false;
        for plan in self.plans.values_mut() {
            plan.ask_from = Duration::ZERO;
        }
        self.on_disturbance();
    }

    /// The client could not use the scheduler or the masters, so its deadlines start again.
    pub fn on_disturbance(&mut self) {
        self.unordered.clear();
        self.unasked.clear();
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
        self.runs.insert(job.clone(), Run::default());
        if self.attempts() > ATTEMPTS_MAX {
            let found = format!("{} domains are checked or ordered at once", self.attempts());
            cx.violate("network.orders-are-bounded", found);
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
                run.has_passed = run.has_right_records && world.serves(domain, thumbprint);
                if addresses.iter().any(|address| address.ip() == LINK_LOCAL) {
                    let found = format!("the self-check of {domain} uses a link-local address");
                    cx.violate("network.orders-are-checked", found);
                }
            }
            Call::ReadCertificate(domain) => {
                run.read = world.secrets.get(domain).cloned();
                run.has_news = false;
            }
            Call::SelectCa(acme) => {
                run.skips_self_check = acme.skips_self_check;
                run.thumbprint.clone_from(&acme.thumbprint);
            }
            Call::Change(Change::Step { domain, step, .. }) => {
                let history = self.histories.entry(domain.clone()).or_default();
                if *step == OrderStep::Started {
                    let is_published = cx
                        .leader()
                        .is_some_and(|one| published(one).contains(domain));
                    run.started = is_published.then_some(now);
                    let wait = doubled(FIRST_WAIT, history.starts, WAIT_MAX);
                    history.waits_until = history.waits_until.max(now + wait);
                    history.starts += 1;
                    history.last_start = now;
                }
            }
            Call::Ca(request) => {
                run.first_request.get_or_insert(now);
                let mut earliest = run.resumes_at;
                if *request == CaCall::Poll {
                    earliest = earliest.max(run.polls_at);
                }
                // The leader's clock may be fast.
                if matches!(job, Job::Attempt(_)) && now + Duration::from_millis(100) < earliest {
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
                        if !self.has_renewal_failed && now + CLOCK_ERROR_MAX < ask_from {
                            let found = format!("the CA is asked about {id} before {ask_from:?}");
                            cx.violate("network.retry-after-is-respected", found);
                        }
                    }
                    _ => {}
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
        if result.is_err() {
            self.has_renewal_failed |= *job == Job::Renewals;
            if !matches!(call, Call::Ca(_)) {
                self.on_disturbance();
            }
        }
        let run = self.runs.get_mut(job).expect("the job has started");
        // Only the CA's latest response says when to poll.
        run.polls_at = Duration::ZERO;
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
            (Job::Attempt(_), _, Ok(Reply::Thumbprint(thumbprint))) => {
                run.is_outdated |= *thumbprint != run.thumbprint;
            }
            (_, _, Ok(Reply::Order(state))) => {
                run.polls_at = now + state.retry_after.unwrap_or_default();
            }
            (_, _, Ok(Reply::Renewal(renewal))) => {
                run.has_news = true;
                let issued = run.read.clone().expect("the job has read the id");
                self.on_window(cx, world, &issued, renewal);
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

    fn on_window(
        &mut self,
        cx: &mut Context<'_>,
        world: &World,
        issued: &Issued,
        renewal: &Renewal,
    ) {
        cx.probe("network.renewal-window");
        let mut renew_by = renewal.window.end.max(cx.wall());
        let mut secrets = world.secrets.iter();
        if renewal.window.start <= later(cx.wall(), CLOCK_ERROR_MAX)
            && let Some((domain, _)) = secrets.find(|(_, one)| one.serial == issued.serial)
        {
            // A CA that wants every certificate renewed at once is followed ever more slowly.
            let history = self.histories.entry(domain.clone()).or_default();
            if let Some(repeats) = history.urgent_windows.checked_sub(1) {
                renew_by = later(
                    renew_by,
                    doubled(Duration::from_secs(60), repeats, WAIT_MAX),
                );
            }
            history.urgent_windows += 1;
        }
        let plan = self.plan(issued);
        plan.renew_from = plan.renew_from.min(renewal.window.start);
        plan.renew_by = renew_by.min(after_percent(issued.certificate.validity, RENEWAL_MAX));
        plan.ask_from = cx.now() + renewal.retry_after.unwrap_or_default();
        plan.ask_by = plan.ask_from;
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
        }
        self.runs.remove(job);
    }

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
    pub fn on_tick(&mut self, cx: &mut Context<'_>, world: &World) {
        let now = cx.now();
        let Some(acme) = self.acme.clone().filter(|acme| world.has_key_of(acme)) else {
            return self.on_disturbance();
        };
        self.unordered
            .retain(|domain, _| self.published.contains(domain));
        self.unasked
            .retain(|domain, _| self.published.contains(domain));
        // Domains with an error get only half of the places.
        let has_room = self.attempts() < ATTEMPTS_MAX / 2;
        // The pause between self-checks grows slowly, and starts again with each leader.
        let reaction = REACTION_MAX + ((now - self.term_start) / 8).min(SELF_CHECK_PAUSE_MAX);
        for domain in self.published.clone() {
            let current = world
                .secrets
                .get(&domain)
                .filter(|one| one.epoch == world.epoch);
            let is_due = current.is_none_or(|issued| self.plan(issued).renew_by <= cx.wall());
            let passes =
                world.has_right_records(&domain) && world.serves(&domain, &acme.thumbprint);
            let is_owed = is_due
                && has_room
                && (passes || acme.skips_self_check)
                && !self.is_ordering(&domain)
                && !self.is_waiting(&domain, now);
            if lasted(&mut self.unordered, &domain, is_owed, now) > reaction {
                let found = format!("{domain} is not ordered, and has {current:?}");
                cx.violate("network.orders-are-timely", found);
            }
            let is_recorded = self
                .histories
                .get(&domain)
                .is_some_and(|one| one.starts == 0);
            let may_ask = world.has_renewal_info && is_recorded && !self.has_renewal_failed;
            let must_ask = may_ask
                && current.is_some_and(|issued| {
                    let plan = self.plan(issued);
                    plan.ask_by <= now && later(cx.wall(), CLOCK_ERROR_MAX) < plan.renew_from
                });
            if lasted(&mut self.unasked, &domain, must_ask, now) > REACTION_MAX {
                let found = format!("the CA is not asked when to renew {domain}");
                cx.violate("network.orders-are-timely", found);
            }
        }
    }
}

/// The domains without a valid and recorded certificate of the current CA.
pub(super) fn uncertified(leader: &Services, world: &World, now: Wall) -> Vec<String> {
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
