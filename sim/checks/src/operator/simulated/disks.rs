//! Hosts that boot from a cloned disk, or without the disk that has their volumes.

use super::{Context, SimulatedOperator, observe};
use crate::operator::model::{Order, Overview, Verdict};
use std::time::Duration;
use tepui_services::Task;
use tepui_sim::replicated::{Intervention, Process};

/// If no leader has refused a clone's registration within this time, the clone is removed.
const REFUSED_WITHIN: Duration = Duration::from_secs(2);

/// A cloned host that has booted, and whose registration a leader is expected to refuse. The
/// refusal has not been observed yet.
#[derive(Debug)]
pub(super) struct NewClone {
    host: String,
    booted_at: Duration,
}

impl SimulatedOperator {
    /// Whether the host can be cloned now. As documented, a leader can distinguish a clone from its
    /// original only while the original is running. So a host is cloned only while it runs, and no
    /// fault starts until a leader has refused the clone once.
    pub(super) fn can_clone(&self, cx: &Context<'_>, order: &Order) -> bool {
        let Order::CloneHost { of, to } = order else {
            return true;
        };
        let usable = cx.usable_agents();
        [of, to]
            .iter()
            .all(|host| usable.values().any(|one| one == host))
    }

    pub(super) fn change_disks(&mut self, cx: &mut Context<'_>, order: &Order) {
        match order {
            Order::CloneHost { of, to } => {
                cx.intervene(Intervention::SuspendFaults(true));
                let of = of.clone();
                let to = to.clone();
                self.new_clone = Some(NewClone {
                    host: to.clone(),
                    booted_at: cx.now(),
                });
                cx.intervene(Intervention::CloneHost { of, to });
            }
            Order::Unmount(host) | Order::Mount(host) => {
                cx.intervene(Intervention::PowerOff(host.clone()));
                cx.intervene(Intervention::PowerOn(host.clone()));
                if matches!(order, Order::Mount(_)) {
                    self.unmounted.retain(|_, own| own != host);
                } else {
                    let own = self.ledger.contents().clone().into_iter();
                    self.unmounted.extend(own.filter(|(_, own)| own == host));
                }
            }
            Order::ReplaceDisk(host) => self.unmounted.retain(|_, own| own != host),
            _ => {}
        }
    }

    /// Returns whether the simulated operator is still waiting for a leader to refuse the
    /// registration of a newly cloned host.
    pub(super) fn watch_clone(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(clone) = &self.new_clone else {
            return false;
        };
        if cx.now() < clone.booted_at + REFUSED_WITHIN {
            return true;
        }
        if cx.is_refused_clone(&clone.host) {
            cx.probe("operator.clone-refused");
        } else if let Some(order) = self.operator.end_clone() {
            self.give(cx, order, &Overview::default());
        }
        cx.intervene(Intervention::SuspendFaults(false));
        self.new_clone = None;
        false
    }

    /// Simulates a process that writes to its volumes. As on a real agent, the process fails if a
    /// volume is missing.
    pub(super) fn open_volumes(&mut self, cx: &mut Context<'_>, process: &Process) -> Verdict {
        let task = &process.task;
        // The volumes of a pod are among the resources of its executor.
        let executor = task.executor.iter().map(|one| &one.resources);
        let resources = executor.chain([&task.resources]);
        for volume in resources.flat_map(observe::volume_ids) {
            if self.unmounted.get(volume) == Some(&process.hostname) {
                cx.probe("operator.volume-missing");
                cx.end_process(&task.task_id, 1);
                return Ok(());
            }
            self.ledger.write(volume, &process.hostname)?;
        }
        self.started.insert(Task::instance_of(&task.task_id));
        Ok(())
    }
}
