//! The cluster network and load balancer that `tepui init` has chosen for a new cluster, and the
//! order to restore the volumes of a restored one.
//!
//! The app scheduler stores them, but does not run yet when the cluster is created, and with
//! `--no_start` it may start much later. So the choice waits in a file, which is deleted once the
//! scheduler has answered. It is not in `node.toml`, where every start would apply it again.

use super::components::Host;
use super::config::{NodeConfig, Role};
use clap::{Args, ValueEnum};
use http_body_util::{BodyExt, Full, Limited};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tepui_core::access::HostId;
use tepui_host_network::{Problem, check_settings, check_support};
use tepui_isolation::network::OwnChildren;
use tepui_network::{Settings, Subnet, Tunnel};
use tepui_process::cli::{Failure, report};
use tepui_process::disk::replaced;
use tepui_process::http::secure::{Expect, Name};
use tepui_schedulers::cli::SERVICE;

/// The name of the file in the app scheduler's directory, where the scheduler's user can delete it.
const FILE: &str = "first-start.json";

/// How long a request is repeated while the elected scheduler does not accept it.
const RETRY_TIME: Duration = Duration::from_secs(60);

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum NetworkChoice {
    Wireguard,
    Vxlan,
    None,
}

/// The flags of `tepui init` that apply only to a new cluster.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub(super) struct FirstStartFlags {
    /// The tunnel of the cluster network, on which apps reach each other by name. VXLAN is
    /// unencrypted [default: wireguard if this host supports it, else none].
    #[arg(long)]
    network: Option<NetworkChoice>,
    /// The addresses of the cluster network [default: 10.60.0.0/14].
    #[arg(long)]
    subnet: Option<Subnet>,
    /// Run a load balancer on this host, on the ports 80 and 443. It needs HAProxy.
    #[arg(long, conflicts_with = "no_agent")]
    balancer: bool,
}

/// The contents of the file.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FirstStart {
    network: Option<Settings>,
    balancer: bool,
    #[serde(default)]
    recovery: Option<Recovery>,
}

/// The body of the request that has all volumes restored.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Recovery {
    pub url: String,
    pub hosts: u32,
}

/// Why this host cannot start a cluster network.
#[derive(Debug)]
enum Obstacle {
    NotRoot,
    Loopback,
    Host(Problem),
}

fn check_host(settings: &Settings, ip: IpAddr) -> Result<(), Obstacle> {
    if !rustix::process::geteuid().is_root() {
        return Err(Obstacle::NotRoot);
    }
    if ip.is_loopback() {
        return Err(Obstacle::Loopback);
    }
    check_support(settings.tunnel, &OwnChildren).map_err(Obstacle::Host)?;
    check_settings(settings, &OwnChildren).map_err(Obstacle::Host)
}

impl Obstacle {
    /// The message for a flag that cannot be obeyed. It names flags of `tepui init`, because the
    /// commands in a [`Problem`]'s own text need a cluster.
    fn refusal(&self) -> String {
        match self {
            Obstacle::NotRoot => String::from("it needs root"),
            Obstacle::Loopback => String::from("it needs an --ip that is not on loopback"),
            Obstacle::Host(Problem::Overlap { subnet, other }) => format!(
                "the subnet {subnet} overlaps {other}. To use other addresses, add --subnet=SUBNET"
            ),
            Obstacle::Host(Problem::NoTunnel {
                tunnel: Tunnel::WireGuard,
                reason,
            }) => format!(
                "the kernel cannot create a WireGuard device ({reason}). Run 'modprobe wireguard'. \
                 On a network that you trust, you can instead choose --network=vxlan, which is \
                 unencrypted"
            ),
            Obstacle::Host(problem) => problem.to_string(),
        }
    }
}

impl FirstStartFlags {
    pub(super) fn are_given(&self) -> bool {
        self.network.is_some() || self.subnet.is_some() || self.balancer
    }

    /// Decides what a new cluster gets. Fails if this host cannot do what a flag demands.
    pub(super) fn choose(&self, ip: IpAddr) -> Result<FirstStart, Failure> {
        Ok(FirstStart {
            network: self.choose_network(|settings| check_host(settings, ip))?,
            balancer: self.balancer,
            recovery: None,
        })
    }

    /// The same for a restored cluster, which already has its network.
    pub(super) fn after_restore(&self, recovery: Recovery, had_balancer: bool) -> FirstStart {
        FirstStart {
            network: None,
            balancer: self.balancer || had_balancer,
            recovery: Some(recovery),
        }
    }

    fn choose_network(
        &self,
        check: impl FnOnce(&Settings) -> Result<(), Obstacle>,
    ) -> Result<Option<Settings>, Failure> {
        let tunnel = match self.network {
            Some(NetworkChoice::None) if self.subnet.is_some() => {
                return Err(Failure::usage("--subnet contradicts --network=none"));
            }
            Some(NetworkChoice::None) => return Ok(None),
            Some(NetworkChoice::Vxlan) => Tunnel::Vxlan,
            Some(NetworkChoice::Wireguard) | None => Tunnel::WireGuard,
        };
        let mut settings = Settings::new(tunnel);
        settings.subnet = self.subnet.unwrap_or(settings.subnet);
        settings
            .validate()
            .map_err(|error| Failure::usage(format!("--subnet: {error}")))?;
        let Err(obstacle) = check(&settings) else {
            return Ok(Some(settings));
        };
        if self.network.is_some() || self.subnet.is_some() {
            return Err(Failure::run(format!(
                "no cluster was created, because this host cannot use the cluster network: {}",
                obstacle.refusal()
            )));
        }
        let advice = match &obstacle {
            // Such a cluster is for trials on one host.
            Obstacle::NotRoot | Obstacle::Loopback => return Ok(None),
            // Their own messages name the command, in the first case with `--tunnel vxlan`.
            Obstacle::Host(
                problem @ (Problem::NoTunnel { .. }
                | Problem::Overlap { .. }
                | Problem::PortInUse(_)),
            ) => problem.to_string(),
            Obstacle::Host(problem @ Problem::MissingProgram { program: "wg", .. }) => format!(
                "{problem}, and run 'tepui network enable'. On a network that you trust, you can \
                 instead run 'tepui network enable --tunnel vxlan', which is unencrypted"
            ),
            Obstacle::Host(problem) => format!("{problem}. Then run 'tepui network enable'"),
        };
        report(format_args!("the cluster network stays disabled: {advice}"));
        Ok(None)
    }
}

fn path(work_dir: &Path) -> PathBuf {
    work_dir.join(Role::Service.name()).join(FILE)
}

/// Whether `directory` is the app scheduler's, and has nothing but what an interrupted `tepui init`
/// leaves there.
pub(super) fn is_leftover(directory: &Path) -> bool {
    let is_own = |entry: io::Result<fs::DirEntry>| {
        entry.is_ok_and(|entry| entry.path().file_stem() == Path::new(FILE).file_stem())
    };
    directory.ends_with(Role::Service.name())
        && fs::read_dir(directory).is_ok_and(|mut entries| entries.all(is_own))
}

/// Whether the choice of `tepui init` has yet to reach this host's app scheduler.
pub(super) fn is_pending(host: &Host) -> bool {
    host.id == Some(1)
        && host.config.components.contains_key(&Role::Service)
        && path(&host.directory).exists()
}

/// Deletes the file durably, so that a power failure cannot bring it back.
fn remove(work_dir: &Path) -> io::Result<()> {
    match fs::remove_file(path(work_dir)) {
        Ok(()) => File::open(work_dir.join(Role::Service.name()))?.sync_all(),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

impl FirstStart {
    /// Stores the choice, in place of that of an interrupted `tepui init`.
    pub(super) fn write(&self, work_dir: &Path) -> Result<(), Failure> {
        let path = path(work_dir);
        let failed = |error| Failure::run(format!("cannot write {}: {error}", path.display()));
        if *self == FirstStart::default() {
            return remove(work_dir).map_err(failed);
        }
        let directory = work_dir.join(Role::Service.name());
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700);
        builder.create(directory).map_err(failed)?;
        let json = serde_json::to_vec(self).expect("plain data can be written");
        replaced::write_public(&path, &json).map_err(|error| Failure::run(error.to_string()))
    }

    /// Tells the operator what the cluster gets.
    pub(super) fn announce(&self) {
        if let Some(settings) = &self.network {
            let tunnel = match settings.tunnel {
                Tunnel::WireGuard => "WireGuard",
                Tunnel::Vxlan => "VXLAN, which is unencrypted",
            };
            report(format_args!(
                "the cluster network is {} over {tunnel}. Allow UDP port {} between the hosts. \
                 'tepui network' shows its state",
                settings.subnet, settings.port
            ));
        }
        if self.balancer {
            report("this host is marked as a load balancer. 'tepui balancer' shows its state");
        }
    }
}

/// Waits for the app scheduler, sends it the pending choice, and deletes the file. Failures are
/// only reported, because the cluster works without either feature. This process must already have
/// the host's identity.
pub(super) async fn apply(host: &Host) {
    let address = host.config.address(Role::Service).unwrap_or_default();
    loop {
        let leader = Expect::Scheduler.get(&address, SERVICE.leader).await;
        if leader.is_ok_and(|answer| answer.status.is_success()) {
            break;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let path = path(&host.directory);
    let read = fs::read(&path).and_then(|json| Ok(serde_json::from_slice(&json)?));
    let choice: FirstStart = read.unwrap_or_else(|error: io::Error| {
        report(format_args!("{} is ignored: {error}", path.display()));
        FirstStart::default()
    });
    if let Some(recovery) = &choice.recovery
        && let Err(why) = put(&address, "/v2/backup-place/recovery", &json!(recovery)).await
    {
        // The file stays, because no command can give this order later.
        return report(format_args!(
            "the volumes are not being restored: {why}. Restart this host to try again"
        ));
    }
    if let Some(settings) = choice.network {
        let tunnel = settings.tunnel.name();
        let subnet = settings.subnet.to_string();
        let body = json!({ "tunnel": tunnel, "subnet": subnet });
        if let Err(why) = put(&address, "/v2/network", &body).await {
            report(format_args!(
                "the cluster network is not enabled: {why}. Run 'tepui network enable --tunnel \
                 {tunnel} --subnet {subnet}'"
            ));
        }
    }
    if choice.balancer
        && let Err(why) = mark(host, &address).await
    {
        report(format_args!(
            "this host is not marked as a load balancer: {why}. Run 'tepui balancer add {}'",
            host.config.ip
        ));
    }
    if let Err(error) = remove(&host.directory) {
        report(format_args!(
            "cannot delete {}: {error}. Delete it, or the next start applies it again",
            path.display()
        ));
    }
}

/// The name under which the host's agent registers.
fn agent_name(config: &NodeConfig) -> String {
    let agent = config.components.get(&Role::Agent);
    let given = agent.and_then(|flags| flags.get("hostname").or(flags.get("advertise_ip")));
    given.cloned().unwrap_or_else(|| config.ip.to_string())
}

async fn mark(host: &Host, address: &str) -> Result<(), String> {
    let identity = host.security.identity().ok().flatten();
    let Some(Ok(Name::Master { host: id, .. })) = identity.map(|identity| identity.name()) else {
        return Err(String::from("its certificate cannot be read"));
    };
    let body = json!({ "name": agent_name(&host.config), "hostId": HostId(id).to_string() });
    put(address, "/v2/balancers/hosts", &body).await
}

/// Sends a request until the scheduler accepts it, or rejects its content.
async fn put(address: &str, path: &str, body: &Value) -> Result<(), String> {
    let began = Instant::now();
    loop {
        let response = tokio::time::timeout(REQUEST_TIMEOUT, put_once(address, path, body)).await;
        let why = match response {
            Ok(Ok((200..300, _))) => return Ok(()),
            Ok(Ok((400 | 409 | 422, text))) => return Err(text),
            Ok(Ok((status, text))) => format!("{address} returned {status}: {text}"),
            Ok(Err(why)) => why,
            Err(_) => format!("{address} does not answer"),
        };
        if began.elapsed() > RETRY_TIME {
            return Err(why);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns the status and the body of the response.
async fn put_once(address: &str, path: &str, body: &Value) -> Result<(u16, String), String> {
    let request = hyper::Request::put(path)
        .header("Content-Type", "application/json")
        .body(Full::from(body.to_string()))
        .expect("the path and the header are valid");
    let response = Expect::Scheduler.send(address, request).await;
    let response = response.map_err(|error| error.to_string())?;
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
    let body = body.collect().await.map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&body.to_bytes()).into_owned();
    Ok((status, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(network: Option<NetworkChoice>) -> FirstStartFlags {
        FirstStartFlags {
            network,
            subnet: None,
            balancer: false,
        }
    }

    #[test]
    fn the_default_is_wireguard_or_nothing_and_a_choice_must_be_possible() {
        let unsupported = |settings: &Settings| {
            let tunnel = settings.tunnel;
            let reason = String::from("no module");
            Err(Obstacle::Host(Problem::NoTunnel { tunnel, reason }))
        };
        let chosen = flags(None).choose_network(|_| Ok(())).unwrap();
        assert_eq!(chosen, Some(Settings::new(Tunnel::WireGuard)));
        assert_eq!(flags(None).choose_network(unsupported).unwrap(), None);
        let explicit = flags(Some(NetworkChoice::Wireguard));
        let message = explicit.choose_network(unsupported).unwrap_err().message;
        assert!(message.contains("choose --network=vxlan"), "{message}");
        let overlaps = |settings: &Settings| {
            let subnet = settings.subnet;
            let other = String::from("eth0");
            Err(Obstacle::Host(Problem::Overlap { subnet, other }))
        };
        let message = explicit.choose_network(overlaps).unwrap_err().message;
        assert!(message.ends_with("add --subnet=SUBNET"), "{message}");
    }

    #[test]
    fn a_repeated_creation_replaces_the_choice_of_an_interrupted_one() {
        let work_dir = tempfile::tempdir().unwrap();
        let service = work_dir.path().join("service");
        let first = FirstStart {
            balancer: true,
            ..FirstStart::default()
        };
        first.write(work_dir.path()).unwrap();
        assert!(path(work_dir.path()).exists() && is_leftover(&service));
        FirstStart::default().write(work_dir.path()).unwrap();
        assert!(!path(work_dir.path()).exists());
        fs::write(service.join("audit.log"), "").unwrap();
        assert!(!is_leftover(&service));
    }
}
