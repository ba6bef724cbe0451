//! Starts and feeds the name server of this host's containers.

use crate::host_services::companion::{self, Companion, Companions};
use rustix::process::Signal;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tepui_host_network::DNS_PORT;
use tepui_name_feed::{ARGUMENT, Changes, Client, Start};
use tepui_network::{Change, Join, Update, View};

const LOG: &str = "name-server.log";

/// How long the server may take to confirm a message, before it is replaced.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

const REPLY_BYTES_MAX: u64 = 4_096;

/// The pause after a failed start.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The name server's process, and the state from which it can be started again. All methods block.
#[derive(Debug)]
pub(super) struct NameServer {
    companions: Companions,
    pid_file: PathBuf,
    /// A view with only the apps and their instances.
    apps: View,
    containers: BTreeMap<Ipv4Addr, Client>,
    running: Option<Running>,
    failure: Option<Failure>,
}

#[derive(Debug)]
struct Running {
    companion: Companion,
    socket: UnixStream,
    address: SocketAddr,
    resolvers: Vec<SocketAddr>,
}

#[derive(Debug)]
struct Failure {
    message: String,
    at: Instant,
}

impl Running {
    /// Sends a message, and waits until it has taken effect. Kills the process if that fails.
    fn send(&self, message: &impl Serialize) -> io::Result<()> {
        let exchange = || {
            let mut line = serde_json::to_vec(message)?;
            line.push(b'\n');
            (&self.socket).write_all(&line)?;
            let mut reply = String::new();
            BufReader::new((&self.socket).take(REPLY_BYTES_MAX)).read_line(&mut reply)?;
            match reply.as_str() {
                "\n" => Ok(()),
                "" => Err(io::Error::other("its process has exited")),
                error => Err(io::Error::other(error.trim_end())),
            }
        };
        exchange().inspect_err(|_| self.companion.signal(Signal::KILL))
    }
}

impl NameServer {
    /// Starts no process yet, so the previous agent's server keeps answering.
    pub(super) fn new(companions: Companions, pid_file: PathBuf) -> NameServer {
        NameServer {
            companions,
            pid_file,
            apps: View::default(),
            containers: BTreeMap::new(),
            running: None,
            failure: None,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Why the server could not be started.
    pub(super) fn problem(&self) -> Option<String> {
        Some(self.failure.as_ref()?.message.clone())
    }

    pub(super) fn apply(&mut self, update: &Update) {
        let mut changes = Changes {
            replaces_apps: update.is_snapshot,
            ..Changes::default()
        };
        if update.is_snapshot {
            self.apps = View::default();
        }
        for change in &update.changes {
            if matches!(change, Change::App(..) | Change::Instance(..)) {
                self.apps.apply(change);
                changes.apps.push(change.clone());
            }
        }
        if update.is_snapshot || !changes.apps.is_empty() {
            self.send(&changes);
        }
    }

    /// Sets how a container resolves names. `None` removes the container.
    pub(super) fn set_container(&mut self, address: Ipv4Addr, join: Option<&Join>) {
        let client = join.map(|join| Client {
            group: join.group.clone(),
            segments: join.segments.clone(),
        });
        match &client {
            Some(client) => self.containers.insert(address, client.clone()),
            None => self.containers.remove(&address),
        };
        self.send(&Changes {
            containers: BTreeMap::from([(address, client)]),
            ..Changes::default()
        });
    }

    fn send(&mut self, changes: &Changes) {
        if let Some(running) = &self.running
            && let Err(error) = running.send(changes)
        {
            tracing::warn!("the name server has failed, and will be started again: {error}");
            self.running = None;
        }
    }

    /// Starts a server, unless one with these settings runs. The new one replaces its predecessor.
    pub(super) fn keep_running(&mut self, gateway: Ipv4Addr, resolvers: &[String]) {
        let address = SocketAddr::from((gateway, DNS_PORT));
        let resolvers = resolvers.iter().filter_map(|text| text.parse().ok());
        let resolvers: Vec<SocketAddr> = resolvers.map(|ip: IpAddr| (ip, 53).into()).collect();
        if let Some(running) = &mut self.running {
            if running.companion.has_exited() {
                tracing::warn!("the name server has exited; starting another");
            } else if running.address == address && running.resolvers == resolvers {
                return;
            }
        }
        self.running = None;
        let last_failure = self.failure.as_ref();
        if last_failure.is_some_and(|failure| failure.at.elapsed() < RETRY_PAUSE) {
            return;
        }
        match self.start(address, resolvers) {
            Ok(running) => {
                self.running = Some(running);
                self.failure = None;
            }
            Err(error) => {
                self.failure = Some(Failure {
                    message: format!(
                        "cannot start the name server for containers: {error}. It needs the TCP \
                         and UDP port {DNS_PORT} on {gateway}"
                    ),
                    at: Instant::now(),
                });
            }
        }
    }

    fn start(&self, address: SocketAddr, resolvers: Vec<SocketAddr>) -> io::Result<Running> {
        // The log does not exist before the first start.
        let _ = companion::rotate(&self.companions.log(LOG));
        let (socket, stdin) = UnixStream::pair()?;
        socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
        socket.set_write_timeout(Some(REPLY_TIMEOUT))?;
        let mut command = self.companions.command(LOG)?;
        command.arg(ARGUMENT).stdin(OwnedFd::from(stdin));
        let running = Running {
            companion: self.companions.spawn(command)?,
            socket,
            address,
            resolvers,
        };
        let clients = self.containers.iter();
        let containers = clients.map(|(address, client)| (*address, Some(client.clone())));
        running.send(&Start {
            address,
            resolvers: running.resolvers.clone(),
            pid_file: self.pid_file.clone(),
            state: Changes {
                replaces_apps: true,
                apps: self.apps.snapshot(),
                containers: containers.collect(),
            },
        })?;
        Ok(running)
    }

    /// Stops the server, also one that a previous agent process has started.
    pub(super) fn stop(&mut self) {
        self.running = None;
        self.failure = None;
        self.apps = View::default();
        // There is no file if no server was started.
        let _ = fs::remove_file(&self.pid_file);
    }
}
