//! Authenticates executors, by their token or by the owner of their socket.
//! Executors' requests bypass the gate, which authenticates all other clients. They do not need
//! TLS, and can reach only the executor's own calls.

use super::super::needs::plain_path;
use super::super::{AgentHttp, operator};
use super::{ExecutorApi, serve};
use crate::container::token::HEADER;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{Mode, Rights, Verb};
use tepui_core::ids::ContainerId;
use tepui_http::secure::Arrival;
use tepui_process::access::{Caller, Gate, How, Identity, owner};
use tepui_process::net::client_socket::client_socket;
use tokio::sync::Semaphore;

/// The maximum number of concurrent searches for the owner of a socket. The limit is needed because
/// any client can trigger a search.
const SEARCHES_MAX: usize = 2;

/// How often an unauthenticated executor's stream checks whether the cluster has become secure.
const MODE_POLL: Duration = Duration::from_secs(5);

const INVALID: &str = "This executor's token is invalid, or its container has ended. Send the \
                       value of MESOS_EXECUTOR_AUTHENTICATION_TOKEN to the agent that set it.";

/// A request extension that marks the request as coming from the executor in this container.
#[derive(Clone, Debug)]
pub(in super::super) struct OwnExecutor(pub(in super::super) ContainerId);

/// A request extension for an executor that was not authenticated, because the cluster is insecure
/// and admits it anyway.
#[derive(Clone, Debug)]
pub(super) struct Unproven(Arc<Recognizer>, Arrival);

#[derive(Debug)]
pub(in super::super) struct Recognizer {
    agent: AgentHttp,
    executors: ExecutorApi,
    gate: Gate,
    searches: Arc<Semaphore>,
}

impl Recognizer {
    pub(in super::super) fn new(agent: &AgentHttp, executors: &ExecutorApi, gate: Gate) -> Self {
        Recognizer {
            agent: agent.clone(),
            executors: executors.clone(),
            gate,
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
        }
    }

    /// Remembers the result, because most executors send all calls over one connection.
    async fn by_socket(self: &Arc<Self>, arrival: &Arrival) -> Option<ContainerId> {
        let known = &arrival.findings.container_id;
        let searching = || async {
            self.search(arrival)
                .await
                .map(|id| id.to_string())
                .ok_or(())
        };
        ContainerId::new(known.get_or_try_init(searching).await.ok()?).ok()
    }

    async fn search(self: &Arc<Self>, arrival: &Arrival) -> Option<ContainerId> {
        let turn = Arc::clone(&self.searches).acquire_owned().await.ok()?;
        let own = Arc::clone(self);
        let from = arrival.from;
        let to = arrival.to;
        let searching = tepui_spawn::spawn_blocking(move || {
            // Hold the permit until the search finishes, even if the client disconnects.
            let (_turn, containers) = (turn, &own.agent.executors);
            let socket = client_socket(from, to).inspect_err(|error| {
                tracing::warn!("executors without a token are refused: no sock_diag: {error}");
            });
            match socket.ok()? {
                Some(socket) => containers.executor_with(socket),
                None => containers.executor_at(from, to),
            }
        });
        searching.await.ok()?
    }

    fn by_token(&self, token: &str) -> Option<ContainerId> {
        let claims = self.agent.executors.settings().executor_key.verify(token)?;
        ContainerId::new(&claims.cid).ok()
    }

    /// The identity of the executor running in a container, with permission to launch nested
    /// containers as its own user. Handlers confine it to its container.
    fn caller(&self, container_id: &ContainerId) -> Option<Caller> {
        let history = self.agent.history.lock();
        let executor = history.executor_in(container_id)?;
        let info = &executor.info;
        let framework = history.frameworks.get(&info.framework_id)?.info.as_deref();
        let owner = self.agent.executors.first_owner(framework, executor);
        let all = || vec![String::from("%")];
        let rights = Rights {
            may: vec![Verb::Run],
            roles: all(),
            apps: all(),
            jobs: all(),
            // Grant nothing for a user name that ends with `%`. It would be read as a wildcard
            // pattern, and match other users.
            users: Vec::from_iter(Some(owner.user).filter(|user| !user.ends_with('%'))),
            ..Rights::default()
        };
        Some(Caller::of(Identity {
            name: format!("executor/{}/{}", info.framework_id, info.executor_id),
            how: How::Executor,
            rights: Arc::new(rights),
            token: None,
        }))
    }
}

impl Unproven {
    /// Resolves when an unauthenticated executor's stream must be closed: once the cluster has
    /// become secure, unless the connection's socket belongs to the container `container_id`.
    pub(super) async fn until_refused(self, container_id: &ContainerId) {
        let Unproven(recognizer, arrival) = self;
        while recognizer.gate.mode() != Mode::Secure {
            tokio::time::sleep(MODE_POLL).await;
        }
        if recognizer.by_socket(&arrival).await.as_ref() == Some(container_id) {
            std::future::pending::<()>().await;
        }
    }
}

/// The executor token in a request, if there is one. Any other credentials are left for the gate to
/// check.
fn token_in(head: &Parts) -> Option<&str> {
    let value = head.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && token.starts_with(HEADER)).then_some(token)
}

/// Middleware that handles requests from executors itself, and passes all other requests on to
/// `gate`, the normal access check.
pub(in super::super) async fn intercept(
    State(own): State<Arc<Recognizer>>,
    request: Request,
    gate: Next,
) -> Response {
    let (mut head, body) = request.into_parts();
    let is_of_executors = plain_path(&head) == "/api/v1/executor";
    let is_api = is_of_executors || matches!(plain_path(&head), "/api/v1" | "/api/v1/operator");
    let is_api = is_api && !head.uri.path().ends_with(".json");
    let arrival = match head.extensions.get::<Arrival>().cloned() {
        Some(arrival) if is_api => arrival,
        _ => return gate.run(Request::from_parts(head, body)).await,
    };
    let mode = own.gate.mode();
    let describe = |head: &Parts| format!("{} {}", head.method, head.uri.path());
    let token = if mode == Mode::Open {
        None
    } else {
        token_in(&head)
    };
    let has_other = head.headers.contains_key(header::AUTHORIZATION) || arrival.peer.is_some();
    let needs_proof = mode == Mode::Secure || owner::admit(&arrival).await.is_err();
    let found = match token {
        Some(token) => own.by_token(token),
        None if needs_proof && !has_other => own.by_socket(&arrival).await,
        None => None,
    };
    let Some((caller, container_id)) = found.and_then(|id| Some((own.caller(&id)?, id))) else {
        if token.is_some() {
            let anonymous = own.gate.anonymous(&arrival);
            let status = StatusCode::UNAUTHORIZED;
            let asked = describe(&head);
            own.gate.audit(&anonymous, &asked, status, Some(INVALID));
            return (status, [(header::WWW_AUTHENTICATE, "Bearer")], INVALID).into_response();
        }
        if !is_of_executors || needs_proof {
            return gate.run(Request::from_parts(head, body)).await;
        }
        // Bypass the gate even though the executor is not authenticated. The gate would close the
        // stream when the cluster becomes secure, and many executors kill their tasks when that
        // happens.
        head.extensions.insert(Unproven(Arc::clone(&own), arrival));
        return serve(
            State(own.executors.clone()),
            Request::from_parts(head, body),
        )
        .await;
    };
    let asked = describe(&head);
    head.extensions.insert(caller.clone());
    head.extensions.insert(OwnExecutor(container_id));
    let request = Request::from_parts(head, body);
    let answer = match is_of_executors {
        true => serve(State(own.executors.clone()), request).await,
        false => operator::serve(State(own.agent.clone()), request).await,
    };
    if mode != Mode::Open {
        own.gate.audit(&caller, &asked, answer.status(), None);
    }
    answer
}
