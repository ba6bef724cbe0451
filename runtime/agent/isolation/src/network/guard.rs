//! Keeps machines outside the cluster away from internal ports.
//!
//! The rules are in iptables' `mangle` table. A packet passes that table before `filter`, so no
//! rule of Docker, ufw or a CNI plugin can accept it first. Several agents can share a host, so the
//! names of the chains contain a hash of the agent's directory:
//!
//! ```text
//! TEPUI-PORTS-hash     sends each new connection to an internal port to the next chain
//! TEPUI-FROM-hash      returns for the admitted clients, and drops the rest
//! TEPUI-FROM-hash-N    the same for a share of the clients, if there are many
//! ```
//!
//! The host's own connections do not pass `FORWARD`, and so are always admitted.

use super::clients::AddressRange;
use super::config::BRIDGE_DEVICE;
use super::firewall::{call, restore};
use super::join::PortMapping;
use super::program::Children;
use super::record::Record;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::net::IpAddr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

pub(super) const PORTS_CHAIN: &str = "TEPUI-PORTS-";
pub(super) const CLIENTS_CHAIN: &str = "TEPUI-FROM-";

/// The maximum number of clients. The rules for more would exceed the limit on a program's output.
pub const CLIENTS_MAX: usize = 12_000;

/// More single addresses than this are spread over several chains, by their last bits. A new
/// connection then passes about 140 rules among 5,000 hosts, and a new host changes one chain.
const BUCKETS: u8 = 64;

/// This bit of an address's first byte also selects the chain, because iptables 1.8.7 turns a mask
/// that starts with a zero byte into a rule that the kernel refuses.
const TOP_BIT: u8 = 0x80;

/// The rules of each chain, by the chain's name.
type Chains = BTreeMap<String, Vec<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    V4,
    V6,
}

impl Family {
    pub const ALL: [Family; 2] = [Family::V4, Family::V6];

    const fn of(is_ipv4: bool) -> Family {
        if is_ipv4 { Family::V4 } else { Family::V6 }
    }

    const fn program(self) -> &'static str {
        match self {
            Family::V4 => "iptables",
            Family::V6 => "ip6tables",
        }
    }

    /// The rules of a table, as `iptables -S` prints them.
    pub(crate) fn list(self, children: &dyn Children, table: &str) -> Result<String, String> {
        let arguments = ["--wait", "-t", table, "-S"];
        let listed = call(children, self.program(), &arguments, "")?;
        match listed.status {
            0 => Ok(listed.stdout),
            _ => Err(listed.stderr.trim().to_owned()),
        }
    }
}

/// An address of a container that needs rules.
#[derive(Clone, Debug)]
struct Endpoint {
    address: IpAddr,
    is_on_bridge: bool,
    /// Its internal ports.
    ports: Vec<PortMapping>,
}

fn endpoints(record: &Record) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    for network in &record.joined {
        let mut plugins = network.config.plugins.iter();
        let is_on_bridge = plugins.any(|plugin| {
            plugin
                .get("bridge")
                .is_some_and(|name| name == BRIDGE_DEVICE)
        });
        let mappings = network.request.port_mappings.iter();
        let ports: Vec<PortMapping> = mappings.filter(|port| port.internal).cloned().collect();
        // One rule admits all containers on the bridge.
        if is_on_bridge && ports.is_empty() {
            continue;
        }
        endpoints.extend(network.addresses().into_iter().map(|address| Endpoint {
            address,
            is_on_bridge,
            ports: ports.clone(),
        }));
    }
    endpoints
}

#[derive(Debug, Default)]
struct State {
    /// Whether `containers` includes those that a previous process has attached.
    is_recovered: bool,
    containers: BTreeMap<String, Vec<Endpoint>>,
    /// `None` until they are set. The clients that a previous process has admitted then stay.
    clients: Option<BTreeSet<AddressRange>>,
    /// The families that may have chains in the kernel, each with the rules that are known to be
    /// there.
    written: BTreeMap<Family, Chains>,
}

impl State {
    fn endpoints(&self, family: Family) -> impl Iterator<Item = &Endpoint> {
        let all = self.containers.values().flatten();
        all.filter(move |endpoint| Family::of(endpoint.address.is_ipv4()) == family)
    }

    fn has_ports(&self, family: Family) -> bool {
        let mut endpoints = self.endpoints(family);
        endpoints.any(|endpoint| !endpoint.ports.is_empty())
    }
}

/// The firewall of one agent's internal ports. The rules exist only while there are such ports, and
/// stay while the agent is stopped. The methods block while iptables runs.
pub struct Guard {
    state_dir: PathBuf,
    children: Arc<dyn Children>,
    state: Mutex<State>,
    on_new_port: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard").finish_non_exhaustive()
    }
}

/// The rules for internal ports could not be written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot restrict internal ports to the cluster's hosts: {0}")]
pub struct GuardError(String);

impl Guard {
    pub(super) fn new(state_dir: PathBuf, children: Arc<dyn Children>) -> Guard {
        Guard {
            state_dir,
            children,
            state: Mutex::default(),
            on_new_port: OnceLock::new(),
        }
    }

    /// Has `notify` called whenever a container with an internal port was attached. Only the first
    /// call has an effect.
    pub fn on_new_port(&self, notify: impl Fn() + Send + Sync + 'static) {
        let _ = self.on_new_port.set(Box::new(notify));
    }

    /// Whether any container has an internal port.
    #[must_use]
    pub fn has_ports(&self) -> bool {
        let state = self.lock();
        Family::ALL.iter().any(|family| state.has_ports(*family))
    }

    /// Admits these clients in place of the previous ones, and restores rules that another program
    /// has removed. The host and its containers are always admitted.
    ///
    /// # Errors
    /// If iptables fails, or there are more than [`CLIENTS_MAX`] clients. The previous clients then
    /// stay admitted.
    pub fn admit(&self, clients: BTreeSet<AddressRange>) -> Result<(), GuardError> {
        let mut state = self.lock();
        let count = clients.len();
        if count > CLIENTS_MAX {
            self.apply(&mut state)?;
            let text = format!("{count} addresses are more than the limit of {CLIENTS_MAX}");
            return Err(GuardError(text));
        }
        state.clients = Some(clients);
        self.apply(&mut state)
    }

    /// Whether the rules have dropped a connection since the admitted clients last changed. False
    /// if iptables fails.
    #[must_use]
    pub fn has_dropped(&self) -> bool {
        let families = Vec::from_iter(self.lock().written.keys().copied());
        let start = format!("-A {}", Names::of(&self.state_dir).clients);
        let is_used_drop = |rule: &str| {
            rule.starts_with(&start) && rule.contains("-j DROP") && !rule.contains("-c 0 ")
        };
        families.into_iter().any(|family| {
            // `-v` adds `-c PACKETS BYTES` to each rule.
            let arguments = ["--wait", "-t", "mangle", "-S", "-v"];
            let listed = call(&*self.children, family.program(), &arguments, "");
            listed.is_ok_and(|listed| listed.stdout.lines().any(is_used_drop))
        })
    }

    /// Adds a container that was attached, but has not started yet.
    ///
    /// # Errors
    /// If it has an internal port that cannot be restricted. It must then not start.
    pub(super) fn add(&self, container: &str, record: &Record) -> Result<(), GuardError> {
        let endpoints = endpoints(record);
        if endpoints.is_empty() {
            return Ok(());
        }
        let has_ports = endpoints.iter().any(|one| !one.ports.is_empty());
        let mut state = self.lock();
        state.containers.insert(container.to_owned(), endpoints);
        let applied = self.apply(&mut state);
        if !has_ports {
            // The container is only a client, and the next call of `admit` tries again.
            return Ok(());
        }
        if let Some(notify) = self.on_new_port.get() {
            notify();
        }
        applied
    }

    /// Removes a container whose ports are no longer mapped. Its record must still exist.
    pub(super) fn remove(&self, container: &str) {
        let mut state = self.lock();
        if state.containers.remove(container).is_some() {
            // Ignore a failure: the rules that are left open no port.
            let _ = self.apply(&mut state);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if !state.is_recovered {
            state.is_recovered = true;
            for (container, record) in super::networks::records(&self.state_dir) {
                state.containers.insert(container, endpoints(&record));
            }
            for family in Family::ALL {
                if state.has_ports(family) {
                    state.written.insert(family, Chains::new());
                }
            }
        }
        state
    }

    fn apply(&self, state: &mut State) -> Result<(), GuardError> {
        let [first, second] = Family::ALL.map(|family| self.apply_family(state, family));
        first.and(second).map_err(GuardError)
    }

    fn apply_family(&self, state: &mut State, family: Family) -> Result<(), String> {
        let has_ports = state.has_ports(family);
        if !has_ports && !state.written.contains_key(&family) {
            return Ok(());
        }
        let names = Names::of(&self.state_dir);
        let listed = family.list(&*self.children, "mangle")?;
        let mut found = names.find(&listed);
        let mut wanted = Chains::new();
        if has_ports {
            let rules = port_rules(state.endpoints(family), &names.clients);
            wanted.insert(names.ports.clone(), rules);
            let has_clients = found.get(names.clients.as_str()) > Some(&0);
            if state.clients.is_none() && has_clients {
                found.retain(|name, _| *name == names.ports);
            } else {
                let clients = state.clients.iter().flatten().copied();
                wanted.extend(client_chains(clients, family, &names.clients));
            }
        }
        // If the transaction fails or takes too long, the state of the chains is unknown.
        let written = state.written.insert(family, Chains::new());
        let jump = format!("FORWARD -j {}", names.ports);
        let has_jump = listed.lines().any(|line| line == format!("-A {jump}"));
        let mut script = String::new();
        if has_jump && !has_ports {
            let _ = writeln!(script, "-D {jump}");
        }
        script += &changes(&found, &written.unwrap_or_default(), &wanted);
        if has_ports && !has_jump {
            let _ = writeln!(script, "-I {jump}");
        }
        if !script.is_empty() {
            let script = format!("*mangle\n{script}COMMIT\n");
            let output = restore(&*self.children, family.program(), &script)?;
            if output.status != 0 {
                return Err(output.stderr.trim().to_owned());
            }
        }
        if has_ports {
            state.written.insert(family, wanted);
        } else {
            state.written.remove(&family);
        }
        Ok(())
    }
}

/// The names of one agent's chains.
struct Names {
    ports: String,
    clients: String,
}

impl Names {
    fn of(state_dir: &Path) -> Names {
        let path = state_dir.canonicalize();
        let path = path.as_deref().unwrap_or(state_dir);
        // FNV-1a. The result must stay the same in later releases, which adopt the chains.
        let mut hash = 0x811c_9dc5_u32;
        for byte in path.as_os_str().as_bytes() {
            hash = (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
        }
        Names {
            ports: format!("{PORTS_CHAIN}{hash:08x}"),
            clients: format!("{CLIENTS_CHAIN}{hash:08x}"),
        }
    }

    /// The agent's chains in the output of `iptables -S`, each with the number of its rules.
    fn find<'a>(&self, listed: &'a str) -> BTreeMap<&'a str, usize> {
        let mut found = BTreeMap::new();
        for line in listed.lines() {
            let mut words = line.split(' ');
            if let (Some(action), Some(name)) = (words.next(), words.next())
                && (name == self.ports || name.starts_with(&self.clients))
            {
                let count = found.entry(name).or_insert(0);
                if action == "-A" {
                    *count += 1;
                }
            }
        }
        found
    }
}

/// The commands that turn the chains that were `found` into the `wanted` ones. Rules are compared
/// with the `written` ones, because each version of iptables prints them in its own way.
fn changes(found: &BTreeMap<&str, usize>, written: &Chains, wanted: &Chains) -> String {
    let mut declarations = String::new();
    let mut commands = String::new();
    for (name, rules) in wanted {
        if written.get(name) == Some(rules) && found.get(name.as_str()) == Some(&rules.len()) {
            continue;
        }
        // This creates the chain, or empties it.
        let _ = writeln!(declarations, ":{name} - [0:0]");
        for rule in rules {
            let _ = writeln!(commands, "-A {name} {rule}");
        }
    }
    // A chain can be deleted only when no other one refers to it.
    for action in ["-F", "-X"] {
        for name in found.keys().filter(|name| !wanted.contains_key(**name)) {
            let _ = writeln!(commands, "{action} {name}");
        }
    }
    declarations + &commands
}

fn port_rules<'a>(endpoints: impl Iterator<Item = &'a Endpoint>, clients: &str) -> Vec<String> {
    let mut rules = vec![
        String::from("-m conntrack ! --ctstate NEW -j RETURN"),
        format!("-i {BRIDGE_DEVICE} -j RETURN"),
        String::from("-i docker0 -j RETURN"),
    ];
    let mut restrictions = Vec::new();
    for endpoint in endpoints {
        let address = endpoint.address;
        if !endpoint.is_on_bridge {
            rules.push(format!("-s {address} -j RETURN"));
        }
        for port in &endpoint.ports {
            let to = format!("-d {address} -p {}", port.protocol_name());
            let (outside, inside) = (port.host_port, port.container_port);
            restrictions.push(format!(
                "{to} -m conntrack --ctstate DNAT --ctorigdstport {outside} -j {clients}"
            ));
            if endpoint.is_on_bridge {
                // A neighbour of a host without a firewall could route to the container's address.
                restrictions.push(format!(
                    "{to} --dport {inside} -m conntrack ! --ctstate DNAT -j {clients}"
                ));
            }
        }
    }
    rules.extend(restrictions);
    rules
}

fn client_chains(all: impl Iterator<Item = AddressRange>, family: Family, name: &str) -> Chains {
    let clients = Vec::from_iter(all.filter(|client| Family::of(client.is_ipv4()) == family));
    let has_buckets = clients.len() > usize::from(BUCKETS);
    let mut first = Vec::new();
    let mut buckets: BTreeMap<u8, Vec<String>> = BTreeMap::new();
    for client in clients {
        let rule = format!("-s {client} -j RETURN");
        match client.outer_bytes() {
            Some((high, low)) if has_buckets => {
                let bucket = (high & TOP_BIT) | (low % BUCKETS);
                buckets.entry(bucket).or_default().push(rule);
            }
            _ => first.push(rule),
        }
    }
    let mut chains = Chains::new();
    let mask = BUCKETS - 1;
    for (bucket, rules) in buckets {
        let (high, low) = (bucket & TOP_BIT, bucket & mask);
        let sources = match family {
            Family::V4 => format!("{high}.0.0.{low}/{TOP_BIT}.0.0.{mask}"),
            Family::V6 => format!("{high:x}00::{low:x}/{TOP_BIT:x}00::{mask:x}"),
        };
        // After `-g`, a `RETURN` also leaves the first chain.
        first.push(format!("-s {sources} -g {name}-{bucket}"));
        chains.insert(format!("{name}-{bucket}"), rules);
    }
    chains.insert(name.to_owned(), first);
    for rules in chains.values_mut() {
        rules.push(String::from("-j DROP"));
    }
    chains
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[test]
    fn a_new_host_among_thousands_changes_one_short_chain() {
        let chains = |count: u32| {
            let addresses = (0..count).map(|n| IpAddr::V4(Ipv4Addr::from_bits(0x0a00_0000 + n)));
            client_chains(addresses.map(AddressRange::from), Family::V4, "FROM")
        };
        let before = chains(5_000);
        let found = before.iter().map(|(name, rules)| (&**name, rules.len()));
        let found = found.collect();
        assert_eq!(changes(&found, &before, &before), "");
        let script = changes(&found, &before, &chains(5_001));
        assert!(script.starts_with(":FROM-8 - [0:0]\n-A"), "{script}");
        assert!(script.lines().count() < 100, "{script}");
        assert_eq!(before["FROM"][8], "-s 0.0.0.8/128.0.0.63 -g FROM-8");
    }
}
