//! A kernel that only stores what was applied.

use super::Host;
use super::faults::Fault;
use crate::site::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;
use tepui_network::Subnet;
use tepui_network::host::{
    Difference, Element, Layout, Operation, Outcome, Peers, Problem, Schedule, Translation,
};

#[derive(Debug)]
pub(super) struct Table {
    pub layout: Layout,
    pub elements: BTreeSet<Element>,
    pub has_rules: bool,
}

impl Table {
    /// Whether the difference fitted. `nft` refuses to delete an element that does not exist.
    fn change(&mut self, difference: Difference) -> bool {
        let Difference { removed, added } = difference;
        removed.iter().all(|one| self.elements.remove(one))
            && added.into_iter().all(|one| self.elements.insert(one))
    }

    pub fn translations(&self) -> impl Iterator<Item = Translation> {
        self.elements.iter().filter_map(Element::translation)
    }

    pub fn zone_of(&self, address: Ipv4Addr) -> Option<usize> {
        self.elements.iter().find_map(|element| match element {
            Element::Zone { container, zone } if *container == address => Some(*zone),
            _ => None,
        })
    }

    pub fn admits(&self, client: Ipv4Addr, zone: usize, container: Ipv4Addr) -> bool {
        let is_segmented = |container| {
            self.elements
                .contains(&Element::Segmented { zone, container })
        };
        if is_segmented(client) && is_segmented(container) {
            return self.elements.iter().any(|element| match *element {
                Element::Segment {
                    container: source,
                    segment,
                    ..
                } if source == client => self
                    .elements
                    .contains(&Element::SegmentAllowed { segment, container }),
                _ => false,
            });
        }
        self.elements.contains(&Element::Public(container))
            || self
                .elements
                .contains(&Element::Allowed { zone, container })
    }
}

#[derive(Debug)]
pub(super) struct Tunnel {
    pub layout: Layout,
    pub peers: Peers,
}

#[derive(Debug, Default)]
pub(super) struct Kernel {
    pub table: Option<Table>,
    pub tunnel: Option<Tunnel>,
    /// Whether the host's own firewall has the network's exceptions.
    pub is_firewall_open: bool,
    /// The subnet of the latest table, even if someone has removed that.
    pub subnet: Option<Subnet>,
    /// A UDP flow uses each translation. The value is when it was last allowed to.
    pub flows: BTreeMap<Translation, Duration>,
    /// The translations that a change has taken out of the table since their flows were released.
    pub retired: BTreeSet<Translation>,
    /// Whether the disk has the agent's mark.
    pub is_marked: bool,
}

impl Kernel {
    pub fn reboot(&mut self) {
        *self = Kernel {
            is_marked: self.is_marked,
            ..Kernel::default()
        };
    }

    pub fn is_empty(&self) -> bool {
        self.table.is_none() && self.tunnel.is_none()
    }

    /// Whether packets for the other host's subnet reach its device.
    pub fn routes(&self, other: &Kernel) -> bool {
        let Some((own, other)) = self.tunnel.as_ref().zip(other.tunnel.as_ref()) else {
            return false;
        };
        let peer = own.peers.get(&other.layout.own);
        peer.is_some_and(|peer| peer.address == other.layout.address)
    }

    /// With `known`, only the routes that differ are written, as in the agent.
    fn connect(&mut self, layout: Layout, known: Option<&Peers>, mut peers: Peers) -> bool {
        if let Some(known) = known {
            let Some(tunnel) = &mut self.tunnel else {
                return false;
            };
            tunnel.peers.retain(|subnet, _| peers.contains_key(subnet));
            peers.retain(|subnet, peer| known.get(subnet) != Some(peer));
            tunnel.peers.extend(peers);
        } else {
            self.tunnel = Some(Tunnel { layout, peers });
        }
        true
    }
}

fn failure(command: &str) -> Outcome {
    Outcome::Done(Err(Problem::Program {
        command: command.into(),
        reason: "a simulated fault".into(),
    }))
}

impl Host {
    pub(super) fn execute(&mut self, cx: &mut Context<'_>, operation: Operation) -> Outcome {
        self.check_operation(cx, &operation);
        let kernel = &mut self.kernel;
        let has = |fault| self.faults.has(fault);
        match operation {
            Operation::Check { .. } if has(Fault::Settings) => return failure("check"),
            Operation::Check { layout, .. } => self.agent.checked = Some(layout),
            Operation::ReplaceTable { .. } if has(Fault::Table) => return failure("nft"),
            Operation::ReplaceTable { layout, elements } => {
                kernel.subnet = Some(layout.own);
                kernel.table = Some(Table {
                    layout,
                    elements: elements.into_iter().collect(),
                    has_rules: true,
                });
            }
            Operation::ChangeTable(difference) => {
                let mut removed =
                    BTreeSet::from_iter(difference.removed.iter().filter_map(Element::translation));
                for added in difference.added.iter().filter_map(Element::translation) {
                    removed.remove(&added);
                }
                kernel.retired.extend(removed);
                let table = kernel.table.as_mut();
                let Some(table) = table.filter(|_| !has(Fault::Table) && !has(Fault::Change))
                else {
                    cx.probe("network.change-failed");
                    return failure("nft");
                };
                if !table.change(difference) {
                    let found = format!("a change does not fit the table of {}", self.name);
                    cx.violate("network.views-converge", found);
                }
            }
            Operation::OpenFirewall(_) if has(Fault::Firewall) => return failure("iptables"),
            Operation::OpenFirewall(_) => kernel.is_firewall_open = true,
            Operation::Connect {
                layout,
                known,
                peers,
            } => {
                if has(Fault::Tunnel) || !kernel.connect(layout, known.as_ref(), peers) {
                    return failure("ip");
                }
            }
            Operation::Probe(..) if has(Fault::Socket) && !self.agent.is_probing => {
                return failure("socket");
            }
            Operation::Probe(_, targets) => {
                self.agent.is_probing = true;
                self.agent.schedule.retarget(&targets);
            }
            Operation::StopProbes => {
                self.agent.is_probing = false;
                self.agent.schedule = Schedule::default();
                self.watch.restart_probes();
            }
            Operation::Examine(routes) => {
                let is_routed = |route| match &kernel.tunnel {
                    Some(Tunnel { layout, peers }) => {
                        layout.settings.subnet == route || peers.contains_key(&route)
                    }
                    None => false,
                };
                return Outcome::Examined {
                    has_table: kernel.table.is_some(),
                    has_routes: routes.into_iter().all(is_routed),
                };
            }
            Operation::Inspect { .. } => {
                kernel.is_firewall_open |= !has(Fault::Firewall);
                return Outcome::Inspected {
                    has_rules: kernel.table.as_ref().is_some_and(|table| table.has_rules),
                    finding: has(Fault::Firewall).then(|| Problem::Firewall("input".into())),
                };
            }
            Operation::ListFlows(_) => {
                return Outcome::Flows(kernel.flows.keys().copied().collect());
            }
            Operation::Remove { .. } => {
                cx.probe("network.removed-from-host");
                kernel.reboot();
            }
        }
        Outcome::Done(Ok(()))
    }
}
