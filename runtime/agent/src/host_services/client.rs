//! Sends polls to the app scheduler.

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, StatusCode};
use serde::Deserialize;
use std::fmt::Display;
use std::time::Duration;
use tepui_core::model::HostServices;
use tepui_http::secure::Expect;
use tepui_http::{Link, excerpt};
use tepui_network::host::RESPONSE_TIMEOUT;
use tepui_network::{POLL_PATH, Poll, Update};
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum size of an update. A snapshot of the largest network has about half of this.
const BODY_BYTES_MAX: usize = 256 << 20;

/// Why a poll got no update.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum PollError {
    #[error(
        "the agent cannot poll the app scheduler at {address}: {reason}. Check that `tepui \
         service` runs, and that this host can reach its port"
    )]
    Unreachable { address: String, reason: String },
    #[error("the app scheduler refuses this host: {0}")]
    Refused(String),
}

/// Marathon's format for errors.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    message: String,
    details: Vec<Detail>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Detail {
    errors: Vec<String>,
}

/// A client for one instance of the scheduler. It keeps its connection open between polls.
pub(super) struct Client {
    address: String,
    link: Option<Link>,
}

impl Client {
    pub(super) fn new(address: String) -> Client {
        Client {
            address,
            link: None,
        }
    }

    /// Sends a poll, and waits for the update. Dropping the future closes the connection.
    pub(super) async fn poll(&mut self, poll: &Poll) -> Result<Update, PollError> {
        let mut link = self.connect().await?;
        let json = serde_json::to_vec(poll).expect("plain data");
        let request = Request::post(POLL_PATH)
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(json)))
            .expect("the path and the header are valid");
        let response = within(RESPONSE_TIMEOUT, link.send_and_keep(request)).await;
        let response = response.map_err(|reason| self.unreachable(&reason))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), BODY_BYTES_MAX);
        let body = within(BODY_TIMEOUT, body.collect()).await;
        let body = body.map_err(|reason| self.unreachable(&reason))?.to_bytes();
        if status.is_client_error() {
            return Err(PollError::Refused(message_in(&body)));
        }
        if status != StatusCode::OK {
            return Err(self.unreachable(&format!("{status}: {}", message_in(&body))));
        }
        let update = serde_json::from_slice(&body).map_err(|error| self.unreachable(&error))?;
        self.link = Some(link);
        Ok(update)
    }

    async fn connect(&mut self) -> Result<Link, PollError> {
        if let Some(mut link) = self.link.take()
            && timeout(CONNECT_TIMEOUT, link.is_ready()).await == Ok(true)
        {
            return Ok(link);
        }
        let expect = Expect::Instance(String::from(HostServices::SCHEDULER));
        let link = within(CONNECT_TIMEOUT, Link::open(&expect, &self.address)).await;
        link.map_err(|reason| self.unreachable(&reason))
    }

    fn unreachable(&self, reason: &dyn Display) -> PollError {
        PollError::Unreachable {
            address: self.address.clone(),
            reason: reason.to_string(),
        }
    }
}

async fn within<T, E: Display>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, String> {
    match timeout(limit, work).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {limit:?}")),
    }
}

/// The most specific message in the body of an error response.
fn message_in(body: &[u8]) -> String {
    let parsed: ErrorBody = serde_json::from_slice(body).unwrap_or_default();
    let mut errors = parsed.details.into_iter().flat_map(|detail| detail.errors);
    match errors.next() {
        Some(error) => error,
        None if parsed.message.is_empty() => excerpt(&String::from_utf8_lossy(body)),
        None => parsed.message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_shows_its_most_specific_message() {
        let detailed = br#"{"message": "Invalid", "details": [{"errors": ["No subnet."]}]}"#;
        assert_eq!(message_in(detailed), "No subnet.");
        assert_eq!(message_in(br#"{"message": "Revoked."}"#), "Revoked.");
        assert_eq!(message_in(b"Not JSON."), "Not JSON.");
    }
}
