//! Requests that stream input to a container.

use super::super::AgentHttp;
use super::super::answer::{inner, invalid, refused};
use super::call::name_of;
use super::{Sender, session_of};
use crate::container::describe::size_of;
use crate::container::session::{InputTurn, Session};
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use http_body_util::BodyExt;
use std::collections::VecDeque;
use std::time::Duration;
use tepui_mesos::media::{Codec, Media, RECORDIO, Refusal};
use tepui_mesos::recordio::Decoder;
use tepui_mesos::v1::agent::call::{AttachContainerInput, Type, attach_container_input as input};
use tepui_mesos::v1::agent::process_io::{self, control, data};
use tepui_mesos::v1::agent::{Call, ProcessIo};
use tepui_mesos::v1::tty_info::WindowSize;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::empty;

/// How long to keep reading a request after the program has exited. A client whose connection
/// closes while it is still sending would report an error.
const LAST_READ: Duration = Duration::from_secs(1);

/// Handles `ATTACH_CONTAINER_INPUT`. The first record identifies the container, and the others
/// contain input. An empty record closes the input. If the request ends without one, a later
/// request can continue. The response is also sent when the program exits.
pub(in super::super) async fn attach_input(
    agent: &AgentHttp,
    sender: &Sender,
    media: Media,
    body: Body,
) -> Response {
    match attach(agent, sender, media.request, body).await {
        Ok(()) => empty(StatusCode::OK),
        Err(refusal) => refusal.into_answer(),
    }
}

async fn attach(
    agent: &AgentHttp,
    sender: &Sender,
    codec: Codec,
    body: Body,
) -> Result<(), Refusal> {
    let mut calls = Calls {
        body,
        codec,
        decoder: Decoder::new(agent.record_bytes_max),
        bytes_max: agent.bodies.bytes_max(),
        received: VecDeque::new(),
    };
    let first = calls.next().await?;
    let first = first.ok_or_else(|| Refusal::bad("Received EOF while reading request body"))?;
    let session = begin(agent, sender, &first)?;
    let turn = session.take_input().ok_or_else(|| {
        let text = "Multiple input connections are not allowed";
        refused(StatusCode::CONFLICT, text)
    })?;
    let feeding = async {
        while let Some(call) = calls.next().await? {
            feed(&session, &turn, call).await?;
        }
        Ok(())
    };
    tokio::select! {
        fed = feeding => fed,
        () = async {
            session.ended().await;
            tokio::time::sleep(LAST_READ).await;
        } => Ok(()),
    }
}

/// Decodes the calls in a streaming request body, one from each record.
struct Calls {
    body: Body,
    codec: Codec,
    decoder: Decoder,
    /// The maximum size of one record, in bytes.
    bytes_max: usize,
    received: VecDeque<Vec<u8>>,
}

impl Calls {
    /// The next call; `None` at the end of the request.
    async fn next(&mut self) -> Result<Option<AttachContainerInput>, Refusal> {
        while self.received.is_empty() {
            let Some(frame) = self.body.frame().await else {
                return Ok(None);
            };
            let frame = frame.map_err(|error| Refusal::bad(format!("broken body: {error}")))?;
            let Ok(piece) = frame.into_data() else {
                continue;
            };
            let records = self
                .decoder
                .decode(&piece)
                .map_err(|error| Refusal::bad(error.to_string()))?;
            self.received.extend(records);
        }
        self.received
            .pop_front()
            .map(|record| self.read(&record))
            .transpose()
    }

    fn read(&self, record: &[u8]) -> Result<AttachContainerInput, Refusal> {
        // Each record is a call, so the size limit for call bodies applies to it too.
        if record.len() > self.bytes_max {
            let text = format!("The body is too long: at most {} bytes", self.bytes_max);
            return Err(refused(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        let call: Call = self.codec.decode(record)?;
        match call.r#type {
            Some(Type::AttachContainerInput) => {
                inner(call.attach_container_input, "attach_container_input")
            }
            None => Err(invalid("Expecting 'type' to be present")),
            Some(other) => {
                let name = other.name();
                let text =
                    format!("Streaming 'Content-Type' {RECORDIO} is not supported for {name} call");
                Err(refused(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
            }
        }
    }
}

/// Validates the first record of an `ATTACH_CONTAINER_INPUT` stream, and returns the session of the
/// container that this record names.
fn begin(
    agent: &AgentHttp,
    sender: &Sender,
    first: &AttachContainerInput,
) -> Result<Session, Refusal> {
    match first.r#type {
        Some(input::Type::ContainerId) => {}
        Some(input::Type::ProcessIo) => {
            let text = "Expecting 'attach_container_input.type' to be CONTAINER_ID";
            return Err(Refusal::bad(text));
        }
        Some(input::Type::Unknown) => {
            return Err(invalid("'attach_container_input.type' is unknown"));
        }
        None => {
            let text = "Expecting 'attach_container_input.type' to be present";
            return Err(invalid(text));
        }
    }
    let id = first.container_id.clone().unwrap_or_default();
    let name = name_of(&id, "attach_container_input", false)?;
    sender.check(agent, Type::AttachContainerInput, &name, None)?;
    session_of(agent, &name)
}

/// What one record in a client's `ATTACH_CONTAINER_INPUT` stream asks the agent to do.
enum InputRequest {
    Input(Vec<u8>),
    Size(WindowSize),
    /// A heartbeat keeps the connection open, and has no other effect.
    Nothing,
}

/// Handles one record from the client: passes its input on to the session, or applies the new size
/// of the client's window.
async fn feed(
    session: &Session,
    turn: &InputTurn,
    call: AttachContainerInput,
) -> Result<(), Refusal> {
    let bytes = match wanted(call).map_err(Refusal::bad)? {
        InputRequest::Nothing => return Ok(()),
        InputRequest::Size(size) => {
            return session
                .resize(size_of(Some(&size)))
                .map_err(|error| Refusal::bad(format!("Unable to set the window size: {error}")));
        }
        InputRequest::Input(bytes) => bytes,
    };
    if bytes.is_empty() {
        // An empty record closes the input, except with a terminal, where the client sends ctrl-D
        // instead.
        if !session.has_terminal() {
            session.end_input();
        }
        return Ok(());
    }
    if session.send(turn, bytes).await.is_err() {
        // The program has closed its input, but may still be running. Stop reading the request
        // until the program exits, so that a client that sends endless input uses no resources.
        session.ended().await;
    }
    Ok(())
}

/// Validates a record after the first one, with the same error messages as Mesos.
fn wanted(call: AttachContainerInput) -> Result<InputRequest, String> {
    if call.r#type != Some(input::Type::ProcessIo) {
        let found = call.r#type.map_or("UNKNOWN", input::Type::name);
        return Err(format!(
            "Expecting 'attach_container_input.type' to be 'PROCESS_IO' instead of: '{found}'"
        ));
    }
    let io: ProcessIo = present(call.process_io, "attach_container_input.process_io")?;
    match present(io.r#type, "process_io.type")? {
        process_io::Type::Unknown => Err(String::from("'process_io.type' is unknown")),
        process_io::Type::Control => control(present(io.control, "process_io.control")?),
        process_io::Type::Data => {
            let data = present(io.data, "process_io.data")?;
            match present(data.r#type, "process_io.data.type")? {
                data::Type::Stdin => {
                    present(data.data, "process_io.data.data").map(InputRequest::Input)
                }
                _ => Err(String::from(
                    "Expecting 'process_io.data.type' to be 'STDIN'",
                )),
            }
        }
    }
}

fn control(control: process_io::Control) -> Result<InputRequest, String> {
    match present(control.r#type, "process_io.control.type")? {
        control::Type::Unknown => Err(String::from("'process_io.control.type' is unknown")),
        control::Type::TtyInfo => {
            let info = present(control.tty_info, "process_io.control.tty_info")?;
            present(info.window_size, "tty_info.window_size").map(InputRequest::Size)
        }
        control::Type::Heartbeat => {
            present(control.heartbeat, "process_io.control.heartbeat")?;
            Ok(InputRequest::Nothing)
        }
    }
}

fn present<T>(part: Option<T>, name: &str) -> Result<T, String> {
    part.ok_or_else(|| format!("Expecting '{name}' to be present"))
}
