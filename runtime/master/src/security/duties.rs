//! The background work with which a master reconciles the cluster with the stored [`Access`].

use super::routes::local_failure;
use super::{AccessManager, authority, hosts, keys};
use crate::http::leader::LeaderView;
use std::collections::BTreeSet;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;
use tepui_core::access::{Access, Change, HostId, Mode};
use tepui_core::message::operator::Refusal;
use tepui_core::model::AgentInfo;
use tepui_core_master::MasterNode;
use tepui_http::secure::{Expect, Name};
use tepui_process::cli::security;
use tepui_process::http::client;
use tepui_security::api::{self, Joined, Keys};
use tepui_security::directory;
use tepui_security::seal::secret_context;
use tepui_spawn::SpawnBoxed;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// The longest pause between two rounds of the master's background security work. `PAUSE_MIN` is
/// the shortest.
const PAUSE_MAX: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// How many agents are nudged (told to renew their certificates) at once, and the timeout for each
/// request.
const NUDGES_MAX: usize = 64;
const NUDGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before hosts that still have a certificate from a previous CA are told again to renew.
const NUDGE_PAUSE: Duration = Duration::from_secs(5);

/// The maximum total size of the secrets that one change reseals.
const RESEAL_BYTES_MAX: usize = 256 << 10;

/// The maximum number of certificate renewals that are stored in one change of the access state.
const RENEWALS_MAX: usize = 4_096;

/// Runs the master's background security tasks, such as keeping its keys and its identity up to
/// date, until the master stops.
pub async fn perform_duties(manager: AccessManager) {
    let mut access = manager.subscribe();
    let mut leader = manager.parts.leader.subscribe();
    let mut nudging = None;
    let mut logged = String::new();
    let mut logged_expiry = None;
    loop {
        let now = access.borrow_and_update().clone();
        let view = leader.borrow_and_update().clone();
        let mut outcome = sync_keys_and_identity(&manager, &now, &view).await;
        if view == LeaderView::ThisMaster {
            outcome = outcome.and(lead(&manager, &now, &mut nudging).await);
        }
        let failure = outcome.err().map(|why| why.to_string());
        if let Some(why) = failure.filter(|why| *why != logged) {
            tracing::warn!("{why}");
            logged = why;
        }
        let expiry = authority::expiry_warning(&now);
        if expiry != logged_expiry
            && let Some(warning) = &expiry
        {
            tracing::warn!("{warning}");
        }
        logged_expiry = expiry;
        sleep(PAUSE_MIN).await;
        let is_idle = now.revision == 0 && security::identity().is_none();
        tokio::select! {
            _ = access.changed() => {}
            _ = leader.changed() => {}
            () = sleep(PAUSE_MAX), if !is_idle => {}
        }
    }
}

/// Obtains the cluster keys and the identity that this master lacks.
async fn sync_keys_and_identity(
    manager: &AccessManager,
    access: &Access,
    leader: &LeaderView,
) -> Result<(), Refusal> {
    if access.mode > Mode::Open {
        manager.parts.directory.forget_founding();
        match (security::identity(), leader) {
            (Some(own), _) if is_outdated(manager, access, &own).await? => security::nudge(),
            (Some(_), _) | (None, LeaderView::Unknown) => {}
            (None, LeaderView::ThisMaster) if access.mode == Mode::Secure => {
                let stored = manager.parts.directory.identity().map_err(local_failure)?;
                if stored.is_none() {
                    hosts::certify_leader(manager).await?;
                    security::nudge();
                }
            }
            (None, LeaderView::ThisMaster) => enrol(manager, &manager.parts.me.address).await?,
            (None, LeaderView::Other(leader)) => enrol(manager, &leader.address).await?,
        }
    }
    let mut keys = keys::needed(access).into_iter();
    let Some(problem) = keys.find_map(|id| manager.keyring.get(id).err()) else {
        return Ok(());
    };
    manager
        .post_to_others(api::PUSH_KEYS, &Keys::default())
        .await?;
    let mut keys = keys::needed(access).into_iter();
    keys.try_for_each(|id| {
        manager
            .keyring
            .get(id)
            .map(drop)
            .map_err(|_| problem.clone())
    })
}

async fn is_outdated(
    manager: &AccessManager,
    access: &Access,
    own: &api::HostIdentity,
) -> Result<bool, Refusal> {
    let members = manager.members().await?.into_iter();
    let members = members.map(|one| (one.id.0, one.address));
    // If this master renewed its own certificate without a leader, the renewal was not recorded.
    // The registry may then still list this host as having a certificate from a previous CA.
    let is_behind = match own.name() {
        Ok(Name::Master { host, .. }) => authority::behind(access).any(|(id, _)| id.0 == host),
        _ => false,
    };
    Ok(is_behind
        || own.mode < access.mode
        || own.authorities != authority::pem(access)?
        || !members.eq(own.masters.iter().cloned()))
}

/// Asks the leader for this master's certificate, without a join token. That is allowed only while
/// the cluster is being switched to secure mode.
async fn enrol(manager: &AccessManager, leader: &str) -> Result<(), Refusal> {
    let parts = &manager.parts;
    let joining = async {
        // If an identity is already stored, there is no need to join: the renewal thread is about
        // to install it.
        if parts.directory.identity()?.is_some() {
            return Ok(());
        }
        let request = api::Join {
            token: None,
            public_key: directory::public_key(&parts.directory.ensure_key()?),
            names: parts.names.clone(),
            address: parts.me.address.clone(),
        };
        let request = serde_json::to_vec(&request).expect("plain data");
        let answer = client::post(leader, api::JOIN, &request).await?;
        let joined = serde_json::from_slice::<Joined>(&answer.body).map_err(|_| {
            match answer.status.is_success() {
                true => String::from("the answer is invalid"),
                false => answer.excerpt(),
            }
        })?;
        parts.directory.replace(None, &joined.identity)?;
        security::nudge();
        Ok::<(), Box<dyn Error + Send + Sync>>(())
    };
    joining.await.map_err(|why| {
        Refusal::Conflict(format!(
            "This master has no identity in {}: {why}. If the cluster is secure already, restore \
             that directory, or add --join_token.",
            parts.directory.path().display()
        ))
    })
}

async fn lead(
    manager: &AccessManager,
    access: &Access,
    nudging: &mut Option<JoinHandle<()>>,
) -> Result<(), Refusal> {
    if access.mode == Mode::Open {
        let founding = manager.parts.directory.founding().map_err(local_failure)?;
        return match founding {
            Some(founding) => manager.change(founding.changes).await,
            // Read the mode again, because `access` may date from before this master was elected.
            None if security::identity().is_some() && manager.access().mode == Mode::Open => {
                Err(Refusal::Conflict(format!(
                    "This master has the identity of a secure cluster, but its log has no such \
                     cluster, so no token works. Restore it with `tepui masters rescue`, or \
                     remove {} to give that cluster up.",
                    manager.parts.directory.path().display()
                )))
            }
            None => Ok(()),
        };
    }
    store_renewals(manager).await?;
    // Reseal first, so that the cluster key is fully replaced by the time the rotation completes.
    reseal(manager, access).await?;
    if authority::is_rotating(access) {
        let behind: BTreeSet<_> = authority::behind(access).map(|(id, _)| id).collect();
        if behind.is_empty() {
            manager.retire(access).await?;
            tracing::info!("all hosts have renewed, so the previous CA is retired");
        } else if nudging.as_ref().is_none_or(JoinHandle::is_finished) {
            let nudges = nudge_agents(manager.clone(), Some(behind));
            *nudging = Some(tepui_spawn::spawn(async {
                nudges.await;
                sleep(NUDGE_PAUSE).await;
            }));
        }
    }
    Ok(())
}

/// Stores a batch of certificate renewals in one change, because each change copies the table of
/// hosts on all masters. If the record of a renewal is lost, its host still counts as having an old
/// certificate, and is told to renew again.
async fn store_renewals(manager: &AccessManager) -> Result<(), Refusal> {
    let access = manager.access();
    let renewed = std::iter::from_fn(|| manager.renewed.lock().pop_first());
    let renewed = renewed.filter(|(id, _)| !access.is_revoked(*id));
    let changes = renewed.map(|(id, authority)| Change::Renew { id, authority });
    let changes = changes.take(RENEWALS_MAX).collect();
    manager.change(changes).await
}

/// Reseals with the current key all secrets that are still sealed with a previous key.
async fn reseal(manager: &AccessManager, access: &Access) -> Result<(), Refusal> {
    let keys = access.secrets.cluster_keys();
    if keys.iter().all(|key| Some(*key) == access.key) {
        return Ok(());
    }
    let mut changes = Vec::new();
    let mut bytes = 0;
    let values = access.secrets.iter().flat_map(|(name, secret)| {
        let values = secret.values();
        values.map(move |(version, sealed)| (name, version, sealed))
    });
    let outdated: Vec<_> = values
        .filter(|(_, _, sealed)| Some(sealed.key) != access.key)
        .collect();
    for (name, version, sealed) in outdated {
        let context = secret_context(name);
        // A secret whose key is lost must not block the others. The tasks that use it report the
        // error.
        let Ok(value) = manager.unseal(&context, sealed) else {
            continue;
        };
        bytes += name.len() + sealed.bytes.0.len();
        changes.push(Change::Reseal {
            name: name.clone(),
            version,
            value: manager.seal(&context, &value).await?,
        });
        if bytes >= RESEAL_BYTES_MAX {
            manager.change(std::mem::take(&mut changes)).await?;
            bytes = 0;
        }
    }
    manager.change(changes).await
}

/// The agent's `HOST:PORT`.
pub(super) fn address(agent: &AgentInfo) -> String {
    match agent.ip.parse() {
        Ok(ip) => SocketAddr::new(ip, agent.port).to_string(),
        Err(_) => format!("{}:{}", agent.hostname, agent.port),
    }
}

/// Tells the agents on these hosts, or all agents, to renew their certificates. An agent that
/// misses the request renews when a master rejects it, or at its next periodic check.
pub(super) async fn nudge_agents(manager: AccessManager, hosts: Option<BTreeSet<HostId>>) {
    let agents = manager.parts.node.inspect(|node: &MasterNode| {
        let agents = node.registry().admitted().values();
        agents.map(|one| one.info.clone()).collect::<Vec<_>>()
    });
    let is_wanted = |host: &u64| {
        hosts
            .as_ref()
            .is_none_or(|all| all.contains(&HostId(*host)))
    };
    let mut nudges = JoinSet::new();
    for agent in agents.await.unwrap_or_default() {
        let Some(host) = agent.host.filter(is_wanted) else {
            continue;
        };
        if nudges.len() >= NUDGES_MAX {
            nudges.join_next().await;
        }
        nudges.spawn_boxed(async move {
            let url = format!("https://{}{}", address(&agent), api::NUDGE);
            // Do not read the response: a compromised agent could make it endless.
            drop(timeout(NUDGE_TIMEOUT, Expect::Host(host).follow(&url, Some(b"{}"))).await);
        });
    }
    nudges.join_all().await;
}
