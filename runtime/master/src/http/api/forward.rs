//! Forwards requests to the leader.

use super::UiRequest;
use super::audit::PASSED_ON;
use super::schedulers::TIMEOUT_SLOW;
use crate::http::leader::{Leader, LeaderView};
use axum::body::{Body, Bytes};
use axum::http::{HeaderName, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use http_body_util::Full;
use hyper::body::{Frame, Incoming};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tepui_api::error::NO_ANSWER;
use tepui_core::model::MasterInfo;
use tepui_http::Link;
use tepui_http::secure::Expect;
use tepui_process::http::client;

/// How long the leader may take to answer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// After the leader has changed, how long the previous leader may take to finish a response of
/// known length.
const REST_TIMEOUT: Duration = Duration::from_secs(1);

/// The request headers that are forwarded to the leader.
const KEPT: [HeaderName; 5] = [
    header::ACCEPT,
    header::AUTHORIZATION,
    header::CONTENT_TYPE,
    header::RANGE,
    client::USER,
];

/// Marks the response to a request that never reached the leader.
#[derive(Clone, Copy, Debug)]
pub struct Unsent;

fn unavailable(why: String) -> Response {
    let retry = [(header::RETRY_AFTER, "1")];
    (StatusCode::SERVICE_UNAVAILABLE, retry, why).into_response()
}

/// Like [`pass_on`], for a caller that this master has authenticated. In a secure cluster the
/// leader then authenticates only this host's certificate. If the leader rejects that certificate,
/// the response tells the caller to try another master.
pub async fn pass_on_authenticated(
    view: &Leader,
    leader: &MasterInfo,
    asked: &UiRequest,
) -> Response {
    let answer = pass_on(view, leader, asked).await;
    if asked.caller.is_open() || answer.status() != StatusCode::UNAUTHORIZED {
        return answer;
    }
    let why = format!(
        "The leader, {}, refuses this master, whose host may have been revoked. Try another \
         master.\n",
        leader.address
    );
    (StatusCode::MISDIRECTED_REQUEST, why).into_response()
}

/// Builds the request with which this master forwards the web UI request `asked` to the leader.
fn request_for(leader: &MasterInfo, asked: &UiRequest) -> Result<Request<Full<Bytes>>, String> {
    let head = &asked.head;
    let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
    let mut request = Request::builder().method(&head.method).uri(path);
    request = request
        .header(header::HOST, &leader.address)
        .header(PASSED_ON, &asked.actor.address);
    for name in KEPT {
        if let Some(value) = head.headers.get(&name) {
            request = request.header(name, value);
        }
    }
    let mut request = request
        .body(Full::new(asked.body.clone()))
        .map_err(|error| error.to_string())?;
    asked.caller.pass_on(request.headers_mut());
    Ok(request)
}

/// Forwards the request, and returns the leader's response.
///
/// The leader may become unresponsive, so the wait ends as soon as another leader is known.
pub async fn pass_on(view: &Leader, leader: &MasterInfo, asked: &UiRequest) -> Response {
    // Forward only once. Two masters that each consider the other the leader would otherwise loop
    // forever.
    if asked.head.headers.contains_key(PASSED_ON) {
        return unavailable(String::from("The leader is changing. Try again.\n"));
    }
    let request = match request_for(leader, asked) {
        Ok(request) => request,
        Err(error) => return unavailable(format!("{error}\n")),
    };
    let is_sent = AtomicBool::new(false);
    let answer = async {
        let link = Link::open(&Expect::Master, &leader.address).await;
        let link = link.map_err(|error| error.to_string())?;
        is_sent.store(true, Ordering::Relaxed);
        link.send(request).await.map_err(|error| error.to_string())
    };
    let lost = |why: String| {
        let mut answer = unavailable(why);
        if !is_sent.load(Ordering::Relaxed) {
            answer.extensions_mut().insert(Unsent);
        }
        answer
    };
    let mut leaders = view.subscribe();
    let same = LeaderView::Other(leader.clone());
    // A change may make the leader wait for a slow scheduler.
    let timeout = match asked.head.uri.path().ends_with("/change") {
        true => TIMEOUT_SLOW + Duration::from_secs(5),
        false => TIMEOUT,
    };
    let mut answer = Box::pin(tokio::time::timeout(timeout, answer));
    let answer = tokio::select! {
        biased;
        answer = &mut answer => answer,
        _ = leaders.wait_for(|view| *view != same) => {
            return lost(String::from("The leader has changed. Try again.\n"));
        }
    };
    match answer {
        Err(_) => unavailable(format!(
            "The leader, {}, does not answer.\n",
            leader.address
        )),
        Ok(Err(why)) => lost(format!(
            "The leader{NO_ANSWER}cannot query {}: {why}\n",
            leader.address
        )),
        Ok(Ok(answer)) => answer.map(|body| {
            let has_length = hyper::body::Body::size_hint(&body).exact().is_some();
            let changes = async move {
                let _ = leaders.wait_for(|view| *view != same).await;
                // A leader that shuts down may still be sending its last responses, so give them a
                // moment to finish.
                if has_length {
                    tokio::time::sleep(REST_TIMEOUT).await;
                }
            };
            let changes = Box::pin(changes);
            Body::new(WhileLeading { body, changes })
        }),
    }
}

/// Wraps the leader's response body, and cuts it off when another master becomes the leader.
/// Otherwise a forwarded stream would hang forever.
struct WhileLeading {
    body: Incoming,
    changes: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl hyper::body::Body for WhileLeading {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        match self.changes.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => Pin::new(&mut self.body).poll_frame(context),
        }
    }
}
