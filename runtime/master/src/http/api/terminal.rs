//! Connects a terminal in the web UI to a shell in a task's container.
//!
//! The leader makes the same calls to the agent as `tepui exec`, on behalf of the caller. So the
//! agent checks the same permissions, and writes the same audit lines.
//!
//! A browser cannot stream a request. The response to the POST that starts the shell streams its
//! output, one JSON object on each line: first `input`, the path to which the browser posts what
//! the user types, then `output` in base64, and at last `closed` with the reason. All requests are
//! POSTs, so the server's guard rejects those that another site causes.

use super::UiRequest;
use crate::http::leader::{Leader, LeaderView};
use crate::http::master::MasterHttp;
use axum::body::{Body, Bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tepui_api::error::{ErrorBody, ErrorCode};
use tepui_api::routes::Method;
use tepui_api::terminal::{Input, Size, TerminalRequest};
use tepui_core::ids::{FrameworkId, TaskId, UpdateId};
use tepui_core_master::MasterNode;
use tepui_mesos::convert::restore;
use tepui_mesos::v1::agent::call::LaunchNestedContainerSession;
use tepui_mesos::v1::tty_info::WindowSize;
use tepui_mesos::v1::{
    self, CommandInfo, ContainerId, ContainerInfo, Environment, TtyInfo, container_info,
    environment,
};
use tepui_process::access::Caller;
use tepui_process::http::records::Records;
use tepui_process::http::session::{self, Agent, HEARTBEAT, Output, SessionError};
use tepui_process::node::fresh_rng;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// The path of a terminal's input, without its id.
const INPUT: &str = "/ui/terminals/";

/// The maximum number of open terminals, and of those of one principal.
const TERMINALS_MAX: usize = 128;
const OWN_TERMINALS_MAX: usize = 32;

/// The maximum size of one request with input.
const INPUT_BYTES_MAX: usize = 64 << 10;

/// The maximum number of messages that wait in each direction.
const WAITING_MAX: usize = 8;

/// How long the start of a shell may take, and how long input may wait for a shell that reads none.
/// It is less than the 30 s for which a follower waits for the leader.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A terminal is closed after this time without input, so that a forgotten tab gives no access.
const IDLE_MAX: Duration = Duration::from_secs(3600);

/// How long output is still read after the input's connection has closed, which normally means that
/// the shell has exited.
const LAST_OUTPUT: Duration = Duration::from_secs(5);

const SHELL: &str = "command -v bash >/dev/null 2>&1 && exec bash; exec /bin/sh";

/// Without `PROMPT_DIRTRIM`, the path of the sandbox in bash's prompt would fill several lines.
const VARIABLES: [(&str, &str); 2] = [("TERM", "xterm"), ("PROMPT_DIRTRIM", "1")];

/// The open terminals by id.
static TERMINALS: Mutex<BTreeMap<String, Terminal>> = Mutex::new(BTreeMap::new());

struct Terminal {
    /// The principal that has opened the terminal. `None` in an insecure cluster.
    owner: Option<String>,
    input: mpsc::Sender<Bytes>,
    typed_at: Instant,
}

/// A terminal's entry in [`TERMINALS`], which is removed when this value is dropped.
struct Registration {
    id: String,
}

impl Registration {
    fn new(id: String, caller: &Caller, input: mpsc::Sender<Bytes>) -> Option<Registration> {
        let mut terminals = TERMINALS.lock();
        let owner = caller.name().map(str::to_owned);
        let own = terminals.values().filter(|other| other.owner == owner);
        if terminals.len() >= TERMINALS_MAX || own.count() >= OWN_TERMINALS_MAX {
            return None;
        }
        let terminal = Terminal {
            owner,
            input,
            typed_at: Instant::now(),
        };
        terminals.insert(id.clone(), terminal);
        Some(Registration { id })
    }

    /// Sends heartbeats to the agent, and returns when the terminal has been idle for too long.
    async fn keep_alive(&self) {
        loop {
            sleep(HEARTBEAT).await;
            match TERMINALS.lock().get(&self.id) {
                Some(terminal) if terminal.typed_at.elapsed() < IDLE_MAX => {
                    // If the queue is full, the connection is not idle.
                    let _ = terminal.input.try_send(session::heartbeat());
                }
                _ => return,
            }
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        TERMINALS.lock().remove(&self.id);
    }
}

fn refusal(status: StatusCode, text: &str) -> Response {
    let code = ErrorCode::of_message(status.as_u16(), "");
    (status, axum::Json(ErrorBody::new(code, text))).into_response()
}

fn line(message: &Value) -> Bytes {
    Bytes::from(format!("{message}\n"))
}

fn window(size: Size) -> WindowSize {
    WindowSize {
        rows: Some(u32::from(size.rows.get())),
        columns: Some(u32::from(size.columns.get())),
    }
}

fn container_of(node: &MasterNode, wanted: &TerminalRequest) -> Option<ContainerId> {
    let framework_id = FrameworkId::new(&wanted.framework_id).ok()?;
    let task_id = TaskId::new(&wanted.task_id).ok()?;
    let task = node.leading()?.known_task(&framework_id, &task_id)?;
    task.statuses().iter().rev().find_map(|status| {
        let whole: v1::TaskStatus = restore(&status.verbatim);
        whole.container_status?.container_id
    })
}

fn shell(container_id: ContainerId, size: Size) -> LaunchNestedContainerSession {
    let variables = VARIABLES.map(|(name, value)| environment::Variable {
        name: Some(String::from(name)),
        value: Some(String::from(value)),
        ..environment::Variable::default()
    });
    LaunchNestedContainerSession {
        container_id: Some(container_id),
        command: Some(CommandInfo {
            shell: Some(false),
            value: Some(String::from("/bin/sh")),
            arguments: ["/bin/sh", "-c", SHELL].map(String::from).into(),
            environment: Some(Environment {
                variables: variables.into(),
            }),
            ..CommandInfo::default()
        }),
        container: Some(ContainerInfo {
            r#type: Some(container_info::Type::Mesos),
            tty_info: Some(TtyInfo {
                window_size: Some(window(size)),
            }),
            ..ContainerInfo::default()
        }),
    }
}

fn random_id() -> std::io::Result<String> {
    Ok(UpdateId::draw(&mut fresh_rng("terminal")?).to_string())
}

/// Starts a shell, and responds with the stream of its output.
pub async fn open(master: &MasterHttp, caller: &Caller, wanted: TerminalRequest) -> Response {
    let size = wanted.size;
    let agent = Agent {
        address: wanted.agent_address.clone(),
        caller: Some(caller.clone()),
    };
    let parent = master.node.inspect(move |node| container_of(node, &wanted));
    let Some(parent) = parent.await.flatten() else {
        let text = "The task has no container yet. Try again in a moment.";
        return refusal(StatusCode::CONFLICT, text);
    };
    // The ids are independent, because other principals can list the agent's containers.
    let (Ok(id), Ok(name)) = (random_id(), random_id()) else {
        let text = "The master cannot read /dev/urandom.";
        return refusal(StatusCode::INTERNAL_SERVER_ERROR, text);
    };
    let container_id = ContainerId {
        value: Some(name),
        parent: Some(Box::new(parent)),
    };
    let (input, typed) = mpsc::channel(WAITING_MAX);
    let start = session::input_start(container_id.clone());
    input.try_send(start).expect("the queue is empty");
    let Some(registration) = Registration::new(id, caller, input) else {
        let text = "Too many terminals are open. Close one, or use `tepui exec`.";
        return refusal(StatusCode::TOO_MANY_REQUESTS, text);
    };
    let output = match timeout(TIMEOUT, agent.launch(shell(container_id.clone(), size))).await {
        Ok(Ok(output)) => output,
        Ok(Err(SessionError::Refused { status, reason })) if status == StatusCode::FORBIDDEN => {
            return refusal(status, &reason);
        }
        Ok(Err(error)) => {
            let text = format!("Cannot start /bin/sh in the container: {error}");
            return refusal(StatusCode::BAD_GATEWAY, &text);
        }
        Err(_) => return refusal(StatusCode::BAD_GATEWAY, "The task's agent does not answer."),
    };
    let (browser, body) = mpsc::channel(WAITING_MAX);
    let relay = Relay {
        agent,
        container_id,
        registration,
        leader: master.leader.clone(),
        browser,
    };
    tepui_spawn::spawn(relay.run(output, typed));
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, Body::new(Records::new(body))).into_response()
}

/// Passes input and output between a browser and an agent.
struct Relay {
    agent: Agent,
    container_id: ContainerId,
    registration: Registration,
    leader: Leader,
    browser: mpsc::Sender<Bytes>,
}

impl Relay {
    async fn run(self, output: Output, typed: mpsc::Receiver<Bytes>) {
        let sending = async {
            let sent = self.agent.attach_input(typed).await;
            sleep(LAST_OUTPUT).await;
            sent
        };
        let deposed = async {
            let mut views = self.leader.subscribe();
            drop(views.wait_for(|view| *view != LeaderView::ThisMaster).await);
        };
        // Each branch drops the output, which makes the agent kill the shell if it still runs.
        let reason = tokio::select! {
            copied = self.copy(output) => copied.err().map(|error| format!("Closed: {error}.")),
            sent = sending => sent.err().map(|error| format!("Closed: {error}")),
            () = self.registration.keep_alive() => {
                Some(String::from("Closed after an hour without input."))
            }
            () = deposed => Some(String::from("Closed, because the leader has changed.")),
            () = self.browser.closed() => None,
        };
        drop(self.registration);
        let status = self.agent.wait(&self.container_id).await;
        let reason = reason.unwrap_or_else(|| match status {
            Ok(status) => exit_message(status),
            Err(_) => String::from("The shell has stopped."),
        });
        // If this fails, the container is removed together with the task.
        let _ = self.agent.remove(&self.container_id).await;
        let last = self.browser.send(line(&json!({ "closed": reason })));
        let _ = timeout(TIMEOUT, last).await;
    }

    /// Copies the output until the shell exits or the browser leaves.
    async fn copy(&self, mut output: Output) -> Result<(), SessionError> {
        let mut message = json!({ "input": format!("{INPUT}{}", self.registration.id) });
        while self.browser.send(line(&message)).await.is_ok() {
            let Some(pieces) = output.read().await? else {
                break;
            };
            // The agent's heartbeats become empty messages, which keep proxies from timing out.
            let bytes: Vec<u8> = pieces
                .into_iter()
                .filter_map(|one| one.data)
                .flatten()
                .collect();
            message = json!({ "output": STANDARD.encode(bytes) });
        }
        Ok(())
    }
}

/// Describes a status of `waitpid`.
fn exit_message(status: i32) -> String {
    match status & 0x7f {
        0 => format!("The shell exited with status {}.", status >> 8 & 0xff),
        signal => format!("The shell was killed by signal {signal}."),
    }
}

/// The id of the terminal to which a request sends input. `None` for any other request.
pub fn addressed(asked: &UiRequest) -> Option<&str> {
    match asked.method {
        Method::Post => asked.head.uri.path().strip_prefix(INPUT),
        Method::Get => None,
    }
}

/// Passes input to the terminal `id`, if the caller has opened that terminal. This does not read
/// the cluster's state, since a request arrives for every key.
pub async fn input(asked: &UiRequest, id: &str) -> Response {
    let closed = || refusal(StatusCode::NOT_FOUND, "This terminal is closed.");
    let queue = match TERMINALS.lock().get_mut(id) {
        Some(terminal) if terminal.owner.as_deref() == asked.caller.name() => {
            terminal.typed_at = Instant::now();
            terminal.input.clone()
        }
        _ => return closed(),
    };
    if asked.body.len() > INPUT_BYTES_MAX {
        let text = format!("The input is too long: at most {INPUT_BYTES_MAX} bytes.");
        return refusal(StatusCode::PAYLOAD_TOO_LARGE, &text);
    }
    let record = match serde_json::from_slice(&asked.body) {
        Ok(Input::Text(text)) => session::typed(text.into_bytes()),
        Ok(Input::Size(size)) => session::sized(window(size)),
        Err(error) => return refusal(StatusCode::BAD_REQUEST, &format!("Invalid input: {error}.")),
    };
    match timeout(TIMEOUT, queue.send(record)).await {
        Ok(Ok(())) => StatusCode::NO_CONTENT.into_response(),
        Ok(Err(_)) => closed(),
        Err(_) => refusal(StatusCode::CONFLICT, "The shell does not read its input."),
    }
}
