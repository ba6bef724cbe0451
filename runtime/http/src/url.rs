//! URLs, and the logins in them.

use crate::failure::excerpt;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use percent_encoding::{
    AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode, utf8_percent_encode,
};
use std::cell::Cell;
use std::fmt;
use std::net::IpAddr;
use url::{Host, ParseError, SyntaxViolation};

/// The maximum length of a URL. For comparison, signed URLs of storage services have about 2,000
/// characters.
const LENGTH_MAX: usize = 16 * 1024;

/// Why a string is not a valid HTTP URL. The values are shortened for display.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// The scheme is neither `http` nor `https`.
    #[error("'{0}' is not an HTTP URL")]
    NotHttp(String),
    /// The host or the port is invalid.
    #[error("'{0}' has an invalid host or port")]
    InvalidHost(String),
    /// The path or the query is invalid.
    #[error("the address is too long or has invalid characters")]
    InvalidTarget,
    /// The location of a redirect is empty.
    #[error("an empty string is not an HTTP URL")]
    Empty,
}

/// An absolute `http` or `https` URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// Whether the scheme is `https`.
    pub secure: bool,
    /// A name or an IP address; IPv6 without brackets.
    pub host: String,
    /// The port, even if it is the scheme's default.
    pub port: u16,
    /// The path and the query of the URL, as they are sent in an HTTP request.
    pub target: String,
}

impl Url {
    /// Parses a URL, which must not contain a login (see [`split_login`]). Resolves `.` and `..`
    /// in its path.
    ///
    /// # Errors
    /// If the scheme, the host or the path is invalid.
    pub fn parse(text: &str) -> Result<Url, UrlError> {
        Url::resolve(None, text)
    }

    fn resolve(base: Option<&url::Url>, text: &str) -> Result<Url, UrlError> {
        // The parser repairs mistakes as a browser does: it reads `http:///a` as `http://a`, drops
        // line breaks, and takes a backslash for a slash.
        let is_repaired = Cell::new(false);
        let note = |violation| {
            use SyntaxViolation::{EmbeddedCredentials, ExpectedDoubleSlash};
            if matches!(violation, EmbeddedCredentials | ExpectedDoubleSlash) {
                is_repaired.set(true);
            }
        };
        let parser = url::Url::options().base_url(base);
        let parser = parser.syntax_violation_callback(Some(&note));
        let shown = || excerpt(split_login(text).0.split('?').next().unwrap_or_default());
        let parsed = match parser.parse(&text.replace('\\', "%5C")) {
            Ok(parsed) if matches!(parsed.scheme(), "http" | "https") => parsed,
            Ok(_) | Err(ParseError::RelativeUrlWithoutBase) => {
                return Err(UrlError::NotHttp(shown()));
            }
            Err(_) => return Err(UrlError::InvalidHost(shown())),
        };
        let is_in_name = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
        let host = match parsed.host() {
            _ if is_repaired.get() => return Err(UrlError::InvalidHost(shown())),
            Some(Host::Domain(name)) if name.chars().all(is_in_name) => name.to_owned(),
            Some(Host::Ipv4(address)) => address.to_string(),
            Some(Host::Ipv6(address)) => address.to_string(),
            _ => return Err(UrlError::InvalidHost(shown())),
        };
        if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(UrlError::InvalidTarget);
        }
        let url = Url {
            secure: parsed.scheme() == "https",
            host,
            port: parsed
                .port_or_known_default()
                .expect("HTTP has default ports"),
            target: String::new(),
        };
        // Keep the query as it is written: the parser encodes `'`, which can break a signature.
        let query = text.find(['?', '#']).map_or("", |start| &text[start..]);
        url.with_target(&format!("{}{query}", parsed.path()))
    }

    /// Parses a URL as a user writes it: with spaces, non-ASCII letters and `user:password@`. Also
    /// returns the login as the value of an `Authorization` header.
    ///
    /// # Errors
    /// If the URL is invalid. The error never contains the login.
    pub fn with_login(text: &str) -> Result<(Url, Option<HeaderValue>), UrlError> {
        let (address, login) = split_login(text);
        // The login is in Base64, so it is always a valid header value.
        let mut login = login.and_then(|login| HeaderValue::try_from(login).ok());
        login.iter_mut().for_each(|login| login.set_sensitive(true));
        let url = Url::parse(&escaped(address.trim().as_bytes()))?;
        Ok((url, login))
    }

    /// Builds a URL. `authority` is a host with an optional port.
    ///
    /// # Errors
    /// If the host, the port or the target is invalid.
    pub fn new(secure: bool, authority: &str, target: &str) -> Result<Url, UrlError> {
        let scheme = if secure { "https" } else { "http" };
        match Url::parse(&format!("{scheme}://{authority}/")) {
            Ok(url) if url.target == "/" => url.with_target(target),
            _ => Err(UrlError::InvalidHost(excerpt(authority))),
        }
    }

    /// The same host with another path and query.
    ///
    /// # Errors
    /// When they are too long, or have characters that must be encoded.
    pub fn with_target(&self, target: &str) -> Result<Url, UrlError> {
        let target = target.split('#').next().unwrap_or_default();
        if target.len() > LENGTH_MAX || !target.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(UrlError::InvalidTarget);
        }
        let slash = if target.starts_with('/') { "" } else { "/" };
        Ok(Url {
            target: format!("{slash}{target}"),
            ..self.clone()
        })
    }

    /// Resolves the `Location` of a redirect.
    ///
    /// # Errors
    /// If the result is not an HTTP URL.
    pub fn join(&self, location: &str) -> Result<Url, UrlError> {
        if location.is_empty() || location.starts_with('#') {
            return Err(UrlError::Empty);
        }
        let scheme = if self.secure { "https" } else { "http" };
        let base = url::Url::parse(&format!("{scheme}://{}{}", self.authority(), self.target));
        Url::resolve(base.ok().as_ref(), location)
    }

    /// Whether credentials for one URL may be sent to the other.
    #[must_use]
    pub fn same_origin(&self, other: &Url) -> bool {
        (self.secure, &self.host, self.port) == (other.secure, &other.host, other.port)
    }

    /// Host and port, without the port if it is the scheme's default.
    #[must_use]
    pub fn authority(&self) -> String {
        match (self.secure, self.port) {
            (true, 443) | (false, 80) => self.bracketed(),
            _ => self.host_and_port(),
        }
    }

    pub(crate) fn host_and_port(&self) -> String {
        format!("{}:{}", self.bracketed(), self.port)
    }

    fn bracketed(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]", self.host),
            false => self.host.clone(),
        }
    }

    /// Whether the host is this machine.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        let address: Result<IpAddr, _> = self.host.parse();
        self.host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    }
}

/// Omits the query, because it may contain a signature that grants access.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.secure { "https" } else { "http" };
        let path = self.target.split('?').next().unwrap_or_default();
        write!(f, "{scheme}://{}{}", self.authority(), excerpt(path))
    }
}

/// Removes the login from an address like `https://user:password@host/path`. Also returns the login
/// as the value of the header `Authorization`.
#[must_use]
pub fn split_login(address: &str) -> (String, Option<String>) {
    let Some((scheme, rest)) = address.split_once("://") else {
        return (address.to_owned(), None);
    };
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let Some((login, host)) = rest[..end].rsplit_once('@') else {
        return (address.to_owned(), None);
    };
    // A token is often given as a user without a password. Servers require the colon.
    let colon = if login.contains(':') { "" } else { ":" };
    let login: Vec<u8> = percent_decode_str(login).chain(colon.bytes()).collect();
    let value = format!("Basic {}", STANDARD.encode(login));
    let without = format!("{scheme}://{host}{}", &rest[end..]);
    (without, Some(value))
}

/// Percent-encodes the bytes that are not allowed in a request's URL. Control characters are left
/// unchanged, so that such a URL is still rejected.
#[must_use]
pub fn escaped(address: &[u8]) -> String {
    const INVALID: &AsciiSet = &AsciiSet::EMPTY
        .add(b' ')
        .add(b'"')
        .add(b'<')
        .add(b'>')
        .add(b'`');
    percent_encode(address, INVALID).to_string()
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
#[must_use]
pub fn encoded(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests;
