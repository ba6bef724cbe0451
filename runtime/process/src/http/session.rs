//! The calls of an agent's operator API that run a program in a container. `tepui exec` and the
//! web UI's terminal both use them.

use super::client;
use super::records::Records;
use crate::access::Caller;
use crate::net::socket::TcpTimeouts;
use http_body_util::{BodyExt, Collected, Full, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::{Request, Response, StatusCode};
use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;
use tepui_http::Link;
use tepui_mesos::convert::time::duration_to_v1;
use tepui_mesos::media::{Codec, MESSAGE_ACCEPT, MESSAGE_CONTENT_TYPE, PROTOBUF, RECORDIO};
use tepui_mesos::recordio::{self, Decoder};
use tepui_mesos::v1::agent::call::{self, AttachContainerInput, Type, attach_container_input};
use tepui_mesos::v1::agent::process_io::{self, control, data};
use tepui_mesos::v1::agent::{Call, ProcessIo, Response as Answer};
use tepui_mesos::v1::tty_info::WindowSize;
use tepui_mesos::v1::{ContainerId, TtyInfo};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The timeout for calls that do not stream.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum size of a response that is not a stream, including error responses.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// How long the agent may send nothing. It sends heartbeats every 30 s.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// The maximum size of one output record.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// The interval of heartbeats. Without them, a connection might be closed while the user types
/// nothing.
pub const HEARTBEAT: Duration = Duration::from_secs(30);

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// The connection failed, or the response is not valid.
    #[error("cannot reach agent {address}: {reason}")]
    Unreachable {
        /// The agent's `host:port`.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The agent responded with an error.
    #[error("{reason}")]
    Refused {
        /// The status of the response.
        status: StatusCode,
        /// The agent's message.
        reason: String,
    },
    /// The program has exited, but its status is unknown. Holds the agent's address.
    #[error("{0} does not report the program's exit status")]
    NoStatus(String),
    /// The stream of output broke. Holds the cause.
    #[error("the rest of the output is lost: {0}")]
    OutputLost(String),
}

/// A client for an agent's API.
#[derive(Clone, Debug)]
pub struct Agent {
    /// The agent's `host:port`.
    pub address: String,
    /// The caller for whom a master makes the calls. The agent then checks and audits the
    /// permissions of that caller. With `None`, it checks those of this process.
    pub caller: Option<Caller>,
}

/// The output of a program. The agent kills the program when this value is dropped.
#[derive(Debug)]
pub struct Output {
    body: Incoming,
    decoder: Decoder,
}

impl Output {
    /// Waits for more output. The list is empty after a heartbeat. `None` means that the program
    /// has exited.
    ///
    /// # Errors
    /// If the connection breaks, or the agent stops responding.
    pub async fn read(&mut self) -> Result<Option<Vec<process_io::Data>>, SessionError> {
        let lost = |error: &dyn Display| SessionError::OutputLost(error.to_string());
        let frame = timeout(SILENCE_MAX, self.body.frame()).await;
        let Some(frame) = frame.map_err(|_| lost(&"the agent stopped responding"))? else {
            return Ok(None);
        };
        let frame = frame.map_err(|error| lost(&error))?;
        let bytes = frame.into_data().unwrap_or_default();
        let mut pieces = Vec::new();
        for record in self.decoder.decode(&bytes).map_err(|error| lost(&error))? {
            let message: Result<ProcessIo, _> = Codec::Protobuf.decode(&record);
            pieces.extend(message.map_err(|error| lost(&error))?.data);
        }
        Ok(Some(pieces))
    }
}

impl Agent {
    /// Starts a program. The response streams its output.
    ///
    /// # Errors
    /// Returns the agent's answer if it refuses.
    pub async fn launch(
        &self,
        session: call::LaunchNestedContainerSession,
    ) -> Result<Output, SessionError> {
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
        Ok(Output {
            body: self.check(response).await?,
            decoder: Decoder::new(RECORD_BYTES_MAX),
        })
    }

    /// Streams input records to the agent, and returns when it responds. The first record must be
    /// [`input_start`].
    ///
    /// # Errors
    /// If the agent refuses, or the connection breaks.
    pub async fn attach_input(&self, records: mpsc::Receiver<Bytes>) -> Result<(), SessionError> {
        let headers = [
            ("Content-Type", RECORDIO),
            (MESSAGE_CONTENT_TYPE, PROTOBUF),
            ("Accept", PROTOBUF),
        ];
        let response = self.send(&headers, Records::new(records)).await?;
        self.check(response).await.map(drop)
    }

    /// Waits for a container to exit. Returns its status as `waitpid` reports it.
    ///
    /// # Errors
    /// If the agent refuses, or does not answer.
    pub async fn wait(&self, container_id: &ContainerId) -> Result<i32, SessionError> {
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
        ended.ok_or_else(|| SessionError::NoStatus(self.address.clone()))
    }

    /// Signals the program of a container.
    ///
    /// # Errors
    /// If the agent refuses, or does not answer.
    pub async fn signal(
        &self,
        container_id: &ContainerId,
        signal: i32,
    ) -> Result<(), SessionError> {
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
    ///
    /// # Errors
    /// If the agent refuses, or does not answer.
    pub async fn remove(&self, container_id: &ContainerId) -> Result<(), SessionError> {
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
    async fn ask(&self, call: &Call) -> Result<Answer, SessionError> {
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

    async fn send<B>(
        &self,
        headers: &[(&str, &str)],
        body: B,
    ) -> Result<Response<Incoming>, SessionError>
    where
        B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        let stream = tepui_http::secure::connect(&self.address, &client::Expect::Agent).await;
        let stream = stream.map_err(|error| self.failed(&error))?;
        // If this fails, a lost host merely takes longer to detect.
        let _ = TcpTimeouts::HTTP.apply(stream.tcp());
        let link = Link::over(stream, &self.address).await;
        let link = link.map_err(|error| self.failed(&error))?;
        let request = Request::post("/api/v1")
            .header("User-Agent", "tepui")
            .header("Connection", "close");
        let request = headers.iter().fold(request, |request, (name, value)| {
            request.header(*name, *value)
        });
        let mut request = request.body(body).map_err(|error| self.failed(&error))?;
        if let Some(caller) = &self.caller {
            caller.pass_on(request.headers_mut());
        }
        link.send(request)
            .await
            .map_err(|error| self.failed(&error))
    }

    /// The body of a response, or the agent's reason for refusing.
    async fn check(&self, response: Response<Incoming>) -> Result<Incoming, SessionError> {
        let status = response.status();
        if status == StatusCode::OK {
            return Ok(response.into_body());
        }
        let reason = Limited::new(response.into_body(), ANSWER_BYTES_MAX)
            .collect()
            .await;
        let reason = reason.map(Collected::to_bytes).unwrap_or_default();
        let reason = String::from_utf8_lossy(&reason);
        let reason = match reason.trim() {
            "" => format!("agent {} returned {status}", self.address),
            reason => reason.to_owned(),
        };
        Err(SessionError::Refused { status, reason })
    }

    fn failed(&self, error: &dyn Display) -> SessionError {
        SessionError::Unreachable {
            address: self.address.clone(),
            reason: error.to_string(),
        }
    }
}

/// Encodes one record of the input stream.
fn record(attach: AttachContainerInput) -> Bytes {
    let call = Call {
        r#type: Some(Type::AttachContainerInput),
        attach_container_input: Some(attach),
        ..Call::default()
    };
    recordio::encode(&Codec::Protobuf.encode(&call)).into()
}

/// The first record of the input stream, which names the container.
#[must_use]
pub fn input_start(container_id: ContainerId) -> Bytes {
    record(AttachContainerInput {
        r#type: Some(attach_container_input::Type::ContainerId),
        container_id: Some(container_id),
        process_io: None,
    })
}

fn in_record(message: ProcessIo) -> Bytes {
    record(AttachContainerInput {
        r#type: Some(attach_container_input::Type::ProcessIo),
        container_id: None,
        process_io: Some(message),
    })
}

/// A record with input for the program. Without bytes, it closes the input of a program that has
/// no terminal.
#[must_use]
pub fn typed(bytes: Vec<u8>) -> Bytes {
    in_record(ProcessIo {
        r#type: Some(process_io::Type::Data),
        data: Some(process_io::Data {
            r#type: Some(data::Type::Stdin),
            data: Some(bytes),
        }),
        control: None,
    })
}

/// A record with the new size of the terminal.
#[must_use]
pub fn sized(size: WindowSize) -> Bytes {
    controlled(process_io::Control {
        r#type: Some(control::Type::TtyInfo),
        tty_info: Some(TtyInfo {
            window_size: Some(size),
        }),
        heartbeat: None,
    })
}

/// A record that keeps the connection open. Send one every [`HEARTBEAT`].
#[must_use]
pub fn heartbeat() -> Bytes {
    controlled(process_io::Control {
        r#type: Some(control::Type::Heartbeat),
        tty_info: None,
        heartbeat: Some(control::Heartbeat {
            interval: Some(duration_to_v1(HEARTBEAT)),
        }),
    })
}

fn controlled(control: process_io::Control) -> Bytes {
    in_record(ProcessIo {
        r#type: Some(process_io::Type::Control),
        data: None,
        control: Some(control),
    })
}
