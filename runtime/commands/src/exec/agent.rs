//! The calls of an agent's operator API that run a program in a container.

use http_body_util::{BodyExt, Collected, Full, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::{Request, Response, StatusCode};
use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;
use tepui_http::Link;
use tepui_mesos::media::{Codec, MESSAGE_ACCEPT, MESSAGE_CONTENT_TYPE, PROTOBUF, RECORDIO};
use tepui_mesos::recordio;
use tepui_mesos::v1::ContainerId;
use tepui_mesos::v1::agent::call::{self, Type};
use tepui_mesos::v1::agent::{Call, Response as Answer};
use tepui_node::http::client;
use tepui_node::http::records::Records;
use tepui_node::net::socket::TcpTimeouts;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The timeout for calls that do not stream.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum size of a response that is not a stream, including error responses.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// A client for the API of the agent at this `host:port`.
#[derive(Clone, Debug)]
pub(super) struct Agent(pub(super) String);

impl Agent {
    /// Starts a program. The response streams its output.
    ///
    /// # Errors
    /// Returns the agent's answer if it refuses.
    pub(super) async fn launch(
        &self,
        session: call::LaunchNestedContainerSession,
    ) -> Result<Incoming, String> {
        let call = Call {
            r#type: Some(Type::LaunchNestedContainerSession),
            launch_nested_container_session: Some(session),
            ..Call::default()
        };
        let headers = [
            ("Content-Type", PROTOBUF),
            ("Accept", RECORDIO),
            (MESSAGE_ACCEPT, PROTOBUF),
        ];
        let body = Full::new(Bytes::from(Codec::Protobuf.encode(&call)));
        let response = self.send(&headers, body).await?;
        self.check(response).await
    }

    /// Streams input records to the agent, and returns when it responds.
    ///
    /// # Errors
    /// If the agent refuses, or the connection breaks.
    pub(super) async fn attach_input(&self, records: mpsc::Receiver<Bytes>) -> Result<(), String> {
        let headers = [
            ("Content-Type", RECORDIO),
            (MESSAGE_CONTENT_TYPE, PROTOBUF),
            ("Accept", PROTOBUF),
        ];
        let response = self.send(&headers, Records::new(records)).await?;
        self.check(response).await.map(drop)
    }

    /// Waits for a container to exit. Returns its status as `waitpid` reports it.
    pub(super) async fn wait(&self, container_id: &ContainerId) -> Result<i32, String> {
        let call = Call {
            r#type: Some(Type::WaitNestedContainer),
            wait_nested_container: Some(call::WaitNestedContainer {
                container_id: Some(container_id.clone()),
            }),
            ..Call::default()
        };
        let answer: Answer = self.ask(&call).await?;
        let ended = answer
            .wait_nested_container
            .and_then(|ended| ended.exit_status);
        ended.ok_or_else(|| format!("{} does not report the program's exit status", self.0))
    }

    /// Signals the program of a container.
    pub(super) async fn signal(
        &self,
        container_id: &ContainerId,
        signal: i32,
    ) -> Result<(), String> {
        let call = Call {
            r#type: Some(Type::KillNestedContainer),
            kill_nested_container: Some(call::KillNestedContainer {
                container_id: Some(container_id.clone()),
                signal: Some(signal),
            }),
            ..Call::default()
        };
        self.ask(&call).await.map(drop)
    }

    /// Removes a container that has ended, with its directory.
    pub(super) async fn remove(&self, container_id: &ContainerId) -> Result<(), String> {
        let call = Call {
            r#type: Some(Type::RemoveNestedContainer),
            remove_nested_container: Some(call::RemoveNestedContainer {
                container_id: Some(container_id.clone()),
            }),
            ..Call::default()
        };
        self.ask(&call).await.map(drop)
    }

    /// Sends a call that does not stream, and reads the response, which may be empty.
    async fn ask(&self, call: &Call) -> Result<Answer, String> {
        let asking = async {
            let headers = [("Content-Type", PROTOBUF), ("Accept", PROTOBUF)];
            let body = Full::new(Bytes::from(Codec::Protobuf.encode(call)));
            let response = self.send(&headers, body).await?;
            let body = Limited::new(self.check(response).await?, ANSWER_BYTES_MAX);
            let body = body.collect().await;
            let body = body.map_err(|error| self.failed(&error))?.to_bytes();
            let answer = Codec::Protobuf.decode(&body);
            answer.map_err(|error| self.failed(&error))
        };
        let answer = timeout(ANSWER_TIMEOUT, asking).await;
        answer.unwrap_or_else(|_| Err(self.failed(&"it does not answer")))
    }

    async fn send<B>(&self, headers: &[(&str, &str)], body: B) -> Result<Response<Incoming>, String>
    where
        B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        let stream = tepui_http::secure::connect(&self.0, &client::Expect::Agent).await;
        let stream = stream.map_err(|error| self.failed(&error))?;
        // If this fails, a lost host merely takes longer to detect.
        let _ = TcpTimeouts::HTTP.apply(stream.tcp());
        let link = Link::over(stream, &self.0).await;
        let link = link.map_err(|error| self.failed(&error))?;
        let request = Request::post("/api/v1")
            .header("User-Agent", "tepui")
            .header("Connection", "close");
        let request = headers.iter().fold(request, |request, (name, value)| {
            request.header(*name, *value)
        });
        let request = request.body(body).map_err(|error| self.failed(&error))?;
        link.send(request)
            .await
            .map_err(|error| self.failed(&error))
    }

    /// The body of a response, or the agent's reason for refusing.
    async fn check(&self, response: Response<Incoming>) -> Result<Incoming, String> {
        let status = response.status();
        if status == StatusCode::OK {
            return Ok(response.into_body());
        }
        let reason = Limited::new(response.into_body(), ANSWER_BYTES_MAX)
            .collect()
            .await;
        let reason = reason.map(Collected::to_bytes).unwrap_or_default();
        let reason = String::from_utf8_lossy(&reason);
        match reason.trim() {
            "" => Err(format!("agent {} returned {status}", self.0)),
            reason => Err(reason.to_owned()),
        }
    }

    fn failed(&self, error: &dyn Display) -> String {
        format!("cannot reach agent {}: {error}", self.0)
    }
}

/// Encodes one record of the input stream.
pub(super) fn record(attach: call::AttachContainerInput) -> Bytes {
    let call = Call {
        r#type: Some(Type::AttachContainerInput),
        attach_container_input: Some(attach),
        ..Call::default()
    };
    recordio::encode(&Codec::Protobuf.encode(&call)).into()
}
