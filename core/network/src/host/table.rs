//! Derives the elements of the nftables table's sets and maps from the view.

use super::peers::{self, Layout};
use crate::{Endpoint, InstanceEntry, Subnet, Tunnel, View, Zone};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};

/// Something whose elements are computed together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    /// The container with this address.
    Container(Ipv4Addr),
    /// The app with this id.
    App(Arc<str>),
    /// All other hosts.
    Hosts,
}

/// A virtual address, and an address to which it is or was translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Translation {
    /// The app's virtual address.
    pub service: Ipv4Addr,
    /// The address of an instance.
    pub backend: Ipv4Addr,
}

/// An element of one of the table's sets and maps. Elements contain only numbers, so no text of a
/// user reaches `nft`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Element {
    /// An app that gets connections.
    Service {
        /// Its virtual address.
        address: Ipv4Addr,
        /// The number of its backends.
        backends: usize,
    },
    /// An instance that gets new connections.
    Backend {
        /// The addresses of its app and of itself.
        to: Translation,
        /// Counts an app's backends from 0.
        index: usize,
    },
    /// The zone from which a container connects.
    Zone {
        /// The container's address.
        container: Ipv4Addr,
        /// The zone's number, which is valid only on this host.
        zone: usize,
    },
    /// A zone that may connect to a container.
    Allowed {
        /// The zone's number.
        zone: usize,
        /// The container's address.
        container: Ipv4Addr,
    },
    /// A container to which all zones may connect.
    Public(Ipv4Addr),
    /// A container that has segments.
    Segmented {
        /// The number of its zone.
        zone: usize,
        /// The container's address.
        container: Ipv4Addr,
    },
    /// A segment from which a container connects.
    Segment {
        /// The container's address.
        container: Ipv4Addr,
        /// Counts the container's segments from 0.
        index: usize,
        /// The segment's number, which is valid only on this host.
        segment: usize,
    },
    /// A segment that may connect to a container.
    SegmentAllowed {
        /// The segment's number.
        segment: usize,
        /// The container's address.
        container: Ipv4Addr,
    },
    /// A container of this host, which may reach itself through its app's address.
    Hairpin(Ipv4Addr),
    /// Another host, whose VXLAN packets are accepted.
    Member(IpAddr),
}

impl Element {
    /// The translation of a [`Element::Backend`].
    #[must_use]
    pub fn translation(&self) -> Option<Translation> {
        match self {
            Element::Backend { to, .. } => Some(*to),
            _ => None,
        }
    }
}

/// A change of the table. Both lists are sorted.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// The elements to delete first.
    pub removed: Vec<Element>,
    /// The elements to add then.
    pub added: Vec<Element>,
}

impl Difference {
    /// The translations that new connections no longer use.
    pub(super) fn retired(&self) -> BTreeSet<Translation> {
        let removed = self.removed.iter().filter_map(Element::translation);
        let mut retired: BTreeSet<Translation> = removed.collect();
        // A backend whose index has changed was removed and added.
        for translation in self.added.iter().filter_map(Element::translation) {
            retired.remove(&translation);
        }
        retired
    }
}

/// The contents of the kernel's table.
#[derive(Debug, Default)]
pub(super) struct Table {
    elements: BTreeMap<Subject, BTreeSet<Element>>,
    zones: ZoneNumbers,
}

impl Table {
    /// Brings the elements of these subjects up to date.
    pub fn update(&mut self, facts: &Facts<'_>, subjects: &BTreeSet<Subject>) -> Difference {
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
        Difference {
            removed: before.difference(&after).copied().collect(),
            added: after.difference(&before).copied().collect(),
        }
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
}

/// Numbers the zones and the names of segments, for this host only. 0 is the mark of a source
/// without a zone.
#[derive(Debug, Default)]
struct ZoneNumbers {
    zones: BTreeMap<Zone, usize>,
    /// Zones can share these, because segments are only compared within a zone.
    segments: BTreeMap<String, usize>,
}

impl ZoneNumbers {
    fn of(&mut self, zone: &Zone) -> usize {
        let next = self.zones.len() + 1;
        *self.zones.entry(zone.clone()).or_insert(next)
    }

    fn of_segment(&mut self, name: &str) -> usize {
        let next = self.segments.len() + 1;
        *self.segments.entry(name.into()).or_insert(next)
    }

    fn count(&self) -> usize {
        self.zones.len() + self.segments.len()
    }
}

/// Everything that determines the table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    pub layout: &'a Layout,
    pub view: &'a View,
    /// The containers on this host. The view lacks those of jobs, and those that are starting.
    pub containers: &'a BTreeMap<Ipv4Addr, Endpoint>,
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

    fn elements(&self, subject: &Subject, zones: &mut ZoneNumbers) -> BTreeSet<Element> {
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
        let in_view = instance.map(InstanceEntry::endpoint);
        // The view may still list the previous container with this address. A container from
        // before a change of this host's subnet has an address that belongs to another host.
        let own = match (self.containers.get(&container), &in_view) {
            (Some(endpoint), _) if is_local => endpoint,
            (_, Some(endpoint)) => endpoint,
            (_, None) => return elements,
        };
        let zone = zones.of(&own.zone);
        elements.insert(Element::Zone { container, zone });
        elements.insert(Element::Allowed { zone, container });
        for (index, name) in own.segments.0.iter().enumerate() {
            let segment = zones.of_segment(name);
            elements.insert(Element::Segmented { zone, container });
            elements.insert(Element::Segment {
                container,
                index,
                segment,
            });
            elements.insert(Element::SegmentAllowed { segment, container });
        }
        if is_local {
            elements.insert(Element::Hairpin(container));
        }
        if in_view.as_ref() != Some(own) {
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
