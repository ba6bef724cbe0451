//! Gives a browser its session on the other masters too.
//!
//! Every master accepts a session, but a browser sends a cookie only to the host that has set it.
//! So a master seals the session into a short-lived code, and the browser presents that code to the
//! other masters. All cookies then contain the same token, and one logout ends it everywhere. No
//! step needs a leader.

use super::{UiRequest, now};
use crate::http::master::MasterHttp;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tepui_core::access::Sealed;
use tepui_core_master::MasterNode;
use tepui_http::secure::Arrival;
use tepui_process::access::Credential;
use tepui_process::http::reply::json;
use tepui_security::bytes::{hex, unhex};

/// The start of a code, which distinguishes it from the code of a login link.
pub(super) const CODE_PREFIX: &str = "session_";

const CONTEXT: &str = "web UI session";

/// An open page renews its code every minute. The code must outlast its master's failure for long
/// enough that the user can follow a link to another master.
const CODE_LIFETIME_MILLIS: u64 = 10 * 60 * 1000;

#[derive(Serialize, Deserialize)]
struct Content {
    token: String,
    /// Milliseconds since the Unix epoch.
    expires: u64,
}

#[derive(Serialize)]
struct Offer {
    code: String,
    /// The addresses of all masters.
    masters: Vec<String>,
}

pub(super) async fn addresses_of_masters(master: &MasterHttp) -> Vec<String> {
    let all = master.node.inspect(MasterNode::masters).await;
    all.into_iter().flatten().map(|one| one.address).collect()
}

/// Responds with a code for the session in the request's cookie.
pub(super) async fn offer(master: &MasterHttp, asked: &UiRequest, port: u16) -> Response {
    let headers = &asked.head.headers;
    // Any other credential may be a long-lived token, which must not become a cookie.
    let is_by_cookie =
        asked.caller.name().is_some() && !headers.contains_key(header::AUTHORIZATION);
    let token = match Credential::in_headers(headers, Some(port)) {
        Ok(Some(Credential::Token(token))) if is_by_cookie => token,
        _ => return (StatusCode::UNAUTHORIZED, "You are not logged in.\n").into_response(),
    };
    let content = Content {
        token,
        expires: now().0 + CODE_LIFETIME_MILLIS,
    };
    let content = serde_json::to_vec(&content).expect("plain data");
    let sealed = match master.security.seal(CONTEXT, &content).await {
        Ok(sealed) => sealed,
        Err(why) => return (StatusCode::SERVICE_UNAVAILABLE, why.to_string()).into_response(),
    };
    let offer = Offer {
        code: format!("{CODE_PREFIX}{}", hex(&sealed.bytes.0)),
        masters: addresses_of_masters(master).await,
    };
    json(&offer, None)
}

/// Returns the session token in a code, if both are still valid. `code` is without its prefix.
pub(super) async fn redeem(master: &MasterHttp, code: &str, arrival: Arrival) -> Option<String> {
    // Accept only the current key: a revoked master may still have the previous keys.
    let sealed = Sealed {
        key: master.security.access().key?,
        bytes: unhex(code)?[..].into(),
    };
    let content = master.security.unseal(CONTEXT, &sealed).ok()?;
    let Content { token, expires } = serde_json::from_slice(&content).ok()?;
    if expires <= now().0 {
        return None;
    }
    let arrival = Arrival {
        peer: None,
        ..arrival
    };
    let credential = Credential::Token(token.clone());
    let gate = master.security.gate();
    gate.identify(&arrival, Some(&credential)).await.ok()?;
    Some(token)
}

/// Tells a page of another master that the browser can reach this master, and trusts its
/// certificate. The page cannot read anything else from the response.
pub(super) fn probe() -> Response {
    let headers = [
        ("cross-origin-resource-policy", "cross-origin"),
        ("cache-control", "no-store"),
    ];
    (StatusCode::NO_CONTENT, headers).into_response()
}
