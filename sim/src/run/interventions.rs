//! Executes the actions that simulated users take as cluster operators.

use super::Run;
use super::operators::Want;
use crate::machine::Spec;
use crate::node::NodeIndex;
use crate::replicated::Intervention;
use crate::scenario::{MaintenanceWindow, Step, Trigger};
use crate::world::Death;
use std::time::Duration;

impl Run<'_> {
    pub(super) fn intervene(&mut self, intervention: Intervention) {
        if !matches!(intervention, Intervention::Ask(_)) {
            self.world.observer.claims.has_interventions = true;
        }
        match intervention {
            Intervention::Ask(request) => self.order(Want::Ask(request)),
            Intervention::BeginMaintenance(host) => {
                let nodes = [self.host_named(&host)];
                // The host goes down immediately, so apps have no time to move.
                let window = MaintenanceWindow {
                    starts_in: Duration::ZERO,
                    lasts: Duration::ZERO,
                };
                self.schedule(&nodes, window);
                self.take_down(&nodes);
            }
            Intervention::EndMaintenance(host) => self.take_up(&[self.host_named(&host)]),
            Intervention::PowerOff(host) => {
                self.announce(&format!("power cut: {host}"));
                self.world.crash(self.host_named(&host), Death::PowerCut);
            }
            Intervention::PowerOn(host) => {
                self.announce(&format!("started: {host}"));
                let node = self.host_named(&host);
                self.world.nodes[node.slot()].left = false;
                self.world.start(node);
            }
            Intervention::ReplaceDisk(host) => {
                self.announce(&format!("disk lost: {host}"));
                let node = self.host_named(&host);
                self.world.crash(node, Death::PowerCut);
                self.world.wipe(node);
            }
            Intervention::CloneHost { of, to } => {
                self.announce(&format!("the disk of {of} is copied to: {to}"));
                let original = self.host_named(&of);
                let copy = self.host_named(&to);
                self.world.crash(copy, Death::PowerCut);
                self.world.clone_agent(original, copy, true);
                self.world.nodes[copy.slot()].left = false;
                self.world.start(copy);
            }
            Intervention::Identify(host, identity) => {
                let node = self.host_named(&host);
                if let Spec::Agent(spec) = &mut self.world.nodes[node.slot()].spec {
                    spec.info.host = Some(identity);
                }
            }
            Intervention::Fault(action, lasts) => {
                let step = Step {
                    trigger: Trigger::At(Duration::ZERO),
                    after: Duration::ZERO,
                    jitter: Duration::ZERO,
                    repeat: None,
                    lasts: Some(lasts),
                    optional: true,
                    action: *action,
                };
                self.world.counts.faults += 1;
                // These kinds of faults do not use the number of their step.
                self.act(usize::MAX, &step);
            }
            Intervention::SuspendFaults(is_suspended) => self.are_faults_suspended = is_suspended,
            Intervention::RestoredFromBackup(framework_id) => {
                (self.world.observer.tasks).on_restored_from_backup(&framework_id);
            }
        }
    }

    fn host_named(&self, host: &str) -> NodeIndex {
        let first = self.world.named(host).first().copied();
        first.expect("users name hosts of the scenario")
    }
}
