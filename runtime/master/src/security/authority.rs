//! The security mode and the CAs: securing a running cluster, and rotating its CA.

use super::duties::{address, nudge_agents};
use super::routes::{Outcome, SecurityRequest, conflict, invalid, local_failure};
use super::{AccessManager, hosts, networks};
use std::time::Duration;
use tepui_api::problems::CA_WARNING_TIME;
use tepui_api::time::Moment;
use tepui_core::access::{self, Access, Action, Change, Mode, Object};
use tepui_core::message::operator::Refusal;
use tepui_core_master::MasterNode;
use tepui_http::secure::{self, Expect, Pin};
use tepui_security::api::{self, Issued, Status};
use tepui_security::certificates::{self, Authority};
use tepui_security::directory;
use tepui_security::seal::{self, ClusterKey};

/// How long another master may take to present its certificate.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The current CA, which signs new certificates.
pub(super) fn latest(access: &Access) -> Result<&access::Authority, Refusal> {
    access.authorities.last().ok_or_else(|| {
        let why = "This cluster is insecure, and has no CA. Run `tepui security enable` first.";
        Refusal::Conflict(why.into())
    })
}

pub(super) fn pin(access: &Access) -> Result<Pin, Refusal> {
    certificates::pin(&latest(access)?.certificate.0).map_err(local_failure)
}

/// The current CA with its unsealed key.
pub(super) fn signer(manager: &AccessManager, access: &Access) -> Result<Authority, Refusal> {
    let latest = latest(access)?;
    let sealed = latest
        .key
        .as_ref()
        .expect("the current CA is never retired");
    let key = manager.unseal(seal::AUTHORITY, sealed)?;
    Authority::from_der(&latest.certificate.0, &key).map_err(local_failure)
}

fn trusted(access: &Access) -> impl Iterator<Item = &access::Authority> {
    access.authorities.iter().filter(|one| one.key.is_some())
}

/// The trusted CAs in PEM.
pub(super) fn pem(access: &Access) -> Result<String, Refusal> {
    latest(access)?;
    let trusted: Vec<_> = trusted(access).map(|one| &one.certificate.0).collect();
    Ok(certificates::to_pem(&trusted))
}

/// The certificates above the trusted CAs in PEM.
pub(super) fn parents_pem(access: &Access) -> String {
    let mut parents = Vec::new();
    for parent in trusted(access).flat_map(certificates::parents) {
        if !parents.contains(&&parent.0) {
            parents.push(&parent.0);
        }
    }
    certificates::to_pem(&parents)
}

/// The certificates that other programs should trust, in PEM. Many of them accept only a root.
pub(super) fn pem_for_others(access: &Access) -> Result<String, Refusal> {
    Ok(pem(access)? + &parents_pem(access))
}

/// When other programs stop accepting the current CA, in seconds since 1970.
fn expiry(access: &Access) -> Option<u64> {
    certificates::expiry(access.authorities.last()?)
}

/// A warning for the log, if the current CA has expired or expires soon.
pub(super) fn expiry_warning(access: &Access) -> Option<String> {
    let end = expiry(access)?;
    let now = certificates::now();
    let state = if end < now {
        "expired"
    } else if end - now <= CA_WARNING_TIME / 1_000 {
        "expires"
    } else {
        return None;
    };
    Some(format!(
        "the cluster's CA {state} at {}. From then on, curl and other clients reject its APIs: \
         replace it with `tepui authority rotate`",
        secure::time(end)
    ))
}

pub(super) fn is_rotating(access: &Access) -> bool {
    trusted(access).count() > 1
}

/// The hosts whose certificates were signed by a previous CA.
pub(super) fn behind(access: &Access) -> impl Iterator<Item = (access::HostId, &access::Host)> {
    let latest = latest(access).map_or(0, |latest| latest.number);
    let hosts = access.hosts.iter().map(|(id, host)| (*id, &**host));
    hosts.filter(move |(_, host)| host.revoked.is_none() && host.authority < latest)
}

/// Lists the nodes that have no identity yet, and that would therefore be refused once the cluster
/// is secure.
async fn without_identity(call: &SecurityRequest) -> Outcome<Vec<String>> {
    let agents = call.master.node.inspect(|node: &MasterNode| {
        let agents = node
            .registry()
            .admitted()
            .values()
            .map(|one| &one.info)
            .filter(|info| info.host.is_none())
            .cloned();
        agents.collect::<Vec<_>>()
    });
    let mut nodes = Vec::new();
    for member in call.master.security.members().await? {
        let wire = secure::connect(&member.address, &Expect::Master);
        let wire = tokio::time::timeout(REQUEST_TIMEOUT, wire).await;
        if !wire.is_ok_and(|wire| wire.is_ok_and(|wire| wire.server().is_some())) {
            nodes.push(format!("master {} at {}", member.id.0, member.address));
        }
    }
    for agent in agents.await.ok_or_else(super::ending)? {
        nodes.push(format!("agent at {}", address(&agent)));
    }
    let plain = call.master.connections.plain().into_iter();
    nodes.extend(plain.filter(|node| node.starts_with("scheduler")));
    Ok(nodes)
}

pub(super) async fn status(call: &SecurityRequest) -> Outcome<Status> {
    let access = &call.access;
    let latest = latest(access).ok();
    let hosts = access.hosts.values().filter(|host| host.revoked.is_none());
    let behind = behind(access).map(|(id, host)| hosts::describe(id, host));
    let status = Status {
        mode: access.mode,
        pin: pin(access).ok().map(|pin| pin.to_string()),
        authority: latest.map_or(0, |latest| latest.number),
        authority_expires: expiry(access),
        is_rotating: is_rotating(access),
        ..Status::default()
    };
    // Any caller may see the mode and the CA, but not the details below.
    if !call.caller.may(Action::ViewCluster, &Object::CLUSTER) {
        return Ok(status);
    }
    Ok(Status {
        hosts: hosts.count(),
        behind: behind.collect(),
        without_identity: match access.mode {
            Mode::Securing => without_identity(call).await?,
            Mode::Open | Mode::Secure => Vec::new(),
        },
        plain_networks: access.plain_networks.to_vec(),
        ..status
    })
}

/// The change that makes `new` the current CA.
fn add(access: &Access, new: &Authority, cross: Option<&[u8]>, key: &ClusterKey) -> Change {
    let number = latest(access).map_or(0, |latest| latest.number) + 1;
    let sealed = key.seal(seal::AUTHORITY, &new.key().to_der());
    Change::AddAuthority(new.record(number, sealed, cross))
}

fn wanted(call: &SecurityRequest) -> Outcome<Authority> {
    let own = call.read::<api::NewAuthority>()?.own;
    directory::new_authority(own.as_ref()).map_err(invalid)
}

/// Starts to secure the cluster. A repeated call only issues another token, because the first
/// response may have been lost.
pub(super) async fn enable(call: &SecurityRequest) -> Outcome<Issued> {
    let manager = &call.master.security;
    let access = &call.access;
    let (pin, mut changes) = match access.mode {
        Mode::Secure => return Err(conflict("This cluster is secure already.")),
        Mode::Securing if call.read::<api::NewAuthority>()?.own.is_some() => {
            let why = "This cluster already has a CA: replace it with `tepui authority rotate`.";
            return Err(conflict(why));
        }
        Mode::Securing => (pin(access)?, Vec::new()),
        Mode::Open => {
            let new = wanted(call)?;
            let add = add(access, &new, None, &manager.key_in_use().await?);
            (new.pin(), vec![add, Change::SetMode(Mode::Securing)])
        }
    };
    let (issued, [set, add_token]) = directory::operator(pin);
    changes.extend([set, add_token]);
    call.change(changes, "Began to secure the cluster").await?;
    Ok(issued)
}

/// Refuses the change if `nodes`, the nodes that it would lock out, is not empty, unless the caller
/// forces it.
fn refuse_unless_forced(
    call: &SecurityRequest,
    nodes: &[String],
    problem: &str,
    fix: &str,
) -> Outcome {
    if call.read::<api::Force>()?.force || nodes.is_empty() {
        return Ok(());
    }
    let named = api::some_of(nodes);
    Err(conflict(format!("{problem}: {named}. {fix}")))
}

pub(super) async fn enforce(call: &SecurityRequest) -> Outcome {
    latest(&call.access)?;
    if call.access.mode < Mode::Secure {
        let nodes = without_identity(call).await?;
        let fix = "Run `tepui security join` on each agent's host, and restart each scheduler \
                    with a token. --force disconnects them: a framework without TLS then returns \
                    with its principal and secret.";
        refuse_unless_forced(call, &nodes, "These nodes have no identity yet", fix)?;
        // Masters get their identities automatically, but only until the cluster is fully secure.
        // So even with --force, a majority of the masters must have an identity by now.
        let masters = nodes.iter().filter(|node| node.starts_with("master"));
        if masters.count() * 2 >= call.master.security.members().await?.len() {
            let why = "No majority of the masters has an identity yet. Start them, and try again.";
            return Err(conflict(why));
        }
        let changes = vec![Change::SetMode(Mode::Secure)];
        call.change(changes, "Made the cluster secure").await?;
    }
    tepui_spawn::spawn(nudge_agents(call.master.security.clone(), None));
    Ok(())
}

pub(super) async fn set_networks(call: &SecurityRequest) -> Outcome {
    let all = call.read::<api::Networks>()?.networks;
    if let Some(wrong) = all.iter().find(|one| networks::parse(one).is_none()) {
        let wrong = tepui_http::excerpt(wrong);
        let why = format!("'{wrong}' is not a network: write it like 10.0.1.0/24 or 10.0.1.7.");
        return Err(invalid(why));
    }
    let done = format!("Set the networks without TLS to [{}]", all.join(", "));
    let changes = vec![Change::SetPlainNetworks(all)];
    call.change(changes, &done).await
}

/// Rotates the CA. The cluster key is replaced too, because a compromised master has the previous
/// key.
pub(super) async fn rotate(call: &SecurityRequest) -> Outcome {
    if secure::is_trial() {
        return Err(conflict("A trial cluster keeps its CA, which marks it."));
    }
    let manager = &call.master.security;
    let access = &call.access;
    let previous = signer(manager, access)?;
    let new = wanted(call)?;
    let is_same = |one: &access::Authority| Pin::of(&one.certificate.0) == Some(new.pin());
    if access.authorities.iter().any(is_same) {
        let why = "The cluster has or had a CA with this key: use a new key.";
        return Err(conflict(why));
    }
    // The new CA needs a unique subject: if several certificates in a chain share a subject, hosts
    // use only the first.
    let subject = certificates::subject(new.certificate());
    let has_same_subject =
        |one: &access::Authority| certificates::subject(&one.certificate.0) == subject;
    if access.authorities.iter().any(has_same_subject) {
        return Err(conflict(
            "The cluster has or had a CA with this subject: use a new one, for example with the \
             year in its common name.",
        ));
    }
    let cross = previous.cross_sign(&new).map_err(invalid)?;
    let new = previous.cross_sign_root(new).map_err(invalid)?;
    let more = |key: &ClusterKey| vec![add(access, &new, Some(&cross), key)];
    manager.replace_key(access.key, more).await?;
    call.record("Started to rotate the CA");
    Ok(())
}

pub(super) async fn retire(call: &SecurityRequest) -> Outcome {
    let behind = behind(&call.access).map(|(id, host)| hosts::describe(id, host));
    let fix = "Wait for them, or add --force: a host that returns then renews automatically.";
    let problem = "These hosts have certificates from a previous CA";
    refuse_unless_forced(call, &behind.collect::<Vec<_>>(), problem, fix)?;
    call.master.security.retire(&call.access).await?;
    call.record("Retired the previous CAs");
    Ok(())
}

impl AccessManager {
    /// When the current CA, or a certificate above it, expires. `None` if there is no CA.
    #[must_use]
    pub fn ca_expires(&self) -> Option<Moment> {
        expiry(&self.access()).map(|seconds| Moment(seconds.saturating_mul(1_000)))
    }

    /// Stops trusting all CAs except the current one of `access`.
    pub(super) async fn retire(&self, access: &Access) -> Result<(), Refusal> {
        let before = latest(access)?.number;
        let changes = vec![Change::RetireAuthorities { before }];
        self.change(changes).await?;
        tepui_spawn::spawn(nudge_agents(self.clone(), None));
        Ok(())
    }
}
