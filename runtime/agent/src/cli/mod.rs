//! `tepui agent`.

mod container_flags;
pub mod detect;
mod disk_flags;
pub mod doctor;
mod fetcher_flags;
mod host_services;
mod isolation_flags;
mod journal;
mod mesos_flags;
mod oversubscription_flags;
mod recovery_flags;
mod running;
mod serve;
mod texts;
mod variables;

use crate::container::disk::{Figures, quota};
use crate::container::fetcher::Fetcher;
use crate::container::isolation::Isolator;
use crate::container::libmesos::Libmesos;
use crate::container::nested::Nested;
use crate::container::run_dir::RunDir;
use crate::container::sandbox::WorkDir;
use crate::container::settings::Settings;
use crate::container::token::ExecutorKey;
use crate::container::volumes::Directories;
use crate::container::{Containers, Reaper, environment, oversubscription, watchdog};
use crate::host_services::{Assignments, Companions};
use crate::http;
use crate::http::executor::{ExecutorApi, Streams};
use crate::node::agent::{AgentPorts, Host, MasterLinks};
use crate::node::history::SharedHistory;
use clap::Args;
use container_flags::ContainerFlags;
use disk_flags::DiskFlags;
use fetcher_flags::FetcherFlags;
use isolation_flags::IsolationFlags;
use mesos_flags::MesosFlags;
use oversubscription_flags::OversubscriptionFlags;
use recovery_flags::RecoveryFlags;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tepui_core::agent::{AgentNode, Config};
use tepui_core::durable::WriteSequence;
use tepui_core::model::{AgentInfo, Domain};
use tepui_core::resources::{Attributes, Resources, Role};
use tepui_mesos::duration;
use tepui_process::access::Gate;
use tepui_process::cli::flags::{EndWithParent, Listen, Logging, WireVersion, domain};
use tepui_process::cli::limits::Limits;
use tepui_process::cli::process;
use tepui_process::cli::security::SecurityFlags;
use tepui_process::cli::{Failure, logging};
use tepui_process::disk::Wal;
use tepui_process::driver::Handle;
use tepui_process::http::browser::Guard;
use tepui_process::net::find::Masters;
use tepui_process::net::listener::InboundNames;
use tepui_process::net::{FrameRoom, Links};
use tepui_process::verbosity::Verbosity;
use variables::Variables;

/// Flags of `tepui agent`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(flatten)]
    pub(crate) listen: Listen,
    /// The port to listen on.
    #[arg(long, env = "TEPUI_PORT", default_value_t = 5051)]
    pub(crate) port: u16,
    /// How to find the leader: host:port[,host:port..] of any masters,
    /// zk://host:port[,host:port..]/path, or file:///path of a file that contains either.
    #[arg(long, env = "TEPUI_MASTER")]
    pub(crate) master: Masters,
    /// The resources to offer, for example cpus:4;mem:4096;ports:[31000-32000] (mem and disk in
    /// MiB), in Mesos' JSON format, or file:///path of a file with either. Those that are not
    /// listed are detected.
    #[arg(long, env = "TEPUI_RESOURCES", default_value = "")]
    pub(crate) resources: String,
    /// The role to reserve resources for if they specify none. * leaves them unreserved.
    #[arg(long = "default_role", env = "TEPUI_DEFAULT_ROLE", default_value = "*",
          value_parser = Role::new)]
    pub(crate) default_role: Role,
    /// Attributes by which frameworks select agents, for example rack:r1;zone:a.
    #[arg(long, env = "TEPUI_ATTRIBUTES", default_value = "")]
    pub(crate) attributes: String,
    /// The host's region and zone, as Mesos' DomainInfo in JSON.
    #[arg(long, env = "TEPUI_DOMAIN", value_parser = domain)]
    pub(crate) domain: Option<Domain>,
    /// The directory for checkpoints and the tasks' sandboxes.
    #[arg(long = "work_dir", env = "TEPUI_WORK_DIR")]
    pub(crate) work_dir: PathBuf,
    /// How long an executor may take to register after its container has started, before it is
    /// killed [default: 1mins]. The time to pull its image and fetch its files does not count.
    #[arg(
        long = "executor_registration_timeout",
        env = "TEPUI_EXECUTOR_REGISTRATION_TIMEOUT",
        value_parser = duration::parse
    )]
    pub(crate) executor_registration_timeout: Option<Duration>,
    /// How long an executor may take to register again after the agent has restarted
    /// [default: 2secs].
    #[arg(
        long = "executor_reregistration_timeout",
        env = "TEPUI_EXECUTOR_REREGISTRATION_TIMEOUT",
        value_parser = duration::parse
    )]
    pub(crate) executor_reregistration_timeout: Option<Duration>,
    /// How long a custom executor may take to shut down before it is killed, unless it sets its own
    /// period [default: 5secs]. Other tasks get their grace period.
    #[arg(
        long = "executor_shutdown_grace_period",
        env = "TEPUI_EXECUTOR_SHUTDOWN_GRACE_PERIOD",
        value_parser = duration::parse
    )]
    pub(crate) executor_shutdown_grace_period: Option<Duration>,
    /// How long an executor waits for its agent to restart before it shuts down.
    #[arg(
        long = "recovery_timeout",
        env = "TEPUI_RECOVERY_TIMEOUT",
        default_value = "15mins",
        value_parser = duration::parse
    )]
    pub(crate) recovery_timeout: Duration,
    /// The time between heartbeats to clients that are attached to a container's output.
    #[arg(
        long = "http_heartbeat_interval",
        env = "TEPUI_HTTP_HEARTBEAT_INTERVAL",
        default_value = "30secs",
        value_parser = duration::parse
    )]
    pub(crate) http_heartbeat_interval: Duration,
    /// The time between heartbeats to executors. The default matches Mesos, because some executors
    /// fail on unknown events.
    #[arg(
        long = "executor_heartbeat_interval",
        env = "TEPUI_EXECUTOR_HEARTBEAT_INTERVAL",
        default_value = "30mins",
        value_parser = duration::parse
    )]
    pub(crate) executor_heartbeat_interval: Duration,
    /// Environment variables for executors and tasks, as a JSON object of strings. Mesos' own
    /// variables and a default PATH are set too. The agent's environment is not inherited.
    #[arg(
        long = "executor_environment_variables",
        env = "TEPUI_EXECUTOR_ENVIRONMENT_VARIABLES",
        default_value = "{}",
        value_parser = Variables::parse
    )]
    pub(crate) executor_environment_variables: Variables,
    /// The libmesos.so to pass to executors and tasks in MESOS_NATIVE_JAVA_LIBRARY, or off
    /// [default: the one next to this program, or else /usr/lib/tepui/libmesos.so, if it exists].
    #[arg(long, env = "TEPUI_LIBMESOS")]
    pub(crate) libmesos: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) recovery: RecoveryFlags,
    #[command(flatten)]
    pub(crate) disk: DiskFlags,
    #[command(flatten)]
    pub(crate) oversubscription: OversubscriptionFlags,
    #[command(flatten)]
    pub(crate) fetcher: FetcherFlags,
    #[command(flatten)]
    pub(crate) isolation: IsolationFlags,
    #[command(flatten)]
    pub(crate) containers: ContainerFlags,
    #[command(flatten)]
    pub(crate) of_mesos: MesosFlags,
    /// Keep the leader's list of all masters in this file, in the format of --masters.
    #[arg(long = "masters_file", hide = true)]
    pub(crate) masters_file: Option<PathBuf>,
    /// On SIGTERM stop all containers as well, instead of leaving them to the next agent process.
    #[arg(long = "kill_on_exit", hide = true)]
    pub(crate) kill_on_exit: bool,
    #[command(flatten)]
    pub(crate) security: SecurityFlags,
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

/// The minimum heartbeat interval. Shorter values in flags are raised to this.
const HEARTBEAT_MIN: Duration = Duration::from_millis(100);

/// How many events may wait for one executor. It may have all tasks of the agent, each with a
/// launch and several acknowledgements.
const EXECUTOR_QUEUE_MAX: usize = 1 << 16;

/// Runs an agent until a signal stops it.
///
/// # Errors
/// If a flag is invalid, or the node cannot start or continue.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    flags.wire.apply();
    let info = flags.info()?;
    let warnings = flags.of_mesos.check().map_err(Failure::usage)?;
    logging::start(&flags.logging, "agent")?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    process::block_on(2, serve::serve(flags, info))
}

/// The settings that protect the agent's files and its executors' identities from tasks.
struct Privacy {
    /// The paths that are hidden from containers.
    hidden: Vec<PathBuf>,
    /// The key with which the agent signs the tokens of its executors.
    executor_key: ExecutorKey,
}

impl Flags {
    /// The `AgentInfo` that the agent registers with.
    fn info(&self) -> Result<AgentInfo, Failure> {
        let attributes = Attributes::parse(&self.attributes)
            .map_err(|error| Failure::usage(format!("--attributes: {error}")))?;
        Ok(AgentInfo {
            id: None,
            hostname: self.listen.host_name(),
            ip: self.listen.advertised_ip(),
            port: self.listen.advertise_port.unwrap_or(self.port),
            resources: self.detect_resources()?,
            attributes,
            domain: self.domain.clone(),
            host: None,
        })
    }

    fn detect_resources(&self) -> Result<Resources, Failure> {
        let gpus = self.isolation.gpus().len();
        let text = &self.resources;
        let role = &self.default_role;
        let resources = detect::resources(text, role, &self.work_dir, gpus)?;
        let offered = resources.scalar("gpus").to_f64();
        match gpus > 0 && offered > gpus as f64 {
            true => Err(Failure::usage(format!(
                "--resources: it lists {offered} GPUs, but tasks can use {gpus}: see \
                 --nvidia_gpu_devices"
            ))),
            false => Ok(resources),
        }
    }

    fn config(&self) -> Config {
        let mut config = Config {
            masters: self.master.addresses().to_vec(),
            reconfiguration_policy: self.recovery.policy(),
            ..Config::default()
        };
        let set = |place: &mut Duration, flag: Option<Duration>| *place = flag.unwrap_or(*place);
        set(
            &mut config.executor_registration_timeout,
            self.executor_registration_timeout,
        );
        set(
            &mut config.executor_reregistration_timeout,
            self.executor_reregistration_timeout,
        );
        set(
            &mut config.executor_shutdown_grace,
            self.executor_shutdown_grace_period,
        );
        config
    }

    /// The `host:port` at which others reach the agent.
    fn address(&self) -> String {
        let port = self.listen.advertise_port.unwrap_or(self.port);
        format!("{}:{port}", self.listen.advertised_host())
    }

    /// The IP address under which tasks can be reached. They share the host's network, so it is the
    /// host's.
    fn task_ip(&self) -> IpAddr {
        self.listen.advertise_ip.unwrap_or(match self.listen.ip {
            IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
            IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
            ip => ip,
        })
    }

    /// Decides which browser requests are allowed. Requests from the masters' web UI are allowed,
    /// because it also reads data from agents.
    fn guard(&self) -> Guard {
        let mut names = self.listen.names();
        for address in self.master.addresses() {
            names.add_master(address);
        }
        Guard::new(names, true)
    }

    /// The settings that are the same for all containers of the agent.
    fn settings(
        &self,
        work_dir: &WorkDir,
        run_dir: RunDir,
        reaper: Reaper,
        gate: Gate,
        ended: mpsc::Sender<PathBuf>,
        privacy: Privacy,
    ) -> Result<Settings, Failure> {
        let config = self.config();
        let flags = &self.isolation;
        let blocked = flags.blocked_addresses().map_err(Failure::usage)?;
        let isolation = flags.isolation(&self.containers, work_dir, &run_dir, privacy.hidden);
        let roots = self
            .containers
            .roots(&isolation, work_dir, &self.disk, &blocked, &self.master);
        let (roots, missing) = roots.map_err(Failure::usage)?;
        let fence = host_services::fence(&isolation, &reaper);
        let docker = match fence {
            // The fence does not cover Docker Engine's containers, so the agent runs their images.
            Some(_) => Ok(None),
            None => self.containers.docker(work_dir),
        };
        let fetcher = Fetcher::open(self.fetcher.options(work_dir), blocked.clone());
        let fetcher = fetcher.map_err(|error| {
            Failure::usage(format!("--fetcher_cache_dir cannot be used: {error}"))
        })?;
        let networks = self.containers.networks(work_dir, reaper.clone());
        let name_servers = self.containers.name_servers().map_err(Failure::usage)?;
        let companions = Companions::new(reaper, work_dir.root()).map_err(Failure::run)?;
        let cluster_network =
            host_services::cluster_network(companions, &run_dir, &networks, &name_servers, blocked);
        let history = SharedHistory::default();
        let volumes = Directories::new(work_dir.root(), Some(gate), history.clone());
        Ok(Settings {
            work_dir: work_dir.clone(),
            volumes: Arc::new(volumes),
            run_dir,
            endpoint: self.endpoint(),
            masters: self.master.clone(),
            variables: environment::of_all(&self.executor_environment_variables.0),
            libmesos: Libmesos::new(self.libmesos.as_deref()).map_err(Failure::usage)?,
            executor_key: privacy.executor_key,
            isolation: Arc::new(isolation),
            missing,
            fetcher: Arc::new(fetcher),
            roots,
            docker: docker.map_err(|error| Failure::usage(format!("--docker_config: {error}")))?,
            has_unused_engine: self.containers.has_unused_engine(),
            networks,
            cluster_network,
            fence,
            name_servers,
            host_paths: self.containers.host_path_volumes.clone(),
            sandbox_directory: self.containers.sandbox_directory.clone(),
            disk_watch_interval: self.isolation.container_disk_watch_interval,
            disk_policy: self.disk.policy(),
            output: self.disk.rotation(work_dir.root()),
            ended,
            shutdown_grace: config.executor_shutdown_grace,
            recovery_timeout: self.recovery_timeout,
            reregistration_timeout: config.executor_reregistration_timeout,
            history,
        })
    }

    /// Builds the state of the agent's HTTP API for executors.
    fn executors(&self, node: &Handle<AgentNode>, history: &SharedHistory) -> ExecutorApi {
        ExecutorApi {
            node: node.clone(),
            links: Links::with_queue_max(EXECUTOR_QUEUE_MAX),
            names: InboundNames::default(),
            history: history.clone(),
            ip: self.task_ip(),
            streams: Streams::default(),
            heartbeat: self.executor_heartbeat_interval.max(HEARTBEAT_MIN),
            bodies: self.limits.bodies(),
        }
    }

    /// The [`AgentPorts`] that carry out what the agent's state machine requests.
    fn ports(
        &self,
        journal: Wal,
        containers: &Containers,
        executors: &ExecutorApi,
        frames: &FrameRoom,
    ) -> std::io::Result<AgentPorts> {
        let node = executors.node.clone();
        Ok(AgentPorts {
            journal,
            host: Host::new(containers.clone(), executors.clone()),
            masters: MasterLinks::start(self.master.clone(), frames.clone(), node)?,
            told: WriteSequence::default(),
            assignments: Assignments::default(),
            history: executors.history.clone(),
        })
    }

    /// Builds the state that the agent's HTTP endpoints share, except for the endpoints that
    /// executors use.
    fn pages(
        &self,
        containers: &Containers,
        executors: &ExecutorApi,
        began: Instant,
        disk: Arc<Figures>,
    ) -> http::AgentHttp {
        http::AgentHttp {
            node: executors.node.clone(),
            work_dir: containers.settings().work_dir.clone(),
            history: executors.history.clone(),
            flags: Arc::new(self.as_text(containers.settings())),
            masters: self.master.clone(),
            address: self.address(),
            log_file: self.logging.log_file("agent"),
            logging: Verbosity::default(),
            executors: containers.clone(),
            nested: Nested::new(containers.clone()),
            disk,
            recovery_secs: began.elapsed().as_secs_f64(),
            heartbeat: self.http_heartbeat_interval.max(HEARTBEAT_MIN),
            bodies: executors.bodies.clone(),
            record_bytes_max: self.limits.record_bytes,
            backlog_bytes_max: self.limits.backlog_bytes,
        }
    }

    /// Starts the background tasks that monitor containers.
    fn watch(&self, containers: &Containers, node: &Handle<AgentNode>) {
        tepui_spawn::spawn(containers.clone().remove_docker_orphans());
        // Executors that lose their connection to the agent exit within this time. The watchdog
        // kills any that do not.
        let timeout = self.recovery_timeout + self.config().executor_shutdown_grace;
        tepui_spawn::spawn(watchdog::supervise(
            containers.clone(),
            timeout,
            node.clone(),
        ));
        if containers.settings().isolation.has(Isolator::Disk) {
            let interval = self.isolation.container_disk_watch_interval;
            tepui_spawn::spawn(quota::enforce(interval, containers.clone(), node.clone()));
        }
        let lent = self.oversubscription.options();
        tepui_spawn::spawn(oversubscription::run(
            lent,
            containers.clone(),
            node.clone(),
        ));
    }

    /// The `host:port` at which executors, which run on this host, reach the agent.
    fn endpoint(&self) -> String {
        let ip = match self.listen.ip {
            IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
            IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
            ip => ip,
        };
        SocketAddr::new(ip, self.port).to_string()
    }
}
