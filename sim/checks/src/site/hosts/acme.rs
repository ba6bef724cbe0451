//! Drives the shipped ACME client against CAs that fail, and plays its operator.

use super::ca::{BALANCER, Session, World};
use crate::site::driver::watched;
use crate::site::generator::pick;
use crate::site::generator::publishers::requests::draw_acme;
use crate::site::invariants::orders::{Promises, uncertified};
use crate::site::{Context, services};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_acme::{
    CaCall, Call, CallId, Change, Client, DEFAULT_DIRECTORY, Enrollment, Error, Input, Job, Output,
    Query, Reply,
};
use tepui_apps::{ACME_SECRET_PREFIX, Acme, Answer, Request, RoutingRequest, Services};
use tepui_core::model::{BalancerHost, HostRef};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_workload::SecretVersions;

/// The token of the wake-ups at which [`AcmeDriver::on_wake`] must be called.
pub(crate) const ACME_TOKEN: u64 = u64::MAX - 2;

const TICK: Duration = Duration::from_secs(1);
const CALL_TAKES_MAX: Duration = Duration::from_millis(300);

/// A change is checked when it is sent, so it must not overtake a request that is on its way.
const REQUESTS_APART: Duration = Duration::from_millis(20);

#[derive(Debug)]
enum Phase {
    /// The call is executed at this time.
    Due(Duration),
    /// The scheduler has the request with this id.
    Sent(u64),
    Hanging,
}

#[derive(Debug)]
struct OpenCall {
    id: CallId,
    call: Call,
    since: Duration,
    phase: Phase,
}

#[derive(Debug)]
pub(crate) struct AcmeDriver {
    rng: Rng,
    world: World,
    promises: Promises,
    /// The client of the leader with this term.
    client: Option<(u64, Client)>,
    sessions: BTreeMap<Job, Session>,
    calls: BTreeMap<Job, OpenCall>,
    next_tick: Duration,
    next_wake: Duration,
    last_request: Duration,
    /// The secrets that the leader was told, by the request with this id.
    listed: Option<(u64, BTreeMap<String, u64>)>,
    /// The directory and the self-check that the operator wants, from `enables_at` on.
    wanted: Acme,
    enables_at: Duration,
    enrolling: Option<Enrollment>,
    /// The directory that the enrollment must use, once it has read the settings.
    enrolling_at: String,
    /// The email address that the enrollment has given the CA. Empty if it has removed it.
    contact: Option<String>,
    /// The operator's open request to retry a domain.
    retrying: Option<(u64, String)>,
}

impl AcmeDriver {
    pub fn new(mut rng: Rng) -> AcmeDriver {
        AcmeDriver {
            world: World::new(rng.fork("world")),
            wanted: draw_acme(&mut rng),
            rng,
            promises: Promises::default(),
            client: None,
            sessions: BTreeMap::new(),
            calls: BTreeMap::new(),
            next_tick: Duration::ZERO,
            next_wake: Duration::ZERO,
            last_request: Duration::ZERO,
            listed: None,
            enables_at: Duration::ZERO,
            enrolling: None,
            enrolling_at: String::new(),
            contact: None,
            retrying: None,
        }
    }

    pub fn on_wake(&mut self, cx: &mut Context<'_>) {
        self.follow_leader(cx);
        let now = cx.now();
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.tick(cx);
        }
        self.handle(cx, Input::Timeout);
        let is_due = |open: &OpenCall| matches!(open.phase, Phase::Due(at) if at <= now);
        while let Some((job, _)) = self.calls.iter().find(|(_, open)| is_due(open)) {
            self.execute(cx, &job.clone());
        }
        self.plan_wake(cx);
    }

    pub fn on_output(&mut self, cx: &mut Context<'_>, output: &tepui_apps::Output) {
        if tepui_acme::may_need_order(output) {
            self.follow_leader(cx);
            self.handle(cx, Input::RoutesChanged);
            self.plan_wake(cx);
        }
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: &Result<Answer, Failure>) {
        self.follow_leader(cx);
        let is_accepted = matches!(result, Ok(Ok(_)));
        if !is_accepted {
            self.listed.take_if(|(request, _)| *request == id);
        }
        if let Some((_, domain)) = self.retrying.take_if(|(request, _)| *request == id)
            && is_accepted
        {
            self.promises.on_retry_accepted(&domain);
            self.handle(cx, Input::Retry);
        }
        let is_answered = |open: &OpenCall| matches!(open.phase, Phase::Sent(sent) if sent == id);
        if let Some((job, _)) = self.calls.iter().find(|(_, open)| is_answered(open)) {
            let result = match result {
                Ok(Ok(_)) => Ok(Reply::Done),
                Ok(Err(error)) => Err(Error::Rejected(error.clone())),
                Err(failure) => Err(Error::Unavailable(failure.clone())),
            };
            self.finish(cx, &job.clone(), result);
        }
        self.plan_wake(cx);
    }

    pub fn missing(&self, cx: &Context<'_>, leader: &Services) -> Option<String> {
        if !self.is_enabled(leader) {
            return Some("ACME is not enabled".into());
        }
        let domain = uncertified(leader, &self.world, cx.wall()).pop()?;
        Some(format!("{domain} has no certificate"))
    }

    fn plan_wake(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        let mut next = self.next_tick.max(now);
        for open in self.calls.values() {
            if let Phase::Due(at) = open.phase {
                next = next.min(at.max(now));
            }
        }
        if let Some((_, client)) = &self.client
            && let Some((deadline, clock)) = client.deadline().zip(cx.leader_now())
        {
            // The leader's clock may be slow.
            next = next.min(now + deadline.since(clock.mono) + Duration::from_millis(1));
        }
        if self.next_wake <= now || next < self.next_wake {
            self.next_wake = next.max(now + Duration::from_micros(1));
            cx.wake_after(self.next_wake - now, ACME_TOKEN);
        }
    }

    /// Ends the previous leader's client without notice, and starts that of the new leader.
    fn follow_leader(&mut self, cx: &mut Context<'_>) {
        if cx.term() == self.client.as_ref().map(|(term, _)| *term) {
            return;
        }
        self.calls.clear();
        for (job, session) in std::mem::take(&mut self.sessions) {
            self.promises.on_end(cx, &job, &session, true);
        }
        self.enrolling = None;
        self.listed = None;
        self.promises.on_term(cx.now());
        let rng = Rng::from_seed(self.rng.next_u64(), "client");
        self.client = cx.term().map(|term| (term, Client::new(rng)));
        self.handle(cx, Input::Leading(true));
    }

    fn handle(&mut self, cx: &mut Context<'_>, input: Input) {
        let Some(((_, client), now)) = self.client.as_mut().zip(cx.leader_now()) else {
            return;
        };
        for output in client.handle(now, input) {
            match output {
                Output::Call(job, id, call) => self.start(cx, job, id, call),
                Output::End(job) => {
                    self.calls.remove(&job);
                    let session = self.sessions.remove(&job).expect("the job has started");
                    self.promises.on_end(cx, &job, &session, false);
                }
                Output::Enabled(result) => {
                    cx.note(|| format!("acme enable: {result:?}"));
                    self.enrolling = None;
                    if let Ok(acme) = result
                        && !self.has_account(&acme)
                    {
                        let found = format!("{acme:?} has the key {:?}", self.world.key);
                        cx.violate("network.accounts-are-kept", found);
                    }
                }
                Output::Log(_, text) => cx.note(|| format!("acme: {text}")),
            }
        }
    }

    fn start(&mut self, cx: &mut Context<'_>, job: Job, id: CallId, call: Call) {
        if !self.sessions.contains_key(&job) {
            self.sessions
                .insert(job.clone(), Session::new(self.world.epoch));
            self.promises.on_start(cx, &job);
        }
        let since = cx.now();
        let takes = match call {
            Call::Read(_) => Duration::ZERO,
            _ => self.rng.between(Duration::ZERO, CALL_TAKES_MAX),
        };
        let phase = Phase::Due(since + takes);
        self.calls.insert(
            job,
            OpenCall {
                id,
                call,
                since,
                phase,
            },
        );
    }

    fn execute(&mut self, cx: &mut Context<'_>, job: &Job) {
        let leader = services(cx).expect("only a leader has a client");
        let now = cx.leader_now().expect("only a leader has a client");
        let open = self.calls.get_mut(job).expect("the call is due");
        let is_free = cx.is_subscribed() && cx.now() >= self.last_request + REQUESTS_APART;
        let can_run = match open.call {
            Call::Read(_) => is_free && cx.is_stored(),
            Call::Change(_) => is_free,
            _ => true,
        };
        if !can_run {
            open.phase =
                Phase::Due(cx.now() + self.rng.between(REQUESTS_APART, 5 * REQUESTS_APART));
            return;
        }
        let call = open.call.clone();
        if let Call::Read(query) = call {
            self.promises.observe(leader, &mut self.world);
            if query == Query::Settings {
                let given = self
                    .enrolling
                    .as_ref()
                    .and_then(|one| one.directory.as_deref());
                let current = leader.acme().map(|acme| acme.directory.as_str());
                self.enrolling_at = given.or(current).unwrap_or(DEFAULT_DIRECTORY).into();
            }
            if query == Query::Due {
                self.promises.on_due_read(leader, now, cx.now());
            }
            return self.finish(cx, job, Ok(query.answer(leader, now)));
        }
        if let Call::Ca(CaCall::CreateAccount(email) | CaCall::UpdateAccount(email)) = &call {
            self.contact = Some(email.clone().unwrap_or_default());
        }
        match &call {
            Call::Ca(CaCall::CreateAccount(_)) => self.check_new_account(cx),
            Call::Change(Change::Settings { previous, next }) => {
                self.check_enabling(cx, previous.as_ref(), next);
            }
            _ => {}
        }
        let session = self.sessions.get_mut(job).expect("the job has started");
        self.promises.on_call(cx, &self.world, job, session, &call);
        let phase = match call {
            Call::Change(change) => match change.into_request(leader, now) {
                Ok(request) => Phase::Sent(self.send(cx, request)),
                Err(error) => return self.finish(cx, job, Err(error.into())),
            },
            _ => match self.world.execute(cx, session, &call) {
                Some(result) => return self.finish(cx, job, result),
                None => Phase::Hanging,
            },
        };
        self.calls.get_mut(job).expect("the call is open").phase = phase;
    }

    fn finish(&mut self, cx: &mut Context<'_>, job: &Job, result: Result<Reply, Error>) {
        let open = self.calls.remove(job).expect("the call is open");
        if matches!(open.call, Call::Ca(_) | Call::Change(_)) {
            cx.note(|| format!("{job:?}: {:?}: {result:?}", open.call));
        }
        self.promises
            .on_result(cx, &self.world, job, &open.call, &result);
        self.handle(cx, Input::Result(open.id, result));
    }

    fn send(&mut self, cx: &mut Context<'_>, request: Request) -> u64 {
        self.last_request = cx.now();
        let term = cx.term().expect("requests are for a leader");
        cx.request_in(term, watched::Call::of(request))
    }

    fn tick(&mut self, cx: &mut Context<'_>) {
        let Some(leader) = services(cx) else { return };
        if cx.is_stored() {
            self.promises.observe(leader, &mut self.world);
        }
        self.world.on_tick(cx, leader);
        for (job, open) in &mut self.calls {
            if !matches!(open.call, Call::Ca(_)) {
                if cx.now() > open.since + 2 * TICK {
                    self.promises.on_disturbance();
                }
                continue;
            }
            self.promises.check_limit(cx, job);
            if cx.is_healed() && matches!(open.phase, Phase::Hanging) {
                open.phase = Phase::Due(cx.now());
            }
        }
        if !cx.is_subscribed() {
            return self.promises.on_disturbance();
        }
        self.promises.on_tick(cx, leader, &self.world);
        self.list_secrets(cx);
        if !cx.is_healed() {
            self.meddle(cx);
        }
        self.repair(cx, leader);
    }

    /// Tells the leader which secrets exist, as its driver does with some delay.
    fn list_secrets(&mut self, cx: &mut Context<'_>) {
        let mut versions = BTreeMap::new();
        for (domain, issued) in &self.world.secrets {
            versions.insert(format!("{ACME_SECRET_PREFIX}{domain}"), issued.serial);
        }
        if self
            .listed
            .as_ref()
            .is_none_or(|(_, listed)| *listed != versions)
        {
            let request = Request::Secrets(SecretVersions::new(versions.clone()));
            self.listed = Some((self.send(cx, request), versions));
        }
    }

    fn has_account(&self, acme: &Acme) -> bool {
        self.world.has_key_of(acme) && self.world.accounts.contains(&acme.thumbprint)
    }

    fn is_enabled(&self, leader: &Services) -> bool {
        leader.acme().is_some_and(|acme| {
            acme.directory == self.wanted.directory
                && acme.skips_self_check == self.wanted.skips_self_check
                && self.has_account(acme)
        })
    }

    fn check_new_account(&self, cx: &mut Context<'_>) {
        let enrollment = self.enrolling.as_ref().expect("an operator has asked");
        let has_account = self.world.key.as_ref().is_some_and(|key| {
            self.enrolling_at == key.directory && self.world.accounts.contains(&key.thumbprint)
        });
        if has_account || !enrollment.agrees_to_terms {
            let found = format!(
                "{enrollment:?} creates an account beside {:?}",
                self.world.key
            );
            cx.violate("network.accounts-are-kept", found);
        }
    }

    fn check_enabling(&self, cx: &mut Context<'_>, previous: Option<&Acme>, acme: &Acme) {
        let enrollment = self.enrolling.as_ref().expect("an operator has asked");
        let kept = previous.filter(|one| one.directory == self.enrolling_at);
        let setting = |given: &Option<String>, kept: Option<&String>| {
            given
                .as_ref()
                .or(kept)
                .filter(|text| !text.is_empty())
                .cloned()
        };
        let kept_roots = kept.and_then(|one| one.trusted_roots.as_ref());
        let expected = Acme {
            directory: self.enrolling_at.clone(),
            email: setting(&enrollment.email, kept.and_then(|one| one.email.as_ref())),
            trusted_roots: setting(&enrollment.trusted_roots, kept_roots),
            skips_self_check: enrollment.skips_self_check,
            ..acme.clone()
        };
        let has_told_ca = self.contact == Some(acme.email.clone().unwrap_or_default());
        if *acme != expected
            || !has_told_ca
            || !self.world.has_key_of(acme)
            || !enrollment.agrees_to_terms
        {
            let key = &self.world.key;
            let found = format!("{enrollment:?} turns {previous:?} into {acme:?}, with {key:?}");
            cx.violate("network.accounts-are-kept", found);
        }
    }

    /// Now and then, changes the settings, deletes a secret, or closes the account.
    fn meddle(&mut self, cx: &mut Context<'_>) {
        let domains = Vec::from_iter(self.promises.published.iter().cloned());
        match self.rng.below(600) {
            0 | 1 => {
                self.wanted = draw_acme(&mut self.rng);
                self.wanted.skips_self_check = self.rng.chance(1, 3);
            }
            2 => {
                cx.note(|| "acme disable".into());
                self.enables_at = cx.now() + self.rng.between(TICK, 30 * TICK);
                self.send(cx, Request::Routing(RoutingRequest::SetAcme(None)));
            }
            3 if self.enrolling.is_none() => self.world.accounts.clear(),
            4 | 5 | 12..=14 => self.enable(cx),
            6 => {
                let balancer = BalancerHost {
                    hostname: "balancer".into(),
                    ip: Some(BALANCER.to_string()),
                    http_port: 80,
                    https_port: 443,
                    trusted_proxies: Vec::new(),
                };
                let request = RoutingRequest::SetBalancer(HostRef::Certificate(99), Some(balancer));
                self.send(cx, Request::Routing(request));
            }
            7 | 8 if !domains.is_empty() => {
                let domain = pick(&mut self.rng, &domains);
                cx.note(|| format!("secret delete {ACME_SECRET_PREFIX}{domain}"));
                self.world.secrets.remove(&domain);
            }
            9..=11 if !domains.is_empty() => {
                let domain = pick(&mut self.rng, &domains);
                self.retry(cx, domain);
            }
            _ => {}
        }
    }

    /// Enables ACME until it has the wanted settings. At the end, waits for no backoff.
    fn repair(&mut self, cx: &mut Context<'_>, leader: &Services) {
        if !self.is_enabled(leader) {
            if cx.is_healed() || (cx.now() >= self.enables_at && self.rng.chance(1, 3)) {
                self.enable(cx);
            }
        } else if cx.is_healed() {
            for domain in uncertified(leader, &self.world, cx.wall()) {
                self.retry(cx, domain);
            }
        }
    }

    fn enable(&mut self, cx: &mut Context<'_>) {
        if self.enrolling.is_some() {
            return;
        }
        let is_enabled = services(cx).is_some_and(|leader| leader.acme().is_some());
        let names_directory = !is_enabled || self.rng.chance(2, 3);
        let mut draw = |text| {
            pick(
                &mut self.rng,
                &[None, None, Some(""), Some(text), Some(text)],
            )
        };
        let enrollment = Enrollment {
            email: draw("admin@shop.example").map(String::from),
            trusted_roots: draw("roots").map(String::from),
            agrees_to_terms: self.rng.chance(7, 8),
            directory: names_directory.then(|| self.wanted.directory.clone()),
            skips_self_check: self.wanted.skips_self_check,
        };
        self.contact = None;
        self.enrolling = Some(enrollment.clone());
        self.handle(cx, Input::Enable(enrollment));
    }

    fn retry(&mut self, cx: &mut Context<'_>, domain: String) {
        if self.retrying.is_none() && self.promises.is_waiting(&domain, cx.now()) {
            cx.note(|| format!("acme retry {domain}"));
            self.promises.on_retry(&domain, cx.now());
            let request = Request::Routing(RoutingRequest::RetryOrder(domain.clone()));
            self.retrying = Some((self.send(cx, request), domain));
        }
    }
}
