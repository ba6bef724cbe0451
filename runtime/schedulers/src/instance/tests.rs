use super::*;
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_core::wire::DecodeError;
use tepui_http::server::browser::{Guard, Names};
use tepui_http::server::connections::Connections;
use tokio::net::TcpListener;

/// A minimal scheduler that adds up numbers, and outputs each new sum.
struct Sum(u32);

impl Replicated for Sum {
    type Config = ();
    type Request = u32;
    type Answer = u32;
    type Output = u32;

    fn restore(_: &(), _: Now, _: u64, _: Rng, _: &Entries) -> Result<Sum, DecodeError> {
        Ok(Sum(0))
    }

    fn on_event(&mut self, _: Now, _: &Event, _: &mut Step<u32>) {}

    fn on_request(&mut self, _: Now, request: u32, step: &mut Step<u32>) -> u32 {
        self.0 += request;
        step.emit(self.0);
        self.0
    }

    fn on_tick(&mut self, _: Now, _: &mut Step<u32>) {}

    fn deadline(&self) -> Option<Time> {
        None
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        Vec::new()
    }
}

fn refuse(status: StatusCode, why: &str) -> Response {
    (status, why.to_owned()).into_response()
}

/// A scheduler instance for tests, which serves `router` on a local port. The test sets the
/// instance's status directly.
struct Served {
    address: String,
    router: Router,
    owner: Owner<Sum>,
}

impl Served {
    async fn start(router: Router) -> Served {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (instance, owner) = Instance::<Sum>::new(address.clone());
        let router = instance.forwarding(router, refuse);
        let served = tepui_http::server::Served {
            router: router.clone(),
            guard: Guard::new(Names::default(), false),
            connections: Connections::new(100),
            head_bytes_max: 1 << 16,
        };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(tepui_http::server::serve(stream, served.clone()));
            }
        });
        Served {
            address,
            router,
            owner,
        }
    }

    fn lead(&self) {
        let leader = Leader::This { term: 1 };
        self.owner.update(|status| status.leader = leader);
    }

    fn follow(&self, address: &str) {
        let address = address.to_owned();
        let leader = Leader::Other { address };
        self.owner.update(|status| status.leader = leader);
    }
}

async fn send(router: Router, method: &str, body: &'static str) -> Response {
    let request = Request::builder().method(method).uri("/");
    let request = request.body(Body::from(body)).unwrap();
    let service = TowerToHyperService::new(router);
    service.call(request).await.unwrap()
}

fn echo() -> Router {
    Router::new().route("/", any(|body: Bytes| async { body }))
}

#[tokio::test]
async fn a_change_waits_for_a_leader_that_can_handle_it() {
    let first = Served::start(echo()).await;
    let second = Served::start(echo()).await;
    // Each of the two scheduler instances assumes that the other is the leader, so neither can
    // handle the request yet.
    first.follow(&second.address);
    second.follow(&first.address);
    let mut answer = Box::pin(send(first.router.clone(), "POST", "text"));
    let early = tokio::time::timeout(std::time::Duration::from_millis(50), &mut answer);
    assert!(early.await.is_err());
    second.lead();
    let answer = answer.await;
    let via = format!("1.1 {}", first.address);
    assert_eq!(answer.headers()["x-marathon-via"], via.as_str());
    assert_eq!(to_bytes(answer.into_body(), 100).await.unwrap(), "text");
}

#[tokio::test]
async fn large_bodies_leave_room_for_small_ones() {
    let kept = Arc::new(std::sync::Mutex::new(Vec::new()));
    let keep = move |body: Bytes| async move { kept.lock().unwrap().push(body) };
    let leader = Served::start(Router::new().route("/", any(keep))).await;
    leader.lead();
    let large: &str = " ".repeat(BODY_BYTES_MAX).leak();
    while send(leader.router.clone(), "POST", large).await.status() == 200 {}
    assert_eq!(
        send(leader.router.clone(), "POST", "{}").await.status(),
        200
    );
}

#[tokio::test]
async fn after_a_silent_leader_only_reads_are_sent_again() {
    for (method, status) in [("GET", 200), ("POST", 503)] {
        let received = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&received);
        let silent = Router::new().fallback(move || {
            counted.fetch_add(1, Ordering::Relaxed);
            std::future::pending::<()>()
        });
        let leader = Served::start(silent).await;
        let follower = Served::start(echo()).await;
        leader.lead();
        follower.follow(&leader.address);
        let answer = tokio::spawn(send(follower.router.clone(), method, ""));
        while received.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        follower.lead();
        assert_eq!(answer.await.unwrap().status(), status, "{method}");
    }
}

#[tokio::test]
async fn a_change_is_repeated_only_if_the_scheduler_did_not_handle_it() {
    let (instance, mut owner) = Instance::<Sum>::new(String::from("here:1"));
    owner.update(|status| status.leader = Leader::This { term: 1 });
    let asking = instance.clone();
    let handler = move || async move {
        let why = asking.ask(1).await.unwrap_err();
        refuse(StatusCode::SERVICE_UNAVAILABLE, &format!("{why:?}"))
    };
    let router = instance.forwarding(Router::new().fallback(handler), refuse);
    let answer = tokio::spawn(send(router, "POST", ""));
    for why in [Unavailable::NotLeading, Unavailable::Unconfirmed] {
        let Some(Command::Ask { answer, .. }) = owner.next().await else {
            panic!("expected a request");
        };
        answer.send(Err(why)).unwrap();
    }
    let body = answer.await.unwrap().into_body();
    assert_eq!(to_bytes(body, 100).await.unwrap(), "Unconfirmed");
}

#[tokio::test]
async fn a_forwarded_stream_ends_with_its_leader() {
    struct Endless;
    impl hyper::body::Body for Endless {
        type Data = Bytes;
        type Error = hyper::Error;

        fn poll_frame(
            self: std::pin::Pin<&mut Self>,
            _: &mut std::task::Context<'_>,
        ) -> std::task::Poll<Option<Result<hyper::body::Frame<Bytes>, hyper::Error>>> {
            std::task::Poll::Pending
        }
    }
    for (kind, ends_well) in [("text/event-stream", true), ("application/json", false)] {
        let endless = move || async move { ([("content-type", kind)], Body::new(Endless)) };
        let leader = Served::start(Router::new().route("/", get(endless))).await;
        let follower = Served::start(echo()).await;
        leader.lead();
        follower.follow(&leader.address);
        let answer = send(follower.router.clone(), "GET", "").await;
        assert_eq!(answer.status(), 200);
        follower.lead();
        assert_eq!(to_bytes(answer.into_body(), 100).await.is_ok(), ends_well);
    }
}

#[tokio::test]
async fn a_slow_subscriber_is_disconnected_and_delays_no_other() {
    let instance = alone("here:1", Sum(0));
    let hangup = Hangup::default();
    let mut slow = instance.subscribe(1, Some(hangup.clone()), |_| true);
    let mut odd = instance.subscribe(10, None, |sum| sum % 2 == 1);
    for _ in 0..3 {
        instance.ask(1).await.unwrap();
    }
    assert_eq!(instance.read(|sum, _| sum.0).await, Ok(3));
    instance.abdicate().await.unwrap();
    hangup.wanted().await;
    assert_eq!(slow.next().await, Some(Update::Output(Arc::new(1))));
    assert_eq!(slow.next().await, None);
    assert_eq!(odd.next().await, Some(Update::Output(Arc::new(1))));
    assert_eq!(odd.next().await, Some(Update::Output(Arc::new(3))));
    assert_eq!(odd.next().await, Some(Update::Deposed));
}

#[tokio::test]
async fn credentials_must_match_exactly() {
    let credentials: Credentials = "me:secret".parse().unwrap();
    let service = TowerToHyperService::new(credentials.require(echo(), refuse));
    for (sent, status) in [
        ("Basic bWU6c2VjcmV0", 200),
        ("Basic bWU6c2VjcmU=", 401),
        ("Bearer bWU6c2VjcmV0", 401),
        ("", 401),
    ] {
        let request = Request::get("/").header("authorization", sent);
        let answer = service.call(request.body(Body::empty()).unwrap()).await;
        assert_eq!(answer.unwrap().status(), status, "{sent}");
    }
    assert!("me".parse::<Credentials>().is_err());
}

#[tokio::test]
async fn requests_outputs_and_statuses_are_activity_but_reads_are_not() {
    use futures_util::FutureExt;

    let (instance, mut owner) = Instance::<Sum>::new(String::new());
    let mut activity = instance.activity(std::time::Duration::ZERO);
    let mut was_active = async || {
        let is_pending = activity.is_pending();
        if is_pending {
            activity.wait().await;
        }
        is_pending
    };
    assert!(instance.read(|sum, _| sum.0).now_or_never().is_none());
    assert!(owner.try_next().is_some());
    assert!(!was_active().await);

    assert!(instance.ask(1).now_or_never().is_none());
    assert!(owner.try_next().is_some());
    assert!(was_active().await);
    owner.publish(1);
    assert!(was_active().await);
    owner.update(|status| status.leader = Leader::This { term: 1 });
    assert!(was_active().await);
    assert!(!was_active().await);
}
