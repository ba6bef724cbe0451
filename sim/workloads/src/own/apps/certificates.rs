//! Drives the real ACME client against a simulated CA, and stores the certificates.

use super::{AppUsers, Context, DomainScript};
use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tepui_acme::{
    AddressProblem, Authorization, CaCall, Call, CallId, Certificate, Client, Directory, Error,
    Input, Job, Level, OrderState, OrderStatus, Output, Reply,
};
use tepui_apps::{ACME_SECRET_PREFIX, Acme, Answer, Request, Route, RoutingRequest, Validity};
use tepui_core::scheduler::replicated::Failure;
use tepui_core::time::Wall;
use tepui_sim::replicated::Finding;
use tepui_sim::units::show_duration;
use tepui_workload::SecretVersions;

const DIRECTORY: &str = "https://ca.example/directory";
const THUMBPRINT: &str = "0000000000000000000000000000000000000000000";
const LIFETIME_MILLIS: i64 = 90 * 24 * 3_600_000;

/// The address to which all domains resolve. It stands for all load balancers.
const BALANCERS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

/// The request of `tepui acme enable`.
pub(super) fn enabling() -> Request {
    Request::Routing(RoutingRequest::SetAcme(Some(Acme {
        directory: DIRECTORY.into(),
        thumbprint: THUMBPRINT.into(),
        ..Acme::default()
    })))
}

#[derive(Debug, Default)]
pub(super) struct Certificates {
    /// The client of the scheduler's leader, with its term.
    client: Option<(u64, Client)>,
    /// The calls that wait for the scheduler, by the id of their request.
    changes: BTreeMap<u64, CallId>,
    /// The certificate of each domain.
    stored: BTreeMap<String, Validity>,
    /// When each domain first got a certificate from the CA.
    renewed: BTreeMap<String, Duration>,
    /// The CA's latest order of each domain.
    orders: BTreeMap<String, OrderStatus>,
    /// The certificates that were downloaded and not stored yet.
    downloaded: BTreeMap<String, Validity>,
    ca_fails_until: Duration,
}

impl Certificates {
    /// Call this at the start of the run.
    pub fn begin(&mut self, cx: &Context<'_>, script: &DomainScript) {
        for (domain, expiry) in &script.expiries {
            let until = Wall(cx.wall().0 + expiry.as_millis() as i64);
            let from = cx.wall().min(Wall(until.0 - LIFETIME_MILLIS));
            self.stored.insert(domain.clone(), Validity { from, until });
        }
    }

    pub fn awaits(&self, id: u64) -> bool {
        self.changes.contains_key(&id)
    }

    pub fn fail_ca(&mut self, until: Duration) {
        self.ca_fails_until = self.ca_fails_until.max(until);
    }

    /// Why clients reject the certificate of a route.
    pub fn problem(&self, cx: &Context<'_>, route: &Route) -> Option<&'static str> {
        let secret = route.certificate_secret.as_ref()?;
        match self.stored.get(&route.publication.name()) {
            Some(validity) if cx.wall() >= validity.until => Some("its certificate has expired"),
            None if secret.starts_with(ACME_SECRET_PREFIX) => Some("it has no certificate"),
            _ => None,
        }
    }

    /// `is_reachable` is whether the CA can fetch the challenge of the job's domain.
    fn ask_ca(
        &mut self,
        cx: &Context<'_>,
        domain: &str,
        call: &CaCall,
        is_reachable: bool,
    ) -> Result<Reply, Error> {
        if cx.now() < self.ca_fails_until {
            return Err(Error::Unreachable {
                failure: "ca.example: no connection".into(),
                is_temporary: true,
            });
        }
        let status = match call {
            CaCall::ReadDirectory => {
                return Ok(Reply::Directory(Directory {
                    terms: String::new(),
                    requires_external_account: false,
                    has_renewal_info: false,
                }));
            }
            CaCall::OpenAccount => return Ok(Reply::Thumbprint(THUMBPRINT.into())),
            CaCall::Download => {
                let from = cx.wall();
                let until = Wall(from.0 + LIFETIME_MILLIS);
                let validity = Validity { from, until };
                self.downloaded.insert(domain.into(), validity);
                return Ok(Reply::Issued(Certificate { validity, id: None }));
            }
            CaCall::CreateOrder { .. } => OrderStatus::Pending,
            CaCall::StartChallenge(_) if is_reachable => OrderStatus::Ready,
            CaCall::StartChallenge(_) => OrderStatus::Invalid,
            CaCall::Finalize => OrderStatus::Valid,
            CaCall::Poll | CaCall::ReadAuthorizations => self.orders[domain],
            CaCall::CreateAccount(_) | CaCall::UpdateAccount(_) | CaCall::ReadRenewal(_) => {
                unreachable!("the account exists, and the CA has no renewal information")
            }
        };
        self.orders.insert(domain.into(), status);
        let mut authorizations = Vec::new();
        if *call == CaCall::ReadAuthorizations {
            authorizations.push(Authorization {
                is_pending: status == OrderStatus::Pending,
                is_started: Some(status != OrderStatus::Pending),
                error: None,
            });
        }
        Ok(Reply::Order(OrderState {
            status,
            error: None,
            authorizations,
            retry_after: None,
        }))
    }
}

impl AppUsers {
    /// The secrets of the definitions, and those of the certificates.
    pub(super) fn secrets(&self) -> SecretVersions {
        let domains = self.certificates.stored.keys();
        let names = domains.map(|domain| (format!("{ACME_SECRET_PREFIX}{domain}"), 1));
        let secrets = self.script.secrets.clone();
        if self.certificates.stored.is_empty() {
            return secrets;
        }
        secrets.with_more(names.collect())
    }

    pub(super) fn order_certificates(&mut self, cx: &mut Context<'_>) {
        let Some(term) = cx.term().filter(|_| cx.is_subscribed()) else {
            return;
        };
        let client = &mut self.certificates.client;
        if client.as_ref().is_some_and(|(own, _)| *own == term) {
            // The client sleeps while ACME is disabled, so it must also look for changes.
            return self.run_client(cx, Input::RoutesChanged);
        }
        *client = Some((term, Client::new(self.rng.fork("acme"))));
        self.certificates.changes.clear();
        self.run_client(cx, Input::Leading(true));
    }

    pub(super) fn on_order_recorded(
        &mut self,
        cx: &mut Context<'_>,
        id: u64,
        result: Result<Answer, Failure>,
    ) {
        let call = self.certificates.changes.remove(&id);
        let result = match result {
            Ok(Ok(_)) => Ok(Reply::Done),
            Ok(Err(error)) => Err(Error::Rejected(error)),
            Err(failure) => Err(Error::Unavailable(failure)),
        };
        self.run_client(cx, Input::Result(call.expect("it was awaited"), result));
    }

    /// Passes an input to the client, and executes its calls. Only the scheduler's answers take
    /// time.
    fn run_client(&mut self, cx: &mut Context<'_>, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let (term, client) = self.certificates.client.as_mut().expect("it was created");
            let term = *term;
            // The client of a deposed leader ends with its term.
            let Some(now) = cx.leader_now().filter(|_| cx.term() == Some(term)) else {
                return;
            };
            for output in client.handle(now, input) {
                match output {
                    Output::Call(job, id, call) => {
                        let result = self.execute(cx, &job, id, call);
                        inputs.extend(result.map(|result| Input::Result(id, result)));
                    }
                    Output::Log(Level::Info | Level::Warning, text) => {
                        cx.note(|| format!("the scheduler {text}"));
                    }
                    Output::Log(Level::Debug, _) | Output::End(_) | Output::Enabled(_) => {}
                }
            }
        }
    }

    /// `None` if the result comes with the scheduler's answer.
    fn execute(
        &mut self,
        cx: &mut Context<'_>,
        job: &Job,
        id: CallId,
        call: Call,
    ) -> Option<Result<Reply, Error>> {
        let (leader, now, term) = (cx.leader()?, cx.leader_now()?, cx.term()?);
        let domain = match job {
            Job::Attempt(domain) => domain.as_str(),
            Job::Queue | Job::Renewals | Job::Enrollment => "",
        };
        let is_reachable = self.domains.answers_challenges(cx, domain);
        let certificates = &mut self.certificates;
        Some(Ok(match call {
            Call::Read(query) => query.answer(leader, now),
            Call::Change(change) => match change.into_request(leader, now) {
                Ok(request) => {
                    certificates
                        .changes
                        .insert(cx.request_in(term, request), id);
                    return None;
                }
                Err(error) => return Some(Err(Error::Rejected(error))),
            },
            Call::ReadAccount => Reply::StoredAccount(Some(DIRECTORY.into())),
            Call::ReadCertificate(domain) => {
                let stored = certificates.stored.get(&domain).copied();
                Reply::StoredCertificate(stored.map(|validity| Certificate { validity, id: None }))
            }
            Call::StoreCertificate(domain) => {
                let validity = certificates.downloaded.remove(&domain);
                let validity = validity.expect("the client has downloaded it");
                certificates.stored.insert(domain.clone(), validity);
                certificates.renewed.entry(domain).or_insert(cx.now());
                cx.request_in(term, Request::Secrets(self.secrets()));
                Reply::Done
            }
            Call::Resolve(_, port) => {
                Reply::Addresses(Ok(vec![SocketAddr::from((BALANCERS, port))]))
            }
            Call::Fetch { .. } if is_reachable => Reply::Fetched(vec![Ok(())]),
            Call::Fetch { .. } => Reply::Fetched(vec![Err(AddressProblem::Silent)]),
            Call::StoreAccount | Call::SelectCa(_) => Reply::Done,
            Call::Ca(call) => return Some(certificates.ask_ca(cx, domain, &call, is_reachable)),
        }))
    }

    /// What became of each certificate in `certificates_expire`. One that neither expired nor was
    /// renewed fails the run, because it has tested nothing.
    pub(super) fn certificate_findings(&self, cx: &Context<'_>) -> Vec<Finding> {
        let finding = |(domain, expiry): (&String, &Duration)| {
            let mut broken_at = None;
            let found = match self.certificates.renewed.get(domain) {
                Some(at) => format!("renewed at {}", show_duration(*at)),
                None if *expiry <= cx.now() => "it expired, and was not renewed".into(),
                None => {
                    broken_at = Some(cx.now());
                    "the run ended earlier: set a later `liveness: { after: 1h }`".into()
                }
            };
            Finding {
                demand: format!("certificates_expire: {domain} {}", show_duration(*expiry)),
                found,
                broken_at,
            }
        };
        self.script.domains.expiries.iter().map(finding).collect()
    }
}
