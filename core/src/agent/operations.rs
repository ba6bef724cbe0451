//! Operations on the agent's resources: applied or rejected, stored, and reported until the report
//! is acknowledged.

use super::node::{AgentNode, Timer};
use super::{Context, Effect, LostMaster, Notice, Probe, Write};
use crate::ids::{FrameworkId, OperationId, OperationUuid, UpdateId};
use crate::message::agent::{OperationReport, ToMaster};
use crate::model::{OperationState, OperationStatus, ResourceOperation};
use crate::resources::{Conversion, Reservation, Resource, Resources, ResourcesError};
use crate::time::doubled;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The maximum number of operations that may wait for acknowledgement. The agent rejects additional
/// ones.
pub const OPERATIONS_MAX: usize = 4096;

impl AgentNode {
    /// All resources of the agent, with the reservations and volumes made at run time.
    #[must_use]
    pub fn total(&self) -> &Resources {
        &self.total
    }

    /// The resources of live tasks, and of executors that are not terminating.
    ///
    /// # Errors
    /// If the sum is invalid, which is a bug.
    pub(super) fn used(&self) -> Result<Resources, ResourcesError> {
        self.used_where(|_| true)
    }

    /// The part of [`AgentNode::used`] that `steps` could take from its users: what has the same
    /// reservations as a resource that they consume.
    pub(super) fn used_beside(&self, steps: &[Conversion]) -> Result<Resources, ResourcesError> {
        let consumed = steps.iter().flat_map(|step| &step.consumed);
        let stacks: BTreeSet<&Vec<Reservation>> =
            consumed.map(|item| &item.kind.reservations).collect();
        // Revocable resources are not part of the total.
        self.used_where(|item| !item.kind.revocable && stacks.contains(&item.kind.reservations))
    }

    fn used_where(&self, counts: impl Fn(&Resource) -> bool) -> Result<Resources, ResourcesError> {
        let frameworks = self.checkpoint.frameworks.values();
        let mut used = Resources::default();
        for framework in frameworks.filter(|framework| !framework.torn_down) {
            let tasks = framework
                .tasks
                .values()
                .filter(|task| task.is_live())
                .filter_map(|task| task.launched.as_ref());
            let executors = framework.executors.values().filter(|e| !e.terminating);
            let users = tasks.map(|task| &task.info.resources);
            for user in users.chain(executors.map(|executor| &executor.info.resources)) {
                for item in &user.filter(&counts).unallocated() {
                    used.include(item)?;
                }
            }
        }
        Ok(used)
    }

    /// Applies an operation that the leader requested. The leader has already applied it to its own
    /// view of the agent. If the operation fails here, that view is wrong: the agent drops the
    /// connection and registers again, which reports its actual resources. Messages still in flight
    /// on the old connection are ignored.
    pub(super) fn on_operation(
        &mut self,
        uuid: OperationUuid,
        id: Option<OperationId>,
        framework_id: Option<FrameworkId>,
        operation: Arc<ResourceOperation>,
        cx: &mut Context<'_>,
    ) {
        if self.checkpoint.operations.contains_key(&uuid) {
            cx.probe(Probe::OperationRepeated);
            return;
        }
        if self.checkpoint.operations.len() >= OPERATIONS_MAX {
            // The operation is not stored. When the agent registers again, the leader finds it
            // missing and reports that it was dropped.
            cx.refuse("too many operations wait for acknowledgement".into());
            return self.on_master_lost(LostMaster::Contradicted, cx);
        }
        let result = self.converted(&operation);
        let (state, message) = match &result {
            Ok(_) => (OperationState::Finished, String::new()),
            Err(why) => (OperationState::Dropped, why.clone()),
        };
        let status = OperationStatus {
            operation_id: id,
            state,
            message,
            converted: Resources::EMPTY,
            update_id: Some(UpdateId::draw(&mut self.rng)),
            agent_id: self.checkpoint.agent_id.clone(),
        };
        let failed = result.is_err();
        if let Ok(total) = result {
            self.total = total;
        }
        let name = String::from(operation.name());
        let volumes_to_wipe = match &*operation {
            ResourceOperation::Create { volumes } | ResourceOperation::Destroy { volumes } => {
                Some(volumes.clone())
            }
            _ => None,
        };
        let report = Arc::new(OperationReport {
            uuid,
            framework_id,
            operation,
            status,
        });
        let kept = self.total.kept();
        self.persist(Write::OperationSettled { report, kept }, cx);
        cx.notice(Notice::Operation { uuid, name, state });
        if failed {
            // The leader has already applied the operation to its own records, assuming success.
            // Register again, so that the leader receives the agent's actual resources.
            return self.on_master_lost(LostMaster::Contradicted, cx);
        }
        if let Some(volumes) = volumes_to_wipe {
            self.emit_when_durable(Effect::WipeVolumes { volumes }, cx);
        }
        self.send_operation(uuid, 0, cx);
    }

    /// Computes the agent's total resources after the operation, or why the operation is
    /// impossible.
    fn converted(&self, operation: &ResourceOperation) -> Result<Resources, String> {
        operation.validate().map_err(|error| error.to_string())?;
        let steps = operation.conversions().map_err(|error| error.to_string())?;
        let total = self
            .total
            .apply(&steps)
            .map_err(|error| error.to_string())?;
        let used = self
            .used_beside(&steps)
            .map_err(|error| error.to_string())?;
        if !total.contains_single(&used) {
            return Err(String::from("the resources of the operation are in use"));
        }
        Ok(total)
    }

    /// Whether the agent has all the dynamic reservations and persistent volumes that `needed`
    /// contains.
    pub(super) fn has_kept(&self, needed: &Resources) -> bool {
        let kept = needed.kept();
        kept.is_empty() || self.total.contains_single(&kept.unallocated())
    }

    /// Reports an operation's outcome. Repeated by a timer until it is acknowledged.
    pub(super) fn send_operation(
        &mut self,
        uuid: OperationUuid,
        attempt: u32,
        cx: &mut Context<'_>,
    ) {
        let Some(report) = self.checkpoint.operations.get(&uuid) else {
            return;
        };
        if self.registration.registered().is_none() {
            return;
        }
        let report = Arc::clone(report);
        let config = &self.config;
        let wait = doubled(config.update_retry, attempt, config.update_retry_max);
        self.timers.set(Timer::Operation(uuid), cx.now.mono + wait);
        self.operation_flights.insert(uuid, attempt);
        self.send_to_master(ToMaster::Operation(report), cx);
    }

    pub(super) fn on_operation_timer(&mut self, uuid: OperationUuid, cx: &mut Context<'_>) {
        if let Some(attempt) = self.operation_flights.remove(&uuid) {
            self.send_operation(uuid, attempt.saturating_add(1), cx);
        }
    }

    /// Handles the acknowledgement of an operation's status update: records it and stops resending
    /// the update. Ignores it if it does not match the operation's current update.
    pub(super) fn on_operation_acknowledged(
        &mut self,
        uuid: OperationUuid,
        update_id: UpdateId,
        cx: &mut Context<'_>,
    ) {
        let report = self.checkpoint.operations.get(&uuid);
        if report.is_none_or(|report| report.status.update_id != Some(update_id)) {
            cx.probe(Probe::AcknowledgementIgnored);
            return;
        }
        self.persist(Write::OperationAcknowledged { uuid }, cx);
        self.operation_flights.remove(&uuid);
        self.timers.cancel(&Timer::Operation(uuid));
    }

    /// Stops resending the outcomes of operations. Called when the agent has no leader to send them
    /// to.
    pub(super) fn pause_operations(&mut self) {
        for uuid in core::mem::take(&mut self.operation_flights).into_keys() {
            self.timers.cancel(&Timer::Operation(uuid));
        }
    }

    /// Sends the outcomes of a framework's operations again: the framework's scheduler reconnected
    /// and may have missed them.
    pub(super) fn repeat_operations(&mut self, framework_id: &FrameworkId, cx: &mut Context<'_>) {
        let all = self.checkpoint.operations.iter();
        let own = all.filter(|(_, report)| report.framework_id.as_ref() == Some(framework_id));
        for uuid in own.map(|(uuid, _)| *uuid).collect::<Vec<_>>() {
            self.send_operation(uuid, 0, cx);
        }
    }

    /// Sends all unacknowledged outcomes of operations. Call this when the agent has registered
    /// again.
    pub(super) fn resume_operations(&mut self, cx: &mut Context<'_>) {
        let waiting: Vec<_> = self.checkpoint.operations.keys().copied().collect();
        for uuid in waiting {
            self.send_operation(uuid, 0, cx);
        }
    }
}
