//! Machines of a cluster.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use tepui_core::placement::{Amounts, Capacity, Free};

/// A machine without its tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// The machine's name, or the id of an agent.
    pub name: String,
    /// The machine's host name; if empty, `name` is used.
    pub hostname: String,
    /// The name under which users know the host of an agent. Empty for other machines.
    pub alias: String,
    /// All resources of the machine, reserved or not.
    pub capacity: Capacity,
    /// The reserved amounts by role. Tasks of the role and of roles below it may use them; all
    /// roles may use the rest. Only the number of GPUs is reserved, not specific GPUs.
    pub reserved: BTreeMap<Arc<str>, Amounts>,
    /// The machine's attributes, such as rack, zone or type, by name.
    pub attributes: BTreeMap<String, String>,
    /// The machine's price in thousandths; the input uses the same currency for all machines.
    pub price_milli: Option<i64>,
    /// Whether the machine accepts no more tasks, such as an agent that is drained or deactivated.
    pub closed: bool,
}

impl Machine {
    /// The free resources of the machine if it runs no tasks.
    #[must_use]
    pub fn free(&self) -> Free {
        Free::all_of(&self.capacity)
    }

    /// The machine's host name.
    #[must_use]
    pub fn host(&self) -> &str {
        match self.hostname.as_str() {
            "" => &self.name,
            host => host,
        }
    }

    /// Whether the machine is a node of Kubernetes' control plane.
    #[must_use]
    pub fn is_control_plane(&self) -> bool {
        let has = |label| self.attributes.contains_key(label);
        has("node-role.kubernetes.io/control-plane") || has("node-role.kubernetes.io/master")
    }

    /// The machine's value for `field`, which is `hostname` or an attribute. An exact name is
    /// preferred; otherwise `Rack` also finds the attribute `rack`.
    #[must_use]
    pub fn value(&self, field: &str) -> Option<&str> {
        if matches!(field, "hostname" | "@hostname") {
            return Some(self.host());
        }
        let exact = self.attributes.get(field);
        let alike = || {
            let mut all = self.attributes.iter();
            all.find(|(name, _)| same_name(name, field))
                .map(|(_, value)| value)
        };
        match exact.or_else(alike) {
            Some(value) => Some(value),
            None => is_host(field).then(|| self.host()),
        }
    }
}

/// The names of the attributes that any of these machines has.
#[must_use]
pub fn attribute_names(machines: &[Machine]) -> BTreeSet<&str> {
    let names = machines.iter().flat_map(|one| one.attributes.keys());
    names.map(String::as_str).collect()
}

/// Whether a field of a constraint, or of a `what-if --lose`, means the host name.
#[must_use]
pub fn is_host(field: &str) -> bool {
    ["hostname", "host"]
        .iter()
        .any(|name| same_name(name, field))
}

/// Whether two names are equal except for case, spaces and punctuation.
#[must_use]
pub fn same_name(left: &str, right: &str) -> bool {
    fn plain(text: &str) -> impl Iterator<Item = char> {
        let letters = text.chars().filter(|letter| letter.is_alphanumeric());
        letters.flat_map(char::to_lowercase)
    }
    plain(left).eq(plain(right))
}

/// The sum of the resources of several machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sums {
    /// The number of machines.
    pub machines: usize,
    /// The sum of the machines' resources.
    pub amounts: Amounts,
}

impl Sums {
    /// Adds one machine with these resources.
    pub fn add(&mut self, amounts: Amounts) {
        self.machines += 1;
        self.amounts += amounts;
    }
}
