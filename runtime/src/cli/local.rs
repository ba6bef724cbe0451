//! `tepui local`: a whole cluster on this host, as separate processes of this same binary.

mod cluster;
mod directory;
mod examples;
mod exposure;
mod kept;
mod ports;

use super::supervisor::{StopSignals, Supervisor, print};
use clap::Args;
use cluster::Cluster;
use ports::Ports;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tepui_agent::cli::detect;
use tepui_agent::container::watchdog;
use tepui_core::allocator::AgentOrder;
use tepui_core::resources::written;
use tepui_isolation::cgroup::Bounds;
use tepui_process::access::owner;
use tepui_process::cli::flags::Logging;
use tepui_process::cli::process::{self, WorkDirLock};
use tepui_process::cli::security::OpenTo;
use tepui_process::cli::{Failure, logging, report};

/// The port at which commands look for a master if none is given.
const DEFAULT_PORT: u16 = 5050;

/// Flags of `tepui local`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    /// The number of masters, which must be odd. An existing cluster in --work_dir keeps its
    /// number.
    #[arg(long, env = "TEPUI_LOCAL_MASTERS", default_value_t = 3,
          value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) masters: u16,
    /// The number of agents.
    #[arg(long, env = "TEPUI_LOCAL_AGENTS", default_value_t = 2,
          value_parser = clap::value_parser!(u16).range(0..=1_000))]
    pub(crate) agents: u16,
    /// The first master's port. The other masters and the agents use the ports after it.
    #[arg(long, env = "TEPUI_PORT", default_value_t = DEFAULT_PORT)]
    pub(crate) port: u16,
    /// The port of Marathon's API, for services [default: 8080, or any port if that is taken].
    #[arg(long = "service_port", env = "TEPUI_SERVICE_PORT")]
    pub(crate) service_port: Option<u16>,
    /// The port of Chronos' API, for jobs [default: 4400, or any port if that is taken].
    #[arg(long = "cron_port", env = "TEPUI_CRON_PORT")]
    pub(crate) cron_port: Option<u16>,
    /// Start only masters and agents, without 'tepui service' and 'tepui cron'.
    #[arg(long = "no_schedulers", env = "TEPUI_NO_SCHEDULERS",
          conflicts_with_all = ["service_port", "cron_port"])]
    pub(crate) no_schedulers: bool,
    /// Start an example app and an example job. They only need a shell.
    #[arg(long, conflicts_with = "no_schedulers")]
    pub(crate) examples: bool,
    /// The address to listen on.
    #[arg(long, env = "TEPUI_IP", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    pub(crate) ip: IpAddr,
    #[command(flatten)]
    pub(crate) open_to: OpenTo,
    /// The resources of each agent, for example cpus:4;mem:4096 [default: the host's, divided by
    /// the number of agents].
    #[arg(long, env = "TEPUI_RESOURCES")]
    pub(crate) resources: Option<String>,
    /// The order in which agents are offered: random, firstfit, bestfit, worstfit, dotprod,
    /// gpupacking, fgd, fgdx or fgdq40 [default: gpupacking].
    #[arg(long = "agent_order", env = "TEPUI_AGENT_ORDER")]
    pub(crate) agent_order: Option<AgentOrder>,
    /// The directory for all files [default: a temporary directory, which is deleted on exit unless
    /// a volume contains files].
    #[arg(long = "work_dir", env = "TEPUI_WORK_DIR")]
    pub(crate) work_dir: Option<PathBuf>,
    /// The directory with the files of Mesos' own web UI.
    #[arg(long = "webui_dir", env = "TEPUI_WEBUI_DIR")]
    pub(crate) webui_dir: Option<PathBuf>,
    /// Publishes the leader in ZooKeeper: zk://host:port[,host:port..]/path.
    #[cfg(feature = "zookeeper")]
    #[arg(long, env = "TEPUI_ZK")]
    pub(crate) zk: Option<String>,
    #[cfg(not(feature = "zookeeper"))]
    #[arg(long, env = "TEPUI_ZK", hide = true, value_parser = lacks_zookeeper)]
    pub(crate) zk: Option<String>,
    #[command(flatten)]
    pub(crate) logging: Logging,
}

#[cfg(not(feature = "zookeeper"))]
fn lacks_zookeeper(_: &str) -> Result<String, &'static str> {
    Err("this build has no ZooKeeper client: run `cargo build --release`, and use its binary")
}

/// How long it may take until the cluster can launch tasks.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the cluster until a signal stops it.
///
/// # Errors
/// When a port is taken or a node exits unexpectedly.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    logging::start(&flags.logging, "local")?;
    process::block_on(1, serve(flags))
}

async fn serve(flags: &Flags) -> Result<ExitCode, Failure> {
    let signals = StopSignals::listen()?;
    owner::open_to(&flags.open_to.open_to, flags.ip, false).map_err(Failure::usage)?;
    let ports = Ports::choose(flags)?;
    // A temporary directory is deleted when `temporary` is dropped.
    let (directory, temporary) = match &flags.work_dir {
        Some(directory) => (directory.clone(), None),
        None => {
            let made = tempfile::Builder::new()
                .prefix("tepui-local-")
                .tempdir()
                .map_err(|error| Failure::run(format!("cannot create a directory: {error}")))?;
            (made.path().to_owned(), Some(made))
        }
    };
    let _lock = WorkDirLock::take(&directory)?;
    directory::prepare(&directory, flags.masters)?;
    let live =
        async |supervisor: &mut Supervisor| live(flags, &ports, &directory, supervisor).await;
    let result = Supervisor::new(&directory).run(signals, live).await;
    if let Some(temporary) = temporary {
        let mut has_data = false;
        // After a second Ctrl-C, the agents were killed before they could stop their tasks.
        for number in 1..=flags.agents {
            let work_dir = directory.join(format!("agent-{number}"));
            if let Err(error) = watchdog::kill_before_deletion(&work_dir) {
                report(format_args!(
                    "cannot kill the tasks of agent-{number}: {error}"
                ));
            }
            has_data |= kept::has_data(&work_dir);
        }
        if has_data {
            kept::announce(&temporary.keep());
        } else {
            // With thousands of sandboxes, this takes seconds.
            report(format_args!("deleting {}", directory.display()));
        }
    }
    result
}

/// Starts all nodes and watches them. Returns only if the cluster cannot continue, with the reason.
async fn live(
    flags: &Flags,
    ports: &Ports,
    directory: &Path,
    supervisor: &mut Supervisor,
) -> Failure {
    let host = flags.host();
    let mut cluster = Cluster { supervisor, host };
    if let Err(failure) = cluster.start(flags, ports, directory) {
        return failure;
    }
    match tokio::time::timeout(READY_TIMEOUT, cluster.ready(flags, ports, directory)).await {
        Ok(Ok(())) => {}
        Ok(Err(failure)) => return failure,
        Err(_) => {
            return Failure::run(format!(
                "the cluster was not ready within {} s: see {}",
                READY_TIMEOUT.as_secs(),
                directory.join("logs").display()
            ));
        }
    }
    report(format_args!(
        "logs and sandboxes are in {}",
        directory.display()
    ));
    if !nix::unistd::geteuid().is_root() {
        report("you are not root: tasks cannot use images, networks or memory limits");
    }
    let host = flags.host();
    let port = ports.masters[0];
    for api in &ports.apis {
        let command = api.kind.command;
        let port = api.port;
        let taken = match flags.service_port.or(flags.cron_port) {
            None if port != api.kind.port => format!(" (port {} is taken)", api.kind.port),
            _ => String::new(),
        };
        report(format_args!(
            "{command} answers at http://{host}:{port}{taken}"
        ));
    }
    exposure::announce(flags.ip, port);
    if flags.examples
        && let Err(failure) = examples::start(&host, &ports.apis).await
    {
        return failure;
    }
    print(format_args!("ready http://{host}:{port}"));
    if flags.examples {
        examples::print_next_steps(flags, &host, port);
    }
    cluster.watch().await
}

impl Flags {
    fn zk(&self) -> Option<String> {
        self.zk.as_ref().map(|zk| format!("--zk={zk}"))
    }

    fn host(&self) -> String {
        match self.ip {
            IpAddr::V4(ip) if ip.is_unspecified() => String::from("127.0.0.1"),
            IpAddr::V6(ip) if ip.is_unspecified() => String::from("[::1]"),
            IpAddr::V4(ip) => ip.to_string(),
            IpAddr::V6(ip) => format!("[{ip}]"),
        }
    }

    /// The resources of one agent: those of `--resources`, or its share of the host's resources.
    /// The agents share one host, so each offers other ports.
    fn resources(&self, agent: u16) -> String {
        let count = u64::from(self.agents.max(1));
        let at = |agent: u16| {
            let ports = detect::PORTS;
            ports.start() + (ports.end() - ports.start() + 1) * u64::from(agent) / count
        };
        let ports = format!("ports:[{}-{}]", at(agent), at(agent + 1) - 1);
        if let Some(resources) = &self.resources {
            // Add the port range only to a plain list without ports. Resources in a file or in JSON
            // may already include ports.
            let is_plain = !resources.contains("ports") && !resources.contains(['[', '/']);
            return match is_plain {
                true => format!("{};{ports}", written::in_mesos_form(resources)),
                false => resources.clone(),
            };
        }
        let bounds = Bounds::find();
        let share = |total: u64| (total / count).max(1);
        format!(
            "cpus:{};mem:{};disk:{};{ports}",
            share(detect::cpus(&bounds) as u64),
            share(detect::memory_offered_mb(&bounds)),
            share(detect::disk_offered_mb(Path::new("/"))),
        )
    }
}
