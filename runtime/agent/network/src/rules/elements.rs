//! Derives the elements of the table's sets and maps from the view.

use crate::flows::Translation;
use crate::layout::Layout;
use crate::peers;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use tepui_network::{Subnet, Tunnel, View, Zone};

/// Something whose elements are computed together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The container with this address.
    Container(Ipv4Addr),
    /// The app with this id.
    App(Arc<str>),
    /// All other hosts.
    Hosts,
}

/// An element of one of the sets and maps that `table.nft` and `vxlan.nft` describe. Elements
/// contain only numbers, so no text of a user reaches `nft`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Element {
    Service { address: Ipv4Addr, backends: usize },
    Backend { to: Translation, index: usize },
    Zone { container: Ipv4Addr, zone: usize },
    Allowed { zone: usize, container: Ipv4Addr },
    Public(Ipv4Addr),
    Hairpin(Ipv4Addr),
    Member(IpAddr),
}

impl Element {
    pub fn set(&self) -> &'static str {
        match self {
            Element::Service { .. } => "services",
            Element::Backend { .. } => "backends",
            Element::Zone { .. } => "zones",
            Element::Allowed { .. } => "allowed",
            Element::Public(_) => "public",
            Element::Hairpin(_) => "hairpins",
            Element::Member(IpAddr::V4(_)) => "members4",
            Element::Member(IpAddr::V6(_)) => "members6",
        }
    }

    pub fn key(&self) -> String {
        match self {
            Element::Service { address, .. } | Element::Public(address) => address.to_string(),
            Element::Backend { to, index } => format!("{} . {index}", to.service),
            Element::Zone { container, .. } => container.to_string(),
            Element::Allowed { zone, container } => format!("{zone} . {container}"),
            Element::Hairpin(container) => format!("{container} . {container}"),
            Element::Member(address) => address.to_string(),
        }
    }

    /// The key, and for a map also the value.
    pub fn text(&self) -> String {
        let key = self.key();
        match self {
            Element::Service { backends, .. } => format!("{key} : goto one_of_{backends}"),
            Element::Backend { to, .. } => format!("{key} : {}", to.backend),
            Element::Zone { zone, .. } => format!("{key} : {zone}"),
            _ => key,
        }
    }

    pub fn backend_count(&self) -> Option<usize> {
        match self {
            Element::Service { backends, .. } => Some(*backends),
            _ => None,
        }
    }

    pub fn translation(&self) -> Option<Translation> {
        match self {
            Element::Backend { to, .. } => Some(*to),
            _ => None,
        }
    }
}

/// Numbers the zones, for this host only. 0 is the mark of a source without a zone.
#[derive(Debug, Default)]
pub struct ZoneNumbers(BTreeMap<Zone, usize>);

impl ZoneNumbers {
    fn of(&mut self, zone: &Zone) -> usize {
        let next = self.0.len() + 1;
        *self.0.entry(zone.clone()).or_insert(next)
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }
}

/// Everything that determines the table.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub layout: &'a Layout,
    pub view: &'a View,
    /// The containers on this host. The view lacks those of jobs, and those that are starting.
    pub containers: &'a BTreeMap<Ipv4Addr, Zone>,
    pub unresponsive: &'a BTreeSet<Subnet>,
}

impl Facts<'_> {
    pub fn subjects(&self) -> BTreeSet<Subject> {
        let mut subjects = BTreeSet::from([Subject::Hosts]);
        subjects.extend(self.view.apps().keys().cloned().map(Subject::App));
        subjects.extend(self.containers.keys().copied().map(Subject::Container));
        for (address, _) in self.view.instances() {
            subjects.insert(Subject::Container(address));
        }
        subjects
    }

    pub(super) fn elements(&self, subject: &Subject, zones: &mut ZoneNumbers) -> BTreeSet<Element> {
        match subject {
            Subject::Container(address) => self.of_container(*address, zones),
            Subject::App(id) => self.of_app(id),
            Subject::Hosts if self.layout.settings.tunnel == Tunnel::Vxlan => {
                let peers = peers::reachable(self.view, self.layout).into_values();
                peers.map(|peer| Element::Member(peer.address)).collect()
            }
            Subject::Hosts => BTreeSet::new(),
        }
    }

    fn of_app(&self, id: &str) -> BTreeSet<Element> {
        let mut elements = BTreeSet::new();
        let Some(app) = self.view.apps().get(id) else {
            return elements;
        };
        let service = app.address();
        let backends = self.view.backends(id, self.unresponsive);
        if !backends.is_empty() {
            elements.insert(Element::Service {
                address: service,
                backends: backends.len(),
            });
        }
        for (index, backend) in backends.into_iter().enumerate() {
            let to = Translation { service, backend };
            elements.insert(Element::Backend { to, index });
        }
        elements
    }

    fn of_container(&self, container: Ipv4Addr, zones: &mut ZoneNumbers) -> BTreeSet<Element> {
        let mut elements = BTreeSet::new();
        let is_local = self.layout.own.contains(container);
        let instance = self.view.instance(container);
        let zone_in_view = instance.map(|instance| Zone::of_app(&instance.app));
        // The view may still list the previous container with this address. A container from
        // before a change of this host's subnet has an address that belongs to another host.
        let own_zone = match (self.containers.get(&container), &zone_in_view) {
            (Some(zone), _) if is_local => zone,
            (_, Some(zone)) => zone,
            (_, None) => return elements,
        };
        let zone = zones.of(own_zone);
        elements.insert(Element::Zone { container, zone });
        elements.insert(Element::Allowed { zone, container });
        if is_local {
            elements.insert(Element::Hairpin(container));
        }
        if zone_in_view.as_ref() != Some(own_zone) {
            return elements;
        }
        if let Some(app) = instance.and_then(|instance| self.view.apps().get(&instance.app)) {
            if app.is_open {
                elements.insert(Element::Public(container));
            }
            for client in &app.allowed {
                let zone = zones.of(client);
                elements.insert(Element::Allowed { zone, container });
            }
        }
        elements
    }
}
