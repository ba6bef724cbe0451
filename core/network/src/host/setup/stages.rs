//! Turns each stage of the work into an operation, and records its outcome.

use super::{
    INSPECTION_INTERVAL, Installed, Operation, Outcome, REPAIR_INTERVAL, RETIRED_MAX, Setup, Stage,
};
use crate::Settings;
use crate::host::table::{Difference, Facts, Subject, Table};
use crate::host::{Problem, Targets, peers};
use alloc::collections::BTreeSet;
use alloc::format;
use tepui_core::time::Time;

impl Setup {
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
