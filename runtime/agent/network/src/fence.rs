//! Keeps the containers of a trial cluster from connecting to anything outside that cluster.
//!
//! The rules have a table of their own, so no other rule can accept a packet before them. They stay
//! until the next boot, because containers outlive their agent. So does the list of hosts, which
//! only the table has.

use crate::programs::NFT;
use crate::{DEVICE, Problem, file_problem};
use rustix::process::geteuid;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tepui_isolation::network::{BRIDGE_DEVICE, Children};

/// nftables looks cgroups up below this directory.
const CGROUPS: &str = "/sys/fs/cgroup";

/// A rule names the depth of its cgroup, which a process in a cgroup namespace cannot know. So
/// there is one for each depth up to this.
const DEPTH_MAX: u32 = 16;

/// The firewall of one agent's containers.
#[derive(Debug)]
pub struct Fence {
    children: Arc<dyn Children>,
    cgroup: Option<PathBuf>,
}

/// `flush table` keeps the elements of sets. The plugin `ptp` gives the name `veth*` to the host's
/// end of an interface. A set can have such a pattern only since nftables 1.0.3.
fn rules(table: &str, cgroup: &Path) -> String {
    let mut rules = format!(
        r#"table inet {table}
flush table inet {table}
table inet {table} {{
  set hosts4 {{ type ipv4_addr; }}
  set hosts6 {{ type ipv6_addr; }}
  chain check {{
    ct direction reply accept
    ct status dnat accept
    oifname {{ "lo", "{DEVICE}", "{BRIDGE_DEVICE}" }} accept
    oifname "veth*" accept
    ip daddr @hosts4 accept
    ip6 daddr @hosts6 accept
    meta l4proto tcp reject with tcp reset
    reject
  }}
  chain forward {{
    type filter hook forward priority 0
    iifname "{BRIDGE_DEVICE}" goto check
    iifname "veth*" goto check
  }}
  chain output {{
    type filter hook output priority 0
"#
    );
    for depth in 1..=DEPTH_MAX {
        let path = cgroup.display();
        let _ = writeln!(
            rules,
            r#"    socket cgroupv2 level {depth} "{path}" goto check"#
        );
    }
    rules + "  }\n}\n"
}

fn no_cgroup() -> Problem {
    file_problem(Path::new(CGROUPS), &"the agent needs root and cgroup v2")
}

impl Fence {
    /// `cgroup` is the parent of all containers in cgroup v2. It identifies the tasks on the host's
    /// network.
    #[must_use]
    pub fn new(children: Arc<dyn Children>, cgroup: Option<PathBuf>) -> Fence {
        Fence { children, cgroup }
    }

    /// Checks that this host has what the rules need.
    ///
    /// # Errors
    /// The first thing that is missing.
    pub fn check_host() -> Result<(), Problem> {
        let has = |file: &str| Path::new(CGROUPS).join(file).exists();
        if !geteuid().is_root() || !(has("cgroup.controllers") || has("unified")) {
            return Err(no_cgroup());
        }
        NFT.require()
    }

    /// Loads the rules, and lets containers connect to these hosts. Earlier ones stay unless the
    /// list `is_complete`.
    ///
    /// # Errors
    /// If the rules are not in effect. No container may start then.
    pub fn load(&self, hosts: &BTreeSet<IpAddr>, is_complete: bool) -> Result<(), Problem> {
        let cgroup = self.cgroup.as_deref().ok_or_else(no_cgroup)?;
        let relative = cgroup.strip_prefix(CGROUPS).map_err(|_| no_cgroup())?;
        let found = cgroup.metadata();
        // Several agents can share a host.
        let id = found.map_err(|error| file_problem(cgroup, &error))?.ino();
        let table = format!("tepui_trial_{id}");
        let mut script = rules(&table, relative);
        if is_complete {
            let _ = writeln!(script, "flush set inet {table} hosts4");
            let _ = writeln!(script, "flush set inet {table} hosts6");
        }
        for host in hosts.iter().map(IpAddr::to_canonical) {
            let set = if host.is_ipv4() { "hosts4" } else { "hosts6" };
            let _ = writeln!(script, "add element inet {table} {set} {{ {host} }}");
        }
        NFT.run(&*self.children, "-f -", &script).map(drop)
    }
}
