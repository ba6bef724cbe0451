//! Sends the web UI's requests to the REST APIs of `tepui service` and `tepui cron`.
//!
//! A scheduler can report any address. So redirects are not followed, and the duration, size and
//! number of responses are limited.
//!
//! In a secure cluster a scheduler receives the caller's identity, never a credential. Insecure
//! masters have no accounts: if they stored a scheduler's password, all their clients could use it.
//! So a scheduler that requires a password receives the client's own `Authorization`, and no other
//! header.

use super::{Mirror, UiRequest, audit};
use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderValue, Request, header};
use http_body_util::{BodyExt, Full, Limited};
use std::time::Duration;
use tepui_api::schedulers::protocol::{STATUS_OUTDATED, VERSION_HEADER};
use tepui_api::schedulers::{Call, Calls, Reply};
use tepui_process::access::Caller;
use tepui_process::http::client;
use tokio::sync::Semaphore;

/// The timeout for one batch of calls. A page needs up to three batches, and a follower that
/// forwarded the request waits for 30 s.
const TIMEOUT: Duration = Duration::from_secs(9);

/// The timeout for a call that waits for a server outside the cluster. The scheduler gives that
/// server a minute.
pub(super) const TIMEOUT_SLOW: Duration = Duration::from_secs(65);

/// The timeout for optional calls. It is short, because the overview matters most when something is
/// down.
const TIMEOUT_OPTIONAL: Duration = Duration::from_secs(1);

/// The maximum size of the body of a scheduler's response, in bytes.
const BYTES_MAX: usize = 8 << 20;

/// The maximum number of responses from schedulers that are read at the same time.
const REQUESTS_MAX: usize = 16;

static REQUESTS: Semaphore = Semaphore::const_new(REQUESTS_MAX);

/// Sends the calls one at a time, and adds those that changed something to the timeline.
pub(crate) async fn call(
    mirror: &Mirror,
    asked: &UiRequest,
    calls: Calls,
) -> Vec<Result<Reply, String>> {
    let mirror = mirror.clone();
    let actor = asked.actor.clone();
    let count = calls.calls.len();
    let caller = asked.caller.clone();
    // Send no password with optional calls. Any client of the masters can start a scheduler, which
    // would otherwise receive the password of every user who opens the overview.
    let login = if !calls.is_optional && caller.is_open() {
        asked.head.headers.get(header::AUTHORIZATION).cloned()
    } else {
        None
    };
    // Spawn the calls, so that the timeline records a change even if the client disconnects.
    let calling = tepui_spawn::spawn(async move {
        let timeout = match calls.is_optional {
            true => TIMEOUT_OPTIONAL,
            false if calls.calls.iter().any(Call::is_slow) => TIMEOUT_SLOW,
            false => TIMEOUT,
        };
        let end = tokio::time::Instant::now() + timeout;
        let mut replies = Vec::new();
        for call in &calls.calls {
            let reply = exchange(&calls.address, &caller, call, login.as_ref());
            let reply = tokio::time::timeout_at(end, reply).await;
            let reply = reply.unwrap_or_else(|_| Err(format!("{} is unresponsive", calls.address)));
            if let Some(event) = reply.as_ref().ok().and_then(|reply| call.event(reply)) {
                audit::record(&mirror, &actor, &event);
            }
            replies.push(reply);
        }
        replies
    });
    let ended = |_| vec![Err(String::from("this master is shutting down")); count];
    calling.await.unwrap_or_else(ended)
}

/// Sends one call. `login` is sent only if the scheduler asks for authentication, because the
/// password may be meant for a proxy in front of the masters.
pub(super) async fn exchange(
    address: &str,
    caller: &Caller,
    call: &Call,
    login: Option<&HeaderValue>,
) -> Result<Reply, String> {
    match send(address, caller, call, None).await? {
        Reply { status: 401, .. } if login.is_some() => send(address, caller, call, login).await,
        reply => Ok(reply),
    }
}

pub(crate) async fn send(
    address: &str,
    caller: &Caller,
    call: &Call,
    login: Option<&HeaderValue>,
) -> Result<Reply, String> {
    let mut headers = HeaderMap::new();
    if let Some(login) = login {
        headers.insert(header::AUTHORIZATION, login.clone());
    }
    send_to(&client::Expect::Scheduler, address, caller, call, headers).await
}

/// Sends one call to a server of the expected kind, on behalf of `caller`.
pub(super) async fn send_to(
    expect: &client::Expect,
    address: &str,
    caller: &Caller,
    call: &Call,
    headers: HeaderMap,
) -> Result<Reply, String> {
    let _turn = REQUESTS.acquire().await;
    let mut request = Request::builder()
        .method(call.method)
        .uri(&call.path)
        .header(header::HOST, address)
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::CONNECTION, "close")
        .body(Full::new(Bytes::from(call.body.clone())))
        .map_err(|error| error.to_string())?;
    request.headers_mut().extend(headers);
    caller.pass_on(request.headers_mut());
    let (head, body) = expect
        .send(address, request)
        .await
        .map_err(|error| error.to_string())?
        .into_parts();
    let body = Limited::new(body, BYTES_MAX).collect().await;
    let body = body.map_err(|error| format!("cannot read the answer of {address}: {error}"))?;
    let version = head.headers.get(VERSION_HEADER);
    let version = version.and_then(|version| version.to_str().ok()?.parse().ok());
    let mut status = head.status.as_u16();
    if matches!(expect, client::Expect::Scheduler) && call.is_unknown_to(status, version) {
        status = STATUS_OUTDATED;
    }
    Ok(Reply {
        status,
        body: body.to_bytes().into(),
    })
}
