//! The real port. It serves the real master's scheduler API, and stands for the current leader, as
//! the address of a load balancer does.
//!
//! Everything runs on the simulator's thread, and only during [`Port::receive`].

use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::routing::get;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tepui_core::access::{Access, Mode};
use tepui_core_master::MasterNode;
use tepui_master::http::leader::{Leader, LeaderView, to_leader};
use tepui_master::http::scheduler::{SchedulerHttp, Streams, router};
use tepui_master::peers::PeerGuard;
use tepui_process::access::{
    Audit, Caller, Credential, Gate, Identifying, Identity, IdentityProvider,
};
use tepui_process::driver::{Event, Handle};
use tepui_process::http::body::Bodies;
use tepui_process::http::browser::{Guard, Names};
use tepui_process::http::connections::Connections;
use tepui_process::http::{Served, serve, version};
use tepui_process::net::FrameRoom;
use tepui_process::net::listener::{InboundNames, Incoming, accept, listen};
use tepui_process::node::fresh_rng;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};

const CONNECTIONS_MAX: usize = 256;
const HEAD_BYTES_MAX: usize = 64 << 10;
const BODY_BYTES_MAX: usize = 4 << 20;

/// The memory limit for all request bodies that are being read, and also for the unread events of
/// each stream.
const BUFFER_BYTES_MAX: usize = 64 << 20;

/// The most requests that one [`Port::receive`] returns.
const BATCH_MAX: usize = 64;

const ONLY_HTTP: &str = "this is `tepui sim serve`, which answers only the HTTP scheduler API";

/// The simulated cluster has no principals, so every caller has all permissions.
#[derive(Debug)]
struct NoPrincipals;

impl IdentityProvider for NoPrincipals {
    fn mode(&self) -> Mode {
        Mode::Open
    }

    fn identify<'a>(&'a self, _: &'a Credential, _: Option<IpAddr>) -> Identifying<'a> {
        Box::pin(async { Ok(Identity::open()) })
    }
}

#[derive(Debug)]
pub(crate) struct Port {
    pub address: SocketAddr,
    pub streams: Streams,
    leader: Leader,
    /// Whether requests reach a master. Otherwise the port returns 503.
    is_open: Arc<AtomicBool>,
    /// Each value sent on this channel closes all connections.
    breaks: watch::Sender<()>,
    requests: mpsc::Receiver<Event<MasterNode>>,
    runtime: Runtime,
}

impl Port {
    pub(crate) fn open(ip: IpAddr, port: u16) -> Result<Port, String> {
        let failed = |error| format!("cannot serve: {error}");
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(failed)?;
        let listener = runtime
            .block_on(async { listen(ip, port) })
            .map_err(|error| error.to_string())?;
        let (node, requests) = Handle::queue();
        let port = Port {
            address: listener.local_addr().map_err(failed)?,
            streams: Streams::new(&fresh_rng("serve").map_err(failed)?, BUFFER_BYTES_MAX),
            leader: Leader::default(),
            is_open: Arc::default(),
            breaks: watch::Sender::new(()),
            requests,
            runtime,
        };
        let accepting = accept_all(listener, port.served(node), port.breaks.clone());
        port.runtime.spawn(accepting);
        Ok(port)
    }

    fn served(&self, node: Handle<MasterNode>) -> Served {
        let api = router(SchedulerHttp {
            node,
            leader: self.leader.clone(),
            streams: self.streams.clone(),
            names: InboundNames::default(),
            bodies: Bodies::new(BODY_BYTES_MAX, BUFFER_BYTES_MAX),
            guard: PeerGuard {
                gate: Gate::new(Arc::new(NoPrincipals), Audit::new(None)),
                access: watch::channel(Access::default()).1,
                connections: tepui_master::peers::Connections::default(),
            },
        });
        let is_open = Arc::clone(&self.is_open);
        let admit = from_fn(move |mut request: Request, next: Next| {
            let is_open = is_open.load(Ordering::Relaxed);
            request
                .extensions_mut()
                .insert(Caller::of(Identity::open()));
            async move {
                match is_open {
                    true => next.run(request).await,
                    false => to_leader(None, ""),
                }
            }
        });
        let unknown = async || (axum::http::StatusCode::NOT_FOUND, ONLY_HTTP);
        // Serve `/version` too, because client libraries choose their capabilities by the master's
        // version.
        let (api, _) = api.into_parts();
        let router = api.layer(admit).route("/version", get(version::answer));
        Served {
            router: router.fallback(unknown),
            guard: Guard::new(Names::of_host(), false),
            connections: Connections::new(CONNECTIONS_MAX),
            head_bytes_max: HEAD_BYTES_MAX,
        }
    }

    /// Tells the handlers whether a master is available: the leader, or a previous leader that
    /// still has an open stream.
    pub(crate) fn show(&self, leader: Option<&MasterNode>, has_stream: bool) {
        // Publish this view only once. If it later showed another leader, the handlers would
        // redirect to simulated addresses.
        if let Some(leader) = leader
            && self.leader.view() != LeaderView::ThisMaster
        {
            self.leader.observe(leader);
        }
        let is_open = leader.is_some() || has_stream;
        self.is_open.store(is_open, Ordering::Relaxed);
    }

    /// Closes all connections without a last chunk or an answer, as the death of a master does.
    pub(crate) fn break_connections(&self) {
        self.breaks.send_replace(());
    }

    /// Serves the port until a handler has an event for a master, or until the deadline.
    pub(crate) fn receive(&mut self, until: Instant) -> Vec<Event<MasterNode>> {
        let mut batch = Vec::new();
        self.runtime.block_on(async {
            // Yield once, so that sockets are served even if the deadline has already passed
            // because the simulation lags.
            tokio::task::yield_now().await;
            // Skip the wait if the deadline has passed and nothing is queued. Even an expired timer
            // would sleep until its next millisecond tick.
            if until > Instant::now() || !self.requests.is_empty() {
                let receiving = self.requests.recv_many(&mut batch, BATCH_MAX);
                let _ = tokio::time::timeout_at(until.into(), receiving).await;
            }
        });
        batch
    }
}

async fn accept_all(listener: TcpListener, served: Served, breaks: watch::Sender<()>) {
    accept(listener, FrameRoom::new(HEAD_BYTES_MAX), move |incoming| {
        let served = served.clone();
        let mut breaks = breaks.subscribe();
        async move {
            match incoming {
                Incoming::Http(wire) => tokio::select! {
                    // Events that arrived before the break are written first.
                    biased;
                    () = serve(wire, served) => {}
                    _ = breaks.changed() => {}
                },
                Incoming::Native(_, reader) | Incoming::TooOld(_, reader) => {
                    reader.refuse(ONLY_HTTP).await;
                }
            }
        }
    })
    .await;
}
