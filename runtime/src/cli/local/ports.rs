//! The ports of a local cluster.

use super::Flags;
use std::net::{IpAddr, SocketAddr, TcpListener};
use tepui_process::cli::Failure;
use tepui_process::net::listener::for_many_clients;
use tepui_schedulers::cli::{CRON, Kind, SERVICE};

/// How many port numbers are tried in the search for free ports for the agents. The search starts
/// at the first number after the masters' ports.
const PORTS_TRIED_MAX: u16 = 2_000;

/// The ports of all nodes.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) masters: Vec<u16>,
    pub(super) agents: Vec<u16>,
    pub(super) apis: Vec<Api>,
}

impl Ports {
    pub(super) fn choose(flags: &Flags) -> Result<Ports, Failure> {
        let masters: Vec<u16> = (0..flags.masters)
            .map_while(|n| flags.port.checked_add(n))
            .collect();
        if masters.len() < usize::from(flags.masters) {
            return Err(Failure::usage(format!(
                "--port={}: {} masters need ports up to 65535; choose a lower one",
                flags.port, flags.masters
            )));
        }
        for port in &masters {
            if let Err(error) = TcpListener::bind((flags.ip, *port)) {
                return Err(Failure::run(format!(
                    "port {port} for a master cannot be used: {error}; stop what listens there \
                     (another 'tepui local'?) or choose other ports with --port"
                )));
            }
        }
        let first = flags.port.saturating_add(flags.masters);
        let agents: Vec<u16> = (first..=u16::MAX)
            .take(usize::from(PORTS_TRIED_MAX))
            .filter(|port| TcpListener::bind((flags.ip, *port)).is_ok())
            .take(usize::from(flags.agents))
            .collect();
        if agents.len() < usize::from(flags.agents) {
            return Err(Failure::run(format!(
                "there are not {} free ports from {first} on; choose another --port",
                flags.agents
            )));
        }
        let mut apis = Vec::new();
        if !flags.no_schedulers {
            let is_reserved = |port: &u16| masters.contains(port) || agents.contains(port);
            for (kind, given) in [(SERVICE, flags.service_port), (CRON, flags.cron_port)] {
                let usual = Some(kind.port).filter(|port| !is_reserved(port));
                apis.push(Api::listen(kind, flags.ip, given, usual)?);
            }
        }
        Ok(Ports {
            masters,
            agents,
            apis,
        })
    }
}

/// The port of a scheduler. It is opened here and passed to the scheduler's process, so that two
/// clusters that start at the same time cannot both choose it.
#[derive(Debug)]
pub(super) struct Api {
    pub(super) kind: Kind,
    pub(super) port: u16,
    pub(super) listener: TcpListener,
}

impl Api {
    /// Listens on the `given` port. If no port is given, listens on the `usual` port if that is
    /// free, and otherwise on any free port.
    fn listen(
        kind: Kind,
        ip: IpAddr,
        given: Option<u16>,
        usual: Option<u16>,
    ) -> Result<Api, Failure> {
        let open = |port: u16| for_many_clients(SocketAddr::new(ip, port));
        let listener = match given {
            Some(port) => open(port),
            None => open(usual.unwrap_or(0)).or_else(|_| open(0)),
        };
        let api = listener.and_then(|listener| {
            let port = listener.local_addr()?.port();
            Ok(Api {
                kind,
                port,
                listener,
            })
        });
        api.map_err(|error| {
            let command = kind.command;
            let port = given.unwrap_or(kind.port);
            Failure::run(format!(
                "port {port} for 'tepui {command}' cannot be used: {error}; choose another \
                 --{command}_port"
            ))
        })
    }
}
