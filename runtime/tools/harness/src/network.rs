//! Network namespaces, one per node, joined by a bridge in a separate namespace called the hub.
//! Packets between two nodes can be dropped silently, in one direction or in both.
//!
//! None of this is visible to the host: the namespaces have no names, and the kernel removes them
//! once no process or open file refers to them. This module needs root (or a user namespace in
//! which the caller is root) and iproute2's `ip`. Random packet loss also needs `nft`.

use nix::sched::{CloneFlags, setns, unshare};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

/// The first three bytes of every node's address. The last byte is the node's index plus one.
const SUBNET: &str = "10.77.0";

/// The bridge's own address, from which the harness sends requests.
const HUB: u8 = 254;

/// A hardware address that no interface has, so that frames to it are lost.
const NOWHERE: &str = "02:00:00:00:00:00";

/// Lets the insecure daemon that `command` starts admit the hub and all nodes. This sets a
/// variable, because earlier releases would reject the flag.
pub fn open_to_network(command: &mut Command) {
    command.env("TEPUI_OPEN_TO", format!("{SUBNET}.0/24"));
}

/// One network namespace.
#[derive(Clone, Debug)]
pub struct Namespace {
    file: Arc<File>,
}

impl Namespace {
    /// The namespace that the file at `path` refers to.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn open(path: &Path) -> io::Result<Namespace> {
        let file = Arc::new(File::open(path)?);
        Ok(Namespace { file })
    }

    fn of_this_thread() -> io::Result<Namespace> {
        Namespace::open(Path::new("/proc/thread-self/ns/net"))
    }

    /// Creates an empty namespace.
    fn fresh() -> io::Result<Namespace> {
        // `unshare` moves the thread that calls it, so call it in a new thread, which ends
        // afterwards.
        let create = || {
            unshare(CloneFlags::CLONE_NEWNET)?;
            Namespace::of_this_thread()
        };
        let thread = std::thread::spawn(create).join();
        thread.map_err(|_| io::Error::other("the thread that creates a namespace panicked"))?
    }

    /// Runs `action` within this namespace. Sockets that it opens and processes that it starts
    /// remain in the namespace.
    ///
    /// # Errors
    /// If `action` fails, or the kernel does not allow this process to enter the namespace.
    ///
    /// # Panics
    /// When the thread cannot return to its own namespace.
    pub fn enter<T>(&self, action: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let own = Namespace::of_this_thread()?;
        setns(&*self.file, CloneFlags::CLONE_NEWNET)?;
        let result = action();
        setns(&*own.file, CloneFlags::CLONE_NEWNET).expect("a thread may return to its namespace");
        result
    }

    /// Runs `program` within this namespace, with `input` on its standard input.
    fn run(&self, program: &str, arguments: &[&str], input: &str) -> io::Result<()> {
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::piped());
        command.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = self.enter(|| command.spawn()).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("{program} cannot be started: {error}"),
            )
        })?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes())?;
        }
        let output = child.wait_with_output()?;
        if output.status.success() {
            return Ok(());
        }
        let why = String::from_utf8_lossy(&output.stderr);
        let why = format!("{program} failed: {}\nits input:\n{input}", why.trim());
        Err(io::Error::other(why))
    }

    /// A path under which other processes can open this namespace, as long as this value exists.
    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.file.as_raw_fd())
    }
}

/// The network of a test cluster: one network namespace for each node, and a hub namespace that
/// connects them.
#[derive(Debug)]
pub struct Network {
    hub: Namespace,
    nodes: Vec<Namespace>,
    /// For each ordered pair of nodes, the number of active cuts that drop packets from the first
    /// node to the second.
    cuts: BTreeMap<(usize, usize), u32>,
}

impl Network {
    /// A network without nodes.
    ///
    /// # Errors
    /// When this process may not create namespaces, or `ip` is missing.
    pub fn new() -> io::Result<Network> {
        let hub = Namespace::fresh()?;
        let hardware = hardware_address(HUB.into());
        let bridge = format!(
            "link set lo up\nlink add hub address {hardware} type bridge\n\
             addr add {SUBNET}.{HUB}/24 dev hub\nlink set hub up\n"
        );
        hub.run("ip", &["-batch", "-"], &bridge)?;
        Ok(Network {
            hub,
            nodes: Vec::new(),
            cuts: BTreeMap::new(),
        })
    }

    /// The namespace from which the tests themselves send requests.
    #[must_use]
    pub fn hub(&self) -> &Namespace {
        &self.hub
    }

    /// A node's namespace.
    #[must_use]
    pub fn node(&self, index: usize) -> &Namespace {
        &self.nodes[index]
    }

    /// Adds a node, and returns its address.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn add(&mut self) -> io::Result<String> {
        let index = self.nodes.len();
        self.nodes.push(self.connect(index)?);
        Ok(address(index))
    }

    /// Gives a node a new, empty namespace, as after a reboot. The node must not be cut off.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn replace(&mut self, index: usize) -> io::Result<()> {
        let link = format!("node{index}");
        self.hub.run("ip", &["link", "delete", &link], "")?;
        self.nodes[index] = self.connect(index)?;
        Ok(())
    }

    fn connect(&self, index: usize) -> io::Result<Namespace> {
        let node = Namespace::fresh()?;
        let path = node.path();
        let hardware = hardware_address(index + 1);
        let outside = format!(
            "link add node{index} type veth peer name eth0 address {hardware} netns {path}\n\
             link set node{index} master hub up\n"
        );
        self.hub.run("ip", &["-batch", "-"], &outside)?;
        let address = address(index);
        let inside = format!("link set lo up\naddr add {address}/24 dev eth0\nlink set eth0 up\n");
        node.run("ip", &["-batch", "-"], &inside)?;
        Ok(node)
    }

    /// Drops all packets from the first node of each pair to the second. The nodes are not
    /// notified: their connections stay open.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn cut(&mut self, pairs: &[(usize, usize)]) -> io::Result<()> {
        let mut entries: BTreeMap<usize, String> = BTreeMap::new();
        for (from, to) in pairs {
            let cuts = self.cuts.entry((*from, *to)).or_default();
            *cuts += 1;
            if *cuts == 1 {
                let entry = format!(
                    "neigh replace {} lladdr {NOWHERE} dev eth0 nud permanent\n",
                    address(*to)
                );
                entries.entry(*from).or_default().push_str(&entry);
            }
        }
        self.change_neighbours(&entries)
    }

    /// Ends one [`Network::cut`] of each pair. Packets pass again when all cuts of the pair have
    /// ended.
    ///
    /// # Errors
    /// When the kernel refuses, or a pair was not cut.
    pub fn heal(&mut self, pairs: &[(usize, usize)]) -> io::Result<()> {
        let mut entries: BTreeMap<usize, String> = BTreeMap::new();
        for (from, to) in pairs {
            let cuts = self
                .cuts
                .get_mut(&(*from, *to))
                .filter(|cuts| **cuts > 0)
                .ok_or_else(|| io::Error::other("these nodes were not cut off"))?;
            *cuts -= 1;
            if *cuts == 0 {
                let entry = format!("neigh del {} dev eth0\n", address(*to));
                entries.entry(*from).or_default().push_str(&entry);
            }
        }
        self.change_neighbours(&entries)
    }

    fn change_neighbours(&self, entries: &BTreeMap<usize, String>) -> io::Result<()> {
        for (node, entries) in entries {
            self.nodes[*node].run("ip", &["-batch", "-"], entries)?;
        }
        Ok(())
    }

    /// From now on, drops this percentage of all packets that reach a node. Zero drops none.
    ///
    /// # Errors
    /// When the kernel refuses or `nft` is missing.
    pub fn lose(&self, node: usize, percent: u8) -> io::Result<()> {
        let mut rules = String::from("table ip faults\ndelete table ip faults\n");
        if percent > 0 {
            rules.push_str(&format!(
                "table ip faults {{\nchain input {{\ntype filter hook input priority 0\n\
                 iifname eth0 numgen random mod 100 < {percent} drop\n}}\n}}\n"
            ));
        }
        self.nodes[node].run("nft", &["-f", "-"], &rules)
    }
}

fn address(index: usize) -> String {
    format!("{SUBNET}.{}", index + 1)
}

/// A fixed hardware address, so that the neighbours' caches stay valid when a node is replaced.
fn hardware_address(last_byte: usize) -> String {
    format!("02:00:0a:4d:00:{last_byte:02x}")
}
