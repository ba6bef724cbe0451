//! What is around the ACME client: CAs that fail and limit their clients, DNS records, the load
//! balancers' answers to challenges, and the masters' secrets.

use crate::site::generator::pick;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;
use std::time::Duration;
use tepui_acme::{
    AddressProblem, Authorization, CaCall, Call, Certificate, Directory, Error, OrderState,
    OrderStatus, Refusal, Renewal, Reply,
};
use tepui_apps::{Acme, Services, Validity};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Wall;
use tepui_sim::replicated::Context;

pub(super) const BALANCER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
/// The scheduler's host has no route to this address, but the CA has.
const BALANCER_V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1));
const STRANGER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 99));
const STRANGER_V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 99));
const UNROUTED: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1));
pub(crate) const LINK_LOCAL: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 0, 1)),
    IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1)),
];

const LIFETIME_MILLIS: i64 = 6 * 60_000;

/// The renewal window of a certificate that the CA is about to revoke.
const PAST: Range<Wall> = Wall(0)..Wall(1);

/// How many temporary failures an order must survive.
const MISHAPS_MAX: u32 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Account {
    pub directory: String,
    pub thumbprint: String,
}

#[derive(Clone, Debug)]
pub(crate) struct Issued {
    pub certificate: Certificate,
    pub serial: u64,
    /// The [`World::epoch`] in which it was ordered.
    pub epoch: u64,
    window: Range<Wall>,
}

#[derive(Debug)]
struct Order {
    domain: String,
    status: OrderStatus,
    /// When the validation or the signing ends, once it has started.
    busy_until: Option<Duration>,
    issued: Option<Issued>,
}

/// What the driver and the CA keep for one job.
#[derive(Debug, Default)]
pub(crate) struct Session {
    pub epoch: u64,
    /// Whether something has happened that even a correct client does not overcome in this job.
    pub is_doomed: bool,
    mishaps: u32,
    directory: String,
    account: Option<Account>,
    order: Option<Order>,
}

impl Session {
    pub fn new(epoch: u64) -> Session {
        Session {
            epoch,
            ..Session::default()
        }
    }
}

#[derive(Debug)]
pub(crate) struct World {
    rng: Rng,
    /// How many of 100 requests to the CA fail.
    trouble: u64,
    pub has_renewal_info: bool,
    outage_until: Duration,
    /// Until then, the CA wants each new certificate renewed at once.
    revokes_until: Duration,
    serials: u64,
    /// The thumbprints of the accounts that the CAs accept.
    pub accounts: BTreeSet<String>,
    /// The addresses of the domains that do not just lead to [`BALANCER`].
    records: BTreeMap<String, Vec<IpAddr>>,
    /// The thumbprint with which the load balancers answer the challenges of each domain.
    served: BTreeMap<String, String>,
    /// The account's secret.
    pub key: Option<Account>,
    /// The secrets of the domains.
    pub secrets: BTreeMap<String, Issued>,
    /// How often the configured directory has changed.
    pub epoch: u64,
}

/// The time at which this part of a lifetime has passed.
pub(crate) fn after_percent(validity: Validity, percent: f64) -> Wall {
    let lifetime = (validity.until.0 - validity.from.0) as f64;
    Wall(validity.from.0 + (lifetime * percent / 100.0) as i64)
}

fn draw_window(rng: &mut Rng, validity: Validity) -> Range<Wall> {
    let start = pick(rng, &[35.0, 62.0, 72.0, 92.0]);
    after_percent(validity, start)..after_percent(validity, start + 7.0)
}

fn refusal(status: u16, kind: &str) -> Refusal {
    Refusal {
        status: Some(status),
        kind: kind.into(),
        ..Refusal::default()
    }
}

fn refused(status: u16, kind: &str, retry_after: Option<Duration>) -> Error {
    Error::Refused(Refusal {
        retry_after,
        ..refusal(status, kind)
    })
}

fn no_connection() -> Error {
    Error::Unreachable {
        failure: "ca.invalid: no connection".into(),
        is_temporary: true,
    }
}

fn no_master() -> Error {
    Error::Secrets {
        action: "use a secret".into(),
        why: "no master answers".into(),
        is_temporary: true,
    }
}

impl World {
    pub fn new(mut rng: Rng) -> World {
        World {
            trouble: pick(&mut rng, &[0, 3, 10, 20]),
            has_renewal_info: rng.chance(1, 2),
            rng,
            outage_until: Duration::ZERO,
            revokes_until: Duration::ZERO,
            serials: 0,
            accounts: BTreeSet::new(),
            records: BTreeMap::new(),
            served: BTreeMap::new(),
            key: None,
            secrets: BTreeMap::new(),
            epoch: 0,
        }
    }

    /// A world in which nothing fails, unless [`World::on_tick`] is called.
    pub fn calm(rng: Rng) -> World {
        World {
            trouble: 0,
            ..World::new(rng)
        }
    }

    /// Lets the load balancers serve the leader's current routes.
    pub fn reload(&mut self, leader: &Services) {
        self.served.clear();
        for id in leader.published_apps() {
            for route in leader.balancer_routes(&id) {
                if let Some(thumbprint) = route.acme_thumbprint {
                    self.served.insert(route.publication.name(), thumbprint);
                }
            }
        }
    }

    /// Whether the secret has the key of the configured account.
    pub fn has_key_of(&self, acme: &Acme) -> bool {
        let key = self.key.as_ref();
        key.is_some_and(|key| key.directory == acme.directory && key.thumbprint == acme.thumbprint)
    }

    pub fn has_right_records(&self, domain: &str) -> bool {
        let records = self.records.get(domain);
        records.is_none_or(|addresses| *addresses == [BALANCER, BALANCER_V6])
    }

    pub fn serves(&self, domain: &str, thumbprint: &str) -> bool {
        self.served.get(domain).is_some_and(|one| one == thumbprint)
    }

    /// Lets a second pass, in which load balancers may reload, and records and CAs may change.
    pub fn on_tick(&mut self, cx: &Context<'_, impl Replicated>, leader: &Services) {
        if cx.is_stored() && self.rng.chance(1, 2) {
            self.reload(leader);
        }
        let rng = &mut self.rng;
        if cx.is_healed() {
            self.records.clear();
            self.outage_until = Duration::ZERO;
            return;
        }
        self.records.retain(|_, _| !rng.chance(1, 20));
        for domain in self.served.keys() {
            if rng.chance(1, 60) {
                let choices: [&[IpAddr]; 10] = [
                    &[],
                    &[STRANGER],
                    &[BALANCER, STRANGER],
                    &[BALANCER, STRANGER_V6],
                    &[BALANCER, UNROUTED],
                    &[BALANCER, LINK_LOCAL[0]],
                    &[BALANCER, LINK_LOCAL[1]],
                    &[BALANCER_V6],
                    &[BALANCER, BALANCER_V6],
                    &[BALANCER, BALANCER_V6],
                ];
                self.records
                    .insert(domain.clone(), pick(rng, &choices).into());
            }
        }
        for issued in self.secrets.values_mut() {
            if rng.chance(1, 900) {
                issued.window = PAST;
            } else if rng.chance(1, 600) {
                issued.window = draw_window(rng, issued.certificate.validity);
            }
        }
        if rng.chance(1, 400) {
            self.revokes_until = cx.now() + rng.between(Duration::ZERO, Duration::from_secs(300));
        }
        if rng.chance(self.trouble, 4_000) {
            self.outage_until = cx.now() + rng.between(Duration::ZERO, Duration::from_secs(90));
        }
    }

    fn is_unlucky(&mut self, cx: &Context<'_, impl Replicated>, out_of: u64) -> bool {
        !cx.is_healed() && self.rng.chance(self.trouble, out_of)
    }

    /// Executes a call that is not for the scheduler. `None` if it gets no response.
    pub fn execute(
        &mut self,
        cx: &Context<'_, impl Replicated>,
        session: &mut Session,
        call: &Call,
    ) -> Option<Result<Reply, Error>> {
        Some(match call {
            Call::Resolve(name, port) => {
                let addresses = self.records.get(name).cloned().unwrap_or(vec![BALANCER]);
                let addresses = addresses.into_iter().map(|ip| SocketAddr::new(ip, *port));
                Ok(Reply::Addresses(Ok(addresses.collect())))
            }
            Call::Fetch {
                domain,
                addresses,
                thumbprint,
            } => {
                let fetch = |address: &SocketAddr| match address.ip() {
                    BALANCER if self.serves(domain, thumbprint) => Ok(()),
                    BALANCER => Err(AddressProblem::Status(404)),
                    BALANCER_V6 | UNROUTED => Err(AddressProblem::NoRoute),
                    _ => Err(AddressProblem::Closed),
                };
                Ok(Reply::Fetched(addresses.iter().map(fetch).collect()))
            }
            Call::SelectCa(acme) => {
                session.directory.clone_from(&acme.directory);
                Ok(Reply::Done)
            }
            Call::Ca(_) if cx.now() < self.outage_until => {
                session.is_doomed = true;
                Err(no_connection())
            }
            Call::Ca(call) if self.is_unlucky(cx, 100) => Err(self.fail(session, call)?),
            Call::Ca(call) => self.answer(cx, session, call),
            _ => self.use_secrets(cx, session, call),
        })
    }

    fn use_secrets(
        &mut self,
        cx: &Context<'_, impl Replicated>,
        session: &mut Session,
        call: &Call,
    ) -> Result<Reply, Error> {
        if !cx.is_subscribed() || self.is_unlucky(cx, 1_000) {
            return Err(no_master());
        }
        match call {
            Call::ReadAccount => {
                session.account.clone_from(&self.key);
                return Ok(Reply::StoredAccount(
                    self.key.clone().map(|key| key.directory),
                ));
            }
            Call::ReadCertificate(domain) => {
                let stored = self.secrets.get(domain).map(|one| one.certificate.clone());
                return Ok(Reply::StoredCertificate(stored));
            }
            Call::StoreAccount => self.key.clone_from(&session.account),
            Call::StoreCertificate(domain) => {
                let issued = session
                    .order
                    .as_ref()
                    .and_then(|order| order.issued.clone());
                self.secrets
                    .insert(domain.clone(), issued.expect("it was downloaded"));
            }
            _ => unreachable!("{call:?} is not about secrets"),
        }
        // The response to a write can get lost.
        if self.is_unlucky(cx, 100) {
            return Err(no_master());
        }
        Ok(Reply::Done)
    }

    /// Draws a failure of the CA. `None` if the request hangs.
    fn fail(&mut self, session: &mut Session, call: &CaCall) -> Option<Error> {
        let soon = self.rng.between(Duration::ZERO, Duration::from_secs(20));
        let later = Some(Duration::from_secs(pick(&mut self.rng, &[40, 300])));
        // A request for renewal information has no time limit but that of HTTP.
        let may_hang = !matches!(call, CaCall::ReadDirectory | CaCall::ReadRenewal(_));
        let has_order = session.order.is_some();
        let (error, is_mishap) = match self.rng.below(10) {
            0 | 1 => (
                Some(refused(400, "badNonce", None)),
                has_order || matches!(call, CaCall::CreateOrder { .. }),
            ),
            2 | 3 => (Some(refused(503, "serverInternal", Some(soon))), has_order),
            4 => (Some(refused(503, "serverInternal", later)), false),
            5 => (Some(refused(429, "rateLimited", None)), false),
            6 => (Some(refused(429, "rateLimited", later)), false),
            7 => (Some(refused(400, "rejectedIdentifier", None)), false),
            8 if may_hang => (None, false),
            _ => (Some(no_connection()), has_order),
        };
        session.mishaps += 1;
        session.is_doomed |= !is_mishap || session.mishaps > MISHAPS_MAX;
        error
    }

    fn answer(
        &mut self,
        cx: &Context<'_, impl Replicated>,
        session: &mut Session,
        call: &CaCall,
    ) -> Result<Reply, Error> {
        match call {
            CaCall::ReadDirectory => {
                return Ok(Reply::Directory(Directory {
                    terms: format!("{}/terms", session.directory),
                    requires_external_account: false,
                    has_renewal_info: self.has_renewal_info,
                }));
            }
            CaCall::ReadRenewal(id) => {
                let mut all = self.secrets.values();
                let issued = all.find(|one| one.certificate.id.as_ref() == Some(id));
                let issued = issued.ok_or_else(|| refused(404, "malformed", None))?;
                let seconds = pick(&mut self.rng, &[5, 70, 70, 100]);
                return Ok(Reply::Renewal(Renewal {
                    window: issued.window.clone(),
                    explanation: None,
                    retry_after: Some(Duration::from_secs(seconds)),
                }));
            }
            CaCall::CreateAccount(_) => {
                self.serials += 1;
                let thumbprint = format!("{:043}", self.serials);
                self.accounts.insert(thumbprint.clone());
                session.account = Some(Account {
                    directory: session.directory.clone(),
                    thumbprint: thumbprint.clone(),
                });
                return Ok(Reply::Thumbprint(thumbprint));
            }
            _ => {}
        }
        let account = session.account.clone().expect("the job has read it");
        if *call == CaCall::OpenAccount {
            return Ok(Reply::Thumbprint(account.thumbprint));
        }
        if account.directory != session.directory || !self.accounts.contains(&account.thumbprint) {
            session.is_doomed = true;
            // The account is deleted, or deactivated.
            let kinds = [(400, "accountDoesNotExist"), (403, "unauthorized")];
            let (status, kind) = pick(&mut self.rng, &kinds);
            return Err(refused(status, kind, None));
        }
        match call {
            CaCall::UpdateAccount(_) => return Ok(Reply::Done),
            CaCall::CreateOrder { domain, replaces } => {
                if replaces.is_some() && (!self.has_renewal_info || self.rng.chance(1, 3)) {
                    return Err(refused(409, "alreadyReplaced", None));
                }
                let is_authorized = self.rng.chance(1, 6);
                session.order = Some(Order {
                    domain: domain.clone(),
                    status: if is_authorized {
                        OrderStatus::Ready
                    } else {
                        OrderStatus::Pending
                    },
                    busy_until: None,
                    issued: None,
                });
            }
            _ => {}
        }
        self.advance(cx, session, call, &account.thumbprint)
    }

    fn advance(
        &mut self,
        cx: &Context<'_, impl Replicated>,
        session: &mut Session,
        call: &CaCall,
        thumbprint: &str,
    ) -> Result<Reply, Error> {
        let order = session.order.as_mut().expect("the job has created it");
        let mut busy_until = cx.now() + self.rng.between(Duration::ZERO, Duration::from_secs(6));
        let has_waited = order
            .busy_until
            .is_some_and(|at| at <= cx.now() || cx.is_healed());
        match (call, order.status) {
            (CaCall::StartChallenge(0), OrderStatus::Pending) if order.busy_until.is_none() => {
                order.busy_until = Some(busy_until);
            }
            (CaCall::Poll, OrderStatus::Pending) if has_waited => {
                let domain = &order.domain;
                if self.has_right_records(domain) && self.serves(domain, thumbprint) {
                    order.status = OrderStatus::Ready;
                } else {
                    order.status = OrderStatus::Invalid;
                    session.is_doomed = true;
                }
            }
            (CaCall::Finalize, OrderStatus::Ready) => {
                if self.is_unlucky(cx, 400) {
                    busy_until = Duration::MAX;
                    session.is_doomed = true;
                }
                order.status = OrderStatus::Processing;
                order.busy_until = Some(busy_until);
            }
            (CaCall::Poll, OrderStatus::Processing) if has_waited => {
                order.status = OrderStatus::Valid;
                order.issued = Some(self.issue(cx, session.epoch));
            }
            (CaCall::Download, OrderStatus::Valid) => {
                let issued = order.issued.as_ref().expect("the order is valid");
                return Ok(Reply::Issued(issued.certificate.clone()));
            }
            (CaCall::CreateOrder { .. } | CaCall::Poll | CaCall::ReadAuthorizations, _) => {}
            _ => return Err(refused(403, "orderNotReady", None)),
        }
        let mut authorizations = Vec::new();
        if *call == CaCall::ReadAuthorizations {
            let has_failed = order.status == OrderStatus::Invalid;
            authorizations.push(Authorization {
                is_pending: order.status == OrderStatus::Pending,
                is_started: Some(order.busy_until.is_some()),
                error: has_failed.then(|| refusal(403, "unauthorized")),
            });
        }
        Ok(Reply::Order(OrderState {
            status: order.status,
            error: None,
            authorizations,
            retry_after: pick(&mut self.rng, &[None, None, Some(Duration::from_secs(3))]),
        }))
    }

    fn issue(&mut self, cx: &Context<'_, impl Replicated>, epoch: u64) -> Issued {
        let mut from = cx.wall();
        // The CA's clock is so wrong that the certificate is due at once.
        if self.is_unlucky(cx, 300) {
            from.0 -= LIFETIME_MILLIS * 3 / 4;
        }
        let until = Wall(from.0 + LIFETIME_MILLIS);
        let validity = Validity { from, until };
        let mut window = draw_window(&mut self.rng, validity);
        if cx.now() < self.revokes_until && !cx.is_healed() {
            window = PAST;
        }
        self.serials += 1;
        Issued {
            certificate: Certificate {
                validity,
                id: Some(self.serials.to_string()),
            },
            serial: self.serials,
            epoch,
            window,
        }
    }
}
