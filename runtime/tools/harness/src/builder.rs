//! Builds the nodes of a cluster: where each runs, and the flags by which they find each other.
//!
//! Tests, measurements and `tepui sim run --real` all begin here. They differ only in how they
//! drive the nodes afterwards.

use crate::network::{Namespace, Network, open_to_network};
use crate::node::Node;
use crate::ports::free_ports;
use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::process::Command;

/// Gives each node of one cluster a host.
#[derive(Debug, Default)]
pub struct Builder {
    /// If set, each host is a network namespace of its own, so that hosts can be cut off.
    pub network: Option<Network>,
    /// Whether each host on loopback has its own IP address, so that no agent's certificate is
    /// valid for a master's address.
    is_secure: bool,
    hosts: usize,
}

/// Where a node listens.
#[derive(Clone, Debug)]
pub struct Host {
    /// Its IP address and a port.
    pub address: String,
    /// `None` for the namespace of the thread that starts the node.
    pub namespace: Option<Namespace>,
}

impl Builder {
    /// Builds an insecure cluster, on loopback or in the namespaces of `network`.
    #[must_use]
    pub fn new(network: Option<Network>) -> Builder {
        Builder {
            network,
            ..Builder::default()
        }
    }

    /// Builds a secure cluster instead.
    #[must_use]
    pub fn secure(self) -> Builder {
        Builder {
            is_secure: true,
            ..self
        }
    }

    /// Adds a host, with a free port.
    pub fn add_host(&mut self) -> io::Result<Host> {
        self.add(free_ports(1)?[0])
    }

    /// Adds a host that listens on `port` if it has a namespace of its own. On loopback it gets a
    /// free port, because another cluster may have that one.
    pub fn add_host_with(&mut self, port: u16) -> io::Result<Host> {
        match self.network {
            Some(_) => self.add(port),
            None => self.add_host(),
        }
    }

    fn add(&mut self, port: u16) -> io::Result<Host> {
        let (ip, namespace) = match &mut self.network {
            Some(network) => (network.add()?, Some(network.node(self.hosts).clone())),
            None if self.is_secure => (format!("127.0.0.{}", self.hosts + 1), None),
            None => (String::from("127.0.0.1"), None),
        };
        self.hosts += 1;
        let address = format!("{ip}:{port}");
        Ok(Host { address, namespace })
    }

    /// The namespaces of the hosts.
    ///
    /// # Errors
    /// If the hosts share loopback.
    pub fn apart(&mut self) -> io::Result<&mut Network> {
        let why = "the nodes share one network: give their builder a Network";
        self.network.as_mut().ok_or_else(|| io::Error::other(why))
    }
}

impl Host {
    /// A host in the namespace of the calling thread.
    #[must_use]
    pub fn at(address: &str) -> Host {
        Host {
            address: address.to_owned(),
            namespace: None,
        }
    }

    /// The IP address, without the port.
    #[must_use]
    pub fn ip(&self) -> &str {
        self.address.rsplit_once(':').map_or("", |(ip, _)| ip)
    }

    /// A node that runs `command` here, as it is.
    #[must_use]
    pub fn node(&self, command: Command, work_dir: &Path) -> Node {
        self.place(Node::new(command, &self.address, work_dir))
    }

    /// A master, run by the binary `tepui`. `member` is its id and its `--masters`, unless it is
    /// the only one.
    #[must_use]
    pub fn master(
        &self,
        mut tepui: Command,
        flags: &[impl AsRef<OsStr>],
        member: Option<(usize, &str)>,
        work_dir: &Path,
    ) -> Node {
        tepui.arg("master").args(flags);
        if let Some((id, members)) = member {
            tepui.args([format!("--id={id}"), format!("--masters={members}")]);
        }
        self.place(Node::daemon(tepui, &self.address, work_dir))
    }

    /// An agent of the `masters`, unless `flags` name others.
    #[must_use]
    pub fn agent(
        &self,
        mut tepui: Command,
        flags: &[impl AsRef<str>],
        masters: &[String],
        work_dir: &Path,
    ) -> Node {
        let mut flags = flags.iter().map(AsRef::as_ref);
        tepui.arg("agent").args(flags.clone());
        if !flags.any(|flag| flag.starts_with("--master=")) {
            tepui.arg(master_flag(masters));
        }
        self.place(Node::daemon(tepui, &self.address, work_dir))
    }

    /// An instance of `tepui service` or `tepui cron`, which is its `kind`.
    #[must_use]
    pub fn scheduler(
        &self,
        mut tepui: Command,
        (kind, flags): (&str, &[impl AsRef<OsStr>]),
        masters: &[String],
        work_dir: &Path,
    ) -> Node {
        let (ip, port) = self.address.rsplit_once(':').expect("it has a port");
        tepui.arg(kind).arg(master_flag(masters)).args(flags);
        tepui.arg(format!("--http_port={port}"));
        if self.namespace.is_some() {
            open_to_network(tepui.arg(format!("--http_address={ip}")));
        }
        self.node(tepui, work_dir)
    }

    fn place(&self, node: Node) -> Node {
        Node {
            namespace: self.namespace.clone(),
            ..node
        }
    }
}

/// The flag that names these masters.
#[must_use]
pub fn master_flag(masters: &[String]) -> String {
    format!("--master={}", masters.join(","))
}

/// The value of `--masters` for these ids and addresses.
pub fn members<'a>(all: impl IntoIterator<Item = (usize, &'a str)>) -> String {
    let all = all.into_iter().map(|(id, at)| format!("{id}={at}"));
    Vec::from_iter(all).join(",")
}
