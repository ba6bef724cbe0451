//! The flags that `tepui service` and `tepui cron` share.

use crate::instance::Credentials;
use clap::Args;
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr};
use tepui_core::model::FrameworkInfo;
use tepui_mesos::convert::framework;
use tepui_process::cli::flags::{EndWithParent, Logging, allowed_host};
use tepui_process::cli::security::{Applicant, Part, SecurityFlags};
use tepui_process::cli::{Failure, exposure, process};
use tepui_process::http::browser::Authority;
use tepui_process::net::address;
use tepui_process::net::find::Masters;
use tepui_recorder::{Recording, RecordingFlags};
use tepui_workload::{Conventions, DefaultUser};

/// The constants that differ between `tepui service` and `tepui cron`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The name of the `tepui` subcommand that runs this scheduler: `service` or `cron`.
    pub command: &'static str,
    /// The scheduler whose API is implemented: `marathon` or `chronos`. It is also the default
    /// framework name.
    pub api: &'static str,
    /// The port on which this kind of scheduler listens by default.
    pub port: u16,
    /// The path of this scheduler's page in the masters' web UI.
    pub page: &'static str,
    /// The HTTP path of the scheduler's API that responds with a success status while the scheduler
    /// has a leader.
    pub leader: &'static str,
}

/// Flags of every instance of a scheduler.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct InstanceFlags {
    /// The masters: host:port[,host:port..], zk://host:port[,host:port..]/path, or file:///path of
    /// a file that contains either.
    #[arg(long, env = "TEPUI_MASTER", default_value = "127.0.0.1:5050")]
    pub(super) master: Masters,
    /// The port of the REST API [default: $PORT0 in a task, else 8080 for service, 4400 for cron].
    #[arg(long, env = "TEPUI_HTTP_PORT")]
    http_port: Option<u16>,
    /// The address to listen on [default: 127.0.0.1, or all addresses if --hostname is another
    /// address].
    #[arg(long, env = "TEPUI_HTTP_ADDRESS", alias = "ip")]
    http_address: Option<IpAddr>,
    /// The host name or address at which other instances, masters and clients reach this one
    /// [default: $HOST in a task, else --http_address].
    #[arg(long, env = "TEPUI_HOSTNAME")]
    hostname: Option<String>,
    /// The port that others use to connect to this instance [default: the host port that a task
    /// maps to --http_port, else --http_port].
    #[arg(long, env = "TEPUI_ADVERTISE_PORT")]
    advertise_port: Option<u16>,
    /// Additional host names that clients may use, such as a proxy or DNS alias: host[:port][,..].
    /// *.example.com allows all subdomains of example.com.
    #[arg(long, env = "TEPUI_ALLOWED_HOSTS", value_delimiter = ',', value_parser = allowed_host)]
    pub(super) allowed_hosts: Vec<Authority>,
    /// USER:PASSWORD required on every request. Use the same value for all instances. Prefer the
    /// environment variable, because every user of a host can read command lines.
    #[arg(long, env = "TEPUI_HTTP_CREDENTIALS", hide_env_values = true)]
    pub(super) http_credentials: Option<Credentials>,
    /// The framework's name. Instances with the same name share one state and elect one leader
    /// [default: marathon for service, chronos for cron].
    #[arg(long, env = "TEPUI_FRAMEWORK_NAME", alias = "mesos_framework_name")]
    framework_name: Option<String>,
    /// A switch of release 0.4.0. Its value 0.4 says how the jobs of that release have run.
    #[arg(long, env = "TEPUI_DEFAULTS", hide = true, value_parser = defaults)]
    pub(super) defaults: Option<Conventions>,
    /// The role whose offers are used.
    #[arg(long, env = "TEPUI_MESOS_ROLE", default_value = "*")]
    pub(super) mesos_role: String,
    /// The default user for tasks without an image [default: the user of this process; instead of
    /// root, `nobody` on agents that refuse root].
    #[arg(long, env = "TEPUI_MESOS_USER", alias = "user")]
    mesos_user: Option<String>,
    /// How many seconds the masters keep the tasks running while no scheduler instance is up.
    #[arg(long, env = "TEPUI_FAILOVER_TIMEOUT", default_value_t = 604_800,
          value_parser = clap::value_parser!(u32).range(10..))]
    pub(super) failover_timeout: u32,
    /// A directory for the audit log of a secure cluster. Without it, only the latest entries are
    /// kept, in memory. The scheduler's state is stored by the masters.
    #[arg(long, value_name = "DIR")]
    pub(super) work_dir: Option<std::path::PathBuf>,
    /// Serve the API on a listening socket passed as standard input.
    #[arg(long, hide = true)]
    pub(super) listen_on_stdin: bool,
    #[command(flatten)]
    pub(super) security: SecurityFlags,
    #[command(flatten)]
    pub(super) logging: Logging,
    #[command(flatten)]
    pub(super) recording: RecordingFlags,
    #[command(flatten)]
    pub(super) parent: EndWithParent,
}

fn defaults(text: &str) -> Result<Conventions, &'static str> {
    match text {
        "0.4" | "0.4.0" => Ok(Conventions::Docker),
        _ => Err(
            "all clusters have one behaviour: remove this setting. Stored apps and jobs keep their \
             data and environment. The changelog lists what changes",
        ),
    }
}

/// Reads a variable set by the scheduler that launched this process as a task. Returns `None`
/// outside a task, because shells set `HOST` too.
fn task_variable(name: &str) -> Option<String> {
    std::env::var_os("MESOS_TASK_ID")?;
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl InstanceFlags {
    /// The flight recorder's settings, or `None` if it is off.
    pub(super) fn recording(&self, kind: Kind, address: &str) -> Option<Recording> {
        if self.work_dir.is_none() && self.recording.needs_work_dir() {
            // Warn instead of failing, because TEPUI_RECORDING_SIZE may have been set for a master
            // on the same host.
            tracing::warn!("the flight recorder is off: it needs --work_dir or --recording_dir");
            return None;
        }
        let node = format!("{}-{address}", kind.command);
        let work_dir = self.work_dir.clone().unwrap_or_default();
        self.recording.of(kind.command, node, &work_dir)
    }

    fn given_hostname(&self) -> Option<String> {
        self.hostname.clone().or_else(|| task_variable("HOST"))
    }

    /// The address to listen on.
    pub(super) fn ip(&self) -> IpAddr {
        let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let for_name = |name: String| match name.parse::<IpAddr>() {
            // If this scheduler runs as a task with its own network, listen on all addresses,
            // because its loopback address is unreachable from outside.
            _ if self.http_port.and_then(mapped_port).is_some() => Ipv4Addr::UNSPECIFIED.into(),
            Ok(ip) if ip.is_loopback() || ip.is_ipv6() => ip,
            _ if name == "localhost" => loopback,
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        let derived = || self.given_hostname().map_or(loopback, for_name);
        self.http_address.unwrap_or_else(derived)
    }

    /// The port to listen on.
    pub(super) fn port(&self, kind: Kind) -> u16 {
        let assigned = || task_variable("PORT0")?.parse().ok();
        self.http_port.or_else(assigned).unwrap_or(kind.port)
    }

    /// The name or address under which others reach this instance.
    pub(super) fn host(&self) -> String {
        self.given_hostname().unwrap_or_else(|| match self.ip() {
            ip if ip.is_unspecified() => address::host_name().unwrap_or_else(|| "localhost".into()),
            ip => ip.to_string(),
        })
    }

    /// `host:port` under which others reach this instance, which listens on `port`.
    pub(super) fn advertised(&self, port: u16) -> String {
        let advertised = self.advertise_port.or_else(|| mapped_port(port));
        let host = self.host();
        let port = advertised.unwrap_or(port);
        match host.parse() {
            Ok(IpAddr::V6(_)) => format!("[{host}]:{port}"),
            _ => format!("{host}:{port}"),
        }
    }

    /// The framework's name.
    pub(super) fn name(&self, kind: Kind) -> &str {
        self.framework_name.as_deref().unwrap_or(kind.api)
    }

    /// The name under which the masters store this scheduler's state. It includes the command, so
    /// the two schedulers never read each other's entries. The web UI finds schedulers by this name
    /// too.
    pub(super) fn stored_name(&self, kind: Kind) -> String {
        format!("{}/{}", kind.command, self.name(kind))
    }

    /// Describes this instance for its certificate request.
    pub(super) fn applicant(&self, kind: Kind) -> Applicant {
        Applicant {
            part: Part::Scheduler(self.stored_name(kind)),
            work_dir: self.work_dir.clone(),
            masters: self.master.clone(),
            address: self.advertised(self.port(kind)),
            names: vec![self.host()],
        }
    }

    /// The default user, which is set explicitly on each task. The framework's user cannot serve as
    /// the default, because the masters do not allow a framework's user to change.
    pub(super) fn default_user(&self) -> Result<DefaultUser, Failure> {
        Ok(match self.user()? {
            user if user == "root" && self.mesos_user.is_none() => {
                DefaultUser::InsteadOfRoot(String::from("nobody"))
            }
            user => DefaultUser::Named(user),
        })
    }

    /// The user name with which the framework subscribes: `--mesos_user`, or else the user that
    /// runs this process.
    pub(super) fn user(&self) -> Result<String, Failure> {
        let user = self.mesos_user.clone().or_else(process::user_name);
        user.ok_or_else(|| {
            Failure::usage("the current user has no name on this host: add --mesos_user=NAME")
        })
    }

    /// The `FrameworkInfo` that the instance at `address` subscribes with when it is the leader.
    pub(super) fn framework(&self, kind: Kind, address: &str) -> Result<FrameworkInfo, Failure> {
        let is_for_apps = kind.command == super::SERVICE.command;
        let mut capabilities = vec![
            "GPU_RESOURCES",
            "MULTI_ROLE",
            "PARTITION_AWARE",
            "RESERVATION_REFINEMENT",
            "TASK_KILLING_STATE",
        ];
        if !is_for_apps {
            capabilities.push("REVOCABLE_RESOURCES");
        }
        let capabilities = capabilities.iter().map(|name| json!({ "type": name }));
        let mut info = json!({
            "name": self.name(kind),
            "user": self.user()?,
            "roles": [self.mesos_role],
            "failover_timeout": self.failover_timeout,
            "checkpoint": true,
            "hostname": self.host(),
            "webui_url": format!("{}://{address}", tepui_http::secure::scheme()),
            "capabilities": Vec::from_iter(capabilities),
        });
        if self.http_credentials.is_none() && exposure::is_open_at(self.ip()) {
            info["labels"] = json!({ "labels": [{ "key": exposure::LABEL, "value": "true" }] });
        }
        let invalid = |why: String| {
            Failure::usage(format!(
                "--framework_name, --mesos_role or --mesos_user: {why}"
            ))
        };
        let info = tepui_mesos::json::decode(info.to_string().as_bytes())
            .map_err(|error| invalid(error.to_string()))?;
        let mut info = framework::to_core(&info).map_err(|error| invalid(error.to_string()))?;
        info.capabilities.long_running = is_for_apps;
        Ok(info)
    }
}

/// The host port that is mapped to `port` in this task's container.
fn mapped_port(port: u16) -> Option<u16> {
    let mapped = task_variable(&format!("PORT_{port}"))?.parse().ok();
    mapped.filter(|mapped| *mapped != port)
}
