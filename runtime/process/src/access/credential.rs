//! Credentials, and the identities that they authenticate.

use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use tepui_core::access::{HostId, Mode, Rights, TokenId};
use tepui_http::secure::Name;

/// The web UI's cookie has this name followed by the port, because browsers share cookies among
/// ports.
pub const COOKIE: &str = "tepui_";

/// The longest `Authorization` header or cookie, in bytes.
pub const CREDENTIAL_BYTES_MAX: usize = 2 << 10;

/// The credential that a caller presented. Its `Debug` output shows no secret.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum Credential {
    /// A token or a ticket, as Bearer or in the cookie.
    Token(String),
    /// Basic authentication. The password may be a token.
    Password { name: String, password: String },
    /// A host's certificate that the handshake has verified.
    Host { id: HostId, is_master: bool },
    /// The verified certificate of a scheduler instance, which was issued for this token.
    Instance(TokenId),
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credential")
    }
}

impl From<&Name> for Credential {
    fn from(name: &Name) -> Credential {
        match *name {
            Name::Master { host, .. } => Credential::Host {
                id: HostId(host),
                is_master: true,
            },
            Name::Agent { host } => Credential::Host {
                id: HostId(host),
                is_master: false,
            },
            Name::Instance { token, .. } => Credential::Instance(TokenId(token)),
        }
    }
}

impl Credential {
    /// Reads the value of an `Authorization` header.
    ///
    /// # Errors
    /// If it is neither Bearer nor Basic, or too long.
    pub fn parse(value: &[u8]) -> Result<Credential, Denied> {
        Credential::try_parse(value).ok_or_else(|| {
            Denied::Refused(format!(
                "The Authorization header must be 'Bearer TOKEN', or Basic with a principal and \
                 its secret, in at most {CREDENTIAL_BYTES_MAX} bytes."
            ))
        })
    }

    fn try_parse(value: &[u8]) -> Option<Credential> {
        if value.len() > CREDENTIAL_BYTES_MAX {
            return None;
        }
        let (scheme, rest) = str::from_utf8(value).ok()?.trim().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Credential::Token(rest.trim().to_owned()));
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let pair = String::from_utf8(STANDARD.decode(rest.trim()).ok()?).ok()?;
        let (name, password) = pair.split_once(':')?;
        Some(Credential::Password {
            name: name.to_owned(),
            password: password.to_owned(),
        })
    }

    /// The credential in a request's headers. The cookie is read only if `cookie_port` is given.
    ///
    /// # Errors
    /// The same as [`Credential::parse`].
    pub fn in_headers(
        headers: &HeaderMap,
        cookie_port: Option<u16>,
    ) -> Result<Option<Credential>, Denied> {
        if let Some(value) = headers.get(header::AUTHORIZATION) {
            return Credential::parse(value.as_bytes()).map(Some);
        }
        let Some(port) = cookie_port else {
            return Ok(None);
        };
        let start = format!("{COOKIE}{port}=");
        let lines = headers.get_all(header::COOKIE).iter();
        let mut cookies = lines
            .filter_map(|line| line.to_str().ok())
            .flat_map(|line| line.split(';'));
        let token = cookies.find_map(|cookie| cookie.trim().strip_prefix(&start));
        let token = token.filter(|token| (1..=CREDENTIAL_BYTES_MAX).contains(&token.len()));
        Ok(token.map(|token| Credential::Token(token.to_owned())))
    }
}

/// How a caller authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum How {
    /// The cluster is insecure, and requires no authentication.
    Open,
    Anonymous,
    Token,
    Password,
    Certificate,
    /// An executor that calls its own agent, and is identified by its token or by its socket.
    Executor,
}

/// Who a caller is, and what it may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The principal, or `master/HOST` or `agent/HOST`. Empty for an unauthenticated caller.
    pub name: String,
    /// How the caller authenticated.
    pub how: How,
    /// What the caller may do.
    pub rights: Arc<Rights>,
    /// The token that was presented, or that a ticket or certificate was issued for.
    pub token: Option<TokenId>,
}

static ALL: LazyLock<Arc<Rights>> = LazyLock::new(|| Arc::new(Rights::all()));

impl Identity {
    /// Returns the identity that every caller has in an insecure cluster. It has no name and all
    /// permissions.
    #[must_use]
    pub fn open() -> Identity {
        Identity {
            name: String::new(),
            how: How::Open,
            rights: Arc::clone(&ALL),
            token: None,
        }
    }

    /// An unauthenticated caller without permissions.
    #[must_use]
    pub fn anonymous() -> Identity {
        Identity {
            how: How::Anonymous,
            rights: Arc::default(),
            ..Identity::open()
        }
    }

    /// A host that is not revoked. A master has all permissions, and an agent has none.
    #[must_use]
    pub fn host(id: HostId, is_master: bool) -> Identity {
        let (name, rights) = match is_master {
            true => (format!("master/{id}"), Arc::clone(&ALL)),
            false => (format!("agent/{id}"), Arc::default()),
        };
        Identity {
            name,
            how: How::Certificate,
            rights,
            token: None,
        }
    }
}

/// Why authentication failed. The messages give the cause and the fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Denied {
    /// The credential is missing or wrong.
    #[error("{0}")]
    Refused(String),
    /// The credential cannot be checked now.
    #[error("{0}")]
    Unavailable(String),
}

/// The result of [`IdentityProvider::identify`].
pub type Identifying<'a> = Pin<Box<dyn Future<Output = Result<Identity, Denied>> + Send + 'a>>;

/// Checks credentials against what the masters have stored.
pub trait IdentityProvider: fmt::Debug + Send + Sync {
    /// This server's current security mode.
    fn mode(&self) -> Mode;

    /// Authenticates `credential`. `plain_from` is the caller's address if it connected without
    /// TLS, which only certain networks may do.
    fn identify<'a>(
        &'a self,
        credential: &'a Credential,
        plain_from: Option<IpAddr>,
    ) -> Identifying<'a>;
}
