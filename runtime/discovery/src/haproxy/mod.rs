//! `tepui haproxy`: writes HAProxy's configuration from a template, and reloads it as tasks come
//! and go.

mod account;
mod balancer;
mod certificates;
mod file;
mod meter;
mod model;
mod process;
mod secrets;
mod template;
mod waiting;

use crate::catalog::{Catalog, Snapshot};
use crate::source::{self, Source};
use account::Account;
use balancer::{Balancer, Reload};
use certificates::Certificates;
use meter::Meter;
use model::{Model, Settings};
use process::Process;
use std::collections::BTreeSet;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use template::Template;
use tokio::time::{sleep, timeout};
use waiting::WaitingRooms;

/// How long `--once` waits for data from the discovery source.
const ONCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum time between two reloads. Each reload leaves a process behind until its connections
/// close.
const RELOAD_GAP: Duration = Duration::from_millis(100);
/// How often a failed update is tried again, and HAProxy is checked to be running.
const RETRY: Duration = Duration::from_secs(1);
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
    /// Serve only apps whose label HAPROXY_GROUP has this value. By default, all apps are served.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The address on which HAProxy listens.
    #[arg(long, default_value = "0.0.0.0")]
    ip: IpAddr,
    /// The port for host names and paths (HAPROXY_0_VHOST, HAPROXY_0_PATH).
    #[arg(long, value_name = "PORT", default_value_t = 80)]
    http_port: u16,
    /// The port for host names with a certificate (HAPROXY_0_TLS_SECRET). It is opened only if
    /// there are any.
    #[arg(long, value_name = "PORT", default_value_t = 443)]
    https_port: u16,
    /// How many seconds a request waits for a sleeping app to start.
    #[arg(long, value_name = "SECONDS", default_value_t = 60,
          value_parser = clap::value_parser!(u64).range(1..=600))]
    wake_timeout: u64,
    /// The port on which HAProxy answers /_haproxy_health_check.
    #[arg(long, value_name = "PORT", default_value_t = 9090)]
    health_port: u16,
    /// The HAProxy executable, version 2.6 or later.
    #[arg(long, value_name = "PROGRAM", default_value = "haproxy")]
    haproxy: PathBuf,
    /// The user as which HAProxy serves connections. HAProxy must be started by root for this
    /// [default for root: `haproxy`, or else `nobody` if this command starts HAProxy].
    #[arg(long, value_name = "NAME", value_parser = Account::named)]
    user: Option<Account>,
}

/// Updates HAProxy's configuration as the cluster's tasks change, until the future is dropped. If
/// the flags request it, writes the configuration only once instead.
///
/// # Errors
/// If a flag or the template is invalid, or if the first configuration cannot be used.
pub async fn run(flags: Flags) -> Result<(), crate::Error> {
    serve(flags).await.map_err(crate::Error::Haproxy)
}

async fn serve(flags: Flags) -> Result<(), String> {
    if flags.print_template {
        return print(template::DEFAULT);
    }
    let template = Template::new(match &flags.template {
        Some(path) => std::fs::read_to_string(path)
            .map_err(|error| format!("cannot read --template={}: {error}", path.display()))?,
        None => template::DEFAULT.to_owned(),
    })?;
    let is_child = flags.reload_command.is_none() && !flags.once;
    let mut settings = Settings {
        ip: flags.ip,
        http_port: flags.http_port,
        https_port: flags.https_port,
        health_port: flags.health_port,
        template_ports: BTreeSet::new(),
        group: flags.group,
        account: flags.user.or_else(|| Account::by_default(is_child)),
    };
    settings.template_ports = template_ports(&template, &settings);
    let mut source = Source::start(&flags.source)?;
    let Some(path) = flags.output else {
        let snapshot = source.next_within(ONCE_TIMEOUT).await?;
        let mut model = Model::new(&settings, &snapshot, "", &|_| Ok(()));
        model.leave_out_https();
        model
            .warnings
            .iter()
            .for_each(|text| tracing::warn!("{text}"));
        return print(&template.render(&model)?);
    };
    // Use an absolute path, because HAProxy may change its working directory before it rereads the
    // file.
    let path = std::path::absolute(path).map_err(|error| format!("invalid --output: {error}"))?;
    let haproxy = find(flags.haproxy);
    let reload = match flags.reload_command {
        Some(line) => Reload::Command(line),
        None if flags.once => Reload::Never,
        None => Reload::Own(Box::new(Process::new(&haproxy, &path))),
    };
    let name = name(flags.ip, flags.health_port, &path);
    let mut balancer = Balancer::new(settings, template, haproxy.clone(), path.clone(), reload);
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
            (Meter::start(Arc::clone(scheduler), &path), rooms)
        });
    }
    if flags.once {
        let snapshot = source.next_within(ONCE_TIMEOUT).await?;
        return balancer.apply(&snapshot).await;
    }
    follow(source, balancer, &name).await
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
fn name(ip: IpAddr, health_port: u16, output: &Path) -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let address = SocketAddr::new(ip, health_port);
    let output = output.to_string_lossy();
    let mut tails = (output.len().saturating_sub(NAME_PATH_BYTES_MAX)..output.len())
        .filter_map(|start| output.get(start..));
    format!(
        "{}/{address}{}",
        host.trim(),
        tails.next().unwrap_or_default()
    )
}

async fn follow(mut source: Source, mut balancer: Balancer, name: &str) -> Result<(), String> {
    // Register before loading the first configuration, so that the scheduler already waits for this
    // load balancer before it kills tasks.
    source.confirm(name, &Catalog::default());
    // If an earlier run left a configuration file, keep HAProxy running with it, so that traffic is
    // served even while the source of service data is unavailable.
    let is_serving = balancer.keep_running().await;
    let mut snapshot = source.next().await?;
    let mut result = balancer.apply(&snapshot).await;
    // If HAProxy is not running at all, exit on an error: the cause is probably a mistake in the
    // flags.
    if !is_serving {
        result.clone()?;
    }
    let mut logged = None;
    loop {
        match &result {
            Ok(()) => source.confirm(name, &snapshot.catalog),
            Err(why) if logged.as_ref() == Some(why) => {}
            Err(why) => tracing::error!("the configuration was not updated: {why}"),
        }
        logged = result.err();
        sleep(RELOAD_GAP).await;
        let is_changed = match timeout(RETRY, source.next()).await {
            Ok(next) => {
                snapshot = next?;
                true
            }
            Err(_) => false,
        };
        let is_running = balancer.keep_running().await;
        let is_due = is_changed || !is_running || logged.is_some() || balancer.is_due();
        result = if is_due {
            balancer.apply(&snapshot).await
        } else {
            Ok(())
        };
    }
}

#[cfg(test)]
mod tests;
