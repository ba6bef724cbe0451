//! `tepui master`.

mod agreement;
mod alone;
mod disk;
mod members;
mod numbers;
pub mod owner;
mod texts;
mod tuning;

use crate::counters::Counters;
use crate::http;
use crate::http::leader::Leader;
use crate::http::operator::{Events, Requests};
use crate::http::registry_size::RegistrySize;
use crate::http::scheduler::{SchedulerHttp, Streams};
use crate::http::ui::{Mirror, Unexplained, absence};
use crate::node::{MasterPeers, MasterPorts, NewestLinks, Wakers, forward_broken};
use crate::version_1::OldCallers;
use clap::Args;
use disk::Disk;
pub use disk::records;
pub use members::{Member, member};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tepui_base::cli::exposure;
use tepui_base::cli::flags::{EndWithParent, Listen, Logging, WireVersion, domain};
use tepui_base::cli::limits::Limits;
use tepui_base::cli::process::{self, Signals, WorkDirLock};
use tepui_base::cli::{Failure, logging};
use tepui_base::disk::{Marks, ReplacedFile, SavedMasters, Wal};
use tepui_base::driver::{Clock, Ended, Handle, NodeLoop};
use tepui_base::format;
use tepui_base::http::browser::Guard;
use tepui_base::http::{Served, serve as serve_http};
use tepui_base::net::listener::{InboundNames, Incoming, accept, listen};
use tepui_base::net::masters::{ClusterIdentity, MasterLinks, Myself};
use tepui_base::net::{AGENT_QUEUE_MAX, FrameRoom, Links, SCHEDULER_QUEUE_MAX};
use tepui_base::node::fresh_rng;
use tepui_base::verbosity::Verbosity;
use tepui_core::allocator::AgentOrder;
use tepui_core::durable::WriteSequence;
use tepui_core::ids::MasterId;
use tepui_core::log::Recovered;
use tepui_core::master::{Config, MasterNode};
use tepui_core::model::{Domain, MasterInfo};
use tepui_core::rng::Rng;
use tepui_mesos::duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle as Runtime;
use tokio::sync::{Notify, mpsc};
use tuning::Tuning;

/// Flags of `tepui master`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(flatten)]
    pub(crate) listen: Listen,
    /// The port to listen on.
    #[arg(long, env = "TEPUI_PORT", default_value_t = 5050)]
    pub(crate) port: u16,
    /// This master's number in --masters. A list without numbers needs none: the master finds its
    /// own address there [default: 1].
    #[arg(long = "id", env = "TEPUI_ID", value_name = "ID")]
    given_id: Option<u32>,
    /// All masters: 1=host:port,2=host:port,3=host:port. Without the numbers, they are numbered in
    /// their order, which must be the same for all. A single master needs no list.
    #[arg(long = "masters", env = "TEPUI_MASTERS", value_name = "MASTERS")]
    #[arg(value_delimiter = ',', value_parser = numbers::listed)]
    listed: Vec<numbers::Listed>,
    /// This and `masters` are set by [`Flags::numbered`].
    #[arg(skip)]
    pub(crate) id: u32,
    #[arg(skip)]
    pub(crate) masters: Vec<Member>,
    /// How many masters are a majority. Tepui computes it from --masters, and does not start with
    /// another value.
    #[arg(long, env = "TEPUI_QUORUM")]
    pub(crate) quorum: Option<usize>,
    /// The folder for the replicated log.
    #[arg(long = "work_dir", env = "TEPUI_WORK_DIR")]
    pub(crate) work_dir: PathBuf,
    /// The folder for a few bytes that detect when --work_dir lost its newest data or was replaced
    /// by an older copy. Never restore this folder from a backup [default: /var/lib/tepui for root,
    /// else ~/.local/state/tepui].
    #[arg(long = "state_dir", env = "TEPUI_STATE_DIR")]
    pub(crate) state_dir: Option<PathBuf>,
    /// The region and zone of the masters, as Mesos' DomainInfo in JSON. Agents of other regions
    /// are offered only to frameworks with the capability REGION_AWARE.
    #[arg(long, env = "TEPUI_DOMAIN", value_parser = domain)]
    pub(crate) domain: Option<Domain>,
    /// The cluster's name, as web pages and /state show it.
    #[arg(long, env = "TEPUI_CLUSTER", default_value = "")]
    pub(crate) cluster: String,
    /// How long an agent may take to answer a ping [default: 15secs].
    #[arg(
        long = "agent_ping_timeout",
        env = "TEPUI_AGENT_PING_TIMEOUT",
        value_parser = duration::parse
    )]
    pub(crate) agent_ping_timeout: Option<Duration>,
    /// How many pings in a row an agent may miss before it is unreachable [default: 5].
    #[arg(
        long = "max_agent_ping_timeouts",
        env = "TEPUI_MAX_AGENT_PING_TIMEOUTS",
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    pub(crate) max_agent_ping_timeouts: Option<u32>,
    /// How long a new leader waits for agents to register again before it marks them unreachable
    /// [default: 10mins].
    #[arg(
        long = "agent_reregister_timeout",
        env = "TEPUI_AGENT_REREGISTER_TIMEOUT",
        value_parser = duration::parse
    )]
    pub(crate) agent_reregister_timeout: Option<Duration>,
    /// The time between two rounds of offers [default: 1secs].
    #[arg(
        long = "allocation_interval",
        env = "TEPUI_ALLOCATION_INTERVAL",
        value_parser = duration::parse
    )]
    pub(crate) allocation_interval: Option<Duration>,
    /// The order in which agents are offered: random, firstfit, bestfit, worstfit, dotprod,
    /// gpupacking, fgd, fgdx or fgdq40 [default: random].
    #[arg(long = "agent_order", env = "TEPUI_AGENT_ORDER")]
    pub(crate) agent_order: Option<AgentOrder>,
    /// How long a framework may hold an offer before the offer is rescinded [default: for ever].
    #[arg(long = "offer_timeout", env = "TEPUI_OFFER_TIMEOUT", value_parser = duration::parse)]
    pub(crate) offer_timeout: Option<Duration>,
    /// Publishes the leader in ZooKeeper for clients that look for it there:
    /// zk://host:port[,host:port..]/path. The masters' elections do not need ZooKeeper.
    #[cfg(feature = "zookeeper")]
    #[arg(long, env = "TEPUI_ZK")]
    pub(crate) zk: Option<tepui_base::zookeeper::Address>,
    /// How long ZooKeeper waits for a silent master before it removes the master's node.
    #[cfg(feature = "zookeeper")]
    #[arg(
        long = "zk_session_timeout",
        env = "TEPUI_ZK_SESSION_TIMEOUT",
        value_parser = duration::parse,
        default_value = "10secs"
    )]
    pub(crate) zk_session_timeout: Duration,
    /// The folder with the files of Mesos' own web interface.
    #[arg(long = "webui_dir", env = "TEPUI_WEBUI_DIR")]
    pub(crate) webui_dir: Option<PathBuf>,
    /// Whether there are metrics for each framework.
    #[arg(
        long = "publish_per_framework_metrics",
        env = "TEPUI_PUBLISH_PER_FRAMEWORK_METRICS",
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        default_missing_value = "true",
        default_value_t = true
    )]
    pub(crate) publish_per_framework_metrics: bool,
    #[command(flatten)]
    pub(crate) tuning: Tuning,
    #[command(flatten)]
    pub(crate) logging: Logging,
    #[command(flatten)]
    pub(crate) limits: Limits,
    #[command(flatten)]
    pub(crate) wire: WireVersion,
    #[command(flatten)]
    pub(crate) parent: EndWithParent,
}

#[cfg(feature = "zookeeper")]
impl Flags {
    /// Publishes this master in ZooKeeper while it leads. `None` without `--zk`.
    fn bridge(&self) -> Result<Option<crate::zookeeper::Bridge>, Failure> {
        let Some(address) = &self.zk else {
            return Ok(None);
        };
        let members = self.members()?;
        let me = members.iter().find(|member| member.id == self.id);
        let me = me.expect("the list was checked to have this master");
        Ok(Some(crate::zookeeper::Bridge {
            address: address.clone(),
            session_timeout: self.zk_session_timeout,
            me: MasterInfo {
                id: MasterId(me.id),
                address: me.address.clone(),
            },
            members: members
                .iter()
                .map(|member| member.address.clone())
                .collect(),
        }))
    }
}

pub use disk::JOURNAL_BYTES;

/// How many broken connections may wait until the node is informed about them.
const BROKEN_MAX: usize = 64;

/// Runs one master until a signal stops it.
///
/// # Errors
/// When a flag is wrong, or the node cannot start or go on.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    flags.wire.apply();
    let flags = &flags.numbered()?;
    let config = flags.config()?;
    logging::start(&flags.logging, &flags.name())?;
    process::block_on_apart(2, |serving| serve(flags, config, serving))
}

impl Flags {
    /// The configuration of the master's state machine, checked.
    fn config(&self) -> Result<Config, Failure> {
        let members = self.members()?.into_iter().map(|member| MasterInfo {
            id: MasterId(member.id),
            address: member.address,
        });
        let wrong = |error: tepui_core::master::ConfigError| Failure::usage(error.to_string());
        let mut config = Config::new(MasterId(self.id), members.collect()).map_err(wrong)?;
        let leading = &mut config.leading;
        let set = |place: &mut Duration, flag: Option<Duration>| *place = flag.unwrap_or(*place);
        set(&mut leading.agent_ping_timeout, self.agent_ping_timeout);
        set(&mut leading.allocation_interval, self.allocation_interval);
        set(
            &mut leading.agent_reregister_timeout,
            self.agent_reregister_timeout,
        );
        leading.max_agent_ping_timeouts = self
            .max_agent_ping_timeouts
            .unwrap_or(leading.max_agent_ping_timeouts);
        leading.agent_order = self.agent_order.unwrap_or(leading.agent_order);
        leading.offer_timeout = self.offer_timeout.or(leading.offer_timeout);
        leading.region = self.domain.as_ref().map(|domain| domain.region.clone());
        self.tuning.apply(&mut config);
        config.registry.format = format::get().clone();
        config.validate().map_err(wrong)?;
        Ok(config)
    }
}

impl Flags {
    /// The identity that this master sends to other masters when it connects to them.
    fn myself(&self) -> Result<Myself, Failure> {
        Ok(Myself {
            id: MasterId(self.id),
            address: self.address()?,
            cluster: ClusterIdentity::default(),
        })
    }

    fn old_callers(&self) -> Result<Arc<OldCallers>, Failure> {
        let members = self.members()?.into_iter();
        let masters = members.map(|member| (MasterId(member.id), member.address));
        Ok(OldCallers::new(MasterId(self.id), masters.collect()))
    }

    fn marks(&self, rng: &Rng) -> Marks {
        let state_dir = self.state_dir.clone();
        let state_dir = state_dir.unwrap_or_else(process::default_state_dir);
        // An agent may have its work directory in this folder, and its tasks must get through. If
        // the folder cannot be made, that is reported with the first mark.
        if std::fs::create_dir(&state_dir).is_ok() {
            let passable = std::os::unix::fs::PermissionsExt::from_mode(0o711);
            let _ = std::fs::set_permissions(&state_dir, passable);
        }
        Marks {
            folder: state_dir.join("marks"),
            drawn: rng.fork("journal").next_u64(),
        }
    }

    /// Opens and reads the log. If it is empty, checks that this master does not begin a new
    /// cluster by mistake: a list of the masters is also saved outside of the work directory.
    /// Returns the log and this list.
    fn open_disk(
        &self,
        rng: &Rng,
        progress: &Arc<Notify>,
    ) -> Result<(Disk, SavedMasters), Failure> {
        let marks = self.marks(rng);
        let disk = disk::open(&self.work_dir, &marks, progress)?;
        let saved_masters = SavedMasters::new(&marks.folder, &self.work_dir);
        if disk.recovered == Recovered::default() {
            self.check_alone(&saved_masters)?;
        }
        Ok((disk, saved_masters))
    }

    /// Which requests from browsers are allowed.
    fn guard(&self) -> Result<Guard, Failure> {
        let mut names = self.listen.names();
        for member in self.members()? {
            names.add_master(&member.address);
        }
        Ok(Guard::new(names, self.webui_dir.is_some()))
    }

    /// Stores what happens, also while another master leads.
    fn keep_timeline(&self, ports: &MasterPorts, serving: &Runtime) {
        let timeline = ports.mirror.timeline();
        let started = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let path = self.work_dir.join("timeline");
        if let Err(error) = timeline.open(&path, (self.id, started.as_secs())) {
            tracing::warn!(%error, "what happened is only kept in memory");
        }
        serving.spawn(timeline.clone().follow(ports.leader.clone()));
    }

    fn name(&self) -> String {
        format!("master-{}", self.id)
    }

    fn about(&self, config: &Config) -> http::master::About {
        let since = SystemTime::UNIX_EPOCH.elapsed();
        http::master::About {
            cluster: self.cluster.clone(),
            flags: texts::of(self, config),
            log_file: self.logging.log_file(&self.name()),
            webui_dir: self.webui_dir.clone(),
            per_framework_metrics: self.publish_per_framework_metrics,
            started_at: since.map_or(0.0, |since| since.as_secs_f64()),
        }
    }
}

/// Runs a master until it ends. Requests of clients are handled by the runtime `serving`. The node,
/// its disk and its connections to other masters use the runtime of this function, so that clients
/// can never delay an election.
async fn serve(flags: &Flags, config: Config, serving: Runtime) -> Result<ExitCode, Failure> {
    let clock = Clock::start();
    let mut signals = Signals::listen(&flags.parent)?;
    let _lock = WorkDirLock::take(&flags.work_dir)?;
    owner::check(&flags.work_dir, flags.id)?;
    let listener = listen_on(&serving, flags)?;
    let progress = Arc::new(Notify::new());
    let rng = fresh_rng("master").map_err(|error| Failure::run(error.to_string()))?;
    let (disk, saved) = flags.open_disk(&rng, &progress)?;
    let (node, inputs) = Handle::queue();
    let (broken, was_broken) = mpsc::channel(BROKEN_MAX);
    let wakers = Wakers::default();
    let (recovered, lanes) = (disk.recovered, (disk.journal, disk.snapshot));
    let myself = flags.myself()?;
    let cluster = myself.cluster.clone();
    let links = MasterLinks::new(myself, broken);
    let streams = Streams::new(&rng, flags.limits.backlog_bytes);
    let ports = ports(&node, lanes, links, saved, &cluster, &wakers, streams);
    let peers = MasterPeers {
        node: node.clone(),
        agents: ports.agents.clone(),
        schedulers: ports.schedulers.clone(),
        wakers,
        cluster: cluster.clone(),
        newest: NewestLinks::default(),
        own: Runtime::current(),
        old_callers: flags.old_callers()?,
    };
    let names = InboundNames::default();
    #[cfg(feature = "zookeeper")]
    if let Some(bridge) = flags.bridge()? {
        serving.spawn(bridge.run(ports.leader.clone()));
    }
    let served = served(flags, &config, (&node, &ports, clock), &names, &serving)?;
    flags.keep_timeline(&ports, &serving);
    let mut node_loop = NodeLoop::built(ports, |fx| {
        let node = MasterNode::recover(config, &rng, clock.now(), recovered, fx);
        // The cluster's id is sent to the other masters, so set it before the first connection
        // opens.
        cluster.set(node.log().membership().cluster_id());
        node
    });
    tokio::spawn(forward_broken(was_broken, node.clone()));
    let frames = flags.limits.frames();
    let accepting = serving.spawn(accept_all((listener, frames), peers, served, names));
    tracing::info!(id = flags.id, ip = %flags.listen.ip, port = flags.port, "master serves");
    let mut running = Box::pin(node_loop.run(clock, inputs, progress));
    let given = flags.members()?.iter().map(|m| MasterId(m.id)).collect();
    let ended = tokio::select! {
        ended = &mut running => ended,
        why = agreement::mismatch(node.clone(), given) => {
            let _ = tokio::join!(node.stop(), running);
            return Err(Failure::usage(why));
        }
        _ = signals.next() => {
            // Keep the node running until it receives the request to stop: its queue may be full.
            tokio::join!(node.stop(), running).1
        }
    };
    accepting.abort();
    match ended {
        Ended::Failed(message) => Err(Failure::run(message)),
        Ended::Stopped | Ended::Done => {
            tracing::info!("master stopped");
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Starts to listen. This is done on the runtime `serving`, because all accepted connections belong
/// to the runtime of their listener.
fn listen_on(serving: &Runtime, flags: &Flags) -> Result<TcpListener, Failure> {
    let _entered = serving.enter();
    exposure::warn(flags.listen.ip, exposure::FIREWALL);
    listen(flags.listen.ip, flags.port).map_err(Failure::run)
}

/// Everything that the master serves over HTTP.
fn served(
    flags: &Flags,
    config: &Config,
    (node, ports, clock): (&Handle<MasterNode>, &MasterPorts, Clock),
    names: &InboundNames,
    serving: &Runtime,
) -> Result<Served, Failure> {
    let bodies = flags.limits.bodies();
    let api = SchedulerHttp {
        node: node.clone(),
        leader: ports.leader.clone(),
        streams: ports.streams.clone(),
        names: names.clone(),
        bodies: bodies.clone(),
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
        registry_size: RegistrySize::default(),
        absence: absence::Absence::default(),
        bodies,
    };
    serving.spawn(absence::watch(pages.clone()));
    let router = http::endpoints::of_master(&pages).merge(http::scheduler::router(api));
    Ok(flags.limits.serve(router, flags.guard()?))
}

/// Accepts connections and serves them.
async fn accept_all(
    (listener, frames): (TcpListener, FrameRoom),
    peers: MasterPeers,
    served: Served,
    names: InboundNames,
) {
    accept(listener, frames, move |incoming| {
        let (peers, served, peer) = (peers.clone(), served.clone(), names.next());
        async move {
            match incoming {
                Incoming::Native(hello, stream) => peers.serve(hello, peer, stream).await,
                Incoming::Version1(kind, from) => peers.old_callers.refuse(kind, from).await,
                Incoming::Http(stream) => serve_http(stream, served).await,
            }
        }
    })
    .await;
}

/// The [`MasterPorts`] that carry out what the master's state machine requests. Nothing is
/// connected yet.
fn ports(
    node: &Handle<MasterNode>,
    (journal, snapshot): (Wal, ReplacedFile),
    masters: MasterLinks<tepui_core::log::Message>,
    saved_masters: SavedMasters,
    cluster: &ClusterIdentity,
    wakers: &Wakers,
    streams: Streams,
) -> MasterPorts {
    MasterPorts {
        node: node.clone(),
        journal,
        snapshot,
        encoded: Arc::default(),
        masters,
        wakers: Arc::clone(wakers),
        agents: Links::with_queue_max(AGENT_QUEUE_MAX),
        schedulers: Links::with_queue_max(SCHEDULER_QUEUE_MAX),
        streams,
        leader: Leader::default(),
        requests: Requests::default(),
        changes: Requests::default(),
        cluster: cluster.clone(),
        saved_masters,
        events: Events::default(),
        mirror: Mirror::default(),
        unexplained: Unexplained::default(),
        counters: Counters::default(),
        told_log: WriteSequence::default(),
        told_snapshot: WriteSequence::default(),
    }
}
