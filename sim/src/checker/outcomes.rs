//! Checks that a scheduler receives the outcome of each operation for which it has set an operation
//! id.

use super::Broken;
use crate::node::NodeIndex;
use crate::time::SimTime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ids::{FrameworkId, OperationUuid, UpdateId};
use tepui_core::message::agent::OperationReport;
use tepui_core_master::registry::Registry;

/// For this long after an election, a leader must retain the outcomes of operations for schedulers
/// that have not subscribed again yet.
const SOON: Duration = Duration::from_secs(5);

/// The outcomes that agents have reported, and whether schedulers have received them.
#[derive(Debug, Default)]
pub struct OutcomeChecker {
    /// For each operation whose scheduler has set an operation id, its framework.
    named: BTreeMap<OperationUuid, FrameworkId>,
    acknowledged: BTreeSet<UpdateId>,
    elected: BTreeMap<NodeIndex, SimTime>,
}

impl OutcomeChecker {
    /// Called when a master begins to lead.
    pub fn on_elected(&mut self, at: SimTime, master: NodeIndex) {
        self.elected.insert(master, at);
    }

    /// Called when an agent reports the outcome of an operation.
    pub fn on_report(&mut self, report: &OperationReport) {
        let framework = report.framework_id.as_ref();
        if report.status.operation_id.is_some()
            && let Some(framework) = framework
        {
            self.named.insert(report.uuid, framework.clone());
        }
    }

    /// Called when a scheduler acknowledges the update that reports an outcome.
    pub fn on_scheduler(&mut self, update_id: UpdateId) {
        self.acknowledged.insert(update_id);
    }

    /// Called when a leader acknowledges an outcome to an agent, which may then delete it.
    ///
    /// # Errors
    /// If the scheduler has not received the outcome, but may still subscribe again, because the
    /// leader was elected only recently.
    pub fn on_leader(
        &mut self,
        at: SimTime,
        leader: NodeIndex,
        registry: &Registry,
        uuid: OperationUuid,
        update_id: UpdateId,
    ) -> Result<(), Broken> {
        let elected = self.elected.get(&leader);
        let is_new = elected.is_some_and(|elected| at.since(*elected) < SOON);
        if !is_new {
            return Ok(());
        }
        let Some(framework) = self.named.get(&uuid) else {
            return Ok(());
        };
        let is_over = registry.frameworks().removed().contains(framework);
        let is_received = self.acknowledged.contains(&update_id);
        Broken::unless(is_over || is_received, "operations.outcomes-arrive", || {
            format!("the outcome of {uuid} is discarded before {framework} has received it")
        })
    }
}
