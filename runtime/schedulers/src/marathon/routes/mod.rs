//! The request handlers.
//!
//! A handler takes a snapshot inside the scheduler's loop, and formats the JSON outside it.

mod acme;
mod apps;
mod backup_place;
mod backups;
mod balancers;
mod call;
mod deployments;
mod domains;
mod groups;
mod instance;
mod intents;
mod metrics;
mod named;
mod native;
mod network;
mod operations;
mod pending;
mod pods;
mod rights;
mod setup;
mod snapshot;
mod subscriptions;
mod tasks;
mod usage;
mod volume_changes;
mod volumes;

pub use operations::agents::in_use as agents_in_use;
pub use rights::{PATHS, need};

use crate::instance::Instance;
use crate::marathon::Settings;
use crate::marathon::error::Error;
use crate::marathon::events::Events;
use crate::marathon::polls::Polls;
use crate::marathon::probes::Unchecked;
use crate::marathon::request::Route;
use crate::marathon::volumes::Monitor;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use call::{Answer, Call, json};
use std::sync::Arc;
use std::time::Instant;
use tepui_apps::{Mode, Services};
use tepui_process::access::Caller;

/// The headers that Marathon sends with every response.
const HEADERS: [(&str, &str); 5] = [
    ("cache-control", "no-cache, no-store, must-revalidate"),
    ("pragma", "no-cache"),
    ("expires", "0"),
    ("x-frame-options", "DENY"),
    ("x-xss-protection", "1; mode=block"),
];

/// The state that all request handlers of the Marathon API share.
struct Api {
    instance: Instance<Services>,
    events: Arc<Events>,
    settings: Settings,
    started: Instant,
    volumes: Monitor,
    acme: crate::acme::Handle,
    /// See [`setup::apply`].
    outside_setup: tokio::sync::Mutex<()>,
    polls: Polls,
    audited_reports: rights::AuditedReports,
    unchecked: Arc<Unchecked>,
}

pub fn router(
    instance: Instance<Services>,
    events: Arc<Events>,
    unchecked: Arc<Unchecked>,
    settings: Settings,
) -> Router {
    let api = Arc::new(Api {
        volumes: Monitor::start(&instance),
        acme: crate::acme::start(&instance),
        outside_setup: tokio::sync::Mutex::default(),
        polls: Polls::start(&instance),
        audited_reports: rights::AuditedReports::default(),
        unchecked,
        instance,
        events,
        settings,
        started: Instant::now(),
    });
    backup_place::start_due_restores(&api.instance);
    api.settings.usage.start(&api.instance, api.volumes.clone());
    let on_leader = Router::new()
        .fallback(on_leader)
        .with_state(Arc::clone(&api));
    let forwarded = api.instance.forwarding(on_leader, crate::marathon::refuse);
    forwarded.layer(from_fn_with_state(api, on_any_instance))
}

/// Handles requests about this instance locally, and forwards the rest to the leader.
async fn on_any_instance(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    let mut response = match Route::of(request.uri().path()) {
        None => Error::not_found("URI not found").into_response(),
        Some(Route::Ping) if reads => "pong".into_response(),
        Some(Route::Leader) if reads => instance::leader(&api).into_response(),
        Some(Route::Leads) if reads => instance::leads(&api).into_response(),
        Some(Route::Metrics) if reads => metrics::as_json(&api).await,
        Some(Route::Prometheus) if reads => {
            let (head, _) = request.into_parts();
            metrics::as_text(&api, Caller::in_head(&head)).await
        }
        Some(_) => next.run(request).await,
    };
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    let leader = api
        .instance
        .leader()
        .map(|leader| format!("{}://{leader}", tepui_http::secure::scheme()));
    if let Some(leader) = leader.and_then(|leader| HeaderValue::try_from(leader).ok()) {
        headers.insert("x-marathon-leader", leader);
    }
    response
}

async fn on_leader(State(api): State<Arc<Api>>, head: Parts, body: Bytes) -> Answer {
    let route = Route::of(head.uri.path()).ok_or_else(|| Error::not_found("URI not found"))?;
    let (method, route) = match head.method {
        Method::GET | Method::HEAD => (Method::GET, route),
        _ => (head.method.clone(), route.for_change()),
    };
    let call = &Call::new(api, head, body);
    match (method.as_str(), &route) {
        ("GET", Route::Native(name)) => native::answer(call, name).await,
        ("POST", Route::Native(name)) => native::order(call, name).await,
        ("GET", Route::Apps) => apps::list(call, "/", "apps").await,
        ("GET", Route::AppsBelow(id) | Route::GroupApps(id)) => apps::list(call, id, "*").await,
        ("POST", Route::Apps) => apps::create(call).await,
        ("PUT", Route::Apps) => apps::update_all(call, Mode::Put).await,
        ("PATCH", Route::Apps) => apps::update_all(call, Mode::Update).await,
        ("GET", Route::App(id)) => apps::show(call, id).await,
        ("PUT", Route::App(id)) => apps::update(call, id, Mode::Put).await,
        ("PATCH", Route::App(id)) => apps::update(call, id, Mode::Update).await,
        ("DELETE", Route::App(id)) => apps::delete(call, id).await,
        ("POST", Route::Restart(id)) => apps::restart(call, id).await,
        ("GET", Route::AppVersions(id)) => apps::versions(call, id).await,
        ("GET", Route::AppVersion(id, version)) => apps::version(call, id, version).await,
        ("GET", Route::AppTasks(id)) => tasks::of_app(call, id).await,
        ("DELETE", Route::AppTasks(id)) => tasks::kill_of_app(call, id).await,
        ("DELETE", Route::AppTask(id, task)) => tasks::kill_one(call, id, task).await,
        ("GET", Route::Tasks) => tasks::of_all(call).await,
        ("POST", Route::DeleteTasks) => tasks::kill_listed(call).await,
        ("GET", Route::Group(id)) => groups::show(call, id).await,
        ("POST", Route::Group(id)) => groups::change(call, id, Mode::Create).await,
        ("PUT", Route::Group(id)) => groups::change(call, id, Mode::Put).await,
        ("PATCH", Route::Group(id)) => groups::change(call, id, Mode::Update).await,
        ("DELETE", Route::Group(id)) => groups::delete(call, id).await,
        ("GET", Route::GroupVersions(id)) => groups::versions(call, id).await,
        ("GET", Route::GroupVersion(id, version)) => groups::version(call, id, version).await,
        ("PUT", Route::GroupVersion(id, version)) => groups::revert(call, id, version).await,
        ("GET", Route::Deployments) => deployments::list(call, None).await,
        ("GET", Route::Deployment(id)) => deployments::list(call, Some(id)).await,
        ("DELETE", Route::Deployment(id)) => deployments::cancel(call, id).await,
        ("POST", Route::Control(id, verb)) => deployments::control(call, id, verb).await,
        ("POST", Route::Moves) => tasks::start_moves(call).await,
        ("GET", Route::Volumes) => volumes::list(call).await,
        ("POST", Route::Volumes) => volumes::create(call).await,
        ("POST", Route::Attach) => volumes::attach(call).await,
        ("DELETE", Route::Volume(id)) => volumes::wipe(call, id).await,
        ("POST", Route::SetAside(id)) => volumes::set_aside(call, id).await,
        ("GET", Route::Usage(id)) => usage::show(call, id).await,
        ("GET", Route::UsageHistory) => usage::page(call),
        ("GET", Route::Backups) => backups::list(call).await,
        ("POST", Route::Backups) => backups::make(call).await,
        ("DELETE", Route::Backup(id)) => backups::wipe(call, id).await,
        ("POST", Route::VerifyBackup(id)) => backups::verify(call, id).await,
        ("GET", Route::BackupPlace) => backup_place::show(call).await,
        ("PUT", Route::BackupPlace) => backup_place::enable(call).await,
        ("DELETE", Route::BackupPlace) => backup_place::disable(call).await,
        ("POST", Route::SaveState) => backup_place::save(call).await,
        ("PUT", Route::Recovery) => backup_place::begin_recovery(call).await,
        ("POST", Route::Recovery) => backup_place::continue_recovery(call).await,
        ("GET", Route::Operations) => operations::list(call).await,
        ("POST", Route::Operations) => operations::start(call).await,
        ("GET", Route::Operation(id)) => operations::show(call, id).await,
        ("POST", Route::OperationControl(id, verb)) => operations::control(call, id, verb).await,
        ("GET", Route::Queue) => deployments::queue(call).await,
        ("DELETE", Route::Delay(id)) => deployments::reset_delay(call, id).await,
        ("GET", Route::Events) => subscriptions::stream(call),
        ("GET", Route::Subscriptions) => subscriptions::list(call).await,
        ("POST", Route::Subscriptions) => subscriptions::change(call, true).await,
        ("DELETE", Route::Subscriptions) => subscriptions::change(call, false).await,
        ("GET", Route::Balancers) => balancers::list(call).await,
        ("POST", Route::Balancers) => balancers::report(call).await,
        ("PUT", Route::BalancerHosts) => balancers::mark(call).await,
        ("DELETE", Route::BalancerHost(name)) => balancers::unmark(call, name).await,
        ("GET", Route::Network) => network::show(call).await,
        ("PUT", Route::Network) => network::enable(call).await,
        ("DELETE", Route::Network) => network::disable(call).await,
        ("DELETE", Route::NetworkHost(host)) => network::forget(call, host).await,
        ("POST", Route::NetworkPoll) => network::poll(call).await,
        ("GET", Route::Domains) => domains::list(call).await,
        ("GET", Route::Acme) => acme::show(call).await,
        ("PUT", Route::Acme) => acme::enable(call).await,
        ("DELETE", Route::Acme) => acme::disable(call).await,
        ("POST", Route::AcmeRetry) => acme::retry(call).await,
        ("GET", Route::Info) => instance::info(call).await,
        ("DELETE", Route::Leader) => {
            call.require_admin()?;
            instance::abdicate(call).await
        }
        ("GET", Route::Plugins) => Ok(json(br#"{"plugins":[]}"#.to_vec())),
        ("GET", Route::Pods) => pods::list(call, false).await,
        ("GET", Route::PodStatuses) => pods::list(call, true).await,
        ("POST", Route::Pods) => pods::put(call, None).await,
        (name, Route::Pod(id, part)) if route.allows(name) => pods::of_one(call, id, part).await,
        _ => {
            let allowed = route.methods();
            let message = format!("{method} is not allowed here. Use one of {allowed}.");
            let error = Error::new(StatusCode::METHOD_NOT_ALLOWED, message);
            Ok(([(header::ALLOW, allowed)], error).into_response())
        }
    }
}
