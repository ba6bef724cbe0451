//! Attaches containers to networks and detaches them, including those left by a crashed agent.

use super::Error;
use super::attached::{Attached, Interface};
use super::chain::Joined;
use super::config::{self, Configurations, is_name};
use super::guard::Guard;
use super::join::Join;
use super::plugin::{Plugins, Target};
use super::program::Children;
use super::record::Record;
use super::{firewall, namespace, orphans};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// The name of the file in a container's directory that refers to the container's network
/// namespace.
const NAMESPACE: &str = "ns";

/// The name of the file, in a container's directory, that holds the container's network record.
const RECORD: &str = "record.json";

/// A marker file that exists in a container's directory while plugins attach the container.
const ATTACHING: &str = "attaching";

/// A marker file that exists in a container's directory while plugins detach the container.
const DETACHING: &str = "detaching";

/// The directories and the timeout for CNI networking.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// The directory with the configuration files of networks, `--network_cni_config_dir`.
    pub config_dir: PathBuf,
    /// The directories with plugins, `--network_cni_plugins_dir`.
    pub plugins_dirs: Vec<PathBuf>,
    /// The directory for the containers' network state. It must survive a reboot, because the state
    /// is required to release the addresses that were allocated before.
    pub state_dir: PathBuf,
    /// How long a plugin may run before it is killed.
    pub plugin_timeout: Duration,
}

/// The networks that containers of this host can join.
#[derive(Clone, Debug)]
pub struct Networks {
    settings: Settings,
    children: Arc<dyn Children>,
    guard: Arc<Guard>,
    /// The containers that are being detached. Only one thread at a time may detach a container.
    detaching: Arc<(Mutex<BTreeSet<String>>, Condvar)>,
}

/// A container on one network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The container's ID.
    pub container: String,
    /// The request with which the container has joined.
    pub request: Join,
    /// The container's addresses on the network.
    pub addresses: Vec<IpAddr>,
}

/// A container that is being detached from its networks. As long as this value exists, the
/// container cannot be attached again.
#[derive(Debug)]
pub struct Detaching {
    networks: Networks,
    container: String,
}

impl Detaching {
    /// Waits until no other thread detaches the same container.
    fn begin(networks: &Networks, container: &str) -> Detaching {
        let (list, changed) = &*networks.detaching;
        let list = list.lock().unwrap_or_else(PoisonError::into_inner);
        let free = changed.wait_while(list, |list| list.contains(container));
        let mut list = free.unwrap_or_else(PoisonError::into_inner);
        list.insert(container.to_owned());
        Detaching {
            networks: networks.clone(),
            container: container.to_owned(),
        }
    }

    /// The container's ID.
    #[must_use]
    pub fn container(&self) -> &str {
        &self.container
    }

    /// Calls the plugins to detach the container, and blocks until they exit.
    ///
    /// # Errors
    /// See [`Networks::detach`].
    pub fn finish(self) -> Result<(), Error> {
        self.networks.detach_now(&self.container)
    }
}

impl Drop for Detaching {
    fn drop(&mut self) {
        let (list, changed) = &*self.networks.detaching;
        let mut list = list.lock().unwrap_or_else(PoisonError::into_inner);
        list.remove(&self.container);
        changed.notify_all();
    }
}

impl Networks {
    /// Creates the network manager, without accessing the disk.
    #[must_use]
    pub fn new(settings: Settings, children: Arc<dyn Children>) -> Networks {
        let guard = Guard::new(settings.state_dir.clone(), Arc::clone(&children));
        Networks {
            settings,
            children,
            guard: Arc::new(guard),
            detaching: Arc::default(),
        }
    }

    /// The directories and the timeout for CNI networking.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The firewall of the containers' internal ports.
    #[must_use]
    pub fn guard(&self) -> &Arc<Guard> {
        &self.guard
    }

    /// Creates a network namespace for a container, and attaches it to the requested networks as
    /// `eth0`, `eth1` and so on. With no networks, the namespace has only a loopback interface.
    /// Waits while a previous container with the same name is being detached.
    ///
    /// # Errors
    /// If a network does not exist, or one of its plugins fails. Nothing is left behind in that
    /// case.
    pub fn attach(&self, container: &str, requests: &[Join]) -> Result<Attached, Error> {
        let found = Configurations::read(&self.settings.config_dir);
        self.attach_to(container, requests, found)
    }

    /// Like [`Networks::attach`], for one network whose configuration the caller supplies, as the
    /// text of a configuration file.
    ///
    /// # Errors
    /// Also if the configuration is invalid.
    pub fn attach_with(
        &self,
        container: &str,
        request: &Join,
        configuration: &str,
    ) -> Result<Attached, Error> {
        let network = config::parse(configuration, Path::new("the agent"));
        let mut found = Configurations::default();
        let name = request.name.clone();
        found.networks.insert(name, network.map_err(Error::Attach)?);
        self.attach_to(container, std::slice::from_ref(request), found)
    }

    fn attach_to(
        &self,
        container: &str,
        requests: &[Join],
        found: Configurations,
    ) -> Result<Attached, Error> {
        let directory = self.directory(container)?;
        let joined = self.plan(requests, found)?;
        drop(Detaching::begin(self, container));
        let failed = |error| Error::Directory {
            action: "create",
            path: directory.clone(),
            error,
        };
        fs::create_dir_all(&self.settings.state_dir).map_err(failed)?;
        fs::create_dir(&directory).map_err(failed)?;
        let marked = fs::write(directory.join(ATTACHING), "").map_err(failed);
        let attached = marked.and_then(|()| {
            self.join(container, &directory, joined)
                .map_err(Error::Attach)
        });
        // A leftover marker only causes an unnecessary search for running plugins.
        let _ = fs::remove_file(directory.join(ATTACHING));
        if attached.is_err() {
            // Report the original error. If this cleanup fails too, the next agent retries it.
            let _ = self.detach(container);
        }
        attached
    }

    /// Looks up the requested networks.
    fn plan(&self, requests: &[Join], mut found: Configurations) -> Result<Vec<Joined>, Error> {
        let mut names = BTreeSet::new();
        let joined = requests.iter().enumerate().map(|(index, request)| {
            let name = &request.name;
            if !names.insert(name) {
                return Err(Error::DuplicateNetwork(name.clone()));
            }
            let Some(config) = found.networks.remove(name) else {
                let problems: String = found
                    .problems
                    .iter()
                    .map(|problem| format!("; {problem}"))
                    .collect();
                let name = name.clone();
                return Err(Error::UnknownNetwork { name, problems });
            };
            let mut joined = Joined {
                config,
                request: request.clone(),
                interface: format!("eth{index}"),
                result: None,
            };
            joined.verify(&self.plugins()).map_err(Error::Attach)?;
            joined.choose_version(&self.plugins());
            Ok(joined)
        });
        joined.collect()
    }

    fn join(
        &self,
        container: &str,
        directory: &Path,
        joined: Vec<Joined>,
    ) -> Result<Attached, String> {
        let namespace = directory.join(NAMESPACE);
        namespace::create(&namespace)?;
        let mut record = Record::default();
        for mut network in joined {
            // Write the record first. If the agent dies now, the next one undoes what the plugins
            // have done.
            record.joined.push(network.clone());
            record.write(&directory.join(RECORD))?;
            let interface = network.interface.clone();
            let target = Target {
                container,
                namespace: Some(&namespace),
                interface: &interface,
            };
            network.add(&self.plugins(), &target, |network| {
                record.joined.pop();
                record.joined.push(network.clone());
                record.write(&directory.join(RECORD))
            })?;
            for address in network.published() {
                firewall::admit(&*self.children, container, address)?;
            }
        }
        let guarded = self.guard.add(container, &record);
        guarded.map_err(|error| error.to_string())?;
        Ok(attached(namespace, &record))
    }

    /// The networks of a container that a previous agent attached. `None` if the container had no
    /// networks, is being detached, or was attached before the host's last reboot.
    ///
    /// # Errors
    /// If the container's record is invalid.
    pub fn recover(&self, container: &str) -> Result<Option<Attached>, Error> {
        let directory = self.directory(container)?;
        let namespace = directory.join(NAMESPACE);
        if self.is_detaching(container) || !namespace::exists(&namespace) {
            return Ok(None);
        }
        let record = Record::read(&directory.join(RECORD)).map_err(Error::Record)?;
        Ok(Some(attached(namespace, &record)))
    }

    /// The containers that were attached to the network with this name since the host's last
    /// reboot. Containers with an invalid record are skipped.
    #[must_use]
    pub fn members(&self, network: &str) -> Vec<Member> {
        let mut members = Vec::new();
        for (container, record) in records(&self.settings.state_dir) {
            for joined in record.joined {
                if joined.request.name == network {
                    members.push(Member {
                        container: container.clone(),
                        addresses: joined.addresses(),
                        request: joined.request,
                    });
                }
            }
        }
        members
    }

    /// Runs the plugins' `CHECK` command to verify a container's networks.
    ///
    /// # Errors
    /// If the setup has changed, for example because firewall rules were removed.
    pub fn check(&self, container: &str) -> Result<(), Error> {
        let directory = self.directory(container)?;
        let namespace = directory.join(NAMESPACE);
        for network in Record::read(&directory.join(RECORD))
            .map_err(Error::Record)?
            .joined
        {
            let target = Target {
                container,
                namespace: Some(&namespace),
                interface: &network.interface,
            };
            network
                .check(&self.plugins(), &target)
                .map_err(Error::Check)?;
        }
        Ok(())
    }

    /// Detaches a container from all its networks and removes its namespace. Call this after all
    /// its processes have exited. The call is idempotent, and succeeds for a container without
    /// networks.
    ///
    /// # Errors
    /// If a plugin fails. The container's record is then kept, so that the call can be retried.
    pub fn detach(&self, container: &str) -> Result<(), Error> {
        Detaching::begin(self, container).finish()
    }

    fn detach_now(&self, container: &str) -> Result<(), Error> {
        let directory = self.directory(container)?;
        if !directory.exists() {
            return Ok(());
        }
        let was_interrupted =
            directory.join(ATTACHING).exists() || directory.join(DETACHING).exists();
        if was_interrupted {
            orphans::wait(container, self.settings.plugin_timeout);
        }
        // Ignore a failure to write the marker: a full disk must not prevent detaching the
        // container.
        let _ = fs::write(directory.join(DETACHING), "");
        let namespace = directory.join(NAMESPACE);
        let has_namespace = namespace::exists(&namespace);
        let record = Record::read(&directory.join(RECORD));
        // Plugins can leave firewall rules behind in three cases: the namespace is gone, the record
        // is invalid so that they cannot be called, or a plugin was killed after it removed the
        // addresses.
        let is_incomplete = !has_namespace || record.is_err() || was_interrupted;
        let joined = record.unwrap_or_default().joined;
        let mut errors = Vec::new();
        if is_incomplete || joined.iter().any(|network| !network.published().is_empty()) {
            // Remove the rules before the address is released and another container can get it.
            errors.extend(firewall::remove_rules(&*self.children, "filter", container).err());
        }
        for network in joined.iter().rev() {
            let target = Target {
                container,
                namespace: if has_namespace {
                    Some(namespace.as_path())
                } else {
                    None
                },
                interface: &network.interface,
            };
            errors.extend(network.delete(&self.plugins(), &target).err());
        }
        if is_incomplete {
            errors.extend(firewall::remove_rules(&*self.children, "nat", container).err());
        }
        if !errors.is_empty() {
            return Err(Error::Detach(errors));
        }
        self.guard.remove(container);
        let removed = namespace::remove(&namespace).and_then(|()| fs::remove_dir_all(&directory));
        match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::Directory {
                action: "remove",
                path: directory,
                error,
            }),
            _ => Ok(()),
        }
    }

    /// Marks the attached containers for which `is_over` is true as being detached, and returns
    /// them. An agent calls this after it has recovered its containers, and before it starts new
    /// ones. It may call [`Detaching::finish`] later. Until it does, no container with the same
    /// name can be attached.
    #[must_use]
    pub fn leftovers(&self, is_over: impl Fn(&str) -> bool) -> Vec<Detaching> {
        let entries = fs::read_dir(&self.settings.state_dir);
        let names = entries
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok());
        // Skip containers that another thread is already detaching, instead of waiting for that
        // thread.
        let over = names.filter(|name| is_over(name) && !self.is_detaching(name));
        over.map(|name| Detaching::begin(self, &name)).collect()
    }

    fn is_detaching(&self, container: &str) -> bool {
        let list = self.detaching.0.lock();
        list.unwrap_or_else(PoisonError::into_inner)
            .contains(container)
    }

    fn plugins(&self) -> Plugins<'_> {
        Plugins {
            directories: &self.settings.plugins_dirs,
            timeout: self.settings.plugin_timeout,
            children: &*self.children,
        }
    }

    fn directory(&self, container: &str) -> Result<PathBuf, Error> {
        if !is_name(container) {
            return Err(Error::InvalidContainerId(container.to_owned()));
        }
        Ok(self.settings.state_dir.join(container))
    }
}

/// The records of the containers that were attached since the host's last reboot, with their IDs.
pub(super) fn records(state_dir: &Path) -> Vec<(String, Record)> {
    let mut records = Vec::new();
    for entry in fs::read_dir(state_dir).into_iter().flatten().flatten() {
        let directory = entry.path();
        if namespace::exists(&directory.join(NAMESPACE))
            && let Ok(record) = Record::read(&directory.join(RECORD))
        {
            records.push((entry.file_name().to_string_lossy().into_owned(), record));
        }
    }
    records
}

fn attached(namespace: PathBuf, record: &Record) -> Attached {
    let interfaces = record.joined.iter().map(|network| {
        let result = network.result.clone().unwrap_or_default();
        Interface::parse(&network.request.name, &network.interface, &result)
    });
    Attached {
        namespace,
        interfaces: interfaces.collect(),
    }
}
