//! Represents a host that has been set up, and builds the command line of each of its components.

use super::config::{self, NodeConfig, Role, Settings};
use super::setup::SECURITY;
use super::{shared, units};
use crate::cli::supervisor::Component;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tepui_master::cli::member;
use tepui_process::cli::Failure;
use tepui_process::http::secure::Name;
use tepui_security::directory::Directory;

/// The file with the list of masters, in the work directory.
pub(super) const MASTERS: &str = "masters";

pub(super) struct Host {
    pub(super) directory: PathBuf,
    pub(super) security: Directory,
    pub(super) config: NodeConfig,
    /// The number of this host's master, if the host has a master's certificate.
    pub(super) id: Option<u32>,
    /// The list of masters that came with the last renewal of the host's identity.
    renewed_with: BTreeMap<u32, String>,
}

impl Host {
    pub(super) fn open(directory: &Path) -> Result<Host, Failure> {
        let shown = directory.display();
        let config = NodeConfig::read(directory)?.ok_or_else(|| {
            Failure::usage(format!(
                "{shown} has no {}: create a cluster with 'tepui init', join one with 'tepui \
                 join', or choose another --work_dir",
                config::FILE
            ))
        })?;
        let security = Directory::new(directory.join(SECURITY));
        // Fail if the host has no identity, because its components would otherwise run without
        // authentication.
        let identity = security.identity().map_err(Failure::run)?.ok_or_else(|| {
            Failure::run(format!(
                "{shown}/{SECURITY} has no identity: restore that directory, or join again with \
                 an empty --work_dir"
            ))
        })?;
        let id = match identity.name().map_err(Failure::run)? {
            Name::Master { id, .. } => Some(id),
            _ => None,
        };
        let mut roles = config.components.keys();
        if let (None, Some(role)) = (id, roles.find(|role| **role != Role::Agent)) {
            return Err(Failure::usage(format!(
                "{shown}/{}: this host has joined as an agent, so it cannot run [{}]: remove that \
                 table",
                config::FILE,
                role.name()
            )));
        }
        Ok(Host {
            directory: directory.to_owned(),
            security,
            config,
            id,
            renewed_with: identity.masters.into_iter().collect(),
        })
    }

    /// The advice for a host whose identity can no longer be used.
    pub(super) fn how_to_join_again(directory: &Path) -> String {
        let stop = match units::exist_for(directory) {
            true => format!("run '{}'", units::STOP),
            false => String::from("stop the host"),
        };
        let directory = directory.display();
        format!("{stop}, move {directory} away, and run 'tepui join ADDRESS TOKEN'")
    }

    /// The path of the file in which this host's agent stores the list of masters that it received
    /// from the leader.
    pub(super) fn masters_file(&self) -> PathBuf {
        self.directory.join(MASTERS)
    }

    fn last_seen(&self) -> Option<BTreeMap<u32, String>> {
        let text = std::fs::read_to_string(self.masters_file()).ok()?;
        let members = text.trim().split(',').map(|one| member(one).ok());
        members
            .map(|one| one.map(|one| (one.id, one.address)))
            .collect()
    }

    /// Whether this host's master is known to be one of the cluster's masters.
    pub(super) fn is_member(&self) -> bool {
        let is_listed = |id| self.last_seen().is_some_and(|all| all.contains_key(&id));
        self.id.is_some_and(|id| id == 1 || is_listed(id))
    }

    /// The address of each known master, by the master's number. This host's own master is listed
    /// with its currently advertised address.
    fn members(&self) -> BTreeMap<u32, String> {
        let mut members = self
            .last_seen()
            .unwrap_or_else(|| self.renewed_with.clone());
        members.extend(self.id.zip(self.config.advertised(Role::Master)));
        members
    }

    /// All known addresses of masters: those in the agent's `masters` file and those in the host's
    /// identity, because either list can be the newer one.
    pub(super) fn masters(&self) -> Vec<String> {
        let mut addresses: Vec<String> = self.config.address(Role::Master).into_iter().collect();
        for address in self.members().values().chain(self.renewed_with.values()) {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    /// A component's default flags, derived from the host's files. `node.toml` can override some of
    /// them.
    fn usual(&self, role: Role) -> Settings {
        let path = |path: &Path| path.display().to_string();
        let ip = self.config.ip.to_string();
        let own = self.directory.join(role.name());
        let mut flags = vec![
            ("security_dir", path(self.security.path())),
            ("work_dir", path(&own)),
        ];
        match role {
            Role::Master | Role::Agent => flags.push(("ip", ip)),
            Role::Service | Role::Cron => flags.push(("http_address", ip)),
        }
        if role == Role::Master {
            let members: Vec<String> = self
                .members()
                .into_iter()
                .map(|(id, at)| format!("{id}={at}"))
                .collect();
            flags.extend(self.id.map(|id| ("id", id.to_string())));
            flags.push(("masters", members.join(",")));
            flags.push(("fail_if_removed", String::from("true")));
            flags.push((shared::FLAG, shared::describe(&self.config)));
        } else {
            flags.push(("master", self.masters().join(",")));
        }
        match role {
            Role::Agent => flags.push(("masters_file", path(&self.masters_file()))),
            Role::Service => flags.extend(self.config.address(Role::Cron).map(|at| ("cron", at))),
            Role::Master | Role::Cron => {}
        }
        let flags = flags.into_iter();
        flags.map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// The flags of a component that this host runs.
    pub(super) fn settings(&self, role: Role) -> Settings {
        let mut settings = self.usual(role);
        settings.extend(self.config.components[&role].clone());
        settings
    }

    /// The command line of a component that this host runs, with the current list of masters.
    pub(super) fn component(&self, role: Role) -> Component {
        let file = self.directory.join(config::FILE).display().to_string();
        let mut component = Component {
            variables: vec![(config::VARIABLE.to_owned(), file)],
            name: role.name().to_owned(),
            arguments: vec![role.name().to_owned()],
            ..Component::default()
        };
        let command = role.command();
        for (key, value) in self.settings(role) {
            let private = config::flag(&command, &key).filter(|it| it.is_hide_env_values_set());
            match private.and_then(|flag| flag.get_env()?.to_str()) {
                Some(variable) => component.variables.push((variable.to_owned(), value)),
                None => component
                    .arguments
                    .extend(config::argument(&command, &key, &value)),
            }
        }
        if role == Role::Agent {
            // Tasks must read neither the master's files nor the operator's credentials, even
            // if the operator logs in only later.
            let settings = tepui_commands::daily::settings();
            let hidden = [&self.directory].into_iter().chain(&settings);
            let flags = hidden.map(|directory| format!("--hidden_paths={}", directory.display()));
            component.arguments.extend(flags);
            if units::exist_for(&self.directory) {
                let users = units::USERS.join(",");
                component.arguments.push(format!("--denied_users={users}"));
            }
        }
        component
    }
}
