//! What the client and its driver exchange.

use crate::{AddressProblem, Enrollment, Error, Refusal};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::Range;
use core::time::Duration;
use tepui_apps::{
    Acme, CertificateOrder, Event, OrderStep, Problem, Request, RoutingRequest, Services, Tls,
    Validity,
};
use tepui_core::model::BalancerHost;
use tepui_core::time::{Now, Wall};

/// What the driver tells the client.
#[derive(Debug)]
pub enum Input {
    /// The client's deadline has passed.
    Timeout,
    /// The scheduler's leader has changed, and is this instance or not. Only the leader orders.
    Leading(bool),
    /// The scheduler has had an output for which [`may_need_order`] is true.
    RoutesChanged,
    /// An operator does not want to wait for the next self-checks.
    Retry,
    /// An operator enables ACME. The previous request must have got its [`Output::Enabled`].
    Enable(Enrollment),
    /// A call has ended. The result of a cancelled call is ignored.
    Result(CallId, Result<Reply, Error>),
}

/// What the client asks of the driver.
#[derive(Debug)]
pub enum Output {
    /// Cancel the job's previous call if it still runs, and make this one.
    Call(Job, CallId, Call),
    /// Cancel the job's call, and drop the keys and connections that its calls have left.
    End(Job),
    /// The answer to [`Input::Enable`]: the new settings.
    Enabled(Result<Acme, Error>),
    /// A line for the log.
    Log(Level, String),
}

/// How much a line of the log matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Only for debugging.
    Debug,
    /// Normal progress.
    Info,
    /// An operator may have to act.
    Warning,
}

/// A sequence of calls. Later calls use what the driver has kept from earlier ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// Reads the due domains.
    Queue,
    /// Tries to get a certificate for this domain.
    Attempt(String),
    /// Asks the CA when to renew the certificates.
    Renewals,
    /// Creates or reuses the account.
    Enrollment,
}

/// Pairs a call with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub(crate) u64);

/// One piece of IO. Unless its variant names another reply, that is [`Reply::Done`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Reply with [`Query::answer`], once the masters have stored the state that it has read.
    Read(Query),
    /// Send [`Change::into_request`] to the scheduler.
    Change(Change),
    /// Read the account's secret, and keep it. The reply is [`Reply::StoredAccount`].
    ReadAccount,
    /// Write the account from [`CaCall::CreateAccount`] to its secret.
    StoreAccount,
    /// Read this domain's secret. The reply is [`Reply::StoredCertificate`].
    ReadCertificate(String),
    /// Write the chain from [`CaCall::Download`] and its key to this domain's secret.
    StoreCertificate(String),
    /// Resolve a name, for this port. The reply is [`Reply::Addresses`].
    Resolve(String, u16),
    /// Fetch a challenge from each address. The reply is [`Reply::Fetched`].
    Fetch {
        /// The domain to ask for.
        domain: String,
        /// The servers to ask.
        addresses: Vec<SocketAddr>,
        /// The thumbprint that they must answer with.
        thumbprint: String,
    },
    /// Prepare TLS for the CA of the following requests. This sends nothing.
    SelectCa(Acme),
    /// Send a request to the CA.
    Ca(CaCall),
}

/// A request to the CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaCall {
    /// The reply is [`Reply::Directory`].
    ReadDirectory,
    /// Use the account from [`Call::ReadAccount`], without a check that the CA still has it. The
    /// reply is [`Reply::Thumbprint`].
    OpenAccount,
    /// Set the email address of the open account.
    UpdateAccount(Option<String>),
    /// Create a key and an account with this email address. The reply is [`Reply::Thumbprint`].
    CreateAccount(Option<String>),
    /// Create a key and an order. The reply is [`Reply::Order`], as for the next four requests.
    CreateOrder {
        /// The only name of the certificate.
        domain: String,
        /// The [`Certificate::id`] of the previous certificate.
        replaces: Option<String>,
    },
    /// Fetch the order's state again.
    Poll,
    /// Fetch the order's authorizations.
    ReadAuthorizations,
    /// Let the CA validate the HTTP-01 challenge of the authorization with this index.
    StartChallenge(usize),
    /// Send the signing request.
    Finalize,
    /// Fetch the chain, and check that it is for the order's domain and key. The reply is
    /// [`Reply::Issued`].
    Download,
    /// Ask when to renew the certificate with this id. The reply is [`Reply::Renewal`].
    ReadRenewal(String),
}

/// The result of a successful [`Call`].
#[derive(Debug)]
pub enum Reply {
    /// The call has no other result.
    Done,
    /// The answer to [`Query::Settings`].
    Settings(Option<Acme>),
    /// The answer to the other queries. `None` while ACME is disabled.
    Domains(Option<Domains>),
    /// The directory of the account in the secret. `None` if the secret has no account.
    StoredAccount(Option<String>),
    /// `None` if the secret has no certificate for the domain.
    StoredCertificate(Option<Certificate>),
    /// The addresses of a name, or why it has none.
    Addresses(Result<Vec<SocketAddr>, String>),
    /// One result for each address.
    Fetched(Vec<Result<(), AddressProblem>>),
    /// The CA's directory.
    Directory(Directory),
    /// The thumbprint of the account's key.
    Thumbprint(String),
    /// The latest state of the order.
    Order(OrderState),
    /// The order's certificate.
    Issued(Certificate),
    /// The CA's renewal information.
    Renewal(Renewal),
}

/// The public facts of a domain's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// When it is valid.
    pub validity: Validity,
    /// Its name in ARI. `None` if it does not identify the CA's key.
    pub id: Option<String>,
}

impl Certificate {
    /// Whether less than two thirds of the lifetime have passed, after which a renewal is due.
    pub(crate) fn is_fresh(&self, now: Wall) -> bool {
        let Validity { from, until } = self.validity;
        now.0 < from.0 + (until.0 - from.0) / 3 * 2
    }
}

/// What a CA says about itself.
#[derive(Debug)]
pub struct Directory {
    /// The URL at which people can read its terms.
    pub terms: String,
    /// Whether it requires an external account binding.
    pub requires_external_account: bool,
    /// Whether it supports ARI.
    pub has_renewal_info: bool,
}

/// An order, as the CA has described it.
#[derive(Debug)]
pub struct OrderState {
    /// How far the order is.
    pub status: OrderStatus,
    /// Why it is invalid.
    pub error: Option<Refusal>,
    /// Empty except after [`CaCall::ReadAuthorizations`].
    pub authorizations: Vec<Authorization>,
    /// The `Retry-After` of the latest response.
    pub retry_after: Option<Duration>,
}

/// The states of RFC 8555, section 7.1.6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderStatus {
    /// The domain is not validated yet.
    Pending,
    /// The CA waits for the signing request.
    Ready,
    /// The CA is issuing the certificate.
    Processing,
    /// The certificate is issued.
    Valid,
    /// The order has failed.
    Invalid,
}

/// The proof that the account controls a domain.
#[derive(Debug)]
pub struct Authorization {
    /// Whether the proof is still missing.
    pub is_pending: bool,
    /// Whether its HTTP-01 challenge has started. `None` if the CA offers none.
    pub is_started: Option<bool>,
    /// Why a challenge has failed.
    pub error: Option<Refusal>,
}

/// When the CA wants a certificate renewed.
#[derive(Debug)]
pub struct Renewal {
    /// The suggested period.
    pub window: Range<Wall>,
    /// A page with the reason.
    pub explanation: Option<String>,
    /// When to ask again.
    pub retry_after: Option<Duration>,
}

/// What the client reads from the scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Query {
    /// The CA and the account.
    Settings,
    /// The domains whose certificate must be ordered, the most urgent first.
    Due,
    /// The published domains that have the record of an automatic certificate.
    Recorded,
}

/// Some domains with their records.
#[derive(Debug)]
pub struct Domains {
    pub(crate) setup: Setup,
    pub(crate) records: Vec<(String, CertificateOrder)>,
    /// The top-level group of each domain.
    pub(crate) owners: BTreeMap<String, String>,
}

/// The settings on which the result of a self-check depends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Setup {
    pub acme: Acme,
    pub balancers: Vec<BalancerHost>,
}

impl Query {
    /// Reads the scheduler's state.
    #[must_use]
    pub fn answer(self, services: &Services, now: Now) -> Reply {
        let records = match self {
            Query::Settings => return Reply::Settings(services.acme().cloned()),
            _ if services.acme().is_none() => Vec::new(),
            Query::Due => due_records(services, now),
            Query::Recorded => published_records(services),
        };
        let owner = |domain: &String| Some((domain.clone(), services.owner_of(domain)?.into()));
        let owners = records
            .iter()
            .filter_map(|(domain, _)| owner(domain))
            .collect();
        let balancers = services.host_services().balancers.values();
        Reply::Domains(services.acme().map(|acme| Domains {
            setup: Setup {
                acme: acme.clone(),
                balancers: balancers.cloned().collect(),
            },
            records,
            owners,
        }))
    }
}

fn due_records(services: &Services, now: Now) -> Vec<(String, CertificateOrder)> {
    let mut records = Vec::new();
    for domain in services.due_certificates(now) {
        let record = services.certificate_orders().get(&domain);
        let record = record.cloned().unwrap_or_default();
        records.push((domain, record));
    }
    records
}

fn published_records(services: &Services) -> Vec<(String, CertificateOrder)> {
    let mut records = BTreeMap::new();
    for app in services.published_apps() {
        for route in services.routes(&app) {
            if route.acme_thumbprint.is_some()
                && let Some(site) = route.publication.site()
                && let Some(record) = services.certificate_orders().get(&site.domain)
            {
                records.insert(site.domain.clone(), record.clone());
            }
        }
    }
    records.into_iter().collect()
}

/// What the client writes to the scheduler, unless the state on which it is based has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Enables ACME.
    Settings {
        /// The settings that must still apply.
        previous: Option<Acme>,
        /// The new ones.
        next: Box<Acme>,
    },
    /// Records a step of an order.
    Step {
        /// The account that must still be in use.
        acme: Box<Acme>,
        /// The order's domain.
        domain: String,
        /// The record that the domain must still have, if that matters.
        record: Option<CertificateOrder>,
        /// What has happened.
        step: OrderStep,
    },
}

impl Change {
    /// The scheduler must handle the request before any other input.
    ///
    /// # Errors
    /// If the change is outdated.
    pub fn into_request(self, services: &Services, now: Now) -> Result<Request, tepui_apps::Error> {
        let (is_current, request) = match self {
            Change::Settings { previous, next } => (
                services.acme() == previous.as_ref(),
                RoutingRequest::SetAcme(Some(*next)),
            ),
            Change::Step {
                acme,
                domain,
                record,
                step,
            } => {
                let current = services.certificate_orders().get(&domain);
                // A self-check can take long enough for the domain to be removed.
                let is_wanted =
                    step != OrderStep::Started || services.due_certificates(now).contains(&domain);
                let is_current = is_wanted
                    && is_same_account(services.acme(), &acme)
                    && record.is_none_or(|record| current == Some(&record));
                (is_current, RoutingRequest::Order(domain, step))
            }
        };
        if !is_current {
            let why = "The ACME settings changed during the request. Try again.";
            return Err(tepui_apps::Error::Invalid(vec![Problem::new("/", why)]));
        }
        Ok(Request::Routing(request))
    }
}

/// Whether both settings are for the same account at the same CA.
pub(crate) fn is_same_account(current: Option<&Acme>, other: &Acme) -> bool {
    current.is_some_and(|current| {
        current.directory == other.directory && current.thumbprint == other.thumbprint
    })
}

/// Whether a certificate may have become due with this output of the scheduler. The client finds
/// other cases by its timer.
#[must_use]
pub fn may_need_order(output: &tepui_apps::Output) -> bool {
    match output {
        tepui_apps::Output::Event(_, Event::RoutesChanged(None)) => true,
        tepui_apps::Output::Event(_, Event::StepStarted(plan, 0)) => {
            let versions = plan.apps.iter().filter_map(|app| app.after.as_ref());
            let mut sites = versions.flat_map(|version| version.app.routing.sites());
            sites.any(|site| site.tls == Tls::Automatic)
        }
        _ => false,
    }
}
