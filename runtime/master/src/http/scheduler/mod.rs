//! The v1 scheduler API of the master.
//!
//! To the node, a subscription is a peer like a native connection: the core sends events to it.
//! Each call of the framework is a separate request, but is passed on as coming from the same peer.
//! Calls that can be rejected without the core are rejected here, in the same order and with the
//! same messages as in Mesos.

pub mod libprocess;
mod stream;
mod streams;

pub use stream::{CutOff, EventStream, SubscriptionGuard, set_scheme};
pub use streams::{Answer, Reading, RouteError, Streams};

use super::leader::{Leader, LeaderView, to_leader};
use crate::peers::{self, Admitted, PeerGuard};
use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{Action, Object};
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::message::Reject;
use tepui_core::message::scheduler::{Call, CallId, Event, ToMaster, ToScheduler};
use tepui_core_master::{Input, MasterNode, Subscriber};
use tepui_http::secure::Arrival;
use tepui_http::server::Routes;
use tepui_mesos::convert::scheduler::{Called, call_to_core};
use tepui_mesos::convert::similar_tasks;
use tepui_mesos::media::{self, Codec, Headers, Refusal};
use tepui_mesos::v1::scheduler::{Call as Wire, call::Type};
use tepui_process::access::{Caller, Credential, WatchedByHandler};
use tepui_process::driver::Handle;
use tepui_process::http::body::Bodies;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::refusal::{IntoAnswer, media_headers};
use tepui_process::net::Kind;
use tepui_process::net::listener::InboundNames;

/// How long a call's body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// The header that contains the id of a subscription.
const STREAM_ID: HeaderName = HeaderName::from_static("mesos-stream-id");

/// The state that all handlers of the scheduler API share.
#[derive(Clone, Debug)]
pub struct SchedulerHttp {
    /// The master's state machine.
    pub node: Handle<MasterNode>,
    /// Tracks which master is currently the leader.
    pub leader: Leader,
    /// The event streams of the subscribed schedulers.
    pub streams: Streams,
    /// Assigns a peer ID to each subscription, from the same sequence as the IDs of native
    /// connections.
    pub names: InboundNames,
    /// Reads the bodies of calls.
    pub bodies: Bodies,
    /// Watches the credentials and permissions of subscribed schedulers.
    pub guard: PeerGuard,
}

/// Builds the routes of the scheduler API, both with and without the prefix `/master`.
pub fn router(api: SchedulerHttp) -> Routes {
    Routes::new()
        .route("/api/v1/scheduler", any(answer))
        .route("/master/api/v1/scheduler", any(answer))
        // The router clones its state several times for each request.
        .with_state(Arc::new(api))
}

async fn answer(State(api): State<Arc<SchedulerHttp>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    if let Some(elsewhere) = api.elsewhere(&parts) {
        return elsewhere;
    }
    let (call, converted) = match read(&api.bodies, &parts, body).await {
        Ok(read) => read,
        Err(refusal) => return refusal,
    };
    // As in Mesos, an invalid call gets this error even if there is no subscription for it.
    if let Err(why @ Reject::Invalid(_)) = &converted {
        return refusal(why, &parts);
    }
    match call.r#type {
        // The future of this rare call is large, and would be copied for every call.
        Some(Type::Subscribe) => Box::pin(api.subscribe(&parts, converted)).await,
        _ => api.call(&parts, &call, converted).await,
    }
}

/// The parts of a call that are needed even if it is invalid.
struct Head {
    r#type: Option<Type>,
    framework_id: Option<String>,
}

/// Reads a call. Returns its head and the converted call.
async fn read(
    bodies: &Bodies,
    parts: &Parts,
    body: Body,
) -> Result<(Head, Result<Called, Reject>), Response> {
    if parts.method != Method::POST {
        return Err(Refusal::method("POST", parts.method.as_str()).into_answer());
    }
    let accept = None;
    let headers = media_headers(&parts.headers);
    // Ignore `Accept` for now. Only some calls have a response body, and the header is checked
    // later for those.
    let media = media::negotiate(Headers { accept, ..headers });
    let codec = media.map_err(IntoAnswer::into_answer)?.request;
    let body = bodies.read(body, BODY_TIMEOUT).await?;
    let decoding = tepui_process::http::body::aside(body.len(), move || {
        if codec == Codec::Protobuf
            && let Some(called) = similar_tasks::accept_to_core(&body)
        {
            let head = Head {
                r#type: Some(Type::Accept),
                framework_id: called.framework_id.as_ref().map(ToString::to_string),
            };
            return Ok((head, Ok(called)));
        }
        let call: Wire = codec.decode(&body)?;
        let converted = call_to_core(&call);
        let head = Head {
            r#type: call.r#type,
            framework_id: call.framework_id.and_then(|id| id.value),
        };
        Ok((head, converted))
    });
    decoding.await?.map_err(Refusal::into_answer)
}

fn bad_request(why: impl Into<String>) -> Response {
    (StatusCode::BAD_REQUEST, why.into()).into_response()
}

fn stream_id(headers: &HeaderMap) -> Option<&str> {
    headers.get(STREAM_ID).map(|id| id.to_str().unwrap_or(""))
}

fn path_and_query(parts: &Parts) -> &str {
    let whole = parts.uri.path_and_query();
    whole.map_or("/", |whole| whole.as_str())
}

impl SchedulerHttp {
    fn elsewhere(&self, parts: &Parts) -> Option<Response> {
        let leader = match self.leader.view() {
            LeaderView::ThisMaster => return None,
            LeaderView::Other(leader) => Some(leader),
            LeaderView::Unknown => None,
        };
        Some(to_leader(leader.as_ref(), path_and_query(parts)))
    }

    async fn subscribe(&self, parts: &Parts, call: Result<Called, Reject>) -> Response {
        let codec = match media::negotiate(media_headers(&parts.headers)) {
            Ok(media) => media.answer,
            Err(refusal) => return refusal.into_answer(),
        };
        if stream_id(&parts.headers).is_some() {
            let why = "Subscribe calls should not include the 'Mesos-Stream-Id' header";
            return bad_request(why);
        }
        let peer = self.names.next();
        let hangup = parts.extensions.get::<Hangup>().cloned();
        let (stream, name) = self.open(peer, hangup, codec);
        let Some(admitted) = self.admitted(peer, parts) else {
            return tepui_process::http::ending();
        };
        let answer = match call {
            Ok(called) => self.begin(peer, &admitted, called).await,
            Err(why) => Some(Err(why)),
        };
        match answer {
            Some(Ok(())) => {
                let stream = stream.watched(self.clone().watch(peer, admitted));
                (Extension(WatchedByHandler), streaming(stream, &name, codec)).into_response()
            }
            Some(Err(why @ (Reject::NotLeading { .. } | Reject::Busy(_)))) => refusal(&why, parts),
            Some(Err(why)) => streaming(stream.refused(why.to_string()), &name, codec),
            None => tepui_process::http::ending(),
        }
    }

    /// Adds the stream of a subscription. Returns it, and its id.
    fn open(&self, peer: Peer, hangup: Option<Hangup>, codec: Codec) -> (EventStream, String) {
        let reading = self.streams.open(peer, hangup);
        let held = SubscriptionGuard {
            peer,
            streams: self.streams.clone(),
            node: self.node.clone(),
        };
        let name = reading.stream_id.clone();
        (EventStream::new(reading, codec, held), name)
    }

    /// Passes the SUBSCRIBE call that opened a new event stream to the master's state machine, and
    /// returns the answer.
    async fn begin(&self, peer: Peer, admitted: &Admitted, called: Called) -> Option<Answer> {
        let subscriber = admitted.subscriber();
        if let Some(subscriber) = &subscriber {
            self.streams.set_principal(peer, &subscriber.principal);
        }
        self.ask(peer, subscriber, called).await
    }

    fn admitted(&self, peer: Peer, parts: &Parts) -> Option<Admitted> {
        let arrival = parts.extensions.get::<Arrival>()?.clone();
        let port = arrival.is_tls.then(|| arrival.to.port());
        let credential = Credential::in_headers(&parts.headers, port).ok().flatten();
        let caller = Caller::in_head(parts);
        let proof = (arrival, credential);
        Some(self.guard.watch(peer, Kind::Scheduler, caller, proof))
    }

    /// Closes a subscription when its caller's credential becomes invalid. This replaces the gate's
    /// own watcher, which would close the stream on any change of permissions. A framework without
    /// a failover timeout would then lose its tasks.
    async fn watch(self, peer: Peer, admitted: Admitted) {
        let message = admitted.follow(&self.node).await;
        self.streams
            .send(peer, ToScheduler::Event(Event::Error { message }));
        let streams = self.streams;
        let node = self.node;
        drop(SubscriptionGuard {
            peer,
            streams,
            node,
        });
    }

    async fn call(&self, parts: &Parts, call: &Head, called: Result<Called, Reject>) -> Response {
        if call.r#type == Some(Type::ReconcileOperations)
            && let Err(refusal) = media::negotiate(media_headers(&parts.headers))
        {
            return refusal.into_answer();
        }
        let named = call.framework_id.as_deref().unwrap_or_default();
        let stream_id = stream_id(&parts.headers);
        let framework_id = match &called {
            Ok(Called {
                framework_id: Some(id),
                ..
            }) => Some(id.clone()),
            _ => FrameworkId::new(named).ok(),
        };
        let Some(framework_id) = framework_id else {
            return bad_request("Framework cannot be found");
        };
        let peer = match self.find(parts, framework_id, stream_id).await {
            Ok(peer) => peer,
            Err(refusal) => return refusal,
        };
        let called = match called {
            _ if call.r#type == Some(Type::Unknown) => {
                return StatusCode::NOT_IMPLEMENTED.into_response();
            }
            Ok(called) => called,
            Err(why) => return refusal(&why, parts),
        };
        let taken = match called.call {
            Call::Acknowledge { .. } => return self.acknowledge(peer, called).await,
            Call::UpdateFramework { .. } => StatusCode::OK,
            _ => StatusCode::ACCEPTED,
        };
        // The core already has the subscription's permissions. Only a call that updates the
        // framework needs them again.
        let describes = matches!(called.call, Call::UpdateFramework { .. });
        let subscriber = describes.then(|| peers::subscriber(&Caller::in_head(parts)));
        match Box::pin(self.ask(peer, subscriber.flatten(), called)).await {
            Some(Ok(())) => taken.into_response(),
            Some(Err(why)) => refusal(&why, parts),
            // The subscription ended before the call was handled. If that is because this master
            // lost the leadership, close the connection, as if the master had died: clients can
            // handle that.
            None => match self.elsewhere(parts) {
                Some(elsewhere) => hung_up(parts, elsewhere),
                None => not_subscribed(),
            },
        }
    }

    /// Sends a call to the core and waits for the answer. `None` if the subscription is closed or
    /// the node stops first.
    async fn ask(
        &self,
        peer: Peer,
        subscriber: Option<Arc<Subscriber>>,
        called: Called,
    ) -> Option<Answer> {
        let Called { framework_id, call } = called;
        let capabilities = match &call {
            Call::Subscribe { framework, .. } | Call::UpdateFramework { framework, .. } => {
                Some(framework.capabilities)
            }
            _ => None,
        };
        let (id, answered) = self.streams.expect_answer(peer, capabilities)?;
        assert_ne!(id, CallId(0), "only the request ID 0 expects no answer");
        let message = ToMaster {
            id,
            framework_id,
            call,
        };
        let input = peers::call(peer, subscriber, message);
        if !self.node.input(input).await {
            return None;
        }
        answered.await.ok()
    }

    /// Passes an acknowledgement to the core without waiting until it is handled. This is the most
    /// frequent call, and the core does not reject it while the framework is subscribed.
    async fn acknowledge(&self, peer: Peer, called: Called) -> Response {
        let Called { framework_id, call } = called;
        let message = ToMaster {
            id: CallId(0),
            framework_id,
            call,
        };
        match self
            .node
            .input(Input::FromScheduler { peer, message })
            .await
        {
            true => StatusCode::ACCEPTED.into_response(),
            false => tepui_process::http::ending(),
        }
    }

    /// Finds the subscription that a call belongs to.
    async fn find(
        &self,
        parts: &Parts,
        framework_id: FrameworkId,
        stream_id: Option<&str>,
    ) -> Result<Peer, Response> {
        let named = framework_id.as_str();
        let caller = Caller::in_head(parts);
        if let Some(principal) = peers::principal(&caller)
            && self.streams.is_of_another(&framework_id, principal)
        {
            let what =
                format!("call for framework {named}, which another principal has subscribed");
            let why = caller.forbid(Action::RegisterFrameworks, &Object::CLUSTER, &what);
            return Err((StatusCode::FORBIDDEN, why).into_response());
        }
        let astray = match self.streams.route(&framework_id, stream_id) {
            Ok(peer) => return Ok(peer),
            Err(astray) => astray,
        };
        Err(match astray {
            RouteError::NotSubscribed => Box::pin(self.not_here(framework_id)).await,
            RouteError::NoStreamId => {
                bad_request("All non-subscribe calls should include the 'Mesos-Stream-Id' header")
            }
            RouteError::WrongStreamId => bad_request(format!(
                "The stream ID '{}' included in this request didn't match the stream ID currently \
                 associated with framework ID {named}",
                stream_id.unwrap_or_default()
            )),
        })
    }

    /// The response to a call of a framework that has no subscription over HTTP.
    async fn not_here(&self, framework_id: FrameworkId) -> Response {
        let connected = self
            .node
            .inspect(move |node| node.leading()?.is_subscribed(&framework_id));
        match connected.await {
            None => tepui_process::http::ending(),
            Some(None) => bad_request("Framework cannot be found"),
            Some(Some(false)) => not_subscribed(),
            Some(Some(true)) => {
                let why = "Framework is not connected via HTTP";
                (StatusCode::FORBIDDEN, why).into_response()
            }
        }
    }
}

fn hung_up(parts: &Parts, answer: Response) -> Response {
    if let Some(hangup) = parts.extensions.get::<Hangup>() {
        hangup.now();
    }
    answer
}

fn not_subscribed() -> Response {
    (StatusCode::FORBIDDEN, "Framework is not subscribed").into_response()
}

/// The response to a call that the core rejected.
fn refusal(why: &Reject, parts: &Parts) -> Response {
    let status = match why {
        Reject::NotLeading { leader } => return to_leader(leader.as_ref(), path_and_query(parts)),
        Reject::Dropped(_) => return StatusCode::ACCEPTED.into_response(),
        Reject::Invalid(_) | Reject::Refused(_) | Reject::NoSuchFramework(_) => {
            StatusCode::BAD_REQUEST
        }
        Reject::NotSubscribed(_) | Reject::Forbidden(_) => StatusCode::FORBIDDEN,
        Reject::Busy(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, why.to_string()).into_response()
}

fn streaming(stream: EventStream, name: &str, codec: Codec) -> Response {
    let headers = [
        (header::CONTENT_TYPE, codec.media_type()),
        (STREAM_ID, name),
    ];
    (StatusCode::OK, headers, Body::new(stream)).into_response()
}
