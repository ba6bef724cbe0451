//! `tepui haproxy`: writes HAProxy's configuration from a template, and updates HAProxy as tasks
//! come and go.

mod account;
mod balancer;
mod certificates;
mod drain;
mod file;
mod meter;
mod model;
mod pace;
mod process;
mod secrets;
mod servers;
mod sessions;
mod sockets;
mod template;
mod version;
mod waiting;
mod warnings;

use crate::catalog::Snapshot;
use crate::source::{self, Confirmation, Source};
use account::{Account, Relay};
use balancer::{Balancer, Reload};
use certificates::Certificates;
use ipnet::IpNet;
use meter::Meter;
use model::{Model, Settings};
use pace::Pace;
use process::Process;
use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use template::Template;
use tepui_apps::PortList;
use tokio::time::{sleep, timeout};
use version::Features;
use waiting::WaitingRooms;
use warnings::Warnings;

/// How long `--once` waits for data from the discovery source.
const ONCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum time between two reloads. Each reload leaves a process behind until its connections
/// close.
const RELOAD_GAP: Duration = Duration::from_millis(100);
/// How often HAProxy is checked to be running, and to have no requests for lost hosts.
const WATCH_INTERVAL: Duration = Duration::from_millis(400);
/// The default ports of Chronos' API, masters, agents and Marathon's API.
const TEPUI_PORTS: [u16; 4] = [4400, 5050, 5051, 8080];
/// HAProxy accepts only 64 words on a line.
const TRUSTED_PROXIES_MAX: usize = 32;
/// How many trailing bytes of `--output` go into the load balancer's name, which is limited to 300
/// bytes.
const NAME_PATH_BYTES_MAX: usize = 180;

/// Flags of `tepui haproxy`.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "balancer")]
#[command(rename_all = "snake_case")]
pub struct Flags {
    #[command(flatten)]
    source: source::Flags,
    /// The configuration file to write. HAProxy is started with it, unless there is a
    /// --reload_command.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["once", "print_template"])]
    output: Option<PathBuf>,
    /// A shell command to run after each change, such as 'systemctl reload haproxy'.
    #[arg(long, value_name = "COMMAND", requires = "output")]
    reload_command: Option<String>,
    /// Write the configuration once and exit. Without --output, print it.
    #[arg(long)]
    once: bool,
    /// A Jinja template to use instead of the default one.
    #[arg(long, value_name = "FILE")]
    template: Option<PathBuf>,
    /// Print the default template and exit.
    #[arg(long, group = "source")]
    print_template: bool,
    /// Serve only apps whose label HAPROXY_GROUP has this value. Required. With '*', every TCP
    /// port of every app is exposed.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The address on which HAProxy listens. 0.0.0.0 means all IPv4 addresses, and :: all IPv4 and
    /// IPv6 addresses.
    #[arg(long, default_value = "0.0.0.0")]
    ip: IpAddr,
    /// The port for domains and paths (publish, HAPROXY_0_VHOST, HAPROXY_0_PATH).
    #[arg(long, value_name = "PORT", default_value_t = 80)]
    http_port: u16,
    /// The port for domains with a certificate. It is opened only if there are any.
    #[arg(long, value_name = "PORT", default_value_t = 443)]
    https_port: u16,
    /// The only TCP ports that apps may get on this load balancer, service ports included, such as
    /// 25,1024-65535 [default: those that the scheduler allows].
    #[arg(long, value_name = "PORTS")]
    publishable_ports: Option<PortList>,
    /// How many seconds a request waits for a sleeping app to start.
    #[arg(long, value_name = "SECONDS", default_value_t = 60,
          value_parser = clap::value_parser!(u64).range(1..=600))]
    wake_timeout: u64,
    /// The port on which HAProxy answers /_haproxy_health_check.
    #[arg(long, value_name = "PORT", default_value_t = 9090)]
    health_port: u16,
    /// The HAProxy executable, version 2.4 or later.
    #[arg(long, value_name = "PROGRAM", default_value = "haproxy")]
    haproxy: PathBuf,
    /// The user as which HAProxy serves connections. HAProxy must be started by root for this
    /// [default for root: `haproxy`, or else `nobody` if this command starts HAProxy].
    #[arg(long, value_name = "NAME", value_parser = Account::named)]
    user: Option<Account>,
    /// The addresses or subnets of load balancers in front of this one. Their X-Forwarded-* headers
    /// are trusted.
    #[arg(long, value_name = "SUBNETS", value_delimiter = ',', value_parser = crate::subnet)]
    trusted_proxies: Vec<IpNet>,
    /// Run as an agent does on a host that `tepui balancer add` has marked: open only what
    /// definitions publish, and leave HAProxy running when the parent process exits.
    #[arg(long, conflicts_with_all = ["master", "group", "reload_command"])]
    managed: bool,
    /// With --managed: the name under which the host is marked, by which `tepui balancer` finds it.
    #[arg(long, hide = true, requires = "managed")]
    hostname: Option<String>,
    /// With --managed: further ports that no app may use.
    #[arg(long, hide = true, value_delimiter = ',', requires = "managed")]
    reserved_ports: Vec<u16>,
    /// With --managed: a range of ports that the agent offers to tasks, such as 31000-32000.
    #[arg(long, hide = true, value_parser = port_range, requires = "managed")]
    task_ports: Vec<RangeInclusive<u64>>,
    /// A file with the scheduler's current address, which replaces --marathon while it is valid.
    #[arg(long, hide = true, requires = "marathon")]
    marathon_file: Option<PathBuf>,
    /// Stop the HAProxy that an earlier run with this --output has left running, and exit.
    #[arg(long, group = "source", requires = "output")]
    stop: bool,
}

impl Flags {
    /// Whether an agent runs this load balancer.
    #[must_use]
    pub fn is_managed(&self) -> bool {
        self.managed
    }

    /// Whether this process starts and supervises HAProxy.
    fn is_supervising(&self) -> bool {
        self.reload_command.is_none() && !self.once
    }

    /// The absolute path of `--output`. HAProxy may change its working directory before it rereads
    /// the file.
    fn output(&self) -> Result<Option<PathBuf>, String> {
        let path = self.output.as_ref().map(std::path::absolute).transpose();
        path.map_err(|error| format!("invalid --output: {error}"))
    }

    fn settings(&self, template: &Template, output: Option<&Path>) -> Settings {
        let is_supervised = self.is_supervising();
        let mut account = self.user.clone();
        if account.is_none() && self.managed {
            account = Account::for_managed();
        }
        let mut settings = Settings {
            ip: listening_address(self.ip, has_ipv6),
            http_port: self.http_port,
            https_port: self.https_port,
            health_port: self.health_port,
            template_ports: BTreeSet::new(),
            group: self.group.clone().unwrap_or_default(),
            account: account.or_else(|| Account::by_default(is_supervised)),
            chroot: None,
            relay: None,
            trusted_proxies: self.trusted_proxies.iter().map(IpNet::to_string).collect(),
            is_managed: self.managed,
            reserved_ports: BTreeSet::new(),
            task_ports: self.task_ports.clone(),
            is_supervised,
            keeps_idle_connections: true,
            supports_publish: template.supports_publish,
            supports_rewrites: template.supports_rewrites,
            publishable_ports: self.publishable_ports.clone(),
        };
        if is_supervised {
            settings.chroot = account::chroot(output);
            let has_account = settings.account.is_some();
            let has_chroot = settings.chroot.is_some();
            settings.relay = output.and_then(|path| Relay::new(path, has_account, has_chroot));
        } else if settings.account.is_some() {
            settings.chroot = account::chroot(None);
        }
        if self.managed {
            (settings.reserved_ports).extend(TEPUI_PORTS.iter().chain(&self.reserved_ports));
        }
        settings.template_ports = template_ports(template, &settings);
        settings
    }
}

/// The address for `--ip`. Without IPv6 in the kernel, all addresses are those of IPv4.
fn listening_address(ip: IpAddr, has_ipv6: fn() -> bool) -> IpAddr {
    if ip == Ipv6Addr::UNSPECIFIED && !has_ipv6() {
        tracing::info!("listening only on IPv4, because this host has no IPv6");
        return Ipv4Addr::UNSPECIFIED.into();
    }
    ip
}

/// A host on which IPv6 is only switched off by `sysctl`, or has no address, can still bind `::`.
fn has_ipv6() -> bool {
    socket2::Socket::new(socket2::Domain::IPV6, socket2::Type::STREAM, None).is_ok()
}

/// Parses a value of `--task_ports`. An agent's resources may have numbers that are not ports.
fn port_range(text: &str) -> Result<RangeInclusive<u64>, String> {
    let parse = || {
        let (first, last) = text.split_once('-')?;
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    parse().ok_or_else(|| String::from("use a range, such as 31000-32000"))
}

/// Updates HAProxy's configuration as the cluster's tasks change, until the future is dropped. If
/// the flags request it, writes the configuration only once instead.
///
/// # Errors
/// If a flag or the template is invalid, or if the first configuration cannot be used.
pub async fn run(flags: Flags) -> Result<(), crate::Error> {
    serve(flags).await.map_err(crate::Error::Haproxy)
}

/// Stops the HAProxy that was started for these flags, if it is running, and waits for its exit.
///
/// # Errors
/// If HAProxy does not stop.
pub async fn stop(flags: &Flags) -> Result<(), crate::Error> {
    if !flags.is_supervising() || flags.print_template {
        return Ok(());
    }
    stop_process(flags).await.map_err(crate::Error::Haproxy)
}

async fn stop_process(flags: &Flags) -> Result<(), String> {
    match flags.output()? {
        Some(path) => Process::new(&flags.haproxy, &path).stop().await,
        None => Ok(()),
    }
}

async fn serve(flags: Flags) -> Result<(), String> {
    if flags.print_template {
        return print(template::DEFAULT);
    }
    if flags.stop {
        return stop_process(&flags).await;
    }
    if flags.group.is_none() && !flags.managed {
        return Err(String::from(
            "--group is required. Use --group=NAME to expose the apps with the label \
             HAPROXY_GROUP=NAME, or --group='*' to expose every TCP port of every app. In \
             haproxy.toml, write group = \"NAME\"",
        ));
    }
    if flags.trusted_proxies.len() > TRUSTED_PROXIES_MAX {
        return Err(format!(
            "--trusted_proxies has more than {TRUSTED_PROXIES_MAX} entries: use subnets"
        ));
    }
    let template = Template::new(match &flags.template {
        Some(path) => read_template(path)
            .map_err(|error| format!("cannot read --template={}: {error}", path.display()))?,
        None => template::DEFAULT.to_owned(),
    })?;
    let output = flags.output()?;
    let mut settings = flags.settings(&template, output.as_deref());
    let mut source = Source::start_with_file(&flags.source, flags.marathon_file.clone())?;
    let Some(path) = output else {
        let snapshot = source.next_within(ONCE_TIMEOUT).await?;
        let mut model = Model::new(&settings, &snapshot, "", &|_| Ok(()));
        model.leave_out_https();
        model.warnings.log_new(&Warnings::default());
        return print(&template.render(&model)?);
    };
    let haproxy = find(flags.haproxy.clone());
    let features = Features::of(&haproxy, &path).await;
    // Another template may work with an older HAProxy.
    if template.is_default {
        features.clone()?.check(&haproxy)?;
    }
    if let Ok(features) = features {
        settings.keeps_idle_connections = features.keeps_idle_connections;
        if let Some(missing) = features.missing() {
            tracing::warn!("{missing}");
        }
    }
    let _lock = if flags.managed && !flags.once {
        Some(lock(&path).await?)
    } else {
        None
    };
    let reload = match flags.reload_command {
        Some(line) => Reload::Command(line),
        None if flags.once => Reload::Never,
        None => {
            let mut process = Process::new(&haproxy, &path);
            process.is_detached = flags.managed;
            Reload::Own(Box::new(process))
        }
    };
    let name = name(
        flags.hostname.as_deref(),
        flags.ip,
        flags.health_port,
        &path,
    );
    let runs_haproxy = matches!(reload, Reload::Own(_));
    let mut balancer = Balancer::new(settings, template, haproxy.clone(), path.clone(), reload);
    balancer.features = features.ok();
    if let Some(scheduler) = &source.scheduler {
        balancer.certificates = Some(Certificates::new(Arc::clone(scheduler), haproxy, &path));
        balancer.scaling = (!flags.once).then(|| {
            let wake_timeout = Duration::from_secs(flags.wake_timeout);
            let rooms = WaitingRooms::new(
                Arc::clone(scheduler),
                source.snapshots(),
                &name,
                wake_timeout,
            );
            let meter = Meter::start(Arc::clone(scheduler), &path, runs_haproxy);
            (meter, rooms)
        });
    }
    if flags.once {
        let snapshot = source.next_within(ONCE_TIMEOUT).await?;
        return balancer.apply(&snapshot).await;
    }
    follow(source, balancer, &name, flags.managed).await
}

/// Waits until no other process manages the HAProxy of this configuration file. After an agent's
/// restart, the previous agent's child may still be running.
async fn lock(output: &Path) -> Result<File, String> {
    let path = output.with_added_extension("lock");
    let failed = |error: std::io::Error| format!("cannot lock {}: {error}", path.display());
    (path.parent().map_or(Ok(()), std::fs::create_dir_all)).map_err(failed)?;
    let file = File::create(&path).map_err(failed)?;
    let mut is_logged = false;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::Error(error)) => return Err(failed(error)),
            Err(TryLockError::WouldBlock) if is_logged => sleep(RELOAD_GAP).await,
            Err(TryLockError::WouldBlock) => {
                tracing::info!("waiting for the process that has locked {}", path.display());
                is_logged = true;
            }
        }
    }
}

/// The ports on which a template listens even without apps, except those bound to an address other
/// than `--ip`. They must be reserved, because HAProxy would otherwise share such a port with an
/// app that requests it.
fn template_ports(template: &Template, settings: &Settings) -> BTreeSet<u16> {
    let empty = Model::new(settings, &Snapshot::default(), "", &|_| Ok(()));
    // Ignore a template error here. It is reported when the first real configuration is rendered.
    let text = template.render(&empty).unwrap_or_default();
    let overlaps = |ip: Option<IpAddr>| match ip {
        Some(ip) => ip == settings.ip || ip.is_unspecified() || settings.ip.is_unspecified(),
        None => true,
    };
    let overlapping = balancer::binds(&text).filter(|(ip, _)| overlaps(*ip));
    overlapping.map(|(_, port)| port).collect()
}

fn print(text: &str) -> Result<(), String> {
    let written = std::io::stdout().write_all(text.as_bytes());
    written.map_err(|error| format!("cannot print: {error}"))
}

/// Searches `PATH` and `/usr/sbin` for the program. Distributions install HAProxy in a directory
/// that is only in root's `PATH`.
fn find(program: PathBuf) -> PathBuf {
    if program.components().count() != 1 {
        return program;
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&path).chain([PathBuf::from("/usr/sbin")]);
    let mut places = directories.map(|directory| directory.join(&program));
    let found = places.find(|place| place.is_file());
    found.unwrap_or(program)
}

/// The name under which this load balancer registers with `tepui service`. It stays the same after
/// a restart, so that the scheduler does not delay killing tasks to wait for a confirmation from
/// the previous process.
fn name(hostname: Option<&str>, ip: IpAddr, health_port: u16, output: &Path) -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let address = SocketAddr::new(ip, health_port);
    let output = output.to_string_lossy();
    let mut tails = (output.len().saturating_sub(NAME_PATH_BYTES_MAX)..output.len())
        .filter_map(|start| output.get(start..));
    format!(
        "{}/{address}{}",
        hostname.unwrap_or(host.trim()),
        tails.next().unwrap_or_default()
    )
}

async fn follow(
    mut source: Source,
    mut balancer: Balancer,
    name: &str,
    is_managed: bool,
) -> Result<(), String> {
    let confirmation = |balancer: &Balancer| Confirmation {
        name: name.to_owned(),
        removed: balancer.drains.finished(),
        status: balancer.status.clone(),
    };
    // Register before loading the first configuration, so that the scheduler already waits for this
    // load balancer before it kills tasks.
    source.confirm(confirmation(&balancer));
    // If an earlier run left a configuration file, keep HAProxy running with it, so that traffic is
    // served even while the source of service data is unavailable.
    let is_serving = balancer.keep_running().await;
    let mut snapshot = loop {
        if let Ok(first) = timeout(WATCH_INTERVAL, source.next()).await {
            break first?;
        }
        if is_serving {
            balancer.keep_running().await;
            balancer.end_requests_to_lost_hosts().await;
        }
    };
    let mut result = balancer.apply(&snapshot).await;
    // If HAProxy is not running at all, exit on an error: the cause is probably a mistake in the
    // flags. A managed load balancer starts unattended, so it reports the error instead.
    if !is_serving && !is_managed {
        result.clone()?;
    }
    let mut logged = Ok(());
    let mut watch_at = Instant::now();
    let mut pace = Pace::new(&snapshot, Instant::now());
    let mut is_outdated = false;
    loop {
        if let Err(why) = &result
            && result != logged
        {
            tracing::error!("the configuration was not updated: {why}");
        }
        logged.clone_from(&result);
        balancer.watch_drains().await;
        source.confirm(confirmation(&balancer));
        let start = Instant::now();
        if start >= watch_at {
            balancer.end_requests_to_lost_hosts().await;
            // With many servers, spend at most a fifth of the time on reading their counters.
            watch_at = start + WATCH_INTERVAL.max(5 * start.elapsed());
        }
        sleep(RELOAD_GAP).await;
        let pause = if balancer.drains.is_waiting() {
            RELOAD_GAP
        } else {
            WATCH_INTERVAL
        };
        if let Ok(next) = timeout(pause, source.next()).await {
            snapshot = next?;
            is_outdated = true;
        }
        let is_running = balancer.keep_running().await;
        let is_allowed = is_outdated && pace.allows(&snapshot, Instant::now());
        if is_allowed || !is_running || balancer.is_due() {
            result = balancer.apply(&snapshot).await;
            pace.on_applied(&snapshot, balancer.render_time, Instant::now());
            is_outdated = false;
        }
    }
}

#[cfg(test)]
mod tests;

/// The maximum size of the file of `--template`.
const TEMPLATE_BYTES_MAX: u64 = 1 << 20;

fn read_template(path: &Path) -> std::io::Result<String> {
    use std::io::{Error, Read};
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    file.take(TEMPLATE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > TEMPLATE_BYTES_MAX {
        return Err(Error::other("it is over the limit of 1 MiB"));
    }
    tepui_documents::into_text(bytes).map_err(Error::other)
}
