//! Tepui's own API below `/tepui/v1`, and the web UI below `/ui`, which shows the same data.
//!
//! Any master accepts requests. Followers forward them to the leader, so that a browser needs to
//! reach only one address. Responses are built from a [`mirror`] of the leader's state. The
//! packages `tepui-api` and `tepui-ui` build them, and this module performs their IO: [`acts`]
//! change the cluster, [`schedulers`] get the questions and orders about apps and jobs, [`files`]
//! are read from agents, and [`stream`] notifies browsers of changes.

pub mod absence;
mod acts;
pub mod audit;
mod disks;
pub mod errors;
mod files;
mod forms;
mod forward;
mod login;
mod mirror;
pub mod next_change;
pub mod oci;
mod operations;
mod outputs;
pub mod problems;
mod questions;
mod reasons;
pub mod releases;
mod requests;
mod rights;
mod risks;
mod room;
mod sandboxes;
mod schedulers;
mod sessions;
mod stream;
mod terminal;
pub mod timeline;
mod usage;

pub use mirror::Mirror;
pub use reasons::Unexplained;

use super::leader::LeaderView;
use super::master::MasterHttp;
use absence::leader_soon;
use axum::body::{Body, Bytes};
use axum::extract::{RawQuery, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use rights::CallerPolicy;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tepui_api::act::{Act, RoomAnswer};
use tepui_api::error::{ErrorBody, ErrorCode};
use tepui_api::model::Cluster;
use tepui_api::schedulers::Reply;
use tepui_api::time::Moment;
use tepui_api::{Answer, Given, Need, routes};
use tepui_core::access::{Action, Object};
use tepui_http::server::Routes;
use tepui_process::access::Caller;
use tepui_process::http::reply::{Parameters, json, method_not_allowed};
use tepui_ui::assets;
use tokio::time::{Instant, sleep, timeout};

/// The longest accepted request body.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The longest accepted body of a request that requires no authentication.
const ANONYMOUS_BYTES_MAX: usize = 8 << 10;

/// How long a request's body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// If the leading master or scheduler instance does not respond, a request waits this long for a
/// new leader.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before a request to a scheduler is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The paths that are answered while no master leads.
const WITHOUT_LEADER: [&str; 3] = [
    "/tepui/v1/overview",
    "/tepui/v1/masters",
    "/tepui/v1/faults",
];

/// The paths that show the failover capacity.
const OVERVIEWS: [&str; 4] = ["/ui", "/ui/overview", "/tepui/v1", "/tepui/v1/overview"];

/// The maximum number of times that the web UI's page renderer may ask the master to perform IO
/// while it builds one response.
const NEEDS_MAX: usize = 6;

/// All routes of the web UI.
pub fn router(master: MasterHttp) -> Routes {
    Routes::new()
        .route("/ui", any(serve))
        .route("/ui/{*path}", any(serve))
        .route(tepui_ui::login::LOGIN, any(login::answer))
        .route(tepui_ui::login::LOGOUT, any(login::answer))
        .route(timeline::HISTORY, get(history))
        .route(disks::PATH, get(disks::own))
        .route(next_change::PATH, get(next_change::serve))
        .route("/tepui/v1/leads", get(leads))
        .route("/tepui/v1/openapi.json", get(openapi))
        .route("/tepui/v1/ready", get(is_ready))
        .route("/tepui/v1", any(serve))
        .route("/tepui/v1/{*path}", any(serve))
        .with_state(master)
}

/// Serves this master's timeline to the other masters.
async fn history(State(master): State<MasterHttp>, RawQuery(query): RawQuery) -> Response {
    let asked = Parameters::of(query.as_deref());
    let after = asked.get("after").unwrap_or_default();
    json(&master.mirror.timeline().after(after), None)
}

/// Serves the OpenAPI description, which a test of `tepui-api` generates.
async fn openapi() -> Response {
    let description = include_str!("../../../../api/openapi.json");
    ([(header::CONTENT_TYPE, "application/json")], description).into_response()
}

/// Tells a load balancer whether this master leads.
async fn leads(State(master): State<MasterHttp>) -> Response {
    match master.leader.view() {
        LeaderView::ThisMaster => (StatusCode::OK, "This master leads.\n").into_response(),
        _ => (
            StatusCode::SERVICE_UNAVAILABLE,
            "This master does not lead.\n",
        )
            .into_response(),
    }
}

/// Tells a load balancer whether this master can answer requests, or pass them on to the leader.
async fn is_ready(State(master): State<MasterHttp>) -> Response {
    match master.leader.view() {
        LeaderView::Unknown => {
            (StatusCode::SERVICE_UNAVAILABLE, "No master leads.\n").into_response()
        }
        _ => (StatusCode::OK, "Ready.\n").into_response(),
    }
}

/// A request with its buffered body, so that it can be retried.
#[derive(Clone, Debug)]
struct UiRequest {
    head: Arc<Parts>,
    method: routes::Method,
    body: Bytes,
    caller: Caller,
    /// The caller's name and address, for the web UI and the timeline.
    actor: Arc<tepui_api::rights::Caller>,
}

async fn serve(State(master): State<MasterHttp>, request: Request) -> Response {
    let is_asset = request.uri().path().starts_with(assets::DIRECTORY);
    // Unauthenticated callers may request assets, so allow them only a small body.
    let bytes_max = if is_asset {
        ANONYMOUS_BYTES_MAX
    } else {
        BODY_BYTES_MAX
    };
    let asked = match UiRequest::read(&master, request, bytes_max).await {
        Ok(asked) => asked,
        Err(refused) => return refused,
    };
    // Respond immediately to requests for static assets, and to callers who may not view the
    // cluster. Neither response needs a leader or the cluster's state.
    if is_asset || !asked.caller.may(Action::ViewCluster, &Object::CLUSTER) {
        return match asked.answer(&Cluster::default(), None, None) {
            Answer::Done(response) => sent(response),
            Answer::Needs(_) => ending(),
        };
    }
    let leader = leader_soon(&master).await;
    let answer = answer_under(&master, &leader, &asked).await;
    // A request that failed because the leader changed is repeated once, unless it may have changed
    // something.
    let is_unsent = answer.extensions().get::<forward::Unsent>().is_some();
    let is_harmless = is_unsent || asked.method == routes::Method::Get;
    if answer.status() != StatusCode::SERVICE_UNAVAILABLE || !is_harmless {
        return answer;
    }
    // A request to a leader that is shutting down can fail before this master notices the change.
    if answer.headers().contains_key(header::RETRY_AFTER) {
        let mut views = master.leader.subscribe();
        drop(timeout(CHANGE_TIMEOUT, views.wait_for(|view| *view != leader)).await);
    }
    if master.leader.view() != leader {
        return answer_under(&master, &leader_soon(&master).await, &asked).await;
    }
    answer
}

/// The response of a master that is shutting down. Its `Retry-After` header makes a follower wait
/// for the next leader.
fn ending() -> Response {
    ([(header::RETRY_AFTER, "1")], tepui_process::http::ending()).into_response()
}

async fn answer_under(master: &MasterHttp, leader: &LeaderView, asked: &UiRequest) -> Response {
    match leader {
        LeaderView::Other(leader) => {
            forward::pass_on_authenticated(&master.leader, leader, asked).await
        }
        LeaderView::Unknown => without_leader(master, asked).await,
        LeaderView::ThisMaster => match terminal::addressed(asked) {
            Some(id) => terminal::input(asked, id).await,
            None => forms::lead_once_per_form(master, asked).await,
        },
    }
}

impl UiRequest {
    async fn read(
        master: &MasterHttp,
        request: Request,
        bytes_max: usize,
    ) -> Result<UiRequest, Response> {
        let method = match *request.method() {
            Method::GET | Method::HEAD => routes::Method::Get,
            Method::POST => routes::Method::Post,
            _ => return Err(method_not_allowed(request.method(), &["GET", "POST"])),
        };
        let (head, body) = request.into_parts();
        Ok(UiRequest {
            body: master
                .bodies
                .read_within(body, bytes_max, BODY_TIMEOUT)
                .await?,
            caller: Caller::in_head(&head),
            actor: Arc::new(audit::caller(&head)),
            head: Arc::new(head),
            method,
        })
    }

    fn answer(&self, whole: &Cluster, given: Option<&Given>, room: Option<&RoomAnswer>) -> Answer {
        let own = rights::filtered(&self.caller, whole);
        let cluster = own.as_ref().unwrap_or(whole);
        let policy = CallerPolicy::new(&self.caller, cluster, audit::is_authenticated(&self.head));
        let text_of = |name| {
            let value = self.head.headers.get(name);
            value
                .and_then(|value| value.to_str().ok())
                .unwrap_or_default()
        };
        let answer = tepui_ui::answer(
            cluster,
            &tepui_api::Request {
                method: self.method,
                path: self.head.uri.path(),
                query: self.head.uri.query().unwrap_or_default(),
                body: std::str::from_utf8(&self.body).unwrap_or_default(),
                accept_json: text_of(header::ACCEPT).starts_with("application/json"),
                now: now(),
                caller: &self.actor,
                policy: &policy,
                given,
                room,
            },
        );
        if matches!(&answer, Answer::Done(response) if response.status == 403) {
            policy.audit_refusal();
        }
        answer
    }
}

fn now() -> Moment {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    Moment(now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(0)))
}

/// Handles a request as the leader. A read is retried if a scheduler's leading instance changes
/// meanwhile.
async fn lead(master: &MasterHttp, asked: &UiRequest) -> Response {
    let began = Instant::now();
    loop {
        let mut replies = Vec::new();
        let version = master.registry_version.get();
        let mut answer = lead_once(master, asked, &mut replies).await;
        if !replies.is_empty() || operations::is_route(asked.head.uri.path()) {
            let headers = answer.headers_mut();
            headers.insert(next_change::VERSION, version.into());
        }
        let is_lost = |reply: &Result<Reply, _>| reply.as_ref().map_or(true, |r| r.status == 503);
        let may_repeat = asked.method == routes::Method::Get
            && answer.status() == StatusCode::BAD_GATEWAY
            && replies.iter().any(is_lost);
        if !may_repeat || began.elapsed() >= CHANGE_TIMEOUT {
            return answer;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Makes one attempt to answer the web UI request `asked` as the leading master. Adds the responses
/// that it receives from schedulers to `replies`.
async fn lead_once(
    master: &MasterHttp,
    asked: &UiRequest,
    replies: &mut Vec<Result<Reply, String>>,
) -> Response {
    let mut given = None;
    let mut room: Option<RoomAnswer> = None;
    let is_change = asked.method == routes::Method::Post;
    let mut turn = match is_change {
        true => Some(master.mirror.turn().await),
        false => None,
    };
    for _ in 0..NEEDS_MAX {
        if !master.mirror.is_ready(master).await {
            return without_leader(master, asked).await;
        }
        if given.is_none() && room.is_none() {
            bring_up_to_date(master, asked, is_change).await;
        }
        let mirror = master.mirror.clone();
        let own = asked.clone();
        let known = (given.clone(), room.clone());
        // Render on a blocking thread, because filtering all tasks takes several milliseconds.
        let answering = tepui_spawn::spawn_blocking(move || {
            mirror.read(|cluster| own.answer(cluster, known.0.as_ref(), known.1.as_ref()))
        });
        let need = match answering.await {
            Err(_) => return ending(),
            Ok(None) => return without_leader(master, asked).await,
            Ok(Some(Answer::Done(response))) => return sent(response),
            Ok(Some(Answer::Needs(need))) => need,
        };
        given = Some(match need {
            Need::Stream { .. } => return stream::answer(&master.mirror),
            Need::Download(place) => {
                let parameters = Parameters::of(asked.head.uri.query());
                let from = parameters.get("from").and_then(|text| text.parse().ok());
                return files::download(&master.mirror, &asked.caller, &place, from).await;
            }
            Need::Directory(place) => {
                Given::Directory(files::list(&master.mirror, &asked.caller, &place).await)
            }
            Need::Part { file, part } => {
                Given::Part(files::read(&master.mirror, &asked.caller, &file, part).await)
            }
            Need::Outputs(queries) => {
                Given::Outputs(outputs::read(&master.mirror, &asked.caller, queries).await)
            }
            Need::Terminal(wanted) => {
                drop(turn.take());
                return terminal::open(master, &asked.caller, wanted).await;
            }
            Need::Sandboxes(sought) => {
                Given::Recalled(sandboxes::recall(&master.mirror, &asked.caller, &sought).await)
            }
            Need::Act(act) => Given::Acted(perform_detached(master, asked, act, turn.take()).await),
            Need::Cancel { id, reactivate } => {
                Given::Cancelled(operations::cancel(master, asked, &id, reactivate).await)
            }
            Need::Plan(question) => {
                drop(turn.take());
                Given::Planned(acts::plan(master, &asked.caller, question).await)
            }
            Need::Start(new) => Given::Started(acts::start(master, asked, new).await),
            Need::Calls(calls) => {
                // Release the lock on operators' changes first, so that a slow scheduler does not
                // block other changes.
                drop(turn.take());
                replies.extend(schedulers::call(&master.mirror, asked, calls).await);
                Given::Replies(replies.clone())
            }
            Need::Requests(calls) => {
                drop(turn.take());
                replies.extend(requests::send(master, asked, calls).await);
                Given::Replies(replies.clone())
            }
            Need::Room(question) => {
                drop(turn.take());
                room = Some(room::answer(master, &asked.caller, question).await);
                continue;
            }
            Need::Why(question) => {
                Given::Why(questions::why(master, &asked.caller, &question).await)
            }
            Need::Fit(shape) => Given::Fit(questions::fit(master, &shape).await),
        });
    }
    ending()
}

/// Applies a change in a spawned task, so that a client that disconnects does not leave it half
/// done.
async fn perform_detached(
    master: &MasterHttp,
    asked: &UiRequest,
    act: Act,
    turn: impl Send + 'static,
) -> Result<String, String> {
    let master = master.clone();
    let asked = asked.clone();
    let acting = tepui_spawn::spawn(async move {
        let done = acts::perform(&master, &asked, &act).await;
        drop(turn);
        done
    });
    let ended = |_| Err(String::from("This master is shutting down. Try again."));
    acting.await.unwrap_or_else(ended)
}

/// Refreshes the data that the response to `asked` needs.
async fn bring_up_to_date(master: &MasterHttp, asked: &UiRequest, is_change: bool) {
    let mirror = &master.mirror;
    if operations::is_route(asked.head.uri.path()) {
        // A client that watches expects each step that is stored. Not all of them cause a notice.
        mirror.changes().add_operations();
    }
    match is_change {
        true => mirror.catch_up().await,
        false => mirror.refresh().await,
    }
    match asked.head.uri.path().trim_end_matches('/') {
        "/ui/risks" | "/tepui/v1/risks" => risks::renew(master).await,
        path if OVERVIEWS.contains(&path) => risks::refresh(master).await,
        _ => {}
    }
}

/// Renders the response for a cluster without a leader, which shows the state of the masters.
async fn without_leader(master: &MasterHttp, asked: &UiRequest) -> Response {
    let Some(cluster) = absence::cluster(master).await else {
        return ending();
    };
    let path = asked.head.uri.path();
    if path.starts_with("/tepui/v1") && !WITHOUT_LEADER.contains(&path) {
        let masters = tepui_api::view::masters(&cluster);
        let next = match masters.are_too_few() {
            true => format!("{}.", masters.absence()),
            false => String::from("Try again."),
        };
        let error = ErrorBody::new(ErrorCode::NoLeader, "No master leads.").with_next(&next);
        return (StatusCode::SERVICE_UNAVAILABLE, axum::Json(error)).into_response();
    }
    match asked.answer(&cluster, None, None) {
        Answer::Done(response) => sent(response),
        Answer::Needs(_) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "No master leads. Try again in a moment.\n",
        )
            .into_response(),
    }
}

/// Converts a response of `tepui-api` to an axum response.
fn sent(response: tepui_api::Response) -> Response {
    let mut answer = Response::builder().status(response.status);
    for (name, value) in &response.headers {
        answer = answer.header(*name, value.as_bytes());
    }
    let body = match response.body {
        Cow::Borrowed(bytes) => Body::from(bytes),
        Cow::Owned(bytes) => Body::from(bytes),
    };
    // Building the response fails if a header contains control characters, for example in a name
    // within a redirect's location.
    let answer = answer.body(body);
    answer.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}
