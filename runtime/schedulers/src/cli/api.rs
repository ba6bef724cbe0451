//! Opens and serves a scheduler instance's REST API, including the paths that both schedulers
//! share.

use super::SERVICE;
use super::flags::{InstanceFlags, Kind};
use crate::instance::{Hosted, Instance, Refuse};
use crate::{chronos, marathon};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use rustix::process::{Resource, getrlimit, setrlimit};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::time::Duration;
use tepui_api::schedulers::protocol;
use tepui_core::invariant::{self, Cost};
use tepui_core::wire;
use tepui_http::secure::Expect;
use tepui_http::server::Routes;
use tepui_process::access::{Gate, Need};
use tepui_process::cli::{Failure, exposure};
use tepui_process::http::browser::{Guard, Names};
use tepui_process::http::connections::Connections;
use tepui_process::http::{self, Served};
use tepui_process::net::listener::{self, EXHAUSTED_PAUSE};
use tepui_process::net::socket::TcpTimeouts;

/// The maximum number of HTTP connections. Beyond it, a new connection replaces the longest idle
/// one.
const CONNECTIONS_MAX: u64 = 16_384;

/// At the connection limit, an existing connection is closed in favour of a new one only if it has
/// been idle for at least this long.
const IDLE_MIN: Duration = Duration::from_secs(5);

/// The polling interval while waiting for capacity to accept another connection.
const PLACE_PAUSE: Duration = Duration::from_millis(5);

/// Opens the API's port.
pub(super) fn listen(flags: &InstanceFlags, kind: Kind) -> Result<TcpListener, Failure> {
    flags.security.open(flags.ip())?;
    if flags.http_credentials.is_none() {
        exposure::warn(flags.ip());
    }
    if flags.listen_on_stdin {
        let socket = io::stdin().as_fd().try_clone_to_owned();
        let failed = |error| Failure::run(format!("--listen_on_stdin: {error}"));
        return socket.map(TcpListener::from).map_err(failed);
    }
    let address = SocketAddr::new(flags.ip(), flags.port(kind));
    listener::for_many_clients(address).map_err(|error| {
        Failure::run(format!(
            "cannot listen on {address}: {error}; choose another --http_port or --http_address"
        ))
    })
}

/// Wraps `api` with the shared paths, authentication, browser security rules and request limits.
pub(super) fn served<L: Hosted>(
    flags: &InstanceFlags,
    kind: Kind,
    instance: &Instance<L>,
    api: Router,
    gate: Gate,
    recorded: Option<std::path::PathBuf>,
    refuse: Refuse,
) -> Served {
    let reading = instance.clone();
    let first = flags.master.addresses()[0].clone();
    let page = get(move |headers: HeaderMap| async move {
        let master = reading.status().master.unwrap_or(first);
        to_page(&master, kind.page, &headers)
    });
    let reading = instance.clone();
    let invariants = get(move || async move {
        let check = |logic: &L, _| invariant::check(L::INVARIANTS, logic, Cost::Linear);
        match reading.read(check).await {
            Ok(violations) => http::invariants(&violations),
            Err(why) => refuse(StatusCode::SERVICE_UNAVAILABLE, &why.to_string()),
        }
    });
    let debug = Routes::new().route("/debug/invariants", invariants);
    let mut router = Routes::new()
        .route("/", page.clone())
        .route("/ui", page)
        .merge(debug.map(|debug| instance.forwarding(debug, refuse).reset_fallback()))
        .map(|router| router.fallback_service(api));
    if let Some(directory) = recorded {
        router = router.merge(tepui_recorder::http::router(directory));
    }
    if let Some(credentials) = flags.http_credentials.clone() {
        router = router.map(|router| credentials.require(router, refuse));
    }
    let name = flags.stored_name(kind);
    let gate = gate
        .of_scheduler(&name, refuse)
        .with_routes(chronos::paths());
    let router = router.map(|router| router.layer(Extension(Expect::Instance(name))));
    let router = if kind.command == SERVICE.command {
        gate.with_routes(marathon::PATHS.map(String::from))
            .guard(router, need_of_service)
    } else {
        gate.guard(router, need_of_cron)
    };
    let mut names = Names::of_host();
    names.add(&flags.host());
    names.allow(&flags.allowed_hosts);
    Served {
        // `with_state` finalizes the routes once. Without it, axum would do that for every request.
        router: router.layer(from_fn(mark_version)).with_state(()),
        guard: Guard::new(names, false),
        connections: Connections::new(connections_max()),
        head_bytes_max: tepui_http::server::HEAD_BYTES_MAX,
    }
}

/// Lets the masters tell a refusal by this scheduler from one by an earlier release, which does not
/// have the path.
async fn mark_version(request: Request, next: Next) -> Response {
    let is_of_masters = request.uri().path().starts_with(protocol::PREFIX);
    let mut response = next.run(request).await;
    if is_of_masters {
        let headers = response.headers_mut();
        headers.insert(protocol::VERSION_HEADER, wire::VERSION.into());
    }
    response
}

fn need_of_cron(head: &Parts) -> Option<Need> {
    match head.uri.path() {
        // These paths only redirect to the masters' web UI, which requires its own login.
        "/" | "/ui" => Some(Need::Anybody),
        _ => chronos::need(head),
    }
}

/// Returns the permission that a request to `tepui service` requires. Paths outside Marathon's API
/// follow the rules of `tepui cron`, because `tepui service` forwards Chronos' paths there.
fn need_of_service(head: &Parts) -> Option<Need> {
    match marathon::is_route(head.uri.path()) {
        true => marathon::need(head),
        false => need_of_cron(head),
    }
}

/// Redirects a browser to the web UI of `master`.
fn to_page(master: &str, page: &str, headers: &HeaderMap) -> Response {
    let asked = headers
        .get(header::HOST)
        .and_then(|host| host.to_str().ok())
        .and_then(|host| host.rsplit_once(':'));
    let scheme = tepui_http::secure::scheme();
    let location = match (master.parse::<SocketAddr>(), asked) {
        // A loopback address would not work in a browser on another host, so use the host name that
        // the browser requested.
        (Ok(master), Some((host, _))) if master.ip().is_loopback() => {
            format!("{scheme}://{host}:{}{page}", master.port())
        }
        _ => format!("{scheme}://{master}{page}"),
    };
    (StatusCode::FOUND, [(header::LOCATION, location)]).into_response()
}

/// Raises this process's open file limit as far as allowed, and returns the maximum number of
/// connections. That is a third of the limit: a follower needs two sockets for each request that it
/// forwards, and the last third is left for connections to masters and for health checks.
fn connections_max() -> usize {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    // Ignore a failure to raise the limit on open files: the previous limit then still applies, and
    // is read below.
    let _ = setrlimit(Resource::Nofile, files);
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    (files / 3).min(CONNECTIONS_MAX) as usize
}

/// Serves connections forever.
pub(super) async fn accept(listener: tokio::net::TcpListener, served: Served) {
    loop {
        // Leave further clients in the kernel's queue, so that a burst is slow but loses no
        // request.
        while !served.connections.has_capacity(IDLE_MIN) {
            tokio::time::sleep(PLACE_PAUSE).await;
        }
        match listener.accept().await {
            Ok((stream, _)) => {
                // An error means that the connection has ended already.
                if stream.set_nodelay(true).is_ok() && TcpTimeouts::HTTP.apply(&stream).is_ok() {
                    tepui_spawn::spawn(http::serve(stream, served.clone()));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; trying again");
                tokio::time::sleep(EXHAUSTED_PAUSE).await;
            }
        }
    }
}
