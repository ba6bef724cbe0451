//! Schedules maintenance for hosts, takes them down, and brings them back up.

use super::Run;
use super::operators::Want;
use crate::node::NodeIndex;
use crate::scenario::MaintenanceWindow;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_core::message::operator::Request;
use tepui_core::model::{MachineId, Unavailability, Window};

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

impl Run<'_> {
    pub(super) fn schedule(&mut self, nodes: &[NodeIndex], window: MaintenanceWindow) {
        // Express the window in wall clock time, because schedulers compare it with their wall
        // clocks.
        let master = self.leader().unwrap_or(self.world.masters()[0]);
        let wall = self.world.node(master).clock.read(self.world.now).wall;
        let now_nanos = wall.0.saturating_mul(1_000_000);
        let unavailability = Unavailability {
            start_nanos: now_nanos.saturating_add(nanos(window.starts_in)),
            duration_nanos: Some(nanos(window.lasts)),
        };
        for node in self.with_siblings(nodes) {
            self.operators.schedule.insert(node, unavailability);
        }
        self.order(Want::Schedule);
    }

    pub(super) fn take_down(&mut self, nodes: &[NodeIndex]) {
        let machines = self.machines_of(nodes);
        for node in self.with_siblings(nodes) {
            self.operators.down.insert(node);
            // The observer looks up a machine's agent by host name, so it misses agents whose node
            // has another name. Report those to the task checker here.
            if self.machine_of(node).hostname != self.world.node(node).name {
                self.world.observer.tasks.on_host_down(node);
            }
        }
        self.order(Want::Ask(Request::StartMaintenance { machines }));
    }

    pub(super) fn take_up(&mut self, nodes: &[NodeIndex]) {
        self.order(Want::Up(self.with_siblings(nodes)));
    }

    /// These nodes, followed by the other agents on their hosts, because maintenance applies to
    /// whole hosts.
    fn with_siblings(&self, nodes: &[NodeIndex]) -> Vec<NodeIndex> {
        let host = |node: &NodeIndex| Some(&self.agent_info(*node)?.hostname);
        let hosts: BTreeSet<&String> = nodes.iter().filter_map(host).collect();
        let is_sibling = |node: &NodeIndex| {
            host(node).is_some_and(|name| hosts.contains(name)) && !nodes.contains(node)
        };
        let siblings = self.world.indices().filter(is_sibling);
        nodes.iter().copied().chain(siblings).collect()
    }

    fn machine_of(&self, node: NodeIndex) -> MachineId {
        MachineId {
            hostname: (self.agent_info(node))
                .map_or(&self.world.node(node).name, |info| &info.hostname)
                .clone(),
            ip: String::new(),
        }
    }

    /// The machines of these nodes without duplicates, because the masters reject a request that
    /// lists a machine twice.
    pub(super) fn machines_of(&self, nodes: &[NodeIndex]) -> Vec<MachineId> {
        let mut seen = BTreeSet::new();
        let all = nodes.iter().map(|node| self.machine_of(*node));
        all.filter(|one| seen.insert(one.hostname.clone()))
            .collect()
    }

    pub(super) fn wanted_schedule(&self) -> Request {
        let entry = |(node, unavailability): (&NodeIndex, &Unavailability)| Window {
            machines: self.machines_of(&[*node]),
            unavailability: *unavailability,
        };
        let mut windows: Vec<Window> = self.operators.schedule.iter().map(entry).collect();
        let mut seen = BTreeSet::new();
        windows.retain(|window| seen.insert(window.machines[0].hostname.clone()));
        Request::UpdateMaintenanceSchedule { windows }
    }
}
