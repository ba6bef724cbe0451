//! Everything that a host needs in order to route, filter and resolve names.

use crate::names::full_name;
use crate::{Endpoint, Segments, Settings, Subnet, Zone};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use serde::{Deserialize, Serialize};

/// A host on the network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostEntry {
    /// The host's name, for messages.
    pub hostname: String,
    /// The IPv4 or IPv6 address to which other hosts send the tunnel's packets.
    pub address: String,
    /// The host's public WireGuard key, in Base64. Empty with VXLAN.
    pub public_key: String,
}

/// An app on the network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppEntry {
    /// The app's virtual address, as [`Ipv4Addr::to_bits`] returns it.
    pub address: u32,
    /// The zones that may connect, besides the app's own.
    pub allowed: BTreeSet<Zone>,
    /// Whether all zones may connect.
    pub is_open: bool,
    /// How the app's names resolve.
    #[serde(default)]
    pub names: AppNames,
}

/// Which DNS names an app has besides its own, and whom they are visible to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppNames {
    /// Further names within the app's zone.
    pub aliases: BTreeSet<String>,
    /// Whether each instance has a name with its number.
    pub has_identity: bool,
    /// Whether the rules of the 0.4 defaults apply to containers of other zones. `*` then gives
    /// them no name that may be a public domain, and those that are not admitted get no answer
    /// from outside DNS either.
    pub is_strict: bool,
    /// The segments of the app's latest version. Containers that are separate from them cannot
    /// resolve its names.
    #[serde(default)]
    pub segments: Segments,
}

impl AppEntry {
    /// The app's virtual address.
    #[must_use]
    pub const fn address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.address)
    }

    /// Whether a container in the zone `client` may connect to this app, whose id is `id`.
    #[must_use]
    pub fn admits(&self, id: &str, client: &Zone) -> bool {
        self.is_open || self.allowed.contains(client) || Zone::of_app(id) == *client
    }
}

/// An instance of an app that has an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceEntry {
    /// The id of the app.
    pub app: Arc<str>,
    /// Whether the instance gets new connections to the app's virtual address.
    pub is_ready: bool,
    /// The instance's number, if it has an identity.
    #[serde(default)]
    pub number: Option<u32>,
    /// The segments with which the instance was launched.
    #[serde(default)]
    pub segments: Segments,
}

impl InstanceEntry {
    /// The instance's place on the network.
    #[must_use]
    pub fn endpoint(&self) -> Endpoint {
        Endpoint {
            zone: Zone::of_app(&self.app),
            segments: self.segments.clone(),
        }
    }
}

/// A change of a [`View`]. `None` removes the entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The network was enabled, reconfigured or disabled.
    Settings(Option<Settings>),
    /// The host with this subnet.
    Host(Subnet, Option<HostEntry>),
    /// The app with this id.
    App(Arc<str>, Option<AppEntry>),
    /// The instance with this address, as [`Ipv4Addr::to_bits`] returns it.
    Instance(u32, Option<InstanceEntry>),
}

/// The state of the whole network. Applying a change takes logarithmic time.
///
/// Changes may arrive in any order, so an instance can refer to an app that is not listed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    settings: Option<Settings>,
    hosts: BTreeMap<Subnet, HostEntry>,
    apps: BTreeMap<Arc<str>, AppEntry>,
    instances: BTreeMap<u32, InstanceEntry>,
    /// The ids of the apps with each DNS name. `/a.b` and `/b/a` have the same name.
    by_name: BTreeMap<String, BTreeSet<Arc<str>>>,
    /// The addresses of each app's instances.
    by_app: BTreeMap<Arc<str>, BTreeSet<u32>>,
    /// The ids of the apps with each alias, by its full name.
    #[serde(default)]
    by_alias: BTreeMap<String, BTreeSet<Arc<str>>>,
}

impl View {
    /// The settings. `None` while the network is disabled.
    #[must_use]
    pub const fn settings(&self) -> Option<&Settings> {
        self.settings.as_ref()
    }

    /// The hosts, by their subnets.
    #[must_use]
    pub const fn hosts(&self) -> &BTreeMap<Subnet, HostEntry> {
        &self.hosts
    }

    /// The apps, by their ids.
    #[must_use]
    pub const fn apps(&self) -> &BTreeMap<Arc<str>, AppEntry> {
        &self.apps
    }

    /// The instance with this address.
    #[must_use]
    pub fn instance(&self, address: Ipv4Addr) -> Option<&InstanceEntry> {
        self.instances.get(&address.to_bits())
    }

    /// All instances, in the order of their addresses.
    pub fn instances(&self) -> impl Iterator<Item = (Ipv4Addr, &InstanceEntry)> {
        let all = self.instances.iter();
        all.map(|(address, instance)| (Ipv4Addr::from_bits(*address), instance))
    }

    /// The instances of an app.
    pub fn instances_of(&self, app: &str) -> impl Iterator<Item = (Ipv4Addr, &InstanceEntry)> {
        let addresses = self.by_app.get(app).into_iter().flatten();
        addresses.map(|address| (Ipv4Addr::from_bits(*address), &self.instances[address]))
    }

    /// The instances on the host with this subnet.
    pub fn instances_on(&self, host: Subnet) -> impl Iterator<Item = (Ipv4Addr, &InstanceEntry)> {
        let from = self.instances.range(host.address(0).to_bits()..);
        from.map(|(address, instance)| (Ipv4Addr::from_bits(*address), instance))
            .take_while(move |(address, _)| host.contains(*address))
    }

    /// The instances that get new connections to an app's virtual address, from a host to which
    /// the hosts in `unresponsive` do not respond.
    ///
    /// If only unresponsive hosts have ready instances, those instances are still used. Nothing is
    /// gained by refusing the connection, and the host may only be slow.
    #[must_use]
    pub fn backends(&self, app: &str, unresponsive: &BTreeSet<Subnet>) -> Vec<Ipv4Addr> {
        let mut responsive = Vec::new();
        let mut others = Vec::new();
        for (address, instance) in self.instances_of(app) {
            if !instance.is_ready {
                continue;
            }
            if unresponsive.contains(&Settings::host_subnet_of(address)) {
                others.push(address);
            } else {
                responsive.push(address);
            }
        }
        if responsive.is_empty() {
            others
        } else {
            responsive
        }
    }

    /// Whether a container in the zone `client` may connect to the instance with this address,
    /// unless segments separate the two.
    #[must_use]
    pub fn admits(&self, client: &Zone, address: Ipv4Addr) -> bool {
        let Some(instance) = self.instance(address) else {
            return false;
        };
        match self.apps.get(&instance.app) {
            Some(app) => app.admits(&instance.app, client),
            None => Zone::of_app(&instance.app) == *client,
        }
    }

    pub(crate) fn with_name(&self, name: &str) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        self.by_name.get(name).into_iter().flatten()
    }

    pub(crate) fn with_alias(&self, name: &str) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        self.by_alias.get(name).into_iter().flatten()
    }

    fn index_aliases(&mut self, id: &Arc<str>, app: Option<&AppEntry>, is_member: bool) {
        for alias in app.iter().flat_map(|app| &app.names.aliases) {
            let name = Zone::of_app(id).full_name(alias);
            index(&mut self.by_alias, name, id, is_member);
        }
    }

    /// Applies a change. Returns whether the view differs afterwards.
    pub fn apply(&mut self, change: &Change) -> bool {
        match change {
            Change::Settings(settings) => {
                core::mem::replace(&mut self.settings, *settings) != *settings
            }
            Change::Host(subnet, host) => set(&mut self.hosts, subnet, host.as_ref()) != *host,
            Change::App(id, app) => {
                index(&mut self.by_name, full_name(id), id, app.is_some());
                let before = set(&mut self.apps, id, app.as_ref());
                self.index_aliases(id, before.as_ref(), false);
                self.index_aliases(id, app.as_ref(), true);
                before != *app
            }
            Change::Instance(address, instance) => {
                let before = set(&mut self.instances, address, instance.as_ref());
                if let Some(before) = &before {
                    index(&mut self.by_app, Arc::clone(&before.app), address, false);
                }
                if let Some(after) = instance {
                    index(&mut self.by_app, Arc::clone(&after.app), address, true);
                }
                before != *instance
            }
        }
    }

    /// The changes that turn an empty view into this one.
    #[must_use]
    pub fn snapshot(&self) -> Vec<Change> {
        let mut changes = alloc::vec![Change::Settings(self.settings)];
        for (subnet, host) in &self.hosts {
            changes.push(Change::Host(*subnet, Some(host.clone())));
        }
        for (id, app) in &self.apps {
            changes.push(Change::App(Arc::clone(id), Some(app.clone())));
        }
        for (address, instance) in &self.instances {
            changes.push(Change::Instance(*address, Some(instance.clone())));
        }
        changes
    }
}

/// Inserts or removes an entry, and returns its previous value.
fn set<K: Ord + Clone, V: Clone>(map: &mut BTreeMap<K, V>, key: &K, new: Option<&V>) -> Option<V> {
    match new {
        Some(value) => map.insert(key.clone(), value.clone()),
        None => map.remove(key),
    }
}

/// Adds `member` to the set under `key`, or removes it. Empty sets are removed.
fn index<K: Ord, V: Ord + Clone>(
    sets: &mut BTreeMap<K, BTreeSet<V>>,
    key: K,
    member: &V,
    is_member: bool,
) {
    if is_member {
        sets.entry(key).or_default().insert(member.clone());
    } else if let Some(set) = sets.get_mut(&key) {
        set.remove(member);
        if set.is_empty() {
            sets.remove(&key);
        }
    }
}
