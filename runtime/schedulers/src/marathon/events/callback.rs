//! Posts events to a URL, in their order.

use super::mailbox::Mailbox;
use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use std::sync::Arc;
use tepui_http::{Http, Request, Url};

/// An event is dropped after this many failed attempts, so that it cannot block later ones.
const ATTEMPTS_MAX: u32 = 3;

/// Reads a URL that may contain `user:password@`. Returns it with the headers for JSON requests.
pub(crate) fn address(text: &str) -> Result<(Url, HeaderMap), String> {
    let (url, login) = Url::with_login(text).map_err(|error| error.to_string())?;
    let json = HeaderValue::from_static("application/json");
    let mut headers = HeaderMap::from_iter([(header::CONTENT_TYPE, json)]);
    headers.extend(login.map(|login| (header::AUTHORIZATION, login)));
    Ok((url, headers))
}

/// Posts each event from `mailbox` to the subscriber's callback `url`, until the mailbox is closed.
pub async fn deliver(http: Arc<Http>, url: String, mailbox: Arc<Mailbox>) {
    // This does not fail, because the URL was validated when it was stored.
    let Ok((url, headers)) = address(&url) else {
        return;
    };
    let mut failures = 0_u32;
    while let Some(event) = mailbox.pop().await {
        for _ in 0..ATTEMPTS_MAX {
            let Err(reason) = post(&http, &url, &headers, event.clone()).await else {
                failures = 0;
                break;
            };
            if failures == 0 {
                tracing::warn!("cannot post an event to {url}, trying again: {reason}");
            }
            failures = failures.saturating_add(1);
            tokio::time::sleep(http.timeouts().pause(failures, None)).await;
        }
    }
}

async fn post(http: &Http, url: &Url, headers: &HeaderMap, body: Bytes) -> Result<(), String> {
    let request = Request {
        method: Method::POST,
        headers: headers.clone(),
        body,
    };
    let response = http.send(url, request).await;
    let status = response.map_err(|failure| failure.reason)?.status;
    // Retry only after a server error. Any other status means that the receiver saw the event, so
    // sending it again would not help.
    match status.is_server_error() {
        true => Err(format!("it returned {status}")),
        false => Ok(()),
    }
}
