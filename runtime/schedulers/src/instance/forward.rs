//! Forwards requests from followers to the leader, so that clients can use any instance.
//!
//! A request is forwarded at most once, so there are no loops. An instance that receives a
//! forwarded request but is not the leader rejects it, and the first instance retries. A change is
//! retried only if it is certain that no leader has handled it.

use crate::instance::attempt::{Trace, traced};
use crate::instance::proxy;
use crate::instance::{Hosted, Instance, Leader, Status, Unavailable};
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{ConnectInfo, DefaultBodyLimit, Request};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::{BoxError, Router};
use hyper::body::{Frame, Incoming, SizeHint};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tepui_api::error::NO_ANSWER;
use tepui_http::secure::Expect;
use tepui_http::server::body::Bodies;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The maximum size of a request's body, in bytes.
pub const BODY_BYTES_MAX: usize = 16 << 20;

/// The total memory budget for large request bodies. Small bodies have a separate budget of the
/// same size.
const BODIES_BYTES_MAX: usize = 256 << 20;

/// Request bodies up to this size use a separate memory budget, so that a few large bodies cannot
/// block them.
const SMALL_BYTES_MAX: usize = 64 << 10;

pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a request waits for a leader. Common clients give up after 10 s.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(6);

/// The pause before a request is sent to the same leader again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The header that identifies the forwarding follower, in both the request and the response.
const VIA: &str = "x-marathon-via";

/// The response header with which an instance reports that it is not the leader, and did not handle
/// a forwarded request.
const RETURNED: &str = "x-tepui-not-leading";

/// The content type of a stream of events.
const EVENTS: &[u8] = b"text/event-stream";

/// Builds an error response in the format that the API's clients expect.
pub type Refuse = fn(StatusCode, &str) -> Response;

pub(crate) fn bodies() -> Bodies {
    Bodies::new(BODY_BYTES_MAX, BODIES_BYTES_MAX)
}

impl<L: Hosted> Instance<L> {
    /// Wraps `router`, including its fallback, so that the leader handles requests and a follower
    /// forwards them to the leader. Routes that every instance handles locally must be merged into
    /// the result afterwards.
    ///
    /// The request body is fully buffered before a handler runs, so handlers can extract `Bytes`.
    pub fn forwarding(&self, router: Router, refuse: Refuse) -> Router {
        let via = HeaderValue::from_str(&format!("1.1 {}", self.address()));
        let forwarder = Forwarder {
            statuses: self.statuses(),
            via: via.unwrap_or(HeaderValue::from_static("1.1 follower")),
            bodies: bodies(),
            small_bodies: Bodies::new(SMALL_BYTES_MAX, BODIES_BYTES_MAX),
            refuse,
        };
        let answer = move |request: Request, next: Next| forwarder.clone().answer(request, next);
        router
            .layer(DefaultBodyLimit::disable())
            .layer(from_fn(answer))
    }
}

#[derive(Clone)]
struct Forwarder {
    statuses: watch::Receiver<Status>,
    via: HeaderValue,
    bodies: Bodies,
    small_bodies: Bodies,
    refuse: Refuse,
}

impl Forwarder {
    async fn answer(self, request: Request, next: Next) -> Response {
        let (head, body) = request.into_parts();
        let bodies = match hyper::body::Body::size_hint(&body).upper() {
            Some(bytes) if bytes <= SMALL_BYTES_MAX as u64 => &self.small_bodies,
            _ => &self.bodies,
        };
        let body = match bodies.read(body, BODY_TIMEOUT).await {
            Ok(body) => body,
            Err(refusal) => {
                let status = refusal.status();
                let why = to_bytes(refusal.into_body(), 1 << 10).await;
                return (self.refuse)(status, &String::from_utf8_lossy(&why.unwrap_or_default()));
            }
        };
        let is_forwarded = head.headers.contains_key(VIA);
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        loop {
            let leader = self.statuses.borrow().leader.clone();
            let why = match &leader {
                Leader::This { .. } => {
                    let request = Request::from_parts(head.clone(), Body::from(body.clone()));
                    let (answer, trace) = traced(next.clone().run(request)).await;
                    if answer.status() != StatusCode::SERVICE_UNAVAILABLE || trace != Trace::Refused
                    {
                        return answer;
                    }
                    String::from("the masters do not confirm this instance as the leader")
                }
                _ if is_forwarded => {
                    let mut answer = self.unavailable(&Unavailable::NotLeading.to_string());
                    answer.headers_mut().insert(RETURNED, self.via.clone());
                    return answer;
                }
                Leader::Other { address } => match self.forward(address, &head, &body).await {
                    Ok(answer) => return answer,
                    Err(why) => format!("the leader, {address},{NO_ANSWER}{why}"),
                },
                Leader::Unknown => {
                    String::from("no leading master has elected one; check --master")
                }
            };
            if Instant::now() >= deadline {
                return self.unavailable(&format!("No leader is available: {why}. Try again."));
            }
            let _ = timeout_at(Instant::now() + RETRY_PAUSE, self.change_from(leader)).await;
        }
    }

    /// Forwards a request to `address`. An error means that the request is safe to retry.
    async fn forward(&self, address: &str, head: &Parts, body: &Bytes) -> Result<Response, String> {
        let changed = || String::from("it stopped leading");
        let mut change = Box::pin(self.change_from(Leader::Other {
            address: address.to_owned(),
        }));
        // The server attaches this scheduler's name, which the leader's certificate must match.
        let expect = head.extensions.get().unwrap_or(&Expect::Scheduler);
        let link = tokio::select! {
            link = proxy::open(expect, address) => link?,
            () = &mut change => return Err(changed()),
        };
        let mut head = head.clone();
        head.headers.insert(VIA, self.via.clone());
        let client = head.extensions.get::<ConnectInfo<SocketAddr>>();
        if let Some(Ok(ip)) = client.map(|client| client.0.ip().to_string().try_into()) {
            head.headers.append("x-forwarded-for", ip);
        }
        let mut sent = Box::pin(proxy::send(link, &head, body.clone()));
        let (answer, change) = tokio::select! {
            biased;
            answer = &mut sent => (answer, Some(change)),
            // The leader has changed, but wait briefly for its response anyway. If the request told
            // it to abdicate, the response arrives at about the same time as the change.
            () = &mut change => {
                let late = tokio::time::timeout(RETRY_PAUSE, sent).await;
                (late.unwrap_or_else(|_| Err(changed())), None)
            }
        };
        match answer {
            Ok(answer) if answer.headers().contains_key(RETURNED) => Err(changed()),
            Ok(mut answer) => {
                answer.headers_mut().insert(VIA, self.via.clone());
                let change = change.map(|change| -> Change { change });
                let kind = answer.headers().get(header::CONTENT_TYPE);
                let is_stream = kind.is_some_and(|kind| kind.as_bytes().starts_with(EVENTS));
                Ok(answer.map(|body| {
                    Body::new(WhileLeading {
                        body,
                        is_stream,
                        change,
                    })
                }))
            }
            Err(why) if head.method.is_safe() => Err(why),
            Err(_) => Ok(self.unavailable(&Unavailable::Unconfirmed.to_string())),
        }
    }

    /// Resolves when `leader` no longer leads.
    fn change_from(&self, leader: Leader) -> impl Future<Output = ()> + Send + use<> {
        let mut statuses = self.statuses.clone();
        async move {
            let changed = statuses.wait_for(|status| status.leader != leader);
            // If this scheduler process has stopped, its status will never change, so wait forever.
            if changed.await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    fn unavailable(&self, why: &str) -> Response {
        let mut answer = (self.refuse)(StatusCode::SERVICE_UNAVAILABLE, why);
        let soon = HeaderValue::from_static("1");
        answer.headers_mut().insert(header::RETRY_AFTER, soon);
        answer
    }
}

type Change = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The body of the leader's response. It ends when the leader changes and no data is pending,
/// because a stream from an unresponsive host would otherwise never end.
struct WhileLeading {
    body: Incoming,
    /// Whether the body is an event stream, which may end anywhere. Any other truncated body must
    /// end with an error.
    is_stream: bool,
    /// `None` once the leader has changed.
    change: Option<Change>,
}

impl hyper::body::Body for WhileLeading {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            return Poll::Ready(frame).map_err(BoxError::from);
        }
        if let Some(change) = &mut self.change {
            std::task::ready!(change.as_mut().poll(context));
            self.change = None;
        }
        Poll::Ready((!self.is_stream).then(|| Err("the leader changed".into())))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
