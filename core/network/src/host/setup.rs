//! What the kernel should have and what it has, and the operations that close the gap.

use super::peers::{self, Layout, Peers};
use super::table::{Difference, Element, Facts, Subject, Table, Translation};
use super::{Problem, Targets};
use crate::{Change, Endpoint, Settings, Subnet, Update, View};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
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

    /// The operation to execute now. `None` if the machine waits for an input.
    pub fn next_operation(&mut self, now: Time) -> Option<Operation> {
        assert!(self.running.is_none(), "an operation is still running");
        loop {
            let stage = self.agenda.pop_front()?;
            if let Some(operation) = self.begin(stage, now) {
                self.running = Some(stage);
                return Some(operation);
            }
        }
    }

    /// A stage records its change at once. [`Self::fail`] marks that part as unknown.
    fn begin(&mut self, stage: Stage, now: Time) -> Option<Operation> {
        match stage {
            Stage::Adopt => self.check_layout(),
            Stage::Synchronize => self.change_table(),
            Stage::ReplaceTable => self.replace_table(),
            Stage::OpenFirewall => Some(Operation::OpenFirewall(self.installed.as_ref()?.layout)),
            Stage::Connect => self.connect(),
            Stage::Probe => self.retarget_probes(),
            Stage::StopProbes => Some(Operation::StopProbes),
            Stage::Examine => {
                let installed = self.installed.as_ref()?;
                let mut routes = BTreeSet::new();
                // The kernel removes them if the device is deleted, goes down or loses its address.
                if let Some(peers) = &installed.peers {
                    routes.insert(installed.layout.settings.subnet);
                    routes.extend(peers.keys());
                }
                Some(Operation::Examine(routes))
            }
            Stage::Inspect => Some(Operation::Inspect {
                layout: self.installed.as_ref()?.layout,
                has_containers: !self.containers.is_empty(),
            }),
            Stage::ListFlows => {
                let installed = self.installed.as_ref()?;
                let is_needed = self.has_unknown_flows && installed.table.is_some();
                is_needed.then_some(Operation::ListFlows(installed.layout.settings))
            }
            Stage::Remove { was_installed } => Some(Operation::Remove { was_installed }),
            Stage::PlanRepair => {
                self.repair_at = now + REPAIR_INTERVAL;
                None
            }
            Stage::PlanInspection => {
                self.inspect_at = now + INSPECTION_INTERVAL;
                None
            }
        }
    }

    fn check_layout(&mut self) -> Option<Operation> {
        let layout = self.wanted_layout()?;
        if self.installed.as_ref().map(|one| one.layout) == Some(layout) {
            self.refusal = None;
            return None;
        }
        // The host's routes do not show a host that it reaches through its default route.
        let subnet = layout.settings.subnet;
        let mut hosts = self.view.hosts().values();
        let inside = hosts.find(|host| host.address.parse().is_ok_and(|ip| subnet.contains(ip)));
        let overlap = inside.map(|host| Problem::Overlap {
            subnet,
            other: format!("the address {} of {}", host.address, host.hostname),
        });
        Some(Operation::Check { layout, overlap })
    }

    fn change_table(&mut self) -> Option<Operation> {
        let Some(installed) = &mut self.installed else {
            self.changed.clear();
            return None;
        };
        let Some(table) = &mut installed.table else {
            self.agenda.push_front(Stage::ReplaceTable);
            return None;
        };
        let facts = Facts {
            layout: &installed.layout,
            view: &self.view,
            containers: &self.containers,
            unresponsive: &self.avoided,
        };
        let difference = table.update(&facts, &self.changed);
        if difference == Difference::default() {
            self.agenda.push_front(Stage::Connect);
            return None;
        }
        self.retired.extend(difference.retired());
        if self.retired.len() > RETIRED_MAX {
            self.retired.clear();
            self.has_unknown_flows = true;
        }
        Some(Operation::ChangeTable(difference))
    }

    fn replace_table(&mut self) -> Option<Operation> {
        let installed = self.installed.as_mut()?;
        let layout = installed.layout;
        let facts = Facts {
            layout: &layout,
            view: &self.view,
            containers: &self.containers,
            unresponsive: &self.avoided,
        };
        let table = installed.table.insert(Table::default());
        let elements = table.update(&facts, &facts.subjects()).added;
        self.has_unknown_flows = true;
        Some(Operation::ReplaceTable { layout, elements })
    }

    fn connect(&mut self) -> Option<Operation> {
        let installed = self.installed.as_mut()?;
        if installed.peers.is_none() || self.changed.contains(&Subject::Hosts) {
            let layout = installed.layout;
            let peers = peers::reachable(&self.view, &layout);
            let known = installed.peers.replace(peers.clone());
            if known.as_ref() != Some(&peers) {
                return Some(Operation::Connect {
                    layout,
                    known,
                    peers,
                });
            }
        }
        self.agenda.push_front(Stage::Probe);
        None
    }

    fn retarget_probes(&mut self) -> Option<Operation> {
        let installed = self.installed.as_mut()?;
        let changed = core::mem::take(&mut self.changed);
        // After a failure, the changes of that attempt have not reached the schedule.
        let has_failed = self.failure.take().is_some();
        let mut hosts = BTreeSet::new();
        if has_failed || installed.probed.is_none() || changed.contains(&Subject::Hosts) {
            hosts.extend(self.view.hosts().keys().copied());
            hosts.extend(installed.probed.iter().flatten().copied());
        }
        for subject in changed {
            if let Subject::Container(address) = subject {
                hosts.insert(Settings::host_subnet_of(address));
            }
        }
        if hosts.is_empty() && installed.probed.is_some() {
            return None;
        }
        let probed = installed.probed.get_or_insert_default();
        let mut targets = Targets::default();
        for host in hosts {
            if host != installed.layout.own && self.view.hosts().contains_key(&host) {
                let has_instances = self.view.instances_on(host).next().is_some();
                targets.present.insert(host, has_instances);
                probed.insert(host);
            } else if probed.remove(&host) {
                targets.removed.push(host);
            }
        }
        Some(Operation::Probe(installed.layout, targets))
    }

    /// Reports how the latest operation has ended.
    pub fn complete(&mut self, outcome: Outcome) {
        let stage = self.running.take().expect("an operation is running");
        match outcome {
            Outcome::Done(Ok(())) => self.succeed(stage),
            Outcome::Done(Err(problem)) => self.fail(stage, problem),
            Outcome::Examined {
                has_table,
                has_routes,
            } => self.restore(has_table, has_routes),
            Outcome::Inspected { has_rules, finding } => {
                self.finding = finding;
                let table = self.installed().table.as_ref();
                let is_wasteful = table.is_some_and(Table::has_many_unused_zones);
                self.restore(has_rules && !is_wasteful, true);
            }
            Outcome::Flows(used) => {
                let table = self.installed().table.as_ref();
                let current = table.map(Table::translations).unwrap_or_default();
                self.retired.extend(used.difference(&current));
                self.has_unknown_flows = false;
            }
        }
    }

    fn installed(&mut self) -> &mut Installed {
        let installed = self.installed.as_mut();
        installed.expect("the operation began with an installed layout")
    }

    fn restore(&mut self, has_table: bool, has_routes: bool) {
        if !has_table {
            self.installed().table = None;
        }
        if !has_routes {
            self.installed().peers = None;
        }
        self.agenda.push_front(Stage::Synchronize);
    }

    fn succeed(&mut self, stage: Stage) {
        let next = match stage {
            Stage::Adopt => {
                self.refusal = None;
                self.installed = self.wanted_layout().map(|layout| Installed {
                    layout,
                    table: None,
                    peers: None,
                    probed: None,
                });
                Stage::StopProbes
            }
            // Whatever has removed the table has probably removed these rules too.
            Stage::ReplaceTable => Stage::OpenFirewall,
            Stage::Synchronize | Stage::OpenFirewall => Stage::Connect,
            Stage::Connect => Stage::Probe,
            _ => return,
        };
        self.agenda.push_front(next);
    }

    fn fail(&mut self, stage: Stage, problem: Problem) {
        match stage {
            Stage::Adopt => self.refusal = Some(problem),
            Stage::Synchronize => self.agenda.push_front(Stage::ReplaceTable),
            Stage::ReplaceTable => {
                self.installed().table = None;
                // A new device must not carry packets before the rules filter them.
                self.installed().peers = None;
                self.give_up(problem);
            }
            Stage::OpenFirewall => {
                self.finding = Some(problem);
                self.agenda.push_front(Stage::Connect);
            }
            Stage::Connect => {
                self.installed().peers = None;
                self.give_up(problem);
            }
            Stage::Probe => {
                self.installed().probed = None;
                self.give_up(problem);
            }
            _ => unreachable!("{stage:?} cannot fail"),
        }
    }

    /// Ends a synchronization. The next one sets up the parts that have failed from scratch.
    fn give_up(&mut self, problem: Problem) {
        self.failure = Some(problem);
        self.changed.clear();
    }
}
