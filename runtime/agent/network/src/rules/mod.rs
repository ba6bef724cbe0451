//! The network's nftables table.
//!
//! Apps and instances are only elements of sets and maps. So the time for a packet, and for a
//! change, does not depend on the number of apps. Each change is one atomic transaction.

mod elements;
#[cfg(test)]
mod tests;

pub use elements::{Facts, Subject};

use crate::flows::Translation;
use crate::layout::Layout;
use crate::programs::NFT;
use crate::{DEVICE, DNS_PORT, Problem};
use elements::{Element, ZoneNumbers};
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;
use tepui_isolation::network::Children;
use tepui_network::Tunnel;

const TABLE: &str = "inet tepui";

/// Deleting a table fails if it does not exist, and adding one succeeds if it does.
const DELETE_TABLE: &str = "add table inet tepui\ndelete table inet tepui\n";

/// The contents of the kernel's table.
#[derive(Debug)]
pub struct Rules {
    elements: BTreeMap<Subject, BTreeSet<Element>>,
    zones: ZoneNumbers,
    /// How many apps have each number of backends. Each of these numbers has a chain.
    chains: BTreeMap<usize, usize>,
    revision: u32,
    /// The users that the table allows to connect from the host.
    pub users: BTreeSet<u32>,
}

/// A change of the table.
#[derive(Debug, Default)]
pub struct Transaction {
    /// The input for `nft`. Empty if nothing changes.
    script: String,
    /// The translations that new connections no longer use.
    pub retired: BTreeSet<Translation>,
}

impl Transaction {
    /// After an error, the [`Rules`] that produced the transaction no longer match the kernel.
    pub fn commit(&self, children: &dyn Children) -> Result<(), Problem> {
        if !self.script.is_empty() {
            NFT.run(children, "-f -", &self.script)?;
        }
        Ok(())
    }
}

impl Rules {
    /// The transaction replaces whatever table the kernel has. Conntrack entries are not part of
    /// the table, so connections continue.
    pub fn build(facts: &Facts<'_>, users: BTreeSet<u32>) -> (Rules, Transaction) {
        // Start with a number that the saved table of an earlier process is unlikely to have.
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut rules = Rules {
            elements: BTreeMap::new(),
            zones: ZoneNumbers::default(),
            chains: BTreeMap::new(),
            revision: since_1970.as_micros() as u32,
            users,
        };
        let mut script = empty_table(facts.layout, &rules.users);
        script += &rules.change(facts, &facts.subjects()).script;
        script += &format!("add element {TABLE} revision {{ {} }}\n", rules.revision);
        let retired = BTreeSet::new();
        (rules, Transaction { script, retired })
    }

    /// Brings the elements of these subjects up to date.
    pub fn update(&mut self, facts: &Facts<'_>, subjects: &BTreeSet<Subject>) -> Transaction {
        let mut transaction = self.change(facts, subjects);
        if !transaction.script.is_empty() {
            let previous = self.revision;
            self.revision = previous.wrapping_add(1);
            transaction.script += &format!(
                "delete element {TABLE} revision {{ {previous} }}\n\
                 add element {TABLE} revision {{ {} }}\n",
                self.revision
            );
        }
        transaction
    }

    fn change(&mut self, facts: &Facts<'_>, subjects: &BTreeSet<Subject>) -> Transaction {
        let mut before = BTreeSet::new();
        let mut after = BTreeSet::new();
        for subject in subjects {
            let elements = facts.elements(subject, &mut self.zones);
            before.extend(self.elements.remove(subject).unwrap_or_default());
            after.extend(elements.iter().copied());
            if !elements.is_empty() {
                self.elements.insert(subject.clone(), elements);
            }
        }
        let removed: Vec<Element> = before.difference(&after).copied().collect();
        let added: Vec<Element> = after.difference(&before).copied().collect();

        let mut script = statements("delete", &removed, Element::key);
        for count in added.iter().filter_map(Element::backend_count) {
            script += &self.use_chain(count);
        }
        script += &statements("add", &added, Element::text);
        for count in removed.iter().filter_map(Element::backend_count) {
            script += &self.release_chain(count);
        }

        let mut retired: BTreeSet<_> = removed.iter().filter_map(Element::translation).collect();
        // A backend whose index has changed was removed and added.
        for translation in added.iter().filter_map(Element::translation) {
            retired.remove(&translation);
        }
        Transaction { script, retired }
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

    /// The subjects that have elements.
    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.elements.keys()
    }

    /// The translations that new connections use.
    pub fn translations(&self) -> BTreeSet<Translation> {
        let all = self.elements.values().flatten();
        all.filter_map(Element::translation).collect()
    }

    /// Whether the table should be built again, to free the numbers of zones that no longer exist.
    pub fn has_many_unused_zones(&self) -> bool {
        self.zones.count() > 10_000 + 100 * self.elements.len()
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
    NFT.run(children, "-f -", DELETE_TABLE).map(drop)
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

/// One statement for each set. `elements` must be sorted.
fn statements(verb: &str, elements: &[Element], text: fn(&Element) -> String) -> String {
    let mut script = String::new();
    for group in elements.chunk_by(|a, b| a.set() == b.set()) {
        let set = group[0].set();
        let texts: Vec<String> = group.iter().map(text).collect();
        script += &format!("{verb} element {TABLE} {set} {{ {} }}\n", texts.join(", "));
    }
    script
}
