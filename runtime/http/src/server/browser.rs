//! Prevents foreign web pages from using a browser to act on the cluster or to read from it.
//!
//! A web page can send forms to any address that its reader's browser reaches, can load scripts
//! from there, and can let its own domain name resolve to the address of a master (DNS rebinding).
//! Three rules prevent such attacks. A node answers only requests for its own names. It rejects
//! changes if the browser reports that another site caused the request. It sends scripts only to
//! pages of the cluster's masters. The last two rules rely on headers that only browsers send, so
//! other programs only need to address the node by a known name.

mod names;

pub use names::{Authority, Names};

use crate::secure::Arrival;
use crate::server::Parameters;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use std::sync::Arc;

/// The longest function name that a JSONP request may contain.
const CALLBACK_BYTES_MAX: usize = 128;

/// Pages may load content only from this node, and no site may embed them in a frame.
const POLICY: HeaderValue = HeaderValue::from_static("default-src 'self'; frame-ancestors 'none'");

/// A weaker policy for Mesos' own web UI, which evaluates templates and loads scripts from agents.
const INTERFACE_POLICY: HeaderValue = HeaderValue::from_static("frame-ancestors 'none'");

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
const CROSS_ORIGIN: HeaderValue = HeaderValue::from_static("cross-origin");
const SAME_ORIGIN: HeaderValue = HeaderValue::from_static("same-origin");
const NO_SNIFF: HeaderValue = HeaderValue::from_static("nosniff");

/// Decides which requests from browsers a node accepts.
#[derive(Clone, Debug)]
pub struct Guard {
    names: Arc<Names>,
    /// Whether web pages that the masters provide may load this node's responses as scripts
    /// (JSONP).
    scripts: bool,
}

/// The security headers that the response to an accepted request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passed {
    is_script: bool,
    is_interface: bool,
}

impl Guard {
    /// `scripts` is true if the masters' web UI may read this node through JSONP.
    #[must_use]
    pub fn new(names: Names, scripts: bool) -> Guard {
        Guard {
            names: Arc::new(names),
            scripts,
        }
    }

    /// Checks a request before any handler receives it.
    ///
    /// # Errors
    /// The response to send if a page of another site may have caused the request.
    pub fn pass(&self, head: &Parts) -> Result<Passed, Box<Response>> {
        let host = self.host(head)?;
        if changes(&head.method) {
            self.check_origin(head, host.as_ref())?;
        }
        let asked = Parameters::of(head.uri.query());
        let path = head.uri.path();
        if let Some(callback) = asked.jsonp() {
            self.check_script(&head.headers, host.as_ref(), callback)?;
        }
        Ok(Passed {
            is_script: asked.jsonp().is_some(),
            is_interface: path == "/" || path == "/master/" || path.contains("/app/"),
        })
    }

    /// The name by which the client addressed this node. `None` if the request names no host, which
    /// is allowed for clients other than browsers.
    fn host(&self, head: &Parts) -> Result<Option<Authority>, Box<Response>> {
        let named = value(&head.headers, &header::HOST);
        let named = head
            .uri
            .authority()
            .map(axum::http::uri::Authority::as_str)
            .or(named);
        let Some(named) = named.filter(|named| !named.is_empty()) else {
            return Ok(None);
        };
        match Authority::read(named) {
            Some(host) if self.names.is_own(&host) => Ok(Some(host)),
            _ => {
                let why = format!(
                    "'{named}' is not a name of this node. If it is, start the node with \
                     --allowed_hosts={named}, or use its address; a proxy can send another Host \
                     header. (Unknown names are refused because any web page could give its own \
                     name this address.)\n"
                );
                Err(refusal(StatusCode::MISDIRECTED_REQUEST, why))
            }
        }
    }

    fn check_origin(&self, head: &Parts, host: Option<&Authority>) -> Result<(), Box<Response>> {
        let headers = &head.headers;
        let is_tls = head
            .extensions
            .get::<Arrival>()
            .is_some_and(|arrival| arrival.is_tls);
        let site = value(headers, &FETCH_SITE);
        let elsewhere = matches!(site, Some("cross-site" | "same-site"));
        let origin = value(headers, &header::ORIGIN);
        let foreign = origin.is_some_and(|origin| {
            // Over TLS, an `http://` origin does not count as this node: an attacker on the network
            // could have supplied that page.
            let host = if is_tls && !origin.starts_with("https://") {
                None
            } else {
                host
            };
            let origin = Authority::of_url(origin);
            origin.is_none_or(|origin| host != Some(&origin) && !self.names.is_allowed(&origin))
        });
        if !elsewhere && !foreign {
            return Ok(());
        }
        let origin = origin.unwrap_or("another site");
        let why = format!(
            "A page of {origin} may not change this cluster. If that is a proxy in front of it, \
             start this node with --allowed_hosts and the proxy's host name.\n"
        );
        Err(refusal(StatusCode::FORBIDDEN, why))
    }

    fn check_script(
        &self,
        headers: &HeaderMap,
        host: Option<&Authority>,
        callback: &str,
    ) -> Result<(), Box<Response>> {
        if !is_name(callback) {
            let why = "'jsonp' must be the name of a function\n";
            return Err(refusal(StatusCode::BAD_REQUEST, why.to_owned()));
        }
        let page = value(headers, &header::REFERER).and_then(Authority::of_url);
        let is_ours = page.is_some_and(|page| {
            host == Some(&page) || self.names.is_master(&page) || self.names.is_allowed(&page)
        });
        if self.scripts && is_ours {
            return Ok(());
        }
        let why = "'jsonp' is answered only to the web interface of this cluster's masters, which \
                   --webui_dir turns on. Where browsers know a master by another name than agents \
                   do, start agents with --allowed_hosts and that name.\n";
        Err(refusal(StatusCode::FORBIDDEN, why.to_owned()))
    }
}

impl Passed {
    /// Adds the headers that tell browsers what they may do with the answer.
    pub fn add_security_headers(self, headers: &mut HeaderMap) {
        let mut set = |name: HeaderName, value: HeaderValue| {
            headers.entry(name).or_insert(value);
        };
        set(header::X_CONTENT_TYPE_OPTIONS, NO_SNIFF);
        set(
            header::CONTENT_SECURITY_POLICY,
            match self.is_interface {
                true => INTERFACE_POLICY,
                false => POLICY,
            },
        );
        set(
            RESOURCE_POLICY,
            match self.is_script {
                true => CROSS_ORIGIN,
                false => SAME_ORIGIN,
            },
        );
    }
}

fn changes(method: &Method) -> bool {
    !matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS)
}

fn value<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let value = headers.get(name)?;
    // Replace a value that is not valid text with `?`, which matches no known name.
    Some(value.to_str().unwrap_or("?"))
}

fn refusal(status: StatusCode, why: String) -> Box<Response> {
    Box::new((status, why).into_response())
}

/// Whether `text` is a valid function name for JSONP: identifiers, separated by dots.
fn is_name(text: &str) -> bool {
    let is_part = |part: &str| {
        let mut letters = part.chars();
        letters.next().is_some_and(|first| !first.is_ascii_digit())
            && part
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '$')
    };
    text.len() <= CALLBACK_BYTES_MAX && text.split('.').all(is_part)
}

#[cfg(test)]
mod tests;
