//! The requests to agents and to the leading master that images need.

use crate::marathon::load::agent_address;
use axum::body::Bytes;
use axum::http::{Method, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::Resolution;
use tepui_http::secure::{Expect, connect};
use tepui_http::{Link, cluster, encoded, excerpt};
use tepui_process::http::images::{Cause, Failure, LOGIN, Login};
use tepui_process::net::socket::TcpTimeouts;
use tepui_workload::Agent;
use tokio::time::timeout;

/// Enough for the states of the 10,000 images that an agent may keep.
const ANSWER_BYTES_MAX: usize = 16 << 20;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a request to an agent has failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error(transparent)]
    Failed(Failure),
    #[error("the agent does not respond ({0})")]
    NoResponse(String),
}

impl CallError {
    fn no_response(why: impl std::fmt::Display) -> CallError {
        CallError::NoResponse(why.to_string())
    }
}

/// A request to an agent.
pub struct AgentRequest<'a> {
    pub agent: &'a Agent,
    pub method: Method,
    pub path: &'a str,
    /// A host that has lost power does not refuse the connection.
    pub connect_timeout: Duration,
    pub timeout: Duration,
}

impl AgentRequest<'_> {
    pub async fn send<T: DeserializeOwned>(&self, body: &impl Serialize) -> Result<T, CallError> {
        let body = match self.method {
            Method::GET => Vec::new(),
            _ => serde_json::to_vec(body).expect("plain data"),
        };
        let exchanged = timeout(self.timeout, self.exchange(body)).await;
        let exchanged = exchanged.map_err(CallError::no_response)?;
        let (status, body) = exchanged.map_err(CallError::no_response)?;
        decode(status, &body)
    }

    async fn exchange(&self, body: Vec<u8>) -> io::Result<(StatusCode, Bytes)> {
        let address = address_of(self.agent);
        let wire = timeout(self.connect_timeout, connect(&address, &Expect::Agent)).await??;
        // The response about the place for backups may take hours, so TCP must detect a lost host.
        let _ = TcpTimeouts::HTTP.apply(wire.tcp());
        let request = hyper::Request::builder().method(&self.method);
        let request = request.uri(self.path).body(Full::new(Bytes::from(body)));
        let request = request.map_err(io::Error::other)?;
        let link = Link::over(wire, &address).await?;
        let response = link.send(request).await.map_err(io::Error::other)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX);
        let body = body.collect().await.map_err(io::Error::other)?;
        Ok((status, body.to_bytes()))
    }
}

fn decode<T: DeserializeOwned>(status: StatusCode, body: &[u8]) -> Result<T, CallError> {
    if status == StatusCode::OK {
        return serde_json::from_slice(body).map_err(CallError::no_response);
    }
    Err(match serde_json::from_slice(body) {
        Ok(failure) => CallError::Failed(failure),
        Err(_) if status == StatusCode::NOT_FOUND => CallError::Failed(Failure {
            cause: Cause::NotMine,
            message: "the agent's release keeps no images: upgrade it".into(),
        }),
        Err(_) => {
            let text = excerpt(&String::from_utf8_lossy(body));
            CallError::NoResponse(format!("{status}: {text}"))
        }
    })
}

fn address_of(agent: &Agent) -> String {
    agent_address(&agent.hostname, agent.port)
}

pub fn addresses(agents: &[Arc<Agent>]) -> Vec<String> {
    agents.iter().map(|agent| address_of(agent)).collect()
}

/// Why the value of a pull secret is not available.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LoginError {
    /// The secret does not exist, or holds no login.
    #[error("{0}")]
    Unusable(String),
    #[error("cannot read the pull secret from the masters: {0}")]
    Unavailable(String),
}

impl From<LoginError> for Resolution {
    fn from(error: LoginError) -> Resolution {
        match error {
            LoginError::Unusable(why) => Resolution::Denied(why),
            LoginError::Unavailable(_) => Resolution::Unreachable(error.to_string()),
        }
    }
}

/// Reads a pull secret from the leading master, whose address is `master`.
pub async fn login(master: Option<&str>, name: &str) -> Result<Login, LoginError> {
    let unavailable = |why: &dyn std::fmt::Display| LoginError::Unavailable(why.to_string());
    let master = master.ok_or_else(|| unavailable(&"no master leads"))?;
    let path = format!("{LOGIN}?name={}", encoded(name));
    let answer = timeout(LOGIN_TIMEOUT, cluster::get(master, &path)).await;
    let answer = answer.map_err(|error| unavailable(&error))?;
    let answer = answer.map_err(|error| unavailable(&error))?;
    match answer.status {
        // The decoder's error could quote a password.
        StatusCode::OK => serde_json::from_slice(&answer.body)
            .map_err(|_| unavailable(&"the response is invalid")),
        StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN => {
            let why = String::from_utf8_lossy(&answer.body);
            Err(LoginError::Unusable(why.trim().into()))
        }
        status => Err(unavailable(&status)),
    }
}

#[test]
fn a_response_without_a_cause_is_no_verdict_about_an_image() {
    let cause = |status: u16, body: &str| match decode::<u8>(
        StatusCode::from_u16(status).unwrap(),
        body.as_bytes(),
    ) {
        Err(CallError::Failed(failure)) => Some(failure.cause),
        Err(CallError::NoResponse(_)) => None,
        Ok(_) => panic!("{body} was accepted"),
    };
    let unknown = r#"{"cause":"unknown","message":""}"#;
    assert_eq!(cause(404, unknown), Some(Cause::Unknown));
    assert_eq!(cause(404, ""), Some(Cause::NotMine));
    assert_eq!(cause(403, "Forbidden"), None);
    assert_eq!(cause(200, "<html>"), None);
}
