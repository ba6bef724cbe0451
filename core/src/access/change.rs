//! Changes of [`Access`]. The result depends only on the state and the change.

use super::state::{
    AUTHORITIES_MAX, Access, Authority, Grant, HOSTS_MAX, Host, HostId, Mode, NAME_BYTES_MAX,
    PATTERNS_MAX, PRINCIPALS_MAX, Principal, SECRET_BYTES_MAX, SECRETS_BYTES_MAX, SECRETS_MAX,
    Sealed, Secret, TOKENS_MAX, Token, TokenId,
};
use crate::ids::MasterId;
use crate::time::Wall;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// How long an expired token is kept, in milliseconds.
const EXPIRED_TOKEN_RETENTION_MS: i64 = 7 * 24 * 60 * 60 * 1_000;
/// The maximum number of bytes by which encryption enlarges a value.
const SEAL_BYTES_MAX: usize = 64;

/// One change. Add new variants at the end, since records encode them by number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Change {
    /// Switches to the cluster key `key` for encrypting new values. The request also names the key
    /// that it expects to be in use now, and is rejected if another key is.
    UseKey { former: Option<u64>, key: u64 },
    /// Switches to a stricter security mode. Requires a CA.
    SetMode(Mode),
    /// Adds the CA with the next number. It signs all new certificates.
    AddAuthority(Authority),
    /// Stops trusting all CAs whose number is lower than `before`.
    RetireAuthorities { before: u64 },
    /// Adds a host and consumes one use of the token. Masters add their own hosts without a token.
    /// Repeating the change with the same id and key does not consume another use.
    Join {
        token: Option<TokenId>,
        id: HostId,
        host: Host,
    },
    /// Records that a host has received a certificate from this CA.
    Renew { id: HostId, authority: u64 },
    /// Revokes a host permanently.
    Revoke { id: HostId, at: Wall },
    /// Adds or replaces a principal.
    SetPrincipal { name: String, principal: Principal },
    /// Deletes a principal, its tokens, and all tokens derived from them.
    DeletePrincipal { name: String },
    /// Adds a token, and removes tokens that expired at least a week before its creation.
    AddToken { id: TokenId, token: Token },
    /// Deletes a token and all tokens derived from it.
    DeleteToken { id: TokenId },
    /// Consumes one use of a token with [`Grant::Login`].
    UseLogin { id: TokenId, at: Wall },
    /// Adds or replaces a secret, and erases its history.
    SetSecret {
        name: String,
        value: Sealed,
        at: Wall,
    },
    /// Replaces this version of a secret with the same value encrypted under another key. Does
    /// nothing if the version no longer exists.
    Reseal {
        name: String,
        version: u64,
        value: Sealed,
    },
    /// Deletes a secret with its history.
    DeleteSecret { name: String },
    /// Replaces the list of networks from which callers may connect without TLS.
    SetPlainNetworks(Vec<String>),
    /// Like [`Change::SetSecret`], but keeps up to `keep` previous values.
    ReplaceSecret {
        name: String,
        value: Sealed,
        at: Wall,
        keep: u8,
    },
    /// Replaces the names of a host that has joined.
    SetHostNames { id: HostId, names: Vec<String> },
    /// Makes an agent's host the host of `master`, and consumes one use of a token with
    /// [`Grant::Master`]. Repeating the change does not consume another use.
    PromoteHost {
        id: HostId,
        master: MasterId,
        token: TokenId,
        at: Wall,
    },
}

/// Why changes were rejected. The message gives the cause and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[error("{0}")]
pub struct AccessReject(pub String);

type ApplyResult = Result<(), AccessReject>;

fn require(holds: bool, why: impl FnOnce() -> String) -> ApplyResult {
    if holds {
        Ok(())
    } else {
        Err(AccessReject(why()))
    }
}

fn check_limit(count: usize, limit: usize, what: &str) -> ApplyResult {
    require(count < limit, || {
        format!("a cluster can have at most {limit} {what}")
    })
}

/// Validates a name. Names appear in headers, paths and logs, and basic authentication uses the
/// colon as a separator.
fn check_name(name: &str, what: &str) -> ApplyResult {
    let is_allowed = |c: char| c.is_ascii_graphic() && !":%".contains(c);
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed);
    require(is_valid, || {
        format!(
            "the name of a {what} must have 1 to {NAME_BYTES_MAX} visible ASCII characters, and \
             no ':' or '%'"
        )
    })
}

/// Validates the name of a secret. Agents also use the name as a path below their secrets
/// directory.
///
/// # Errors
/// If the name is invalid. The message states the rule.
pub fn check_secret_name(name: &str) -> Result<(), AccessReject> {
    check_name(name, "secret")?;
    let is_plain = |part: &str| !part.is_empty() && !part.starts_with('.');
    require(name.split('/').all(is_plain), || {
        String::from("no part of a secret's name between slashes may be empty or begin with '.'")
    })
}

fn check_list(list: &[String]) -> ApplyResult {
    let fits = |entry: &String| (1..=NAME_BYTES_MAX).contains(&entry.len());
    require(list.len() <= PATTERNS_MAX && list.iter().all(fits), || {
        format!(
            "a list can have at most {PATTERNS_MAX} entries, each of 1 to {NAME_BYTES_MAX} bytes"
        )
    })
}

impl Access {
    /// Applies all of `changes`, or none.
    ///
    /// # Errors
    /// When the state does not allow one of them.
    pub fn apply(&mut self, changes: &[Change]) -> ApplyResult {
        let mut next = self.clone();
        next.revision += 1;
        changes.iter().try_for_each(|change| next.change(change))?;
        let is_admin = |principal: &Arc<Principal>| principal.rights.is_admin();
        let changes_admin = changes.iter().any(|change| match change {
            Change::SetPrincipal { name, .. } | Change::DeletePrincipal { name } => {
                self.principals.get(name).is_some_and(is_admin)
            }
            _ => false,
        });
        let removes_last_admin = changes_admin && !next.principals.values().any(is_admin);
        require(!removes_last_admin, || {
            String::from("no administrator would be left: give 'admin' to another principal first")
        })?;
        *self = next;
        Ok(())
    }

    /// The token `id`, if it can be used at `now`. The caller compares its digest.
    ///
    /// # Errors
    /// When it is unknown, expired or used up.
    pub fn usable_token(&self, id: TokenId, now: Wall) -> Result<&Arc<Token>, AccessReject> {
        let why = match self.tokens.get(&id) {
            None => "is unknown: it was deleted, or is mistyped",
            Some(token) if token.expires.is_some_and(|end| end <= now) => "has expired",
            Some(token) if token.uses == Some(0) => "is used up",
            Some(token) => return Ok(token),
        };
        Err(AccessReject(format!(
            "token {id} {why}. Create a new one with `tepui token create`"
        )))
    }

    fn change(&mut self, change: &Change) -> ApplyResult {
        match change {
            Change::UseKey { former, key } => {
                require(self.key == *former, || {
                    String::from("the cluster key has changed: try again")
                })?;
                self.key = Some(*key);
            }
            Change::SetMode(mode) => {
                require(*mode >= self.mode, || {
                    String::from("a secure cluster cannot be made insecure again")
                })?;
                require(!self.authorities.is_empty(), || {
                    String::from("the cluster has no CA: run `tepui security enable`")
                })?;
                self.mode = *mode;
            }
            Change::AddAuthority(authority) => self.add_authority(authority)?,
            Change::RetireAuthorities { before } => {
                require(*before <= self.latest_authority(), || {
                    format!("there is no CA number {before}")
                })?;
                for authority in Arc::make_mut(&mut self.authorities) {
                    if authority.number < *before {
                        authority.key = None;
                    }
                }
            }
            Change::Join { token, id, host } => self.join(*token, *id, host)?,
            Change::Renew { id, authority } => {
                let host = self.host_mut(*id)?;
                require(host.revoked.is_none(), || why_revoked(*id))?;
                host.authority = *authority;
            }
            Change::SetHostNames { id, names } => self.set_host_names(*id, names)?,
            Change::PromoteHost {
                id,
                master,
                token,
                at,
            } => self.promote_host(*id, *master, *token, *at)?,
            Change::Revoke { id, at } => {
                // Revoking a host again keeps the original time.
                self.host_mut(*id)?.revoked.get_or_insert(*at);
            }
            Change::SetPrincipal { name, principal } => self.set_principal(name, principal)?,
            Change::DeletePrincipal { name } => {
                let found = self.principals.remove(name);
                require(found.is_some(), || format!("there is no principal {name}"))?;
                self.delete_tokens(|_, one| one.grant.principal() == Some(name));
            }
            Change::AddToken { id, token } => self.add_token(*id, token)?,
            Change::DeleteToken { id } => self.delete_token(*id)?,
            Change::UseLogin { id, at } => {
                self.use_token(*id, *at, "a login", |grant| {
                    matches!(grant, Grant::Login(_))
                })?;
            }
            Change::SetSecret { name, value, at } => self.set_secret(name, value, *at, 0)?,
            Change::ReplaceSecret {
                name,
                value,
                at,
                keep,
            } => self.set_secret(name, value, *at, *keep)?,
            Change::Reseal {
                name,
                version,
                value,
            } => self.reseal(name, *version, value),
            Change::DeleteSecret { name } => {
                let found = self.secrets.remove(name);
                require(found.is_some(), || format!("there is no secret {name}"))?;
            }
            Change::SetPlainNetworks(networks) => {
                check_list(networks)?;
                self.plain_networks = Arc::new(networks.clone());
            }
        }
        Ok(())
    }

    fn latest_authority(&self) -> u64 {
        self.authorities.last().map_or(0, |latest| latest.number)
    }

    fn add_authority(&mut self, authority: &Authority) -> ApplyResult {
        let is_next = authority.number == self.latest_authority() + 1 && authority.key.is_some();
        require(is_next, || {
            String::from("the CA was changed by another request: try again")
        })?;
        let all = Arc::make_mut(&mut self.authorities);
        if all.len() == AUTHORITIES_MAX {
            require(all.remove(0).key.is_none(), || {
                String::from("too many CAs are in use: complete a rotation first")
            })?;
        }
        all.push(authority.clone());
        Ok(())
    }

    fn host_mut(&mut self, id: HostId) -> Result<&mut Host, AccessReject> {
        let host = Arc::make_mut(&mut self.hosts).get_mut(&id);
        let unknown = || AccessReject(format!("there is no host {id}: see `tepui hosts`"));
        host.map(Arc::make_mut).ok_or_else(unknown)
    }

    fn join(&mut self, token: Option<TokenId>, id: HostId, host: &Host) -> ApplyResult {
        if let Some(known) = self.hosts.get(&id) {
            require(known.revoked.is_none(), || why_revoked(id))?;
            return require(known.key == host.key && known.master == host.master, || {
                format!("host {id} has joined before, with another key or in another role")
            });
        }
        check_limit(self.hosts.len(), HOSTS_MAX, "hosts")?;
        check_list(&host.names)?;
        if let Some(master) = host.master {
            self.check_unused(master)?;
        }
        if let Some(token) = token {
            let (wanted, what) = match host.master {
                Some(_) => (Grant::Master, "joining a master"),
                None => (Grant::Agent, "joining an agent"),
            };
            self.use_token(token, host.joined, what, |grant| *grant == wanted)?;
        }
        Arc::make_mut(&mut self.hosts).insert(id, Arc::new(host.clone()));
        Ok(())
    }

    fn check_unused(&self, master: MasterId) -> ApplyResult {
        let is_taken = |one: &Arc<Host>| one.master == Some(master) && one.revoked.is_none();
        require(!self.hosts.values().any(is_taken), || {
            format!("another host has the number of {master}: try again")
        })
    }

    fn set_host_names(&mut self, id: HostId, names: &[String]) -> ApplyResult {
        check_list(names)?;
        let host = self.host_mut(id)?;
        require(host.revoked.is_none(), || why_revoked(id))?;
        host.names = names.to_vec();
        Ok(())
    }

    fn promote_host(
        &mut self,
        id: HostId,
        master: MasterId,
        token: TokenId,
        at: Wall,
    ) -> ApplyResult {
        let host = self.host_mut(id)?;
        require(host.revoked.is_none(), || why_revoked(id))?;
        if let Some(own) = host.master {
            return require(own == master, || format!("host {id} already runs {own}"));
        }
        self.check_unused(master)?;
        self.use_token(token, at, "joining a master", |grant| {
            *grant == Grant::Master
        })?;
        self.host_mut(id)?.master = Some(master);
        Ok(())
    }

    fn use_token(
        &mut self,
        id: TokenId,
        at: Wall,
        what: &str,
        fits: impl Fn(&Grant) -> bool,
    ) -> ApplyResult {
        let mut token = Token::clone(self.usable_token(id, at)?);
        require(fits(&token.grant), || {
            format!("token {id} is not for {what}: see `tepui token create --help`")
        })?;
        if let Some(uses) = &mut token.uses {
            *uses -= 1;
            self.tokens.insert(id, Arc::new(token));
        }
        Ok(())
    }

    fn set_principal(&mut self, name: &str, principal: &Principal) -> ApplyResult {
        check_name(name, "principal")?;
        // Names with a slash are reserved for hosts and replicated schedulers.
        require(!name.contains('/'), || {
            String::from("the name of a principal must not contain '/'")
        })?;
        principal
            .rights
            .lists()
            .into_iter()
            .try_for_each(check_list)?;
        if !self.principals.contains_key(name) {
            check_limit(self.principals.len(), PRINCIPALS_MAX, "principals")?;
        }
        self.principals
            .insert(name.into(), Arc::new(principal.clone()));
        Ok(())
    }

    fn add_token(&mut self, id: TokenId, token: &Token) -> ApplyResult {
        if let Some(name) = token.grant.principal() {
            require(self.principals.contains_key(name), || {
                format!("there is no principal {name}: add it with `tepui principal add`")
            })?;
        }
        require(token.note.len() <= NAME_BYTES_MAX, || {
            format!("a note can have at most {NAME_BYTES_MAX} bytes")
        })?;
        let mut token = token.clone();
        // The parent may have been deleted since the request was authenticated.
        if let Some(parent) = token.parent {
            let parent_expires = self.usable_token(parent, token.created)?.expires;
            // A token never outlives its parent.
            token.expires = token.expires.into_iter().chain(parent_expires).min();
        }
        let cutoff = Wall(token.created.0.saturating_sub(EXPIRED_TOKEN_RETENTION_MS));
        let tokens = &mut self.tokens;
        tokens.remove_expired(cutoff);
        check_limit(tokens.len(), TOKENS_MAX, "tokens")?;
        let previous = tokens.insert(id, Arc::new(token));
        require(previous.is_none(), || format!("token {id} exists already"))
    }

    fn delete_token(&mut self, id: TokenId) -> ApplyResult {
        require(self.tokens.contains_key(&id), || {
            format!("there is no token {id}: see `tepui token list`")
        })?;
        self.delete_tokens(|other, _| *other == id);
        Ok(())
    }

    /// Deletes the matching tokens and all tokens derived from them, which may belong to other
    /// principals.
    fn delete_tokens(&mut self, should_delete: impl Fn(&TokenId, &Token) -> bool) {
        let mut deleted = BTreeSet::new();
        // A child token can sort before its parent token, so repeat until a pass deletes nothing.
        loop {
            let deleted_before = deleted.len();
            for (id, token) in self.tokens.iter() {
                let is_orphan = token.parent.is_some_and(|parent| deleted.contains(&parent));
                if is_orphan || should_delete(id, token) {
                    deleted.insert(*id);
                }
            }
            if deleted.len() == deleted_before {
                break;
            }
        }
        for id in &deleted {
            self.tokens.remove(id);
        }
    }

    fn set_secret(&mut self, name: &str, value: &Sealed, changed: Wall, keep: u8) -> ApplyResult {
        check_secret_name(name)?;
        require(
            value.bytes.0.len() <= SECRET_BYTES_MAX + SEAL_BYTES_MAX,
            || format!("a secret can have at most {SECRET_BYTES_MAX} bytes"),
        )?;
        require(self.key == Some(value.key), || {
            String::from("the cluster key has changed: try again")
        })?;
        let value = value.clone();
        let version = self.revision;
        let history = self.history_after_change(name, keep);
        self.secrets.insert(
            name.into(),
            Secret {
                value,
                version,
                changed,
                history,
            },
        );
        check_limit(self.secrets.len() - 1, SECRETS_MAX, "secrets")?;
        let current_bytes = self.secrets.current_bytes();
        check_limit(current_bytes, SECRETS_BYTES_MAX, "bytes of secrets")?;
        self.trim_histories(SECRETS_BYTES_MAX - current_bytes);
        Ok(())
    }
}

/// The error message for a revoked host.
#[must_use]
pub fn why_revoked(id: HostId) -> String {
    format!(
        "host {id} was revoked. To bring it back, move its work directory aside, which may have \
         volumes, and join it with an empty work directory"
    )
}
