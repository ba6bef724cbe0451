//! What `tepui init` and `tepui join` share: their flags, and the checks before a host is set up.

use super::config::{self, NodeConfig, Role, Settings};
use super::names::{self, GivenNames};
use super::shared::Shared;
use super::{WorkDirFlag, first_start, units};
use clap::{Args, ValueEnum};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tepui_core::resources::{self, Attributes, Resources};
use tepui_process::cli::process::WorkDirLock;
use tepui_process::cli::{Failure, report};
use tepui_process::net::address;

/// The directory with the host's identity, in the work directory.
pub(super) const SECURITY: &str = "security";

/// The files that a work directory may contain before its configuration is written.
const EARLY_FILES: [&str; 4] = [SECURITY, "lock", "node.new", "lost+found"];

/// How many ports are tried for a scheduler if its usual port is already in use.
const PORTS_TRIED_MAX: usize = 100;

/// Flags that describe a new host. They have no `Debug`, because `--set` can have a password.
#[derive(Clone, Args)]
#[command(rename_all = "snake_case")]
pub(super) struct SetupFlags {
    #[command(flatten)]
    pub(super) place: WorkDirFlag,
    /// The port of this host's master [default: 5050].
    #[arg(long)]
    port: Option<u16>,
    /// The port of this host's agent [default: 5051].
    #[arg(long)]
    agent_port: Option<u16>,
    /// The port of Marathon's API, for services [default: 8080, or the next free one].
    #[arg(long)]
    service_port: Option<u16>,
    /// The port of Chronos' API, for jobs [default: 4400, or the next free one].
    #[arg(long)]
    cron_port: Option<u16>,
    /// A flag of the master, agent, service or cron, to be stored in node.toml. For example:
    /// --set 'agent.resources=cpus:4;mem:8192'. It can be repeated.
    #[arg(long, value_name = "COMPONENT.FLAG=VALUE")]
    set: Vec<String>,
    /// This host's name in lists and commands [default: its host name].
    #[arg(long, value_parser = names::parse)]
    name: Option<String>,
    /// More DNS names and addresses for this host's certificate: name[,name..].
    #[arg(long, value_delimiter = ',')]
    names: Vec<String>,
    /// Run a master and both schedulers, but no agent, so that no tasks run on this host.
    #[arg(long)]
    pub(super) no_agent: bool,
    /// Only set up the host. Start it later with 'tepui start' or, if the package is installed,
    /// with 'systemctl enable --now tepui.target'.
    #[arg(long)]
    pub(super) no_start: bool,
    /// Run in the foreground, even if the package's systemd units are installed.
    #[arg(long)]
    foreground: bool,
}

impl std::fmt::Debug for SetupFlags {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetupFlags").finish_non_exhaustive()
    }
}

impl SetupFlags {
    /// Whether systemd runs this host.
    pub(super) fn uses_units(&self) -> bool {
        let is_usual = !self.foreground && self.place.work_dir.is_none();
        is_usual && self.place.directory().is_ok_and(|it| units::exist_for(&it))
    }

    /// The command that starts this host, for messages.
    pub(super) fn start_command(&self) -> String {
        match self.uses_units() {
            true => units::START.into(),
            false => self.place.start_command(),
        }
    }

    /// The component flags that were given, each with its last value.
    fn given(&self) -> Result<BTreeMap<(Role, String), String>, Failure> {
        let ports = [
            self.port,
            self.agent_port,
            self.service_port,
            self.cron_port,
        ];
        let ports = Role::ALL.into_iter().zip(ports);
        let port = |(role, port): (Role, Option<u16>)| {
            Some(((role, role.port().0.to_owned()), port?.to_string()))
        };
        let mut given: BTreeMap<_, _> = ports.filter_map(port).collect();
        for text in &self.set {
            let split = || {
                let (name, value) = text.split_once('=')?;
                let (component, key) = name.split_once('.')?;
                Some((Role::from_str(component, false).ok()?, key, value))
            };
            let (role, key, value) = split().ok_or_else(|| {
                Failure::usage(
                    "--set must be COMPONENT.FLAG=VALUE, where COMPONENT is master, agent, \
                     service or cron",
                )
            })?;
            config::check(&role.command(), key, value)
                .and_then(|()| check_early(role, key, value))
                .map_err(|why| Failure::usage(format!("--set: {why}")))?;
            given.insert((role, key.to_owned()), value.to_owned());
        }
        Ok(given)
    }

    /// The components of a master's host.
    pub(super) fn roles_of_master(&self) -> Vec<Role> {
        let mut roles = Role::ALL.to_vec();
        if self.no_agent {
            roles.retain(|role| *role != Role::Agent);
        }
        roles
    }

    /// The configuration of a new host with these components. Checks that they can listen, so that
    /// a host that cannot start does not use up its token.
    pub(super) fn config(&self, ip: IpAddr, roles: &[Role]) -> Result<NodeConfig, Failure> {
        check_own(ip)?;
        if let Some((role, _)) = self.given()?.keys().find(|(role, _)| !roles.contains(role)) {
            return Err(Failure::usage(match role {
                Role::Agent => String::from("--no_agent contradicts the flags for the agent"),
                _ => format!(
                    "a host that joins with an agent's token runs no {}: leave its flags out, or \
                     use a master's token",
                    role.name()
                ),
            }));
        }
        let components = self.components(ip, roles)?;
        Ok(NodeConfig { ip, components })
    }

    /// The settings of components that are new on this host.
    fn components(&self, ip: IpAddr, roles: &[Role]) -> Result<BTreeMap<Role, Settings>, Failure> {
        let mut components = BTreeMap::from_iter(roles.iter().map(|role| (*role, Settings::new())));
        if let Some(service) = components.get_mut(&Role::Service) {
            // Persistent volumes need a role.
            service.insert("mesos_role".into(), "services".into());
        }
        for (_, scheduler) in components.range_mut(Role::Service..) {
            // With an explicit default user, a principal can omit the user without needing
            // permission to run tasks as root.
            if rustix::process::geteuid().is_root() {
                scheduler.insert("mesos_user".into(), "nobody".into());
            }
        }
        for ((role, key), value) in self.given()? {
            if let Some(settings) = components.get_mut(&role) {
                settings.insert(key, value);
            }
        }
        // The ports stay open until all are chosen, so that no two components get the same port.
        let open = components.iter_mut();
        let open = open.map(|(role, settings)| choose_port(ip, *role, settings));
        open.collect::<Result<Vec<_>, _>>()?;
        Ok(components)
    }

    /// The `stored` configuration with a new address and `added` components. Fails if a flag
    /// differs from what is stored for another component.
    pub(super) fn changed(
        &self,
        stored: &NodeConfig,
        ip: Option<IpAddr>,
        added: &[Role],
    ) -> Result<NodeConfig, Failure> {
        self.agree(stored, added)?;
        let mut config = stored.clone();
        if let Some(ip) = ip.filter(|ip| *ip != stored.ip) {
            check_own(ip)?;
            config.ip = ip;
        }
        config.components.extend(self.components(config.ip, added)?);
        Ok(config)
    }

    /// The `stored` names, with those of this command.
    pub(super) fn given_names(&self, stored: &GivenNames) -> GivenNames {
        let mut given = stored.clone();
        given.name = self.name.clone().or(given.name);
        for name in &self.names {
            if !given.names.contains(name) {
                given.names.push(name.clone());
            }
        }
        given
    }

    /// Adds the settings of the host's cluster to `config`, except those that `--set` has given.
    pub(super) fn adopt(&self, shared: Shared, config: &mut NodeConfig) -> Result<(), Failure> {
        let given = self.given()?;
        for (name, value) in shared {
            if !given.contains_key(&name)
                && let Some(settings) = config.components.get_mut(&name.0)
            {
                settings.insert(name.1, value);
            }
        }
        Ok(())
    }

    /// Checks that the flags of a repeated command agree with the stored configuration.
    fn agree(&self, stored: &NodeConfig, added: &[Role]) -> Result<(), Failure> {
        if self.no_agent && stored.components.contains_key(&Role::Agent) {
            return Err(Failure::usage(format!(
                "--no_agent applies only to a new host, and this one has an agent. To remove the \
                 agent, drain it, delete [agent] from {}, restart the host, and mark the agent \
                 gone",
                self.place.directory()?.join(config::FILE).display(),
            )));
        }
        let differs = |((role, key), value): &((Role, String), String)| {
            let own = stored.components.get(role).and_then(|all| all.get(key));
            !added.contains(role) && own != Some(value)
        };
        let Some(((role, key), _)) = self.given()?.into_iter().find(differs) else {
            return Ok(());
        };
        let other = format!("{key} in [{}]", role.name());
        let start = match self.uses_units() {
            true => units::RESTART.into(),
            false => self.place.start_command(),
        };
        Err(Failure::usage(format!(
            "this host is already set up, with a different {other}: change it in {}, and run \
             `{start}`",
            self.place.directory()?.join(config::FILE).display(),
        )))
    }

    /// The addresses and DNS names for the certificate of a new host. The first DNS name becomes
    /// the host's name.
    pub(super) fn names(&self, config: &NodeConfig) -> Vec<String> {
        let is_valid = |name: &String| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-".contains(&byte);
            name.bytes().all(is_allowed)
        };
        // People open the web UI under the host name of a master's host. Other hosts need it only
        // as their name, which the hosts of a trial on loopback would all share.
        let needs_host_name = config.components.contains_key(&Role::Master)
            || (self.name.is_none() && !config.ip.is_loopback());
        let own = if needs_host_name {
            address::host_name().filter(is_valid)
        } else {
            None
        };
        let mut all = vec![config.ip.to_string()];
        let preferred = self.name.iter().chain(names::advertised(config));
        for name in preferred.chain(&own).chain(&self.names) {
            if !all.contains(name) {
                all.push(name.clone());
            }
        }
        all
    }
}

/// Checks that other hosts can reach this one at `ip`.
fn check_own(ip: IpAddr) -> Result<(), Failure> {
    if ip.is_unspecified() {
        return Err(Failure::usage(format!(
            "other hosts cannot connect to --ip={ip}: choose an address that 'ip address' shows"
        )));
    }
    match TcpListener::bind((ip, 0)) {
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => Err(Failure::usage(format!(
            "--ip={ip} is not an address of this host: choose one that 'ip address' shows"
        ))),
        _ => Ok(()),
    }
}

/// Checks the values that are mistyped most often, before they are stored. After that, repeating
/// the command with corrected values would be refused.
fn check_early(role: Role, key: &str, value: &str) -> Result<(), String> {
    let error = match (role, key) {
        (Role::Agent, "attributes") => Attributes::parse(value).err(),
        // Check only the plain text form of resources. A value that is JSON or refers to a file is
        // checked later by the agent.
        (Role::Agent, "resources")
            if !value.trim_start().starts_with('[') && !value.contains("file://") =>
        {
            Resources::parse(value, &resources::Role::any()).err()
        }
        _ => None,
    };
    error.map_or(Ok(()), |why| Err(format!("{key}: {why}")))
}

/// Chooses a free port, stores it in `settings`, and returns a socket that listens on it.
fn choose_port(ip: IpAddr, role: Role, settings: &mut Settings) -> Result<TcpListener, Failure> {
    let (name, (key, usual)) = (role.name(), role.port());
    let given = settings.get(key).and_then(|port| port.parse::<u16>().ok());
    let wanted = given.unwrap_or(usual);
    let error = match TcpListener::bind((ip, wanted)) {
        Ok(listener) if wanted != 0 => {
            settings.insert(key.into(), wanted.to_string());
            return Ok(listener);
        }
        Ok(_) => ErrorKind::InvalidInput.into(),
        Err(error) => error,
    };
    // Clients find the schedulers through the masters, so any port will do.
    if given.is_none() && role >= Role::Service {
        let mut ports = (usual..).take(PORTS_TRIED_MAX);
        let free = ports.find_map(|port| Some((port, TcpListener::bind((ip, port)).ok()?)));
        if let Some((port, listener)) = free {
            report(format_args!("port {usual} is taken: {name} uses {port}"));
            settings.insert(key.into(), port.to_string());
            return Ok(listener);
        }
    }
    let flag = match role {
        Role::Master => String::from("--port"),
        _ => format!("--{name}_port"),
    };
    Err(Failure::run(format!(
        "port {wanted} for the {name} cannot be used: {error}; stop what listens there, or choose \
         another with {flag}"
    )))
}

/// Locks the work directory, and reads its configuration if the host is set up.
pub(super) fn open(directory: &Path) -> Result<(WorkDirLock, Option<NodeConfig>), Failure> {
    let shown = directory.display();
    let mut names = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| !first_start::is_leftover(&entry.path()))
        .map(|entry| entry.file_name());
    if !directory.join(config::FILE).exists()
        && let Some(name) = names.find(|name| !EARLY_FILES.iter().any(|early| name == early))
    {
        return Err(Failure::usage(format!(
            "{shown} has other files, such as {}: choose an empty --work_dir. To secure a cluster \
             that runs, see 'tepui security --help'",
            name.display()
        )));
    }
    let lock = WorkDirLock::take(directory)?;
    if rustix::process::geteuid().is_root() {
        // Tasks run as other users, and pass through this directory to their sandboxes.
        fs::set_permissions(directory, PermissionsExt::from_mode(0o711))
            .map_err(|error| Failure::run(format!("cannot use {shown}: {error}")))?;
    }
    Ok((lock, NodeConfig::read(directory)?))
}

/// Reads the file that `flag` refers to.
pub(super) fn read(flag: &str, path: &Path) -> Result<String, Failure> {
    let failed = |error| Failure::usage(format!("--{flag}={}: {error}", path.display()));
    tepui_process::text_file::read(path).map_err(failed)
}
