//! What the kernel should have and what it has, and the operations that close the gap.

mod stages;

use super::peers::{Layout, Peers};
use super::table::{Difference, Element, Facts, Subject, Table, Translation};
use super::{Problem, Targets};
use crate::{Change, Endpoint, Settings, Subnet, Update, View};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use core::time::Duration;
use tepui_core::time::Time;

const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
const INSPECTION_INTERVAL: Duration = Duration::from_secs(4);

/// With more retired translations than this, it is faster to list the ones that flows use.
const RETIRED_MAX: usize = 256;

/// The state of a host's network, for its [`HostReport`](crate::HostReport).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The subnet that the host's containers use.
    pub subnet: Option<Subnet>,
    /// The host's own address on the network, once it is configured.
    pub gateway: Option<Ipv4Addr>,
    /// Why no new container should be placed on this host.
    pub problem: Option<Problem>,
    /// The hosts that do not respond through the tunnel.
    pub unresponsive: BTreeSet<Subnet>,
    /// The hosts that respond only to small packets.
    pub drop_large_packets: BTreeSet<Subnet>,
}

/// Something that the driver does to the kernel. It ends with [`Outcome::Done`], unless another
/// outcome is named.
#[derive(Debug, PartialEq, Eq)]
pub enum Operation {
    /// Checks that the host can use a layout, and changes nothing.
    Check {
        /// The layout.
        layout: Layout,
        /// An overlap that the view shows. Like one of the host's routes, it counts only if the
        /// network is not routed yet.
        overlap: Option<Problem>,
    },
    /// Replaces the table atomically, or creates it.
    ReplaceTable {
        /// Determines the table's rules.
        layout: Layout,
        /// The sorted elements.
        elements: Vec<Element>,
    },
    /// Changes the table atomically.
    ChangeTable(Difference),
    /// Adds the network's exceptions to the host's own firewall.
    OpenFirewall(Layout),
    /// Routes the peers through the tunnel, and no other hosts.
    Connect {
        /// Determines the device.
        layout: Layout,
        /// The peers that the kernel has. With `None`, the device must be set up first.
        known: Option<Peers>,
        /// The peers that it must have.
        peers: Peers,
    },
    /// Starts probing if necessary, and passes the targets to the [`Schedule`](super::Schedule).
    Probe(Layout, Targets),
    /// Stops probing, and discards the schedule.
    StopProbes,
    /// Looks for the table and for these routes. Ends with [`Outcome::Examined`].
    Examine(BTreeSet<Subnet>),
    /// The slower checks of the host. Ends with [`Outcome::Inspected`].
    Inspect {
        /// The layout that is installed.
        layout: Layout,
        /// Whether the kernel must forward packets.
        has_containers: bool,
    },
    /// Lists the translations that UDP flows use. Ends with [`Outcome::Flows`].
    ListFlows(Settings),
    /// Removes the device, the routes and all rules.
    Remove {
        /// If not, there may still be what an earlier process has set up.
        was_installed: bool,
    },
}

/// How an [`Operation`] has ended. A part that could not be read counts as present.
#[derive(Debug)]
pub enum Outcome {
    /// The operation has succeeded or failed.
    Done(Result<(), Problem>),
    /// The result of [`Operation::Examine`].
    Examined {
        /// Whether the table is the one that was written last.
        has_table: bool,
        /// Whether all routes exist.
        has_routes: bool,
    },
    /// The result of [`Operation::Inspect`].
    Inspected {
        /// Whether the table has its rules, and they name the right users.
        has_rules: bool,
        /// What else is wrong with the host.
        finding: Option<Problem>,
    },
    /// The result of [`Operation::ListFlows`].
    Flows(BTreeSet<Translation>),
}

/// A piece of work, which needs at most one operation.
#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Switches to the view's settings, unless the host cannot use them.
    Adopt,
    /// Applies the changes, and sets up the parts whose state is unknown. It continues with the
    /// next four stages, in their order, until one fails.
    Synchronize,
    ReplaceTable,
    OpenFirewall,
    Connect,
    Probe,
    StopProbes,
    Examine,
    Inspect,
    ListFlows,
    Remove {
        was_installed: bool,
    },
    /// The pauses count from the end of the work, so that a slow host has time for updates.
    PlanRepair,
    PlanInspection,
}

/// The network as it is set up in the kernel. A part that is `None` is in an unknown state, and the
/// next [`Stage::Synchronize`] sets it up from scratch.
#[derive(Debug)]
struct Installed {
    layout: Layout,
    table: Option<Table>,
    /// Also stands for the device and its routes.
    peers: Option<Peers>,
    probed: Option<BTreeSet<Subnet>>,
}

/// Keeps one host's kernel in line with the view, and restores what other programs remove.
///
/// After each input, the driver executes [`Self::next_operation`] and calls [`Self::complete`],
/// until no operation is left. No other method may be called in between.
#[derive(Debug, Default)]
pub struct Setup {
    view: View,
    /// The subnet that the scheduler has assigned to this host.
    assigned: Option<Subnet>,
    /// The containers on this host.
    containers: BTreeMap<Ipv4Addr, Endpoint>,
    /// The hosts that get no new connections.
    avoided: BTreeSet<Subnet>,

    installed: Option<Installed>,
    /// What has changed since the last synchronization.
    changed: BTreeSet<Subject>,
    /// The translations whose flows must still be moved.
    retired: BTreeSet<Translation>,
    /// Whether flows may use retired translations that are missing from `retired`.
    has_unknown_flows: bool,

    /// Why the view's settings are not installed. The previous ones stay in effect.
    refusal: Option<Problem>,
    /// Why the last synchronization failed.
    failure: Option<Problem>,
    /// What the last inspection has found.
    finding: Option<Problem>,

    /// The work for the latest input, which has fewer than ten stages.
    agenda: VecDeque<Stage>,
    /// The stage whose operation the driver executes.
    running: Option<Stage>,
    repair_at: Time,
    inspect_at: Time,
}

impl Setup {
    /// `containers` already run on the network. Nothing changes until the first [`Self::apply`].
    #[must_use]
    pub fn new(now: Time, containers: BTreeMap<Ipv4Addr, Endpoint>) -> Setup {
        Setup {
            containers,
            repair_at: now + REPAIR_INTERVAL,
            inspect_at: now + INSPECTION_INTERVAL,
            ..Setup::default()
        }
    }

    /// The status without the results of probes.
    #[must_use]
    pub fn status(&self) -> Status {
        let problems = [&self.refusal, &self.failure, &self.finding];
        let mut status = Status {
            problem: problems.into_iter().flatten().next().cloned(),
            ..Status::default()
        };
        if let Some(installed) = &self.installed {
            status.subnet = Some(installed.layout.own);
            if installed.peers.is_some() {
                status.gateway = Some(installed.layout.gateway());
            }
        } else if let Some(address) = self.containers.keys().next() {
            status.subnet = Some(Settings::host_subnet_of(*address));
        }
        status
    }

    /// The layout that new containers use.
    ///
    /// # Errors
    /// Why no container can start.
    pub fn usable_layout(&self) -> Result<Layout, Problem> {
        match &self.installed {
            Some(Installed {
                layout,
                table: Some(_),
                peers: Some(_),
                ..
            }) => Ok(*layout),
            _ => Err(self.status().problem.unwrap_or(Problem::NotJoined)),
        }
    }

    /// The hosts that get no new connections.
    #[must_use]
    pub fn avoided(&self) -> &BTreeSet<Subnet> {
        &self.avoided
    }

    /// When [`Self::tick`] must be called.
    #[must_use]
    pub fn deadline(&self) -> Time {
        let has_table = (self.installed.as_ref()).is_some_and(|one| one.table.is_some());
        if self.has_unknown_flows && has_table {
            return Time::ZERO;
        }
        self.repair_at.min(self.inspect_at)
    }

    /// Retries what has failed, and looks for what someone has removed.
    pub fn tick(&mut self, now: Time) {
        if now >= self.inspect_at {
            self.plan(&[Stage::Adopt, Stage::Inspect, Stage::PlanInspection]);
        }
        if now >= self.repair_at {
            self.plan(&[Stage::Examine, Stage::PlanRepair]);
        }
        self.plan(&[Stage::ListFlows]);
    }

    /// The first update must be a snapshot. A view without settings removes the network.
    pub fn apply(&mut self, update: &Update) {
        let wanted_before = self.wanted_layout();
        self.assigned = update.subnet;
        if update.is_snapshot {
            update.apply_to(&mut self.view);
            self.mark_all();
        } else {
            for change in &update.changes {
                self.apply_change(change);
            }
        }
        if self.view.settings().is_none() {
            self.tear_down();
        } else if self.wanted_layout() == wanted_before {
            self.plan(&[Stage::Synchronize]);
        } else {
            self.plan(&[Stage::Adopt, Stage::Synchronize, Stage::Inspect]);
        }
    }

    fn apply_change(&mut self, change: &Change) {
        match change {
            Change::Settings(_) => {}
            Change::Host(..) => {
                self.changed.insert(Subject::Hosts);
            }
            Change::App(id, _) => {
                self.changed.insert(Subject::App(Arc::clone(id)));
                for (address, _) in self.view.instances_of(id) {
                    self.changed.insert(Subject::Container(address));
                }
            }
            Change::Instance(address, after) => {
                let address = Ipv4Addr::from_bits(*address);
                self.changed.insert(Subject::Container(address));
                for instance in self.view.instance(address).into_iter().chain(after) {
                    self.changed.insert(Subject::App(Arc::clone(&instance.app)));
                }
            }
        }
        self.view.apply(change);
    }

    /// Each new leader sends a snapshot. Comparing it with the table usually finds no difference,
    /// which is safer for traffic than replacing the table.
    fn mark_all(&mut self) {
        let Some(installed) = &self.installed else {
            return;
        };
        let facts = Facts {
            layout: &installed.layout,
            view: &self.view,
            containers: &self.containers,
            unresponsive: &self.avoided,
        };
        self.changed.extend(facts.subjects());
        if let Some(table) = &installed.table {
            self.changed.extend(table.subjects().cloned());
        }
    }

    /// Lets a container connect from this endpoint. Call [`Self::confirm_container`] after the
    /// operations.
    pub fn add_container(&mut self, address: Ipv4Addr, endpoint: Endpoint) {
        self.containers.insert(address, endpoint);
        self.changed.insert(Subject::Container(address));
        self.plan(&[Stage::Synchronize]);
    }

    /// Decides whether the container that was just added may start, and otherwise removes it.
    ///
    /// # Errors
    /// Why it must not start.
    pub fn confirm_container(&mut self, address: Ipv4Addr) -> Result<(), Problem> {
        let problem = match self.usable_layout() {
            Ok(layout) if layout.own.contains(address) => return Ok(()),
            Ok(layout) => Problem::ForeignAddress(address, layout.own),
            Err(problem) => problem,
        };
        self.remove_container(address);
        Err(problem)
    }

    /// Takes an address out of its container's zone.
    pub fn remove_container(&mut self, address: Ipv4Addr) {
        if self.containers.remove(&address).is_some() {
            self.changed.insert(Subject::Container(address));
            self.plan(&[Stage::Synchronize]);
        }
    }

    /// Takes the instances on these hosts out of use, and uses those on recovered hosts again.
    pub fn avoid(&mut self, avoided: BTreeSet<Subnet>) {
        if avoided == self.avoided {
            return;
        }
        for host in avoided.symmetric_difference(&self.avoided) {
            for (_, instance) in self.view.instances_on(*host) {
                self.changed.insert(Subject::App(Arc::clone(&instance.app)));
            }
        }
        self.avoided = avoided;
        self.plan(&[Stage::Synchronize]);
    }

    /// Removes the network from the kernel, even if an earlier process has set it up.
    pub fn tear_down(&mut self) {
        let was_installed = self.installed.is_some();
        self.plan(&[Stage::StopProbes, Stage::Remove { was_installed }]);
        *self = Setup {
            containers: core::mem::take(&mut self.containers),
            agenda: core::mem::take(&mut self.agenda),
            repair_at: self.repair_at,
            inspect_at: self.inspect_at,
            ..Setup::default()
        };
    }

    /// Takes one translation whose flows the driver must release. That is slow, and need not delay
    /// other inputs.
    pub fn next_retired(&mut self) -> Option<Translation> {
        self.retired.pop_first()
    }

    fn plan(&mut self, stages: &[Stage]) {
        assert!(self.running.is_none(), "an operation is still running");
        self.agenda.extend(stages);
    }

    fn wanted_layout(&self) -> Option<Layout> {
        let own = self.assigned?;
        Some(Layout {
            settings: *self.view.settings()?,
            own,
            address: self.view.hosts().get(&own)?.address.parse().ok()?,
        })
    }
}
