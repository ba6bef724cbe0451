//! Compares a host's kernel with the leader's state.

use super::kernel::Table;
use super::{Host, Snapshot};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use tepui_network::host::Element;
use tepui_network::{Endpoint, Settings, Tunnel, View};

/// The manual's time, plus a margin for slow operations.
const AVOIDED_WITHIN: Duration = Duration::from_secs(6);

impl Host {
    /// Describes the first thing in the kernel that does not follow from the leader's state.
    pub(super) fn compare_kernel(&self, now: Duration, expected: &Snapshot) -> Result<(), String> {
        let view = &expected.view;
        let (Some(table), Some(tunnel)) = (&self.kernel.table, &self.kernel.tunnel) else {
            return Err("lacks the table or the device".into());
        };
        let layout = table.layout;
        let is_right = Some(&layout.settings) == view.settings()
            && Some(layout.own) == expected.subnet
            && layout.address == self.address;
        if !is_right || tunnel.layout != layout || !table.has_rules {
            return Err(format!("has {table:?} and {:?}", tunnel.layout));
        }
        let mut others = view.hosts().clone();
        others.remove(&layout.own);
        if layout.settings.tunnel == Tunnel::WireGuard {
            // An agent has no key while it cannot create its setup.
            others.retain(|_, host| !host.public_key.is_empty());
        }
        let wanted = others
            .iter()
            .map(|(subnet, host)| (subnet, host.address.clone(), &host.public_key));
        let routed = tunnel
            .peers
            .iter()
            .map(|(subnet, peer)| (subnet, peer.address.to_string(), &peer.public_key));
        if !routed.eq(wanted) {
            return Err(format!("routes {:?} instead of {others:?}", tunnel.peers));
        }
        let mut unexplained = table.elements.clone();
        for peer in tunnel.peers.values() {
            if layout.settings.tunnel == Tunnel::Vxlan
                && !unexplained.remove(&Element::Member(peer.address))
            {
                return Err(format!("drops the packets of {}", peer.address));
            }
        }
        for (id, app) in view.apps() {
            let service = app.address();
            let mut backends = Vec::new();
            for element in &table.elements {
                if let Element::Backend { to, index } = element
                    && to.service == service
                    && *index == backends.len()
                {
                    backends.push(to.backend);
                    unexplained.remove(element);
                }
            }
            let has_service = unexplained.remove(&Element::Service {
                address: service,
                backends: backends.len(),
            });
            if has_service == backends.is_empty() || !self.may_use(now, view, id, &backends) {
                return Err(format!("routes {id} to {backends:?}"));
            }
        }
        let zones = self.compare_zones(table, view)?;
        let is_left_over = |element: &&Element| match element {
            Element::Zone { container, .. }
            | Element::Allowed { container, .. }
            | Element::Segmented { container, .. }
            | Element::Segment { container, .. }
            | Element::SegmentAllowed { container, .. }
            | Element::Public(container)
            | Element::Hairpin(container) => !zones.contains_key(container),
            _ => true,
        };
        match unexplained.iter().find(is_left_over) {
            Some(element) => Err(format!("keeps {element:?}")),
            None => Ok(()),
        }
    }

    /// Whether these are an app's ready instances, without those on lost hosts unless all are.
    fn may_use(&self, now: Duration, view: &View, app: &str, backends: &[Ipv4Addr]) -> bool {
        let ready = view.instances_of(app).filter(|(_, one)| one.is_ready);
        let ready: Vec<Ipv4Addr> = ready.map(|(address, _)| address).collect();
        let host = Settings::host_subnet_of;
        let may_avoid = |address: &Ipv4Addr| self.watch.may_avoid(host(*address), now);
        let is_lost = |one: &Ipv4Addr| self.watch.is_lost_for(host(*one), AVOIDED_WITHIN, now);
        let has_choice = !ready.iter().all(may_avoid);
        backends.iter().all(|one| ready.contains(one))
            && ready
                .iter()
                .all(|one| backends.contains(one) || may_avoid(one))
            && ready.is_empty() == backends.is_empty()
            && !(has_choice && backends.iter().any(is_lost))
    }

    /// Tries a connection between each two containers. Returns the containers with their endpoints.
    fn compare_zones(
        &self,
        table: &Table,
        view: &View,
    ) -> Result<BTreeMap<Ipv4Addr, Endpoint>, String> {
        let listed = view.instances();
        let listed = listed.map(|(address, one)| (address, one.endpoint()));
        let listed: BTreeMap<Ipv4Addr, Endpoint> = listed.collect();
        let mut zones = listed.clone();
        for (address, container) in &self.containers {
            if table.layout.own.contains(*address) {
                zones.insert(*address, container.endpoint.clone());
            }
        }
        for (client, from) in &zones {
            let number = table.zone_of(*client);
            let number = number.ok_or_else(|| format!("has no zone for {client}"))?;
            let has_hairpin = table.elements.contains(&Element::Hairpin(*client));
            if has_hairpin != table.layout.own.contains(*client) {
                return Err(format!("has the wrong hairpin for {client}"));
            }
            for (server, to) in &zones {
                // The view may still list the previous container with this address.
                let is_listed = listed.get(server) == Some(to);
                let is_admitted =
                    from.zone == to.zone || (is_listed && view.admits(&from.zone, *server));
                let is_allowed = is_admitted && !from.is_separate_from(to);
                if table.admits(*client, number, *server) != is_allowed {
                    return Err(format!("admits {client} to {server}: {}", !is_allowed));
                }
            }
        }
        Ok(zones)
    }
}
