//! Derives the name of each host from the names in its certificate.

use super::AccessManager;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tepui_api::model::HostNames;
use tepui_core::access::{Host, HostId};

/// The table of hosts in the access state.
pub type Hosts = Arc<BTreeMap<HostId, Arc<Host>>>;

/// A name that several hosts ask for identifies none of them, so none of them gets it. Revoked
/// hosts do not count, so that a replacement can take over a name.
fn derive(hosts: &Hosts) -> HostNames {
    let mut users: HashMap<&str, usize> = HashMap::new();
    let current = hosts.values().filter(|host| host.revoked.is_none());
    for name in current.filter_map(|host| host.wanted_name()) {
        *users.entry(name).or_default() += 1;
    }
    let mut names = HostNames::default();
    for (id, host) in hosts.iter() {
        let Some(name) = host.wanted_name() else {
            continue;
        };
        if users.get(name).is_some_and(|count| *count > 1) {
            continue;
        }
        let name: Arc<str> = Arc::from(name);
        if let (Some(master), None) = (host.master, host.revoked) {
            let master = Arc::from(master.0.to_string());
            names.by_master.insert(master, Arc::clone(&name));
        }
        names.by_host.insert(id.0, name);
    }
    names
}

impl AccessManager {
    /// The names of `hosts`. The same value is returned until the table changes.
    #[must_use]
    pub fn host_names(&self, hosts: &Hosts) -> Arc<HostNames> {
        let mut cached = self.host_names.lock();
        if !Arc::ptr_eq(&cached.0, hosts) {
            *cached = (Arc::clone(hosts), Arc::new(derive(hosts)));
        }
        Arc::clone(&cached.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::time::Wall;
    use tepui_security::directory::new_host;

    #[test]
    fn a_name_belongs_to_one_current_host_or_to_none() {
        let host = |id: u64, names: &str, revoked: Option<Wall>| {
            let names = names.split(' ').map(String::from).collect();
            let host = Host {
                revoked,
                ..new_host(names, None, &[0; 32], 1)
            };
            (HostId(id), Arc::new(host))
        };
        let hosts = Arc::new(BTreeMap::from([
            host(1, "10.0.0.1 web db", Some(Wall(1))),
            host(2, "10.0.0.2 localhost web", None),
            host(3, "10.0.0.3 debian", None),
            host(4, "10.0.0.4 debian", None),
            host(5, "10.0.0.5", None),
        ]));
        let expected = BTreeMap::from([(1, Arc::from("web")), (2, Arc::from("web"))]);
        assert_eq!(derive(&hosts).by_host, expected);
    }
}
