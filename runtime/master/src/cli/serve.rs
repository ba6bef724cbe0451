//! Starts the components of a master in the required order.

use super::mesos_access::store;
use super::{Flags, agreement, owner};
use crate::counters::Counters;
use crate::host_services::AssignmentReader;
use crate::http;
use crate::http::api::next_change::RegistryVersion;
use crate::http::api::{Mirror, Unexplained, absence};
use crate::http::leader::Leader;
use crate::http::operator::{Events, Requests};
use crate::http::registry_size::RegistrySize;
use crate::http::scheduler::libprocess::Translator;
use crate::http::scheduler::{SchedulerHttp, Streams};
use crate::node::{MasterPeers, MasterPorts, NewestLinks, Wakers, forward_broken};
use crate::occupants::Occupants;
use crate::peers::{Connections, PeerGuard};
use crate::security::{AccessManager, Replica, perform_duties};
use std::process::ExitCode;
use std::sync::Arc;
use tepui_core::durable::WriteSequence;
use tepui_core::ids::MasterId;
use tepui_core_master::log;
use tepui_core_master::{Config, Input, MasterNode};
use tepui_process::cli::mesos_files::MesosFiles;
use tepui_process::cli::process::{Signals, WorkDirLock};
use tepui_process::cli::{Failure, exposure};
use tepui_process::disk::{ReplacedFile, SavedMasters, Wal};
use tepui_process::driver::node_loop::INPUTS_MAX;
use tepui_process::driver::{Clock, Ended, Handle, NodeLoop};
use tepui_process::http::Served;
use tepui_process::net::listener::{InboundNames, Incoming, accept, listen};
use tepui_process::net::masters::{ClusterIdentity, MasterLinks};
use tepui_process::net::{AGENT_QUEUE_MAX, FrameRoom, Links, SCHEDULER_QUEUE_MAX};
use tepui_process::node::fresh_rng;
use tepui_process::verbosity::Verbosity;
use tepui_recorder::Tapped;
use tokio::net::TcpListener;
use tokio::runtime::Handle as Runtime;
use tokio::sync::{Notify, mpsc};

/// The capacity of the queue that reports broken connections to the node.
const BROKEN_MAX: usize = 64;

/// Finds the other masters if they are not listed, and then runs this one.
pub(super) async fn start(flags: &Flags, serving: Runtime) -> Result<ExitCode, Failure> {
    let mut signals = Signals::listen(&flags.parent)?;
    let _lock = WorkDirLock::take(&flags.work_dir)?;
    #[cfg(feature = "zookeeper")]
    if flags.has_only_zk() {
        let flags = tokio::select! {
            flags = flags.with_roster() => flags?,
            _ = signals.next() => return Ok(ExitCode::SUCCESS),
        };
        return serve(&flags, &mut signals, serving).await;
    }
    serve(flags, &mut signals, serving).await
}

/// Runs a master until it stops. Client requests are handled on the runtime `serving`. The node,
/// its disk and its native connections to masters and schedulers use the runtime that this function
/// runs on, so that a flood of requests cannot delay an election.
async fn serve(
    flags: &Flags,
    signals: &mut Signals,
    serving: Runtime,
) -> Result<ExitCode, Failure> {
    let clock = Clock::start();
    let config = flags.config()?;
    owner::check(&flags.work_dir, flags.id)?;
    let security = flags.start_security()?;
    let files = flags.mesos_access.read()?.map(Arc::new);
    let listener = listen_on(&serving, flags)?;
    let progress = Arc::new(Notify::new());
    let rng = fresh_rng("master").map_err(|error| Failure::run(error.to_string()))?;
    let (disk, saved) = flags.open_disk(&rng, &progress)?;
    let (node, inputs) = Handle::queue();
    let (from_masters, replicas) = mpsc::channel(INPUTS_MAX);
    super::whitelist::watch(flags.whitelist.as_deref(), &node).await?;
    let (broken, was_broken) = mpsc::channel(BROKEN_MAX);
    let wakers = Wakers::default();
    let names = InboundNames::default();
    let recovered = disk.recovered;
    let files_on_disk = DiskPorts {
        journal: disk.journal,
        snapshot: disk.snapshot,
        saved_masters: saved,
    };
    let local_master = flags.local_master()?;
    let cluster = local_master.cluster.clone();
    let links = MasterLinks::new(local_master, broken).batching(is_learned);
    let streams = Streams::new(&rng, flags.limits.backlog_bytes);
    let ports = ports(&node, files_on_disk, links, &cluster, &wakers, streams);
    let manager = flags.manager(&security, &ports)?;
    serving.spawn(perform_duties(manager.clone()));
    serving.spawn(store(files.clone(), manager.clone(), ports.leader.clone()));
    let peers = peers(&ports, &manager, from_masters.clone());
    serving.spawn(peers.guard.clone().run());
    #[cfg(feature = "zookeeper")]
    if let Some(bridge) = flags.bridge()? {
        serving.spawn(bridge.run(ports.leader.clone()));
    }
    let parts = HttpParts {
        ports: &ports,
        manager: &manager,
        clock,
        names: &names,
        files,
    };
    let (served, translator) = served(flags, &config, parts, &serving)?;
    flags.keep_timeline(&ports, &serving);
    let recording = (flags.recording).of("master", format!("master-{}", flags.id), &flags.work_dir);
    let mut node_loop = NodeLoop::built(Tapped::new(ports, recording), |fx| {
        let mut node = MasterNode::recover(config, &rng, clock.now(), recovered, fx);
        tepui_master_recorder::read_through_tape(&mut node);
        // The cluster's id is sent to the other masters, so set it before the first connection
        // opens.
        cluster.set(node.log().membership().cluster_id());
        node
    });
    tepui_spawn::spawn(forward_broken(was_broken, from_masters));
    let frames = flags.limits.frames();
    let accepting = serving.spawn(accept_all(
        listener, frames, peers, served, translator, names,
    ));
    let id = flags.id;
    let version = env!("CARGO_PKG_VERSION");
    tracing::info!(id, ip = %flags.listen.ip, port = flags.port, version, "master serves");
    tepui_process::cli::notify::ready();
    let mut running = Box::pin(node_loop.run_replica(clock, inputs, replicas, progress));
    let given = flags.members()?.iter().map(|m| MasterId(m.id)).collect();
    let ended = tokio::select! {
        ended = &mut running => ended,
        failure = wrong_cluster(flags, &node, given, &serving) => {
            let _ = tokio::join!(node.stop(), running);
            return Err(failure);
        }
        _ = signals.next() => {
            // Keep running the node while the stop request is sent: the node's queue may be full,
            // and the request could not be queued otherwise.
            tokio::join!(node.stop(), running).1
        }
    };
    accepting.abort();
    exit_code(flags, ended)
}

/// No write waits for this message, and in a series of writes the next `Accept` follows at once.
fn is_learned(message: &log::Message) -> bool {
    matches!(message, log::Message::Learned { .. })
}

fn exit_code(flags: &Flags, ended: Ended) -> Result<ExitCode, Failure> {
    match ended {
        Ended::Failed(message) => Err(Failure::run(message)),
        Ended::Done if flags.fail_if_removed => Err(Failure::usage(
            "this master was removed from the cluster: delete [master] from node.toml, or disable \
             the unit mesos-master. To be a master again, the host must join with an empty work \
             directory",
        )),
        Ended::Stopped | Ended::Done => {
            tracing::info!("master stopped");
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Watches for signs that this master has joined the wrong cluster, and returns the failure if it
/// finds one: the cluster never had the masters `given`, or another cluster owns the path of
/// `--zk`. Otherwise it never returns.
#[cfg_attr(not(feature = "zookeeper"), allow(unused_variables))]
async fn wrong_cluster(
    flags: &Flags,
    node: &Handle<MasterNode>,
    given: Vec<MasterId>,
    serving: &Runtime,
) -> Failure {
    let mismatch = agreement::mismatch(node.clone(), given);
    #[cfg(feature = "zookeeper")]
    if flags.has_only_zk() {
        return tokio::select! {
            why = mismatch => Failure::usage(why),
            Ok(Err(failure)) = serving.spawn(flags.clone().keep_roster(node.clone())) => failure,
        };
    }
    Failure::usage(mismatch.await)
}

/// Builds the handler for connections that use Tepui's native protocol instead of HTTP. They come
/// from agents, schedulers and other masters.
fn peers(
    ports: &MasterPorts,
    manager: &AccessManager,
    from_masters: mpsc::Sender<Input>,
) -> MasterPeers {
    MasterPeers {
        node: ports.node.clone(),
        from_masters,
        agents: ports.agents.clone(),
        schedulers: ports.schedulers.clone(),
        wakers: Arc::clone(&ports.wakers),
        occupants: ports.occupants.clone(),
        cluster: ports.cluster.clone(),
        newest: NewestLinks::default(),
        own: Runtime::current(),
        old_nodes: Arc::default(),
        guard: peer_guard(ports, manager),
    }
}

fn peer_guard(ports: &MasterPorts, manager: &AccessManager) -> PeerGuard {
    PeerGuard {
        gate: manager.gate(),
        access: manager.subscribe(),
        connections: ports.connections.clone(),
    }
}

/// Starts to listen. This is done on the runtime `serving`, because all accepted connections belong
/// to the runtime of their listener.
fn listen_on(serving: &Runtime, flags: &Flags) -> Result<TcpListener, Failure> {
    let _entered = serving.enter();
    flags.security.open(flags.listen.ip)?;
    exposure::warn(flags.listen.ip);
    listen(flags.listen.ip, flags.port).map_err(Failure::run)
}

/// The parts of a master that its HTTP handlers use.
struct HttpParts<'a> {
    ports: &'a MasterPorts,
    manager: &'a AccessManager,
    clock: Clock,
    names: &'a InboundNames,
    files: Option<Arc<MesosFiles>>,
}

/// Builds all the HTTP endpoints that the master serves.
fn served(
    flags: &Flags,
    config: &Config,
    parts: HttpParts<'_>,
    serving: &Runtime,
) -> Result<(Served, Arc<Translator>), Failure> {
    let HttpParts {
        ports,
        manager,
        clock,
        names,
        files,
    } = parts;
    let node = &ports.node;
    let bodies = flags.limits.bodies();
    let api = SchedulerHttp {
        node: node.clone(),
        leader: ports.leader.clone(),
        streams: ports.streams.clone(),
        names: names.clone(),
        bodies: bodies.clone(),
        guard: peer_guard(ports, manager),
    };
    let pages = http::master::MasterHttp {
        node: node.clone(),
        leader: ports.leader.clone(),
        about: Arc::new(flags.about(config)),
        counters: ports.counters.clone(),
        requests: ports.requests.clone(),
        changes: ports.changes.clone(),
        events: ports.events.clone(),
        mirror: ports.mirror.clone(),
        clock,
        logging: Verbosity::default(),
        registry_version: ports.registry_version.clone(),
        registry_size: RegistrySize::default(),
        absence: absence::Absence::default(),
        security: manager.clone(),
        connections: ports.connections.clone(),
        bodies,
    };
    serving.spawn(absence::watch(pages.clone()));
    serving.spawn(crate::notify::run(pages.clone()));
    let drivers = flags.drivers.clone();
    let listen = flags.listen.clone();
    let translator = Translator::new(drivers, listen, api.clone(), &pages, files);
    let router = http::endpoints::of_master(&pages).merge(http::scheduler::router(api));
    let router = router.merge(tepui_recorder::http::router(
        flags.recording.directory(&flags.work_dir),
    ));
    let gate = pages.security.gate().with_login(tepui_ui::login::LOGIN);
    let router = gate
        .with_routes(http::needs::pages())
        .guard(router, http::needs::need)
        .layer(axum::middleware::from_fn(http::api::errors::as_json))
        .layer(axum::middleware::from_fn(http::api::oci::with_format));
    Ok((flags.limits.serve(router, flags.guard()?), translator))
}

/// Accepts connections and serves them.
async fn accept_all(
    listener: TcpListener,
    frames: FrameRoom,
    peers: MasterPeers,
    served: Served,
    translator: Arc<Translator>,
    names: InboundNames,
) {
    accept(listener, frames, move |incoming| {
        let peers = peers.clone();
        let served = served.clone();
        let peer = names.next();
        let translator = Arc::clone(&translator);
        async move {
            match incoming {
                Incoming::Native(hello, stream) => peers.serve(hello, peer, stream).await,
                Incoming::TooOld(kind, stream) => peers.old_nodes.refuse(kind, stream).await,
                Incoming::Http(stream) => translator.serve(stream, served).await,
            }
        }
    })
    .await;
}

/// The files that a master writes.
struct DiskPorts {
    journal: Wal,
    snapshot: ReplacedFile,
    saved_masters: SavedMasters,
}

/// The [`MasterPorts`] that carry out what the master's state machine requests. Nothing is
/// connected yet.
fn ports(
    node: &Handle<MasterNode>,
    disk: DiskPorts,
    masters: MasterLinks<log::Message>,
    cluster: &ClusterIdentity,
    wakers: &Wakers,
    streams: Streams,
) -> MasterPorts {
    let DiskPorts {
        journal,
        snapshot,
        saved_masters,
    } = disk;
    MasterPorts {
        node: node.clone(),
        journal,
        snapshot,
        encoded: Arc::default(),
        masters,
        wakers: Arc::clone(wakers),
        occupants: Occupants::default(),
        agents: Links::with_queue_max(AGENT_QUEUE_MAX),
        schedulers: Links::with_queue_max(SCHEDULER_QUEUE_MAX),
        streams,
        leader: Leader::default(),
        access: Replica::default(),
        assignment: AssignmentReader::default(),
        registry_version: RegistryVersion::default(),
        connections: Connections::default(),
        requests: Requests::default(),
        changes: Requests::default(),
        cluster: cluster.clone(),
        saved_masters,
        events: Events::default(),
        mirror: Mirror::default(),
        unexplained: Unexplained::default(),
        counters: Counters::default(),
        reported_log: WriteSequence::default(),
        reported_snapshot: WriteSequence::default(),
    }
}
