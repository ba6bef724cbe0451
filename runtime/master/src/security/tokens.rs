//! Tokens, logins, tickets and principals.

use super::Keeper;
use super::authority::pin;
use super::registered::{Ticket, check_token};
use super::routes::{Asked, Declined, Done, conflict, invalid};
use std::time::Duration;
use tepui_core::access::{
    Access, Action, Change, Grant, HostId, Object, Principal, TokenId, why_revoked,
};
use tepui_core::message::operator::Refusal;
use tepui_http::secure::Name;
use tepui_node::access::{Caller, Denied, Known, Whois};
use tepui_security::api::{self, Issued, ListedPrincipal, ListedToken, Purpose};
use tepui_security::certificates;
use tepui_security::token::{self, Terms, Token, seconds};

const JOIN_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
const LOGIN_LIFETIME: Duration = Duration::from_secs(600);
const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3_600);

const TICKET_LIFETIME: Duration = Duration::from_secs(300);

/// The note of links and sessions of the page.
const PAGE: &str = "login to the page";

/// Any principal can make links and sessions, so each keeps only the newest ones.
const PAGE_TOKENS_MAX: usize = 64;

/// The links and sessions of a principal, the newest first.
fn of_page(access: &Access, name: &str) -> Vec<TokenId> {
    let mut own: Vec<_> = access.tokens.iter().collect();
    own.retain(|(_, one)| one.note == PAGE && one.grant.principal() == Some(name));
    own.sort_by_key(|(_, one)| std::cmp::Reverse(one.created));
    own.into_iter().map(|(id, _)| *id).collect()
}

impl Keeper {
    /// Adds a link or a session of the page, together with `changes`.
    async fn add_for_page(
        &self,
        (grant, lifetime): (Grant, Duration),
        parent: Option<TokenId>,
        mut changes: Vec<Change>,
    ) -> Result<Issued, Refusal> {
        let access = self.access();
        let own = of_page(&access, grant.principal().unwrap_or_default());
        let oldest = own.last().filter(|_| own.len() >= PAGE_TOKENS_MAX);
        let terms = Terms {
            lifetime: Some(lifetime),
            uses: matches!(grant, Grant::Login(_)).then_some(1),
            parent,
            ..Terms::new(grant, PAGE)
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
        let code = code.parse().map_err(Refusal::Invalid)?;
        let access = self.access();
        let stored = check_token(&access, &code).map_err(Refusal::Invalid)?;
        let Grant::Login(name) = &stored.grant else {
            return Err(Refusal::Invalid("That is not the code of a link.".into()));
        };
        let id = code.id;
        let at = token::now();
        let session = (Grant::Principal(name.clone()), SESSION_LIFETIME);
        let used = vec![Change::UseLogin { id, at }];
        self.add_for_page(session, stored.parent, used).await
    }

    /// A session of the page for a principal that has proved its name. It ends with `parent`.
    ///
    /// # Errors
    /// If the principal or the parent is gone, or this master does not lead.
    pub async fn new_session(
        &self,
        principal: &str,
        parent: Option<TokenId>,
    ) -> Result<Issued, Refusal> {
        let session = (Grant::Principal(principal.to_owned()), SESSION_LIFETIME);
        self.add_for_page(session, parent, Vec::new()).await
    }

    /// Deletes the session with this token. Any other text changes nothing.
    ///
    /// # Errors
    /// If this master does not lead.
    pub async fn end_session(&self, text: &str) -> Result<(), Refusal> {
        let access = self.access();
        let is_session = |one: &Token| check_token(&access, one).is_ok_and(|it| it.note == PAGE);
        match text.parse().ok().filter(is_session) {
            Some(Token { id, .. }) => self.change(vec![Change::DeleteToken { id }]).await,
            None => Ok(()),
        }
    }
}

pub(super) async fn login(asked: &Asked) -> Done<Issued> {
    let (login, caller): (api::Login, _) = (asked.read()?, asked.caller.known());
    let own = Some(&caller.name).filter(|name| asked.access.principals.contains_key(*name));
    let name = login.principal.as_ref().or(own);
    if own.is_none() || name != own {
        let decided = asked.caller.decide(Action::Administer, &Object::CLUSTER);
        decided.map_err(Declined::Forbidden)?;
    }
    let grant = Grant::Login(name.map_or(api::OPERATOR, String::as_str).to_owned());
    let lifetime = login.ttl_seconds.map(Duration::from_secs);
    let link = (grant, lifetime.unwrap_or(LOGIN_LIFETIME).min(JOIN_LIFETIME));
    let keeper = &asked.master.security;
    Ok(keeper.add_for_page(link, caller.token, Vec::new()).await?)
}

pub(super) async fn create(asked: &Asked) -> Done<Issued> {
    let new: api::NewToken = asked.read()?;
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
    let (issued, add) = token::make(pin(&asked.access)?, terms);
    let done = format!("Made token {} for {whose}", issued.id);
    asked.change(vec![add], &done).await.map(|()| issued)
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

pub(super) async fn delete(asked: &Asked) -> Done {
    let text = asked.read::<api::Id>()?.id;
    let id = text.parse().or(text.parse().map(|token: Token| token.id));
    let id = id.map_err(|_| invalid("That is no id of a token: see `tepui token list`."))?;
    let done = format!("Deleted token {id}");
    asked.change(vec![Change::DeleteToken { id }], &done).await
}

pub(super) fn whoami(caller: &Caller) -> api::Whoami {
    api::Whoami {
        name: caller.known().name.clone(),
        token: caller.known().token.map(|id| id.to_string()),
        rights: caller.rights().clone(),
    }
}

pub(super) async fn whois(asked: &Asked) -> Done<Result<Known, Denied>> {
    let (whois, registered): (Whois, _) = (asked.read()?, &asked.master.security.registered);
    let server = || asked.caller.node().cloned();
    let known = registered.identify_at(&whois.credential, whois.plain_from, server);
    Ok(known.await)
}

pub(super) async fn ticket(asked: &Asked) -> Done<Issued> {
    let server = Name::from_uri(&asked.read::<api::Ticket>()?.server);
    let server =
        server.ok_or_else(|| invalid("The server must be named as its certificate is."))?;
    // A ticket gets further tickets, so one for a password would outlast that password.
    let token = asked.caller.known().token;
    let token = token.ok_or_else(|| invalid("Only a caller with a token gets a ticket."))?;
    // Commands have no list of revocations, but send nothing to such a server without a ticket.
    match server {
        Name::Master { host, .. } | Name::Agent { host }
            if asked.access.is_revoked(HostId(host)) =>
        {
            return Err(conflict(why_revoked(HostId(host))));
        }
        Name::Instance { token, .. } => {
            let usable = asked.access.usable_token(TokenId(token), token::now());
            usable.map_err(|why| conflict(format!("That instance's {why}")))?;
        }
        _ => {}
    }
    let expires = certificates::now() + TICKET_LIFETIME.as_secs();
    let key = asked.master.security.key_in_use().await?;
    Ok(Issued {
        id: String::new(),
        token: Ticket { token, expires }.seal(&key, &server),
        expires: Some(expires),
    })
}

pub(super) fn principals(access: &Access) -> Vec<ListedPrincipal> {
    let all = access.principals.iter().map(|(name, one)| ListedPrincipal {
        name: name.clone(),
        rights: one.rights.clone(),
        has_password: one.password.is_some(),
    });
    all.collect()
}

/// The changes that add or replace a principal. Hashing its password blocks.
pub(crate) fn setting(access: &Access, new: api::SetPrincipal) -> Vec<Change> {
    let api::SetPrincipal {
        name,
        rights,
        password,
    } = new;
    let former = access.principals.get(&name);
    // The former password may have been stolen, so its sessions end. A session without a
    // parent is not deleted with another one, so none is deleted twice.
    let mut ended = password
        .as_ref()
        .map_or_else(Vec::new, |_| of_page(access, &name));
    ended.retain(|id| access.tokens[id].parent.is_none());
    let password = match password.as_deref() {
        None => former.and_then(|former| former.password.clone()),
        Some("") => None,
        Some(new) => Some(token::hash_password(new)),
    };
    let principal = Principal { rights, password };
    let ended = ended.into_iter().map(|id| Change::DeleteToken { id });
    ended
        .chain([Change::SetPrincipal { name, principal }])
        .collect()
}

pub(super) async fn set_principals(asked: &Asked) -> Done {
    let (all, access): (Vec<api::SetPrincipal>, _) = (asked.read()?, asked.access.clone());
    let done = match &all[..] {
        [one] => format!("Set principal {}", one.name),
        _ => format!("Set {} principals", all.len()),
    };
    let changes = move |one| setting(&access, one);
    let hashing = tokio::task::spawn_blocking(|| all.into_iter().flat_map(changes).collect());
    let changes = hashing.await.map_err(|_| super::ending())?;
    asked.change(changes, &done).await
}

pub(super) async fn delete_principal(asked: &Asked) -> Done {
    let name = asked.read::<api::Id>()?.id;
    let done = format!("Deleted principal {name}");
    let changes = vec![Change::DeletePrincipal { name }];
    asked.change(changes, &done).await
}
