//! Checks credentials against the registry.

use super::keys::Keyring;
use super::{AccessManagerParts, Replica, networks};
use crate::host_services::SharedAssignment;
use crate::http::leader::{Leader, LeaderView};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{self, Access, Bytes, Grant, HostId, Mode, Sealed, TokenId};
use tepui_http::secure::{Name, Pin};
use tepui_process::access::{Credential, Denied, How, Identifying, Identity, IdentityProvider};
use tepui_process::cli::security;
use tepui_security::bytes::{digest, hex, unhex};
use tepui_security::certificates;
use tepui_security::seal::ClusterKey;
use tepui_security::token::{self, TICKET_PREFIX, Token};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long a follower waits for an unknown token to be replicated, in case the leader has just
/// created it.
const LAG: Duration = Duration::from_secs(1);

/// How long a password check may wait in the queue. Only one password is hashed at a time, so a
/// flood of wrong passwords uses at most one core.
const HASH_QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of cached password checks.
const VERDICTS_MAX: usize = 4_096;

/// The maximum number of cached token checks.
const CHECKED_MAX: usize = 1_024;

/// The masters' [`IdentityProvider`].
#[derive(Debug)]
pub(super) struct Authenticator {
    replica: Replica,
    assignment: SharedAssignment,
    leader: Leader,
    keyring: Arc<Keyring>,
    /// Cached results of password checks, keyed by a digest of the stored hash and the presented
    /// password.
    verdicts: Arc<Mutex<HashMap<[u8; 32], bool>>>,
    hashing: Arc<Semaphore>,
    /// Cached valid tokens, keyed by their digest, with the revision at which they were checked. A
    /// scheduler sends its token with every acknowledgement, so the check must be cheap.
    checked: Mutex<HashMap<[u8; 32], (u64, Identity)>>,
}

/// The content of a ticket: a short-lived stand-in for a token, which only one server accepts. A
/// ticket has no permissions of its own, so deleting its token invalidates it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Ticket {
    pub(super) token: TokenId,
    pub(super) expires: u64,
}

fn context(server: &Name) -> String {
    format!("ticket {}", server.uri())
}

impl Ticket {
    pub(super) fn seal(&self, key: &ClusterKey, server: &Name) -> String {
        let json = serde_json::to_vec(self).expect("plain data");
        let sealed = key.seal(&context(server), &json);
        format!("{TICKET_PREFIX}{}", hex(&sealed.bytes.0))
    }

    fn open(text: &str, key: &ClusterKey, server: &Name) -> Option<Ticket> {
        let sealed = Sealed {
            key: key.id(),
            bytes: unhex(text)?[..].into(),
        };
        serde_json::from_slice(&key.unseal(&context(server), &sealed)?).ok()
    }
}

fn refused(why: impl std::fmt::Display) -> Denied {
    Denied::Refused(why.to_string())
}

/// Returns the stored record of `token`, if the secret matches and the token is currently usable.
pub(super) fn check_token<'a>(
    access: &'a Access,
    token: &Token,
) -> Result<&'a Arc<access::Token>, String> {
    let id = token.id;
    let is_own = |one: &access::Authority| Pin::of(&one.certificate.0) == Some(token.pin);
    match access.tokens.get(&id) {
        Some(stored) if !token.matches(stored) => Err(format!(
            "token {id} has a wrong secret. Copy it again, or create a new one with `tepui token \
             create`"
        )),
        None if !access.authorities.iter().any(is_own) => Err(format!(
            "token {id} is of another cluster. Check the address, and use a token that this \
             cluster has issued"
        )),
        _ => access.usable_token(id, token::now()).map_err(|why| why.0),
    }
}

fn principal(access: &Access, name: &str, token: Option<TokenId>) -> Result<Identity, Denied> {
    let found = access
        .principals
        .get(name)
        .ok_or_else(|| refused(format!("The principal {name} was deleted.")))?;
    Ok(Identity {
        name: name.to_owned(),
        how: if token.is_some() {
            How::Token
        } else {
            How::Password
        },
        rights: Arc::new(found.rights.clone()),
        token,
    })
}

fn identify_token(access: &Access, id: TokenId) -> Result<Identity, Denied> {
    let token = access.usable_token(id, token::now()).map_err(refused)?;
    match &token.grant {
        Grant::Principal(name) => principal(access, name, Some(id)),
        _ => Err(refused(format!(
            "token {id} only joins hosts or logs in to the web UI. Use the token of a principal: \
             see `tepui token create --help`"
        ))),
    }
}

impl Authenticator {
    pub(super) fn new(parts: &AccessManagerParts, keyring: Arc<Keyring>) -> Authenticator {
        Authenticator {
            replica: parts.replica.clone(),
            assignment: parts.assignment.clone(),
            leader: parts.leader.clone(),
            keyring,
            verdicts: Arc::default(),
            hashing: Arc::new(Semaphore::new(1)),
            checked: Mutex::default(),
        }
    }

    fn access(&self) -> Access {
        self.replica.0.borrow().clone()
    }

    fn identify_host(&self, id: HostId, is_master: bool) -> Result<Identity, Denied> {
        if self.access().is_revoked(id) {
            return Err(refused(access::why_revoked(id)));
        }
        let mut identity = Identity::host(id, is_master);
        if !is_master && let Some(rights) = self.assignment.balancer_rights(id) {
            identity.rights = rights;
        }
        Ok(identity)
    }

    /// Returns the access state as soon as the predicate `lists` is true for it. If the predicate
    /// is false, a master that may lag behind the leader first waits briefly for updates.
    async fn caught_up(&self, lists: impl Fn(&Access) -> bool) -> Result<Access, Denied> {
        let is_sure = |access: &Access| {
            lists(access) || access.revision > 0 && self.leader.view() == LeaderView::ThisMaster
        };
        // A follower, or the leader of a new cluster, may be a moment behind, so wait briefly.
        if !is_sure(&self.access()) {
            drop(timeout(LAG, self.replica.0.subscribe().wait_for(&lists)).await);
        }
        let access = self.access();
        let has_leader = self.leader.view() != LeaderView::Unknown;
        if lists(&access) || (access.revision > 0 && has_leader) {
            return Ok(access);
        }
        Err(Denied::Unavailable(String::from(
            "This master cannot authenticate you until a leader is elected. Try again.",
        )))
    }

    /// Like [`IdentityProvider::identify`], for a credential that was presented to `server`.
    pub(super) async fn identify_at(
        &self,
        credential: &Credential,
        plain_from: Option<IpAddr>,
        server: impl FnOnce() -> Option<Name>,
    ) -> Result<Identity, Denied> {
        if let Some(from) = plain_from {
            let access = self.caught_up(|access| access.revision > 0).await?;
            let mut allowed = access.plain_networks.iter();
            if !allowed.any(|network| networks::contains(network, from)) {
                return Err(refused(format!(
                    "This cluster is secure: use https. For clients without TLS, add their \
                     network ({from}) with `tepui security plain`. The secret that was sent may \
                     have been read on its way."
                )));
            }
        }
        let text = match credential {
            Credential::Host { id, is_master } => {
                return self.identify_host(*id, *is_master);
            }
            Credential::Instance(id) => {
                let access = self.caught_up(|access| access.tokens.contains_key(id));
                return identify_token(&access.await?, *id);
            }
            Credential::Password { name, password } if password.parse::<Token>().is_err() => {
                return self.identify_password(name, password).await;
            }
            Credential::Token(text) | Credential::Password { password: text, .. } => text,
        };
        if let Some(ticket) = text.strip_prefix(TICKET_PREFIX) {
            return self.identify_ticket(ticket, server().as_ref());
        }
        let key = digest(text.as_bytes());
        if let Some(identity) = self.cached(&key) {
            return Ok(identity);
        }
        let token: Token = text.parse().map_err(refused)?;
        let access = self.caught_up(|access| access.tokens.contains_key(&token.id));
        let access = access.await?;
        check_token(&access, &token).map_err(refused)?;
        let identity = identify_token(&access, token.id)?;
        let mut checked = self.checked.lock();
        if checked.len() >= CHECKED_MAX {
            checked.clear();
        }
        checked.insert(key, (access.revision, identity.clone()));
        Ok(identity)
    }

    /// The cached identity of a token, unless the token has expired or the access state has changed
    /// since.
    fn cached(&self, key: &[u8; 32]) -> Option<Identity> {
        let (revision, identity) = self.checked.lock().get(key)?.clone();
        let access = self.replica.0.borrow();
        let is_usable = access.usable_token(identity.token?, token::now()).is_ok();
        (is_usable && access.revision == revision).then_some(identity)
    }

    fn identify_ticket(&self, text: &str, server: Option<&Name>) -> Result<Identity, Denied> {
        let access = self.access();
        // Accept only the current key: a revoked master may still have the previous keys.
        let key = access
            .key
            .map(|id| self.keyring.get(id))
            .transpose()
            .map_err(|why| Denied::Unavailable(why.to_string()))?;
        let ticket = key
            .zip(server)
            .and_then(|(key, server)| Ticket::open(text, &key, server));
        let ticket = ticket.filter(|ticket| certificates::now() < ticket.expires);
        match ticket {
            Some(ticket) => identify_token(&access, ticket.token),
            None => Err(refused(
                "The ticket is for another server, or has expired. Run the command again.",
            )),
        }
    }

    async fn identify_password(&self, name: &str, password: &str) -> Result<Identity, Denied> {
        let access = self.caught_up(|access| access.principals.contains_key(name));
        let access = access.await?;
        let stored = access.principals.get(name);
        match stored.and_then(|principal| principal.password.clone()) {
            Some(stored) if self.verify(password, stored.clone()).await? => {
                principal(&access, name, None)
            }
            _ => Err(refused(
                "The principal or its password is wrong. A token also serves as the password.",
            )),
        }
    }

    async fn verify(&self, password: &str, stored: Bytes) -> Result<bool, Denied> {
        let key = digest(&[&stored.0, password.as_bytes()].concat());
        let cached = || self.verdicts.lock().get(&key).copied();
        if let Some(verdict) = cached() {
            return Ok(verdict);
        }
        let busy = || {
            let why = "Too many passwords are waiting to be checked. Try again, or use a token.";
            Denied::Unavailable(why.into())
        };
        let turn = timeout(
            HASH_QUEUE_TIMEOUT,
            Arc::clone(&self.hashing).acquire_owned(),
        )
        .await;
        let turn = turn.map_err(|_| busy())?;
        // During a burst, another request may have checked the same password while this one waited.
        if let Some(verdict) = cached() {
            return Ok(verdict);
        }
        let password = password.to_owned();
        let verdicts = Arc::clone(&self.verdicts);
        // The blocking thread holds the permit and stores the result, because the client may
        // disconnect first.
        let hashing = move || {
            let _turn = turn;
            let verdict = token::is_password(&password, &stored);
            let mut verdicts = verdicts.lock();
            if verdicts.len() >= VERDICTS_MAX {
                // Evict wrong passwords first, so that they cannot push the correct ones out of the
                // cache.
                verdicts.retain(|_, is_correct| *is_correct);
            }
            if verdicts.len() >= VERDICTS_MAX {
                verdicts.clear();
            }
            verdicts.insert(key, verdict);
            verdict
        };
        tepui_spawn::spawn_blocking(hashing)
            .await
            .map_err(|_| busy())
    }
}

impl IdentityProvider for Authenticator {
    /// The security mode. It also depends on whether this host has an identity, because the log is
    /// empty before the initial state is stored, and after a disk was replaced.
    fn mode(&self) -> Mode {
        self.replica.0.borrow().mode.max(security::mode())
    }

    fn identify<'a>(
        &'a self,
        credential: &'a Credential,
        plain_from: Option<IpAddr>,
    ) -> Identifying<'a> {
        let own = || security::identity()?.name().ok();
        Box::pin(self.identify_at(credential, plain_from, own))
    }
}
