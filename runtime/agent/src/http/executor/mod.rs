//! Mesos' v1 executor API: `POST /api/v1/executor` on an agent.
//!
//! The response to a subscription is a stream of events that lasts until either side ends it. Every
//! other call arrives on its own connection. The agent's state machine does not distinguish them:
//! for it, an executor is one [`Peer`], namely the stream, and all calls of the executor are passed
//! on as coming from that peer.

mod convert;
pub(super) mod proof;
pub(crate) mod stream;

use crate::container::networks::address;
use crate::node::history::SharedHistory;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use parking_lot::{Mutex, MutexGuard};
use proof::{OwnExecutor, Unproven};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{Action, Object};
use tepui_core::agent::{AgentNode, ExecutorState, Input};
use tepui_core::ids::{ContainerId, ExecutorId, FrameworkId, Peer};
use tepui_core::message::executor::{Call, Event, ToAgent};
use tepui_mesos::convert::executor::call_to_core;
use tepui_mesos::media::{Codec, Refusal, answer_codec, request_codec};
use tepui_mesos::v1;
use tepui_mesos::v1::executor_info::Type;
use tepui_process::access::Caller;
use tepui_process::driver::Handle;
use tepui_process::http::body::{self, Bodies};
use tepui_process::http::refusal::{IntoAnswer, media_headers};
use tepui_process::http::reply::empty;
use tepui_process::net::Links;
use tepui_process::net::listener::InboundNames;

/// The state that the executor API needs.
#[derive(Clone, Debug)]
pub struct ExecutorApi {
    /// The agent's state machine.
    pub node: Handle<AgentNode>,
    /// The event streams of all executors, including those that use the native protocol.
    pub links: Links<Event>,
    /// Assigns a [`Peer`] to each new stream.
    pub names: InboundNames,
    /// Records of the executors on this agent, with their processes.
    pub history: SharedHistory,
    /// The address at which tasks are reached.
    pub ip: IpAddr,
    /// The current event stream of each executor.
    pub streams: Streams,
    /// The interval of the heartbeats to executors.
    pub heartbeat: Duration,
    /// Reads the bodies of calls.
    pub bodies: Bodies,
}

/// The current stream of each executor, with the executor's container.
#[derive(Clone, Debug, Default)]
pub struct Streams {
    table: Arc<Mutex<BTreeMap<Executor, (Peer, ContainerId)>>>,
}

/// An executor, by its framework's id and its own.
type Executor = (FrameworkId, ExecutorId);

impl Streams {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Executor, (Peer, ContainerId)>> {
        self.table.lock()
    }

    /// Removes a stream that has ended, unless a newer one has replaced it already.
    fn forget(&self, executor: &Executor, peer: Peer) {
        let mut table = self.lock();
        if table
            .get(executor)
            .is_some_and(|(current, _)| *current == peer)
        {
            table.remove(executor);
        }
    }
}

/// How long a call's body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Handles one HTTP call to the agent's executor API.
pub async fn serve(State(api): State<ExecutorApi>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    if head.method != Method::POST {
        return Refusal::method("POST", head.method.as_str()).into_answer();
    }
    let body = match api.bodies.read(body, BODY_TIMEOUT).await {
        Ok(body) => body,
        Err(refused) => return refused,
    };
    let codec = match request_codec(media_headers(&head.headers)) {
        Ok(codec) => codec,
        Err(refusal) => return refusal.into_answer(),
    };
    let decoding = body::aside(body.len(), move || {
        codec.decode::<v1::executor::Call>(&body)
    });
    let served = match decoding.await {
        Ok(Ok(call)) => api.call(&head, call).await,
        Ok(Err(refusal)) => Err(refusal),
        Err(ending) => return ending,
    };
    served.unwrap_or_else(IntoAnswer::into_answer)
}

impl ExecutorApi {
    async fn call(&self, head: &Parts, sent: v1::executor::Call) -> Result<Response, Refusal> {
        let called = call_to_core(&sent).map_err(|error| Refusal::bad(error.0))?;
        let executor = (called.framework_id, called.executor_id);
        if let Some(OwnExecutor(own)) = head.extensions.get() {
            let history = self.history.lock();
            let named = history.executor(&executor.0, &executor.1);
            if named.is_none_or(|named| named.container_id != *own) {
                let what = format!("speak for executor {}/{}", executor.0, executor.1);
                let why = Caller::in_head(head).forbid(Action::RunTasks, &Object::CLUSTER, &what);
                return Err(refused(403, &why));
            }
        }
        match called.call {
            Some(call @ Call::Subscribe { .. }) => {
                // Only the response to a subscription has a body, so `Accept` is checked only here.
                let codec = answer_codec(media_headers(&head.headers))?;
                let unproven = head.extensions.get().cloned();
                self.subscribe(executor, call, codec, unproven).await
            }
            Some(call) => {
                let (peer, container_id) = self.stream_of(&executor).await?;
                let original = sent.update.and_then(|update| update.status);
                let message = self.located_with(message(executor, container_id, call), original);
                match self.node.input(Input::FromExecutor { peer, message }).await {
                    true => Ok(empty(StatusCode::ACCEPTED)),
                    false => Err(ending()),
                }
            }
            None => {
                if !self.streams.lock().contains_key(&executor) {
                    self.run_of(&executor, false).await?;
                }
                Ok(empty(StatusCode::ACCEPTED))
            }
        }
    }

    async fn subscribe(
        &self,
        executor: Executor,
        call: Call,
        codec: Codec,
        unproven: Option<Unproven>,
    ) -> Result<Response, Refusal> {
        let container_id = self.run_of(&executor, true).await?;
        let peer = self.names.next();
        let requests = self.links.open(peer);
        self.streams
            .lock()
            .insert(executor.clone(), (peer, container_id.clone()));
        let (response, outgoing) = stream::open(codec);
        let message = self.located(message(executor.clone(), container_id.clone(), call));
        let api = self.clone();
        let mine = executor;
        let heartbeat = self.heartbeat;
        tepui_spawn::spawn(async move {
            let refused = async {
                unproven?.until_refused(&container_id).await;
                Some(())
            };
            tokio::select! {
                () = stream::run(requests, outgoing, codec, heartbeat) => {}
                Some(()) = refused => {}
            }
            api.streams.forget(&mine, peer);
            if api.links.ended(peer) {
                api.node.input(Input::Disconnected { peer }).await;
            }
        });
        if !self.node.input(Input::FromExecutor { peer, message }).await {
            return Err(ending());
        }
        Ok(response)
    }

    /// The peer from which a call of this executor counts as coming, and the executor's container.
    async fn stream_of(&self, executor: &Executor) -> Result<(Peer, ContainerId), Refusal> {
        let listening = self.streams.lock().get(executor).cloned();
        match listening {
            Some(found) => Ok(found),
            None => Ok((self.names.next(), self.run_of(executor, false).await?)),
        }
    }

    /// Adds the executor's container, pid and address to a message that it sent. Also records a
    /// subscription.
    #[must_use]
    pub fn located(&self, message: ToAgent) -> ToAgent {
        self.located_with(message, None)
    }

    /// Like [`ExecutorApi::located`]. `original` saves decoding the status of an update.
    fn located_with(&self, mut message: ToAgent, original: Option<v1::TaskStatus>) -> ToAgent {
        let mut history = self.history.lock();
        if matches!(message.call, Call::Subscribe { .. }) {
            history.set_subscribed(&message.framework_id, &message.executor_id);
        }
        let entry = history.executor(&message.framework_id, &message.executor_id);
        let place = convert::Place {
            container_id: message.container_id.clone(),
            pid: entry.and_then(|entry| entry.pid),
            nests: entry.is_some_and(|entry| entry.kind == Some(Type::Default)),
            networks: entry
                .map(|entry| entry.networks.clone())
                .filter(|networks| !networks.is_empty())
                .unwrap_or_else(|| vec![of_host(self.ip)]),
        };
        drop(history);
        message.call = place.told_in(message.call, original);
        message
    }

    /// The container in which an executor runs now. Fails if the executor may not send this call at
    /// the moment.
    async fn run_of(&self, executor: &Executor, subscribes: bool) -> Result<ContainerId, Refusal> {
        let (framework_id, executor_id) = executor.clone();
        let seen = self.node.inspect(move |agent| {
            let known = agent.checkpoint().frameworks.contains_key(&framework_id);
            let run = agent
                .executor_run(&framework_id, &executor_id)
                .map(|(container_id, state)| (container_id.clone(), state));
            (known, run, agent.is_recovering())
        });
        match seen.await {
            None => Err(ending()),
            Some((_, _, true)) if !subscribes => {
                Err(refused(503, "Agent has not finished recovery"))
            }
            Some((false, ..)) => Err(Refusal::bad("Framework cannot be found")),
            Some((true, None, _)) => Err(Refusal::bad("Executor cannot be found")),
            Some((_, Some((container_id, state)), _)) => match state {
                ExecutorState::Registering | ExecutorState::Reregistering if !subscribes => {
                    Err(refused(403, "Executor is not subscribed"))
                }
                _ => Ok(container_id),
            },
        }
    }
}

fn message(executor: Executor, container_id: ContainerId, call: Call) -> ToAgent {
    ToAgent {
        framework_id: executor.0,
        executor_id: executor.1,
        container_id,
        call,
    }
}

/// Builds the `NetworkInfo` for the host's network: it contains `ip` and has no network name.
fn of_host(ip: IpAddr) -> v1::NetworkInfo {
    v1::NetworkInfo {
        ip_addresses: vec![address(ip)],
        ..v1::NetworkInfo::default()
    }
}

fn ending() -> Refusal {
    refused(503, "this node is ending")
}

/// An error response with a status other than 400.
fn refused(status: u16, text: &str) -> Refusal {
    Refusal {
        status,
        text: text.to_owned(),
        allow: None,
    }
}
