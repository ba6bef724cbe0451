//! The network's nftables table.
//!
//! Apps and instances are only elements of sets and maps. So the time for a packet, and for a
//! change, does not depend on the number of apps. Each change is one atomic transaction.

mod elements;
#[cfg(test)]
mod tests;

use crate::programs::NFT;
use crate::{DEVICE, DNS_PORT, Problem};
use nix::unistd::User;
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;
use tepui_isolation::network::Children;
use tepui_network::host::{Difference, Element, Layout};
use tepui_network::{Segments, Tunnel};

/// Besides root, the processes of these users may connect to containers from the host. They run
/// health checks and load balancers.
const USERS: [&str; 3] = ["tepui", "tepui-proxy", "haproxy"];

const TABLE: &str = "inet tepui";

/// Deleting a table fails if it does not exist, and adding one succeeds if it does.
const DELETE_TABLE: &str = "add table inet tepui\ndelete table inet tepui\n";

/// What the kernel's table has besides its elements.
#[derive(Debug)]
pub struct Rules {
    /// How many apps have each number of backends. Each of these numbers has a chain.
    chains: BTreeMap<usize, usize>,
    revision: u32,
    /// The users that the table allows to connect from the host.
    pub users: BTreeSet<u32>,
}

/// The IDs of the users whose processes may connect to containers from the host.
pub fn trusted_users() -> BTreeSet<u32> {
    let mut ids = BTreeSet::from([0]);
    for name in USERS {
        if let Ok(Some(user)) = User::from_name(name) {
            ids.insert(user.uid.as_raw());
        }
    }
    ids
}

/// Runs a script as one transaction. After an error, the [`Rules`] that produced the script no
/// longer match the kernel.
pub fn commit(children: &dyn Children, script: &str) -> Result<(), Problem> {
    NFT.run(children, "-f -", script).map(drop)
}

impl Rules {
    /// The script replaces whatever table the kernel has. Conntrack entries are not part of the
    /// table, so connections continue.
    pub fn build(layout: &Layout, added: Vec<Element>, users: BTreeSet<u32>) -> (Rules, String) {
        // Start with a number that the saved table of an earlier process is unlikely to have.
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut rules = Rules {
            chains: BTreeMap::new(),
            revision: since_1970.as_micros() as u32,
            users,
        };
        let removed = Vec::new();
        let mut script = empty_table(layout, &rules.users);
        script += &rules.change(&Difference { removed, added });
        script += &format!("add element {TABLE} revision {{ {} }}\n", rules.revision);
        (rules, script)
    }

    /// The script that changes the table's elements.
    pub fn update(&mut self, difference: &Difference) -> String {
        let previous = self.revision;
        self.revision = previous.wrapping_add(1);
        let mut script = self.change(difference);
        script += &format!(
            "delete element {TABLE} revision {{ {previous} }}\n\
             add element {TABLE} revision {{ {} }}\n",
            self.revision
        );
        script
    }

    fn change(&mut self, difference: &Difference) -> String {
        let Difference { removed, added } = difference;
        let mut script = statements("delete", removed, elements::key);
        for count in added.iter().filter_map(elements::backend_count) {
            script += &self.use_chain(count);
        }
        script += &statements("add", added, elements::text);
        for count in removed.iter().filter_map(elements::backend_count) {
            script += &self.release_chain(count);
        }
        script
    }

    fn use_chain(&mut self, count: usize) -> String {
        let apps = self.chains.entry(count).or_default();
        *apps += 1;
        if *apps == 1 {
            chain_for(count)
        } else {
            String::new()
        }
    }

    fn release_chain(&mut self, count: usize) -> String {
        let apps = self.chains.entry(count).or_default();
        *apps = apps.saturating_sub(1);
        if *apps > 0 {
            return String::new();
        }
        self.chains.remove(&count);
        format!("flush chain {TABLE} one_of_{count}\ndelete chain {TABLE} one_of_{count}\n")
    }

    /// Whether the kernel still has this table, and not an older copy or none.
    pub fn is_current(&self, children: &dyn Children) -> Result<bool, Problem> {
        let arguments = format!("get element {TABLE} revision {{ {} }}", self.revision);
        Ok(NFT.output(children, &arguments, "")?.status == 0)
    }
}

/// Whether the table's chains have rules. `nft flush table` removes those, but keeps the sets.
pub fn has_rules(children: &dyn Children) -> Result<bool, Problem> {
    let listed = NFT.output(children, &format!("--terse list chain {TABLE} forward"), "")?;
    Ok(listed.stdout.contains("to_container"))
}

pub fn remove(children: &dyn Children) -> Result<(), Problem> {
    commit(children, DELETE_TABLE)
}

/// A script that uses all the features of nftables that the network needs.
pub fn example(layout: &Layout) -> String {
    empty_table(layout, &BTreeSet::from([0])) + chain_for(2).as_str()
}

fn empty_table(layout: &Layout, users: &BTreeSet<u32>) -> String {
    let settings = &layout.settings;
    let users: Vec<String> = users.iter().map(u32::to_string).collect();
    let variables = [
        ("DEVICE", format!("\"{DEVICE}\"")),
        ("NETWORK", settings.subnet.to_string()),
        ("VIRTUAL", settings.virtual_subnet().to_string()),
        ("OWN", layout.own.to_string()),
        ("GATEWAY", layout.gateway().to_string()),
        ("NAME_SERVER", settings.name_server().to_string()),
        ("DNS_PORT", DNS_PORT.to_string()),
        ("PORT", settings.port.to_string()),
        ("USERS", format!("{{ {} }}", users.join(", "))),
    ];
    let mut script = String::from(DELETE_TABLE);
    for (name, value) in variables {
        script += &format!("define {name} = {value}\n");
    }
    script += include_str!("table.nft");
    for index in 0..Segments::COUNT_MAX {
        script += &format!(
            "add rule {TABLE} shared_segments ct mark set {index} \
             ct mark set ip saddr . ct mark map @segments \
             ct mark . ip daddr @segments_allowed ct mark set 0 accept\n"
        );
    }
    if settings.tunnel == Tunnel::Vxlan {
        script += include_str!("vxlan.nft");
    }
    script
}

/// The chain that all apps with this number of backends share. The choice is random, because a
/// shared counter could give one app the same backend every time.
fn chain_for(count: usize) -> String {
    format!(
        "add chain {TABLE} one_of_{count}\n\
         add rule {TABLE} one_of_{count} ct mark set numgen random mod {count} goto to_backend\n"
    )
}

/// One statement for each set. `all` must be sorted.
fn statements(verb: &str, all: &[Element], text: fn(&Element) -> String) -> String {
    let mut script = String::new();
    for group in all.chunk_by(|a, b| elements::set(a) == elements::set(b)) {
        let set = elements::set(&group[0]);
        let texts: Vec<String> = group.iter().map(text).collect();
        script += &format!("{verb} element {TABLE} {set} {{ {} }}\n", texts.join(", "));
    }
    script
}
