//! Checks the addresses that tasks report against the cluster network.
//!
//! The leader's probes and the load balancers may connect to every container. If they trusted a
//! reported address, a task could make them connect to an app of another group.

use std::net::{IpAddr, Ipv4Addr};
use tepui_apps::Task;
use tepui_network::View;

/// What the address at which a task is contacted has to do with the cluster network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Address {
    /// It is not on the cluster network.
    Outside,
    /// It belongs to the task's app.
    Own(Ipv4Addr),
    /// It is not known to belong to the task's app, so it must not be contacted.
    Foreign,
}

/// Classifies `host`, which is the name of the task's agent or an address that the task reported.
pub fn classify(view: &View, task: &Task, host: &str) -> Address {
    if host == task.agent.hostname {
        return Address::Outside;
    }
    let is_on_network = task.definition.app.network.is_cluster();
    classify_reported(view, task.app_id().as_str(), is_on_network, host)
}

fn classify_reported(view: &View, app: &str, is_on_network: bool, host: &str) -> Address {
    let Some(settings) = view.settings() else {
        return Address::Outside;
    };
    let Some(address) = ipv4(host) else {
        // Text that is not an IP address could resolve to that of any container.
        if is_on_network || host.parse::<IpAddr>().is_err() {
            return Address::Foreign;
        }
        return Address::Outside;
    };
    match view.instance(address) {
        Some(instance) if *instance.app == *app => Address::Own(address),
        Some(_) => Address::Foreign,
        None if is_on_network => Address::Foreign,
        None if settings.virtual_subnet().contains(address)
            && view.apps().values().any(|one| one.address() == address) =>
        {
            Address::Foreign
        }
        // An operator's CNI network may overlap the subnet. Its apps must keep working.
        None => Address::Outside,
    }
}

/// Parses an IPv4 address, also one that is written as an IPv6 address.
pub fn ipv4(host: &str) -> Option<Ipv4Addr> {
    match host.parse::<IpAddr>().ok()?.to_canonical() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_network::{AppEntry, AppNames, Change, InstanceEntry, Segments, Settings, Tunnel};

    #[test]
    fn a_task_cannot_name_the_address_of_another_app() {
        let mut view = View::default();
        view.apply(&Change::Settings(Some(Settings::new(Tunnel::Vxlan))));
        let own = Ipv4Addr::new(10, 60, 0, 2);
        for (address, app) in [(own, "/shop/web"), ([10, 60, 0, 3].into(), "/bank/db")] {
            let instance = InstanceEntry {
                app: app.into(),
                is_ready: true,
                number: None,
                segments: Segments::default(),
            };
            view.apply(&Change::Instance(address.to_bits(), Some(instance)));
        }
        let bank = AppEntry {
            address: Ipv4Addr::new(10, 63, 0, 9).to_bits(),
            allowed: [].into(),
            is_open: false,
            names: AppNames::default(),
        };
        view.apply(&Change::App("/bank/db".into(), Some(bank)));
        for (is_on_network, host, expected) in [
            (true, "10.60.0.2", Address::Own(own)),
            (true, "10.60.0.3", Address::Foreign),
            (true, "10.60.0.4", Address::Foreign),
            (true, "127.0.0.1", Address::Foreign),
            (true, "db.example", Address::Foreign),
            (false, "10.60.0.3", Address::Foreign),
            (false, "::ffff:10.60.0.3", Address::Foreign),
            (false, "0x0a3c0003", Address::Foreign),
            (false, "2001:db8::1", Address::Outside),
            (false, "10.63.0.9", Address::Foreign),
            (false, "10.60.0.4", Address::Outside),
            (false, "192.0.2.1", Address::Outside),
        ] {
            let found = classify_reported(&view, "/shop/web", is_on_network, host);
            assert_eq!(found, expected, "{host}");
        }
    }
}
