//! The registry's records of frameworks: which ones have ended, and when those with disconnected
//! schedulers will end.
//!
//! Nothing is stored when a framework subscribes, except once for its owner in a secure cluster, or
//! when its scheduler is disconnected only briefly. So the number of writes does not depend on the
//! number of agents, tasks or connections.
//!
//! # Clocks
//! Failover timeouts must survive a change of leader, but the wall clocks of masters may differ by
//! any amount. A clock that is ahead would end frameworks early and kill their tasks. Therefore
//! timeouts are measured in *led time*: how long masters have led in total, by their monotonic
//! clocks. The leader records it from time to time, and a new leader starts at the last record. So
//! a change of leader may prolong a framework's timeout, by the time since that record and the time
//! without a leader, but it never shortens it.

use super::operation::{Operation, Reject};
use super::tombstones::Tombstones;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::FrameworkId;

/// How many ended frameworks the registry still lists. All replicas must use the same number.
pub const REMOVED_FRAMEWORKS_MAX: usize = 1 << 17;

/// How many frameworks the registry can record as absent. If there are more, the failover timeouts
/// of the others start again under the next leader. All replicas must use the same number.
pub const ABSENT_FRAMEWORKS_MAX: usize = 1 << 16;

/// The registry's records of frameworks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkRecords {
    pub(super) led: Duration,
    pub(super) absent: BTreeMap<FrameworkId, Duration>,
    pub(super) removed: Tombstones<FrameworkId>,
    #[serde(default)]
    pub(super) owners: BTreeMap<FrameworkId, String>,
}

impl FrameworkRecords {
    /// The total time during which the cluster has had a leading master, as last recorded in the
    /// registry.
    #[must_use]
    pub const fn led(&self) -> Duration {
        self.led
    }

    /// The frameworks whose schedulers are disconnected, each with the time at which the framework
    /// will be removed. That time is measured like `led`, as the total time for which masters have
    /// led.
    #[must_use]
    pub const fn absent(&self) -> &BTreeMap<FrameworkId, Duration> {
        &self.absent
    }

    /// Frameworks that were torn down, or whose schedulers stayed disconnected for too long.
    #[must_use]
    pub const fn removed(&self) -> &Tombstones<FrameworkId> {
        &self.removed
    }

    /// The owners of frameworks whose schedulers have authenticated. An owner is kept until its
    /// framework is removed.
    #[must_use]
    pub const fn owners(&self) -> &BTreeMap<FrameworkId, String> {
        &self.owners
    }

    /// Applies an operation about frameworks.
    pub(super) fn apply(&mut self, operation: &Operation) -> Result<(), Reject> {
        match operation {
            Operation::MarkFrameworkAbsent {
                framework_id,
                ends_at,
            } => {
                self.refuse_removed(framework_id)?;
                let is_new = !self.absent.contains_key(framework_id);
                if is_new && self.absent.len() >= ABSENT_FRAMEWORKS_MAX {
                    return Err(Reject::TooManyAbsent);
                }
                self.absent.insert(framework_id.clone(), *ends_at);
            }
            Operation::MarkFrameworkPresent { framework_id } => {
                self.refuse_removed(framework_id)?;
                self.absent.remove(framework_id);
            }
            Operation::RemoveFramework { framework_id } => {
                self.refuse_removed(framework_id)?;
                self.absent.remove(framework_id);
                self.owners.remove(framework_id);
                self.removed
                    .insert(framework_id.clone(), REMOVED_FRAMEWORKS_MAX);
            }
            Operation::SetFrameworkOwner {
                framework_id,
                principal,
            } => {
                self.refuse_removed(framework_id)?;
                self.owners.insert(framework_id.clone(), principal.clone());
            }
            Operation::RecordLedTime { led } => self.led = self.led.max(*led),
            other => unreachable!("{} is not about frameworks", other.name()),
        }
        Ok(())
    }

    fn refuse_removed(&self, id: &FrameworkId) -> Result<(), Reject> {
        if self.removed.contains(id) {
            return Err(Reject::FrameworkRemoved(id.clone()));
        }
        Ok(())
    }
}

/// Checks that no framework is both removed and absent.
pub(super) fn ends_are_final(records: &FrameworkRecords) -> Result<(), String> {
    let mut absent = records.absent.keys();
    let returns = absent.find(|id| records.removed.contains(*id));
    returns.map_or(Ok(()), |id| {
        Err(format!("framework {id} was removed, and may return"))
    })
}
