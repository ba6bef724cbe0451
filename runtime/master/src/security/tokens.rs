//! Handles the security API's requests about tokens, logins, tickets and principals.

use super::AccessManager;
use super::authenticator::{Ticket, check_token};
use super::authority::pin;
use super::routes::{Declined, Outcome, SecurityRequest, conflict, invalid};
use std::time::Duration;
use tepui_core::access::{
    Access, Action, Change, Grant, HostId, Object, Principal, TokenId, why_revoked,
};
use tepui_core::message::operator::Refusal;
use tepui_http::secure::Name;
use tepui_process::access::{Caller, Denied, Identity, Whois};
use tepui_security::api::{self, Issued, ListedPrincipal, ListedToken, Purpose};
use tepui_security::certificates;
use tepui_security::token::{self, Terms, Token, seconds};

const JOIN_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
const LOGIN_LIFETIME: Duration = Duration::from_secs(600);
const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3_600);

const TICKET_LIFETIME: Duration = Duration::from_secs(300);

/// The note that marks login links and sessions of the web UI. It is stored and matched, so it must
/// not change.
pub(super) const WEB_UI_NOTE: &str = "login to the page"; // words: allow

/// Any principal can create login links and sessions without limit, so only this many of the newest
/// are kept per principal.
const WEB_UI_TOKENS_MAX: usize = 64;

/// The ids of a principal's web UI tokens (login links and sessions), the newest first.
fn web_ui_tokens(access: &Access, name: &str) -> Vec<TokenId> {
    let mut own: Vec<_> = access.tokens.iter().collect();
    own.retain(|(_, one)| one.note == WEB_UI_NOTE && one.grant.principal() == Some(name));
    own.sort_by_key(|(_, one)| std::cmp::Reverse(one.created));
    own.into_iter().map(|(id, _)| *id).collect()
}

impl AccessManager {
    /// Adds a login link or a session of the web UI, together with `changes`.
    async fn add_web_ui_token(
        &self,
        grant: Grant,
        lifetime: Duration,
        parent: Option<TokenId>,
        mut changes: Vec<Change>,
    ) -> Result<Issued, Refusal> {
        let access = self.access();
        let own = web_ui_tokens(&access, grant.principal().unwrap_or_default());
        let oldest = if own.len() >= WEB_UI_TOKENS_MAX {
            own.last()
        } else {
            None
        };
        let terms = Terms {
            lifetime: Some(lifetime),
            uses: matches!(grant, Grant::Login(_)).then_some(1),
            parent,
            ..Terms::new(grant, WEB_UI_NOTE)
        };
        let (issued, add) = token::make(pin(&access)?, terms);
        changes.push(add);
        changes.extend(oldest.map(|&id| Change::DeleteToken { id }));
        self.change(changes).await.map(|()| issued)
    }

    /// Exchanges the code of a login link for a session, once.
    ///
    /// # Errors
    /// If the code is wrong, expired or used, or this master does not lead.
    pub async fn redeem(&self, code: &str) -> Result<Issued, Refusal> {
        let code = code
            .parse::<Token>()
            .map_err(|error| Refusal::Invalid(error.to_string()))?;
        let access = self.access();
        let stored = check_token(&access, &code).map_err(Refusal::Invalid)?;
        let Grant::Login(name) = &stored.grant else {
            return Err(Refusal::Invalid(
                "That is not the code of a login link.".into(),
            ));
        };
        let id = code.id;
        let at = token::now();
        let grant = Grant::Principal(name.clone());
        let used = vec![Change::UseLogin { id, at }];
        self.add_web_ui_token(grant, SESSION_LIFETIME, stored.parent, used)
            .await
    }

    /// Creates a web UI session for an authenticated principal. Deleting `parent` also deletes the
    /// session.
    ///
    /// # Errors
    /// If the principal or the parent is gone, or this master is not the leader.
    pub async fn new_session(
        &self,
        principal: &str,
        parent: Option<TokenId>,
    ) -> Result<Issued, Refusal> {
        let grant = Grant::Principal(principal.to_owned());
        self.add_web_ui_token(grant, SESSION_LIFETIME, parent, Vec::new())
            .await
    }

    /// Deletes the session with this token. Any other text changes nothing.
    ///
    /// # Errors
    /// If this master does not lead.
    pub async fn end_session(&self, text: &str) -> Result<(), Refusal> {
        let access = self.access();
        let is_session =
            |one: &Token| check_token(&access, one).is_ok_and(|it| it.note == WEB_UI_NOTE);
        match text.parse().ok().filter(is_session) {
            Some(Token { id, .. }) => self.change(vec![Change::DeleteToken { id }]).await,
            None => Ok(()),
        }
    }
}

pub(super) async fn login(call: &SecurityRequest) -> Outcome<Issued> {
    let login: api::Login = call.read()?;
    let caller = call.caller.identity();
    let own = Some(&caller.name).filter(|name| call.access.principals.contains_key(*name));
    let name = login.principal.as_ref().or(own);
    // Only an administrator may create a login link for another principal.
    if own.is_none() || name != own {
        let decided = call.caller.decide(Action::Administer, &Object::CLUSTER);
        decided.map_err(|error| Declined::Forbidden(error.message))?;
    }
    let grant = Grant::Login(name.map_or(api::OPERATOR, String::as_str).to_owned());
    let lifetime = login.ttl_seconds.map(Duration::from_secs);
    let lifetime = lifetime.unwrap_or(LOGIN_LIFETIME).min(JOIN_LIFETIME);
    let manager = &call.master.security;
    Ok(manager
        .add_web_ui_token(grant, lifetime, caller.token, Vec::new())
        .await?)
}

pub(super) async fn create(call: &SecurityRequest) -> Outcome<Issued> {
    let new: api::NewToken = call.read()?;
    let (grant, lifetime, uses) = match (new.purpose, new.principal, new.uses) {
        (Purpose::Agent, None, uses) => (Grant::Agent, Some(JOIN_LIFETIME), uses),
        (Purpose::Master, None, uses) => (Grant::Master, Some(JOIN_LIFETIME), uses.or(Some(1))),
        (Purpose::Principal, Some(name), None) => (Grant::Principal(name), None, None),
        _ => {
            return Err(invalid(
                "A token either joins agents or masters, and may have a number of uses, or is \
                 that of a principal.",
            ));
        }
    };
    let whose = match &grant {
        Grant::Master => "masters",
        other => other.principal().unwrap_or("agents"),
    };
    let whose = whose.to_owned();
    let terms = Terms {
        lifetime: new.ttl_seconds.map(Duration::from_secs).or(lifetime),
        uses,
        ..Terms::new(grant, &new.note)
    };
    let (issued, add) = token::make(pin(&call.access)?, terms);
    let done = format!("Created token {} for {whose}", issued.id);
    call.change(vec![add], &done).await.map(|()| issued)
}

pub(super) fn list(access: &Access) -> Vec<ListedToken> {
    let tokens = access.tokens.iter().map(|(id, one)| ListedToken {
        id: id.to_string(),
        purpose: token::purpose(&one.grant),
        principal: one.grant.principal().map(String::from),
        created: seconds(one.created),
        expires: one.expires.map(seconds),
        uses: one.uses,
        parent: one.parent.map(|parent| parent.to_string()),
        note: one.note.clone(),
    });
    tokens.collect()
}

pub(super) async fn delete(call: &SecurityRequest) -> Outcome {
    let text = call.read::<api::Id>()?.id;
    let id = text.parse().or(text.parse().map(|token: Token| token.id));
    let id = id.map_err(|_| invalid("Invalid token ID. Run `tepui token list` to see the IDs."))?;
    let done = format!("Deleted token {id}");
    call.change(vec![Change::DeleteToken { id }], &done).await
}

pub(super) fn whoami(caller: &Caller) -> api::Whoami {
    api::Whoami {
        name: caller.identity().name.clone(),
        token: caller.identity().token.map(|id| id.to_string()),
        rights: caller.rights().clone(),
    }
}

pub(super) async fn whois(call: &SecurityRequest) -> Outcome<Result<Identity, Denied>> {
    let whois: Whois = call.read()?;
    let authenticator = &call.master.security.authenticator;
    let server = || call.caller.node().cloned();
    let identity = authenticator.identify_at(&whois.credential, whois.plain_from, server);
    Ok(identity.await)
}

pub(super) async fn ticket(call: &SecurityRequest) -> Outcome<Issued> {
    let server = Name::from_uri(&call.read::<api::Ticket>()?.server);
    let server =
        server.ok_or_else(|| invalid("The server must be named as its certificate is."))?;
    // A ticket can renew itself, so a ticket issued for a password would stay valid after the
    // password changed.
    let token = call.caller.identity().token;
    let token = token.ok_or_else(|| invalid("Only a caller with a token gets a ticket."))?;
    // Refuse tickets for revoked servers. CLI commands have no revocation list, but they send
    // nothing to a server for which they get no ticket, so this keeps them away from such servers.
    match server {
        Name::Master { host, .. } | Name::Agent { host }
            if call.access.is_revoked(HostId(host)) =>
        {
            return Err(conflict(why_revoked(HostId(host))));
        }
        Name::Instance { token, .. } => {
            let usable = call.access.usable_token(TokenId(token), token::now());
            usable.map_err(|why| conflict(format!("That instance's {why}")))?;
        }
        _ => {}
    }
    let expires = certificates::now() + TICKET_LIFETIME.as_secs();
    let key = call.master.security.key_in_use().await?;
    Ok(Issued {
        id: String::new(),
        token: Ticket { token, expires }.seal(&key, &server),
        expires: Some(expires),
    })
}

pub(super) fn principals(access: &Access) -> Vec<ListedPrincipal> {
    let names = access.principals.keys();
    names.filter_map(|name| principal(access, name)).collect()
}

pub(super) fn principal(access: &Access, name: &str) -> Option<ListedPrincipal> {
    let found = access.principals.get(name)?;
    Some(ListedPrincipal {
        name: name.to_owned(),
        rights: found.rights.clone(),
        has_password: found.password.is_some(),
    })
}

/// The changes that add or replace a principal. This blocks while it hashes the principal's
/// password.
pub(crate) fn setting(access: &Access, new: api::SetPrincipal) -> Vec<Change> {
    let api::SetPrincipal {
        name,
        rights,
        password,
    } = new;
    let previous = access.principals.get(&name);
    // The previous password may have been stolen, so delete the sessions that it could have
    // created: those without a parent token. No other deletion cascades to such a session, so none
    // is deleted twice.
    let mut ended = if password.is_some() {
        web_ui_tokens(access, &name)
    } else {
        Vec::new()
    };
    ended.retain(|id| access.tokens[id].parent.is_none());
    let password = match password.as_deref() {
        None => previous.and_then(|previous| previous.password.clone()),
        Some("") => None,
        Some(new) => Some(token::hash_password(new)),
    };
    let principal = Principal { rights, password };
    let ended = ended.into_iter().map(|id| Change::DeleteToken { id });
    ended
        .chain([Change::SetPrincipal { name, principal }])
        .collect()
}

pub(super) async fn set_principals(call: &SecurityRequest) -> Outcome {
    let all: Vec<api::SetPrincipal> = call.read()?;
    let access = call.access.clone();
    let done = match &all[..] {
        [one] => format!("Set principal {}", one.name),
        _ => format!("Set {} principals", all.len()),
    };
    let changes = move |one| setting(&access, one);
    let hashing = tepui_spawn::spawn_blocking(|| all.into_iter().flat_map(changes).collect());
    let changes = hashing.await.map_err(|_| super::ending())?;
    call.change(changes, &done).await
}

pub(super) async fn delete_principal(call: &SecurityRequest) -> Outcome {
    let name = call.read::<api::Id>()?.id;
    let done = format!("Deleted principal {name}");
    let changes = vec![Change::DeletePrincipal { name }];
    call.change(changes, &done).await
}
