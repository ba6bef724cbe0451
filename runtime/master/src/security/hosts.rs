//! Handles requests to add a host to a secure cluster, to renew its certificate, or to revoke it.
//! Also issues certificates to scheduler instances.

use super::AccessManager;
use super::authenticator::check_token;
use super::authority::{self, latest};
use super::routes::{Declined, Outcome, SecurityRequest, conflict, invalid, local_failure};
use crate::http::leader::LeaderView;
use std::net::IpAddr;
use std::time::Duration;
use tepui_core::access::{
    Access, Action, Change, Grant, Host, HostId, Mode, NAME_BYTES_MAX, Object, PATTERNS_MAX,
    why_revoked,
};
use tepui_core::ids::MasterId;
use tepui_core::message::operator::Refusal;
use tepui_http::secure::{Name, key_digest};
use tepui_process::net::address;
use tepui_security::api::{self, HostIdentity, Joined, ListedHost};
use tepui_security::bytes::unhex;
use tepui_security::certificates::{self, Subject};
use tepui_security::directory::{host_id, new_host};
use tepui_security::token::{self, Token, seconds};
use tokio::sync::MutexGuard;

/// The timeout for the DNS lookup that verifies a requested name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The public key of a request, and its digest.
pub(super) fn public_key(text: &str) -> Outcome<(Vec<u8>, [u8; 32])> {
    let key = unhex(text).ok_or_else(|| invalid("The public key is not hexadecimal."))?;
    let digest = key_digest(&key);
    Ok((key, digest))
}

pub(super) fn has_key(call: &SecurityRequest, digest: &[u8; 32]) -> bool {
    let peer = call.arrival.peer.as_ref();
    peer.is_some_and(|peer| peer.key == *digest)
}

/// The canonical spelling of an IP address or a DNS name.
pub(super) fn canonical(name: &str) -> String {
    let name = name.trim_matches(['[', ']']).trim_end_matches('.');
    match name.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().to_string(),
        Err(_) => name.to_ascii_lowercase(),
    }
}

/// The names of all masters' hosts. The result is cached, because every host polls every half
/// minute while a cluster is being secured.
fn masters_names(manager: &AccessManager, access: &Access) -> Vec<String> {
    let mut cached = manager.masters_names.lock();
    if cached.0 != access.revision {
        let hosts = access.hosts.values();
        let masters = hosts.filter(|host| host.master.is_some() && host.revoked.is_none());
        let names = masters.flat_map(|host| &host.names).cloned();
        *cached = (access.revision, names.collect());
    }
    cached.1.clone()
}

/// The addresses and names of all masters' hosts.
pub(super) async fn taken_by_masters(call: &SecurityRequest) -> Outcome<Vec<String>> {
    let members = call.master.security.members().await?;
    let members = members
        .iter()
        .filter_map(|one| one.address.rsplit_once(':'));
    let of_hosts = masters_names(&call.master.security, &call.access);
    let taken: Vec<String> = of_hosts
        .iter()
        .map(String::as_str)
        .chain(members.map(|(host, _)| host))
        .map(canonical)
        .collect();
    Ok(taken)
}

/// The subset of `wanted` that the caller's certificate may contain. curl and browsers trust a
/// server by these names alone, so a master's name is granted only to a caller that connects from
/// that master's address.
async fn names(call: &SecurityRequest, wanted: &[String], is_master: bool) -> Outcome<Vec<String>> {
    let from = call.caller.address();
    let mut names = Vec::new();
    let taken = taken_by_masters(call).await?;
    for name in wanted.iter().take(PATTERNS_MAX).map(|one| canonical(one)) {
        let is_text = name.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_text || !(1..=NAME_BYTES_MAX).contains(&name.len()) || names.contains(&name) {
            continue;
        }
        if is_master || !taken.contains(&name) || resolves_to(&name, from).await {
            names.push(name);
        }
    }
    if names.is_empty() {
        names.push(from.to_string());
    }
    Ok(names)
}

pub(super) async fn resolves_to(name: &str, ip: IpAddr) -> bool {
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((name, 0))).await;
    let mut found = found.into_iter().flatten().flatten();
    found.any(|address| address.ip().to_canonical() == ip)
}

pub(super) async fn issue(
    call: &SecurityRequest,
    name: &Name,
    key: &[u8],
    wanted: &[String],
) -> Outcome<HostIdentity> {
    let names = names(call, wanted, matches!(name, Name::Master { .. })).await?;
    Ok(identity(&call.master.security, &call.access, name, key, names).await?)
}

async fn identity(
    manager: &AccessManager,
    access: &Access,
    name: &Name,
    key: &[u8],
    names: Vec<String>,
) -> Result<HostIdentity, Refusal> {
    let is_master = matches!(name, Name::Master { .. });
    let subject = Subject {
        public_key: key,
        name,
        hosts: &names,
    };
    let signer = authority::signer(manager, access)?;
    let lifetime = manager.parts.lifetime;
    let own = signer
        .issue(&subject, certificates::now(), lifetime)
        .map_err(|error| Refusal::Invalid(error.to_string()))?;
    let members = manager.members().await?.into_iter();
    // Only masters get the CA's sealed key, so that they can renew without a leader.
    let ca = latest(access)?;
    let sealed = if is_master { ca.key.clone() } else { None };
    Ok(HostIdentity {
        chain: certificates::to_pem(&certificates::chain(own, &access.authorities)),
        authorities: authority::pem(access)?,
        parents: authority::parents_pem(access),
        mode: access.mode,
        masters: members.map(|one| (one.id.0, one.address)).collect(),
        signer: sealed.map(|key| api::Signer {
            key,
            names,
            lifetime_seconds: lifetime.as_secs(),
        }),
    })
}

/// Issues a new identity to a leader that has none, and revokes the lost one. This happens after a
/// rescue, when only the registry and the cluster key are left. It grants nothing new: those two
/// suffice to sign certificates.
pub(super) async fn certify_leader(manager: &AccessManager) -> Result<(), Refusal> {
    let access = manager.access();
    let parts = &manager.parts;
    // Check for the cluster key first, so that a mistyped directory changes nothing.
    authority::signer(manager, &access)?;
    let key = parts
        .directory
        .ensure_key()
        .map_err(local_failure)?
        .public();
    let digest = key_digest(&key);
    let master = Some(parts.me.id);
    let at = token::now();
    let id = host_id(&digest);
    let names = parts.names.clone();
    let lost = access
        .hosts
        .iter()
        .filter(|(other, host)| **other != id && host.master == master);
    let mut changes: Vec<_> = lost.map(|(&id, _)| Change::Revoke { id, at }).collect();
    let host = new_host(names.clone(), master, &digest, latest(&access)?.number);
    changes.push(Change::Join {
        token: None,
        id,
        host,
    });
    let own = identity(manager, &access, &name_of(id, master), &key, names).await?;
    manager.change(changes).await?;
    parts.directory.replace(None, &own).map_err(local_failure)?;
    tracing::warn!("this master had no identity, and has joined as host {id} by its cluster key");
    Ok(())
}

pub(super) fn name_of(HostId(host): HostId, master: Option<MasterId>) -> Name {
    match master {
        Some(MasterId(id)) => Name::Master { host, id },
        None => Name::Agent { host },
    }
}

/// Chooses the number for a joining master: that of the existing member at `address`, or else a
/// number that no master has ever had.
pub(super) async fn choose_master_id(
    call: &SecurityRequest,
    address: &str,
    must_be_member: bool,
) -> Outcome<MasterId> {
    let members = call.master.node.inspect(|node| {
        let removed = node.log().membership().removed().max();
        (node.masters(), removed)
    });
    let (members, removed) = members.await.ok_or_else(super::ending)?;
    // Read the access state again: another master may have joined since the request began.
    let access = call.master.security.access();
    let mut hosts = access.hosts.iter();
    let Some(member) = members.iter().find(|member| member.address == address) else {
        if must_be_member {
            return Err(call.forbid(format!("no master is at {address}: join with a token")));
        }
        let given = hosts.filter_map(|(_, host)| host.master).chain(removed);
        let last = given.chain(members.iter().map(|member| member.id)).max();
        return Ok(MasterId(last.map_or(1, |last| last.0.saturating_add(1))));
    };
    match hosts.find(|(_, host)| host.master == Some(member.id) && host.revoked.is_none()) {
        None => Ok(member.id),
        Some((id, _)) => Err(conflict(format!(
            "the master at {address} has joined before, with another key. If that is lost, run \
             `tepui hosts revoke {id}` first"
        ))),
    }
}

/// Admits a new host. Returns the host's record and the token that admits it. For a master, it also
/// returns the lock that keeps other joining masters from choosing the same number.
async fn admit<'a>(
    call: &'a SecurityRequest,
    join: &api::Join,
    digest: &[u8; 32],
) -> Outcome<(Host, Option<Token>, Option<MutexGuard<'a, ()>>)> {
    let token = join
        .token
        .as_deref()
        .map(str::parse::<Token>)
        .transpose()
        .map_err(|error| call.forbid(error.to_string()))?;
    let stored = token.as_ref().map(|one| check_token(&call.access, one));
    let stored = stored.transpose().map_err(|why| call.forbid(why))?;
    let mut numbering = None;
    let master = match stored.map(|stored| &stored.grant) {
        Some(Grant::Agent) => None,
        Some(Grant::Master) | None => {
            address::parse(&join.address).map_err(invalid)?;
            numbering = Some(call.master.security.numbering.lock().await);
            Some(choose_master_id(call, &join.address, token.is_none()).await?)
        }
        Some(_) => {
            let why = "that token does not join hosts: see `tepui token create --help`";
            return Err(call.forbid(why.into()));
        }
    };
    let names = names(call, &join.names, master.is_some()).await?;
    let host = new_host(names, master, digest, latest(&call.access)?.number);
    Ok((host, token, numbering))
}

/// The host with this key, unless it is revoked.
pub(super) fn joined_host<'a>(
    call: &'a SecurityRequest,
    digest: &[u8; 32],
) -> Outcome<Option<&'a Host>> {
    let id = host_id(digest);
    let host = call.access.hosts.get(&id);
    match host.filter(|host| *host.key.0 == digest[..]) {
        Some(host) if host.revoked.is_some() => Err(call.forbid(why_revoked(id))),
        host => Ok(host.map(|host| &**host)),
    }
}

pub(super) async fn join(call: &SecurityRequest) -> Outcome<Joined> {
    let join: api::Join = call.read()?;
    let (key, digest) = public_key(&join.public_key)?;
    latest(&call.access)?;
    // Public keys are not secret. Without proof of the private key, a repeated join would give a
    // master's keys to any caller.
    let is_proved = has_key(call, &digest) && join.token.is_some();
    let is_enrolment =
        join.token.is_none() && call.caller.is_open() && call.access.mode == Mode::Securing;
    if !is_proved && !is_enrolment {
        let why = "a join needs a token, and TLS with the host's key: use `tepui join`";
        return Err(call.forbid(why.into()));
    }
    let id = host_id(&digest);
    let repeated = joined_host(call, &digest)?;
    let (host, token, _numbering) = match repeated {
        Some(host) => (host.clone(), None, None),
        None => admit(call, &join, &digest).await?,
    };
    // Issue the certificate first, so that the token is not used up for a key that cannot be
    // certified.
    let master = host.master;
    let name = name_of(id, host.master);
    let mut identity = issue(call, &name, &key, &host.names).await?;
    if repeated.is_none() {
        let done = format!("Joined {}", describe(id, &host));
        let token = token.map(|one| one.id);
        let changes = vec![Change::Join { token, id, host }];
        call.change(changes, &done).await?;
        call.caller.record(&done);
    }
    let mut keys = api::Keys::default();
    if is_proved && let Some(MasterId(number)) = master {
        keys = call.master.security.keyring.reveal(&call.access);
        if identity.masters.iter().all(|(id, _)| *id != number) {
            identity.masters.push((number, join.address));
        }
    }
    Ok(Joined { identity, keys })
}

/// Renews a host's certificate. The caller is identified by its key, so its certificate may be
/// expired or signed by a retired CA.
pub(super) async fn renew(call: &SecurityRequest) -> Outcome<HostIdentity> {
    let (key, digest) = public_key(&call.read::<api::Renew>()?.public_key)?;
    if !has_key(call, &digest) {
        return Err(call.forbid("only a host can renew, by TLS with its certificate".into()));
    }
    let id = host_id(&digest);
    let host = joined_host(call, &digest)?;
    // A master that has missed a CA rotation may renew its certificate even while no master leads,
    // because its vote may be needed to elect one.
    let peer = call.arrival.peer.as_ref();
    let is_locked_out = peer.is_some_and(|peer| peer.name.is_err())
        && host.is_some_and(|host| host.master.is_some());
    let leads = match call.master.leader.view() {
        LeaderView::ThisMaster => true,
        LeaderView::Unknown if is_locked_out => false,
        LeaderView::Unknown => return Err(Refusal::NotLeading { leader: None }.into()),
        LeaderView::Other(leader) => {
            let leader = Some(leader);
            return Err(Refusal::NotLeading { leader }.into());
        }
    };
    let host = host.ok_or_else(|| {
        call.forbid(format!(
            "host {id} has not joined this cluster, or the masters were restored from an earlier \
             backup. Join it with an empty --security_dir"
        ))
    })?;
    let identity = issue(call, &name_of(id, host.master), &key, &host.names).await?;
    let authority = latest(&call.access)?.number;
    if leads && host.authority != authority {
        call.master.security.renewed.lock().insert(id, authority);
    }
    Ok(identity)
}

pub(super) async fn certify(call: &SecurityRequest) -> Outcome<HostIdentity> {
    let instance: api::Instance = call.read()?;
    let caller = &call.caller;
    let action = Action::LeadSchedulers;
    let object = Object::scheduler(&instance.scheduler);
    // An instance polls every few seconds, so only refusals are audited.
    if !caller.may(action, &object) {
        let decided = caller.decide(action, &object);
        decided.map_err(|error| Declined::Forbidden(error.message))?;
    }
    let token_required =
        || invalid("An instance requires a token, so that deleting the token revokes it.");
    let name = Name::Instance {
        token: caller.identity().token.ok_or_else(token_required)?.0,
        scheduler: instance.scheduler.clone(),
    };
    let (key, _) = public_key(&instance.public_key)?;
    issue(call, &name, &key, &instance.names).await
}

/// Describes a host for messages.
pub(crate) fn describe(id: HostId, host: &Host) -> String {
    let name = host.names.first().map_or("", String::as_str);
    match host.master {
        Some(MasterId(number)) => format!("host {id} ({name}, master {number})"),
        None => format!("host {id} ({name})"),
    }
}

impl AccessManager {
    /// All hosts that have joined the cluster.
    #[must_use]
    pub fn listed_hosts(&self) -> Vec<ListedHost> {
        let all = self.access().hosts;
        let names = self.host_names(&all);
        let hosts = all.iter().map(|(id, host)| ListedHost {
            id: id.to_string(),
            name: names.by_host.get(&id.0).map(ToString::to_string),
            names: host.names.clone(),
            master: host.master.map(|master| master.0),
            authority: host.authority,
            joined: seconds(host.joined),
            revoked: host.revoked.map(seconds),
        });
        hosts.collect()
    }
}

pub(super) async fn revoke(call: &SecurityRequest) -> Outcome {
    let wanted = canonical(&call.read::<api::Id>()?.id);
    let hosts = &call.access.hosts;
    let by_id = wanted.parse().ok().and_then(|id| hosts.get_key_value(&id));
    let is_named = |host: &Host| host.revoked.is_none() && host.names.contains(&wanted);
    let mut named = hosts.iter().filter(|(_, host)| is_named(host));
    let by_name = match (named.next(), named.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    };
    let Some((&id, host)) = by_id.or(by_name) else {
        return Err(Declined::Refusal(Refusal::NotFound(format!(
            "No host, or more than one, has the name '{}'. Give an id from `tepui hosts`.",
            tepui_http::excerpt(&wanted)
        ))));
    };
    // A revoked master permanently loses its vote, so the others must still form a majority.
    let members = call.master.security.members().await?;
    let remains_trusted = |one: &&tepui_core::model::MasterInfo| {
        let mut others = hosts.iter().filter(|(other, _)| **other != id);
        others.any(|(_, other)| other.master == Some(one.id) && other.revoked.is_none())
    };
    let is_member = members.iter().any(|one| Some(one.id) == host.master);
    if is_member && members.iter().filter(remains_trusted).count() <= members.len() / 2 {
        return Err(conflict(
            "Without this master, the others would not form a majority. Add another master \
             first, or remove this one with `tepui masters remove`.",
        ));
    }
    let at = token::now();
    let done = format!("Revoked {}", describe(id, host));
    call.change(vec![Change::Revoke { id, at }], &done).await
}
