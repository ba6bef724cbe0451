//! Exceptions for the network in iptables' `filter` table.
//!
//! Docker and ufw drop packets there by default, and a packet must pass all tables. These rules
//! accept broadly, because the network's own nftables table enforces the policy.

use crate::programs::Program;
use crate::{DEVICE, DNS_PORT, Problem};
use tepui_isolation::network::Children;
use tepui_network::host::Layout;

const FORWARD: &str = "TEPUI-FORWARD";
const INPUT: &str = "TEPUI-INPUT";
const TUNNEL: &str = "TEPUI-TUNNEL";

/// The chain in which operators restrict the containers on CNI networks.
const ADMIN: &str = "CNI-ADMIN";

struct Family {
    list: Program,
    restore: Program,
}

const IPV4: Family = Family {
    list: Program::new("iptables", "iptables"),
    restore: Program::new("iptables-restore", "iptables"),
};

const IPV6: Family = Family {
    list: Program::new("ip6tables", "iptables"),
    restore: Program::new("ip6tables-restore", "iptables"),
};

struct Chain {
    name: &'static str,
    /// The built-in chain that jumps here.
    parent: &'static str,
    /// Whether the jump comes before the parent's other rules.
    is_first: bool,
    /// As `iptables -S` prints them, so that they can be compared.
    rules: Vec<String>,
}

fn tunnel_chain(layout: &Layout) -> Chain {
    let port = layout.settings.port;
    Chain {
        name: TUNNEL,
        parent: "INPUT",
        // This opens a port to the outside, so the operator's rules take precedence.
        is_first: false,
        rules: vec![format!("-p udp -m udp --dport {port} -j ACCEPT")],
    }
}

fn ipv4_chains(layout: &Layout) -> [Chain; 3] {
    let network = layout.settings.subnet;
    let to_dns = format!("-s {} -d {}/32", layout.own, layout.gateway());
    let forward = Chain {
        name: FORWARD,
        parent: "FORWARD",
        is_first: true,
        rules: vec![
            format!("-s {network} -j {ADMIN}"),
            format!("-d {network} -j {ADMIN}"),
            format!("-s {network} -j ACCEPT"),
            format!("-d {network} -j ACCEPT"),
        ],
    };
    let input = Chain {
        name: INPUT,
        parent: "INPUT",
        is_first: true,
        rules: vec![
            format!("-i {DEVICE} -j ACCEPT"),
            format!("{to_dns} -p udp -m udp --dport {DNS_PORT} -j ACCEPT"),
            format!("{to_dns} -p tcp -m tcp --dport {DNS_PORT} -j ACCEPT"),
            format!("-s {network} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT"),
        ],
    };
    [forward, input, tunnel_chain(layout)]
}

/// Adds the rules that are missing or differ.
pub fn ensure(children: &dyn Children, layout: &Layout) -> Result<(), Problem> {
    IPV4.change(children, |listed| additions(listed, &ipv4_chains(layout)))?;
    if layout.address.is_ipv6() {
        IPV6.change(children, |listed| {
            additions(listed, &[tunnel_chain(layout)])
        })?;
    }
    Ok(())
}

pub fn remove(children: &dyn Children) -> Result<(), Problem> {
    IPV4.change(children, removals)?;
    IPV6.change(children, removals)
}

impl Family {
    /// Runs the commands that `plan` derives from the current rules, in one transaction.
    fn change(
        &self,
        children: &dyn Children,
        plan: impl Fn(&str) -> String,
    ) -> Result<(), Problem> {
        // Where iptables is missing or does not work, it drops no packets either.
        let Ok(listed) = self.list.run(children, "--wait 2 -S", "") else {
            return Ok(());
        };
        let commands = plan(&listed);
        if commands.is_empty() {
            return Ok(());
        }
        let script = format!("*filter\n{commands}COMMIT\n");
        self.restore
            .run(children, "--noflush --wait 2", &script)
            .map(drop)
    }
}

fn additions(listed: &str, chains: &[Chain]) -> String {
    let has = |wanted: &str| listed.lines().any(|line| line == wanted);
    let mut commands = String::new();
    for chain in chains {
        let Chain { name, parent, .. } = chain;
        if *name == FORWARD && !has(&format!("-N {ADMIN}")) {
            commands += &format!("-N {ADMIN}\n");
        }
        let prefix = format!("-A {name} ");
        let current = listed.lines().filter_map(|line| line.strip_prefix(&prefix));
        if !current.eq(chain.rules.iter().map(String::as_str)) {
            // This creates the chain, or empties it.
            commands += &format!(":{name} - [0:0]\n");
            for rule in &chain.rules {
                commands += &format!("{prefix}{rule}\n");
            }
        }
        if !has(&format!("-A {parent} -j {name}")) {
            let action = if chain.is_first { "-I" } else { "-A" };
            commands += &format!("{action} {parent} -j {name}\n");
        }
    }
    commands
}

fn removals(listed: &str) -> String {
    let mut commands = String::new();
    for name in [FORWARD, INPUT, TUNNEL] {
        let jump = format!(" -j {name}");
        for rule in listed.lines().filter_map(|line| line.strip_prefix("-A ")) {
            if rule.ends_with(&jump) {
                commands += &format!("-D {rule}\n");
            }
        }
        let declaration = format!("-N {name}");
        if listed.lines().any(|line| line == declaration) {
            commands += &format!("-F {name}\n-X {name}\n");
        }
    }
    commands
}
