//! The command `tepui master`, which parses its flags and runs a master.

mod agreement;
mod alone;
mod disk;
mod members;
mod mesos_access;
mod numbers;
pub mod owner;
#[cfg(feature = "zookeeper")]
mod roster;
pub mod saved;
mod secure;
mod serve;
mod texts;
mod tuning;
pub mod version_1;
mod waits;
mod whitelist;

use crate::http;
use crate::node::MasterPorts;
use clap::Args;
use disk::Disk;
pub use disk::records;
pub use members::{InvalidMember, Member, member};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tepui_core::allocator::AgentOrder;
use tepui_core::ids::MasterId;
use tepui_core::model::{Domain, HOLD_FOR_MAX, MasterInfo};
use tepui_core::rng::Rng;
use tepui_core_master::Config;
use tepui_core_master::log::Recovered;
use tepui_mesos::duration;
use tepui_process::cli::flags::{EndWithParent, Listen, Logging, WireVersion, domain};
use tepui_process::cli::limits::Limits;
use tepui_process::cli::process;
use tepui_process::cli::security::SecurityFlags;
use tepui_process::cli::{Failure, logging};
use tepui_process::disk::{Marks, SavedMasters};
use tepui_process::format;
use tepui_process::http::browser::Guard;
use tepui_process::net::masters::{ClusterIdentity, LocalMaster};
use tokio::runtime::Handle as Runtime;
use tokio::sync::Notify;
use tuning::Tuning;
use waits::Timeout;

/// Flags of `tepui master`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(flatten)]
    pub(crate) listen: Listen,
    /// The port to listen on.
    #[arg(long, env = "TEPUI_PORT", default_value_t = 5050)]
    pub(crate) port: u16,
    /// This master's number in --masters. Not needed if the list has no numbers: the master then
    /// looks for its own address in the list [default: 1].
    #[arg(long = "id", env = "TEPUI_ID", value_name = "ID")]
    given_id: Option<u32>,
    /// All masters: 1=host:port,2=host:port,3=host:port. If the numbers are omitted, the masters
    /// are numbered in the order of the list, which must then be the same on all masters. A single
    /// master needs no list.
    #[arg(long = "masters", env = "TEPUI_MASTERS", value_name = "MASTERS")]
    #[arg(value_delimiter = ',', value_parser = numbers::listed)]
    listed: Vec<numbers::Listed>,
    /// This master's number. [`Flags::numbered`] sets this field and `masters`.
    #[arg(skip)]
    pub(crate) id: u32,
    #[arg(skip)]
    pub(crate) masters: Vec<Member>,
    /// The number of masters that form a majority. Tepui computes it from --masters, and refuses to
    /// start with another value. With --zk and without --masters, 2 * QUORUM - 1 new masters find
    /// each other in ZooKeeper.
    #[arg(long, env = "TEPUI_QUORUM")]
    pub(crate) quorum: Option<usize>,
    /// The directory for the replicated log.
    #[arg(long = "work_dir", env = "TEPUI_WORK_DIR")]
    pub(crate) work_dir: PathBuf,
    /// The directory for small marker files, which let the master detect that --work_dir has lost
    /// its newest data or was replaced by an older copy. Never restore this directory from a backup
    /// [default: /var/lib/tepui for root, else ~/.local/state/tepui].
    #[arg(long = "state_dir", env = "TEPUI_STATE_DIR")]
    pub(crate) state_dir: Option<PathBuf>,
    /// The region and zone of the masters, as Mesos' DomainInfo in JSON. Agents of other regions
    /// are offered only to frameworks with the capability REGION_AWARE.
    #[arg(long, env = "TEPUI_DOMAIN", value_parser = domain)]
    pub(crate) domain: Option<Domain>,
    /// The cluster's name, as shown in the web UI and in /state.
    #[arg(long, env = "TEPUI_CLUSTER", default_value = "")]
    pub(crate) cluster: String,
    /// How long an agent may take to answer a ping [default: 3secs].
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
    #[command(flatten)]
    waits: waits::Waits,
    /// The time between two rounds of offers [default: 1secs].
    #[arg(
        long = "allocation_interval",
        env = "TEPUI_ALLOCATION_INTERVAL",
        value_parser = duration::parse
    )]
    pub(crate) allocation_interval: Option<Duration>,
    /// The order in which agents are offered: random, firstfit, bestfit, worstfit, dotprod,
    /// gpupacking, fgd, fgdx or fgdq40 [default: gpupacking].
    #[arg(long = "agent_order", env = "TEPUI_AGENT_ORDER")]
    pub(crate) agent_order: Option<AgentOrder>,
    /// A file with one host name per line, reloaded every second. Agents on other hosts keep their
    /// tasks, but their resources are not offered. Give all masters the same list [default: *, all
    /// hosts].
    // Not a `PathBuf`, which would reject an empty variable.
    #[arg(long, env = "TEPUI_WHITELIST", value_name = "FILE")]
    pub(crate) whitelist: Option<std::ffi::OsString>,
    /// Exit with code 2 instead of 0 after being removed from the cluster, so that the systemd unit
    /// stops.
    #[arg(long = "fail_if_removed", hide = true)]
    fail_if_removed: bool,
    /// The settings that new hosts copy from this host when they join. The master does not use
    /// them, but only publishes them in /flags.
    #[arg(long = "cluster_settings", hide = true)]
    cluster_settings: Option<String>,
    /// How long a framework may hold an offer before the offer is rescinded, or none [default:
    /// 30secs].
    #[arg(long = "offer_timeout", env = "TEPUI_OFFER_TIMEOUT", value_parser = Timeout::parse)]
    offer_timeout: Option<Timeout>,
    /// How long capacity that becomes free is held for work that fits nowhere, if no task can be
    /// preempted for it, or none [default: 5mins].
    #[arg(long = "hold_timeout", env = "TEPUI_HOLD_TIMEOUT", value_parser = hold_timeout)]
    hold_timeout: Option<Timeout>,
    /// Publishes the leader in ZooKeeper for clients that look for it there:
    /// zk://host:port[,host:port..]/path. The masters' elections do not need ZooKeeper.
    #[cfg(feature = "zookeeper")]
    #[arg(long, env = "TEPUI_ZK")]
    pub(crate) zk: Option<tepui_process::zookeeper::Address>,
    /// How long ZooKeeper waits for an unresponsive master before it removes the master's node.
    #[cfg(feature = "zookeeper")]
    #[arg(
        long = "zk_session_timeout",
        env = "TEPUI_ZK_SESSION_TIMEOUT",
        value_parser = duration::parse,
        default_value = "10secs"
    )]
    pub(crate) zk_session_timeout: Duration,
    /// The directory with the files of Mesos' own web UI.
    #[arg(long = "webui_dir", env = "TEPUI_WEBUI_DIR")]
    pub(crate) webui_dir: Option<PathBuf>,
    /// Whether to publish separate metrics for each framework.
    #[arg(
        long = "publish_per_framework_metrics",
        env = "TEPUI_PUBLISH_PER_FRAMEWORK_METRICS",
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        default_missing_value = "true",
        default_value_t = true
    )]
    pub(crate) publish_per_framework_metrics: bool,
    /// How long the certificates of a secure cluster are valid. Hosts renew them after half of that
    /// time. Use the same value on all masters.
    #[arg(
        long = "certificate_lifetime",
        env = "TEPUI_CERTIFICATE_LIFETIME",
        value_parser = secure::lifetime,
        default_value = "30days"
    )]
    pub(crate) certificate_lifetime: Duration,
    /// How many previous values of each secret are kept, so that an app can roll back to the value
    /// that worked. Use the same value on all masters.
    #[arg(long = "secret_history", env = "TEPUI_SECRET_HISTORY", default_value_t = 5,
          value_parser = crate::secrets::history_length)]
    pub(crate) secret_history: u8,
    #[command(flatten)]
    pub(crate) security: SecurityFlags,
    #[command(flatten)]
    mesos_access: mesos_access::MesosAccess,
    #[command(flatten)]
    drivers: http::scheduler::libprocess::LibprocessFlags,
    #[command(flatten)]
    pub(crate) tuning: Tuning,
    #[command(flatten)]
    pub(crate) logging: Logging,
    #[command(flatten)]
    pub(crate) limits: Limits,
    #[command(flatten)]
    recording: tepui_recorder::RecordingFlags,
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
        let me = members
            .iter()
            .find(|member| member.id == self.id)
            .expect("the list was checked to have this master");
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

#[cfg(not(feature = "zookeeper"))]
impl Flags {
    fn has_roster(&self) -> bool {
        false
    }
}

pub use disk::JOURNAL_BYTES;

/// Runs one master until a signal stops it.
///
/// # Errors
/// If a flag is invalid, or the node cannot start or continue.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    flags.wire.apply();
    let flags = &flags.numbered()?;
    // Report invalid flags at once, even if the other masters have yet to be discovered.
    let quorum = if flags.has_roster() {
        None
    } else {
        flags.quorum
    };
    Flags {
        quorum,
        ..flags.clone()
    }
    .config()?;
    logging::start(&flags.logging, &flags.name())?;
    process::block_on_apart(2, |serving| serve::start(flags, serving))
}

impl Flags {
    /// Builds and validates the configuration of the master's state machine.
    fn config(&self) -> Result<Config, Failure> {
        let members = self.members()?.into_iter().map(|member| MasterInfo {
            id: MasterId(member.id),
            address: member.address,
        });
        let wrong = |error: tepui_core_master::ConfigError| Failure::usage(error.to_string());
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
        self.waits
            .apply(leading, self.agent_reregister_timeout.is_some());
        leading.agent_order = self.agent_order.unwrap_or(leading.agent_order);
        Timeout::apply(self.offer_timeout, &mut leading.offer_timeout);
        Timeout::apply(self.hold_timeout, &mut leading.hold_timeout);
        leading.region = self.domain.as_ref().map(|domain| domain.region.clone());
        self.tuning.apply(&mut config);
        config.registry.format = format::get().clone();
        config.validate().map_err(wrong)?;
        Ok(config)
    }
}

fn hold_timeout(text: &str) -> Result<Timeout, String> {
    let given = Timeout::parse(text)?;
    if let Timeout(Some(timeout)) = given
        && (timeout < Duration::from_secs(1) || timeout > HOLD_FOR_MAX)
    {
        let most = duration::format(HOLD_FOR_MAX);
        return Err(format!("use a time from 1secs to {most}, or none"));
    }
    Ok(given)
}

impl Flags {
    /// The identity that this master sends to other masters when it connects to them.
    fn local_master(&self) -> Result<LocalMaster, Failure> {
        Ok(LocalMaster {
            id: MasterId(self.id),
            address: self.address()?,
            cluster: ClusterIdentity::default(),
        })
    }

    fn marks(&self, rng: &Rng) -> Marks {
        let state_dir = self
            .state_dir
            .clone()
            .unwrap_or_else(process::default_state_dir);
        // An agent's work directory may be below the state directory, so the agent's tasks must be
        // able to traverse the state directory. A failure to create it is reported later, when the
        // journal's first marker file is written there.
        if std::fs::create_dir(&state_dir).is_ok() {
            let passable = std::os::unix::fs::PermissionsExt::from_mode(0o711);
            let _ = std::fs::set_permissions(&state_dir, passable);
        }
        Marks {
            directory: state_dir.join("marks"),
            drawn: rng.fork("journal").next_u64(),
        }
    }

    /// Opens and reads the log. If it is empty, checks the list of masters that is saved outside of
    /// the work directory, so that this master does not create a new cluster by mistake. Returns
    /// the log and that list.
    fn open_disk(
        &self,
        rng: &Rng,
        progress: &Arc<Notify>,
    ) -> Result<(Disk, SavedMasters), Failure> {
        let marks = self.marks(rng);
        let disk = disk::open(&self.work_dir, &marks, progress)?;
        let saved_masters = SavedMasters::new(&marks.directory, &self.work_dir);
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

    /// Opens the file in which the timeline of events is stored, and starts a tokio task that keeps
    /// the timeline up to date even while another master leads.
    fn keep_timeline(&self, ports: &MasterPorts, serving: &Runtime) {
        let timeline = ports.mirror.timeline();
        let started = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let path = self.work_dir.join("timeline");
        if let Err(error) = timeline.open(&path, self.id, started.as_secs()) {
            tracing::warn!(%error, "the timeline is only kept in memory");
        }
        serving.spawn(timeline.clone().follow(ports.leader.clone()));
    }

    fn name(&self) -> String {
        match self.has_roster() {
            // The master's number comes from ZooKeeper, and is not known yet when the log file is
            // opened.
            true => String::from("master"),
            false => format!("master-{}", self.id),
        }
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
