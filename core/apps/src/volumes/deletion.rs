//! Deletes volumes. Each deletion is stored until the agent confirms it.

use super::{Apps, DAY, Order, Timer, Turn, Volumes, after, restored_deadline, volume_error};
use crate::api::VolumeState;
use crate::api::{Deletion, DeletionCause, Error, Event};
use crate::definition::{Owner, PathId};
use crate::keys::{self, DELETION};
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, OperationId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{OperationState, OperationStatus};
use tepui_core::resources::Role;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Now;
use tepui_core::timers::Timers;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::Agent;

/// How long a deletion is remembered. If the agent returns later, its volumes are listed as
/// unknown.
const RECORD_LIFETIME: Duration = DAY.saturating_mul(30);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "Order")]
pub(super) struct DeletionRecord {
    deletion: Arc<Deletion>,
    role: Role,
    /// Whether the volumes are known to still exist on the agent.
    is_pending: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Deletions {
    orders: BTreeMap<Arc<str>, DeletionRecord>,
    pending: BTreeSet<Arc<str>>,
    /// The last `DESTROY` operation that this leader has sent for each volume key.
    sent: BTreeMap<Arc<str>, OperationId>,
    /// The volume key of each operation in `sent`, by operation id.
    by_operation: BTreeMap<OperationId, Arc<str>>,
}

/// The location of volumes whose record was just removed.
struct Location {
    agent_id: AgentId,
    agent: Option<Arc<Agent>>,
    role: Role,
    exists: bool,
}

impl Deletions {
    pub(super) fn store_all(&self, writes: &mut crate::Writes) {
        for (name, record) in &self.orders {
            writes.put(keys::key(DELETION, name), wire::encode(record));
        }
    }

    /// Loads the stored deletions, and sets the timers at which their records expire. A new leader
    /// calls this, so that it continues to destroy the volumes whose deletion no agent has
    /// confirmed yet.
    pub(super) fn restore(
        now: Now,
        entries: &Entries,
        timers: &mut Timers<Timer>,
    ) -> Result<Deletions, DecodeError> {
        let mut deletions = Deletions::default();
        for (key, bytes) in keys::with_prefix(entries, DELETION) {
            let record: DeletionRecord = wire::decode(bytes)?;
            let end = restored_deadline(now, after(record.deletion.at, RECORD_LIFETIME));
            timers.set(Timer::Forget(key.into()), end);
            deletions.insert(record);
        }
        Ok(deletions)
    }

    /// Adds or replaces a deletion record in memory, and keeps the set of pending ones up to date.
    /// A deletion is pending while its volume is known to still exist on the agent. The scheduler
    /// keeps requesting offers until none is pending, because it can destroy only offered volumes.
    fn insert(&mut self, record: DeletionRecord) {
        let key = Arc::clone(&record.deletion.key);
        if record.is_pending {
            self.pending.insert(Arc::clone(&key));
        } else {
            self.pending.remove(&key);
        }
        self.orders.insert(key, record);
    }

    fn forget_sent(&mut self, key: &str) {
        if let Some(id) = self.sent.remove(key) {
            self.by_operation.remove(&id);
        }
    }

    /// Remembers `id` as the latest `DESTROY` operation for the volume `key`.
    fn record_sent(&mut self, key: &Arc<str>, id: &OperationId) {
        self.forget_sent(key);
        self.sent.insert(Arc::clone(key), id.clone());
        self.by_operation.insert(id.clone(), Arc::clone(key));
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.orders.contains_key(key)
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }
}

/// Whether `cause` can delete volumes of this owner. `detached` is their state, unless they are
/// attached or unknown.
const fn may_delete(owner: &Owner, detached: Option<VolumeState>, cause: DeletionCause) -> bool {
    match (owner, cause) {
        (_, DeletionCause::Wiped) => true,
        (Owner::App(_), DeletionCause::AppRemoved) => true,
        (Owner::App(_), DeletionCause::Expired | DeletionCause::Reclaimed) => detached.is_some(),
        // A named volume outlives its apps and its group.
        (Owner::Volume(_), DeletionCause::AppRemoved) => false,
        // Its own data never expires, even while it is unused. Only other copies do.
        (Owner::Volume(_), DeletionCause::Expired | DeletionCause::Reclaimed) => {
            matches!(detached, Some(VolumeState::Spare | VolumeState::Replaced))
        }
    }
}

impl Volumes {
    /// The deletions that agents have not carried out yet.
    pub fn pending_deletions(&self) -> Vec<Arc<Deletion>> {
        let deletions = &self.deletions;
        let orders = deletions.pending.iter().map(|key| &deletions.orders[key]);
        orders.map(|record| Arc::clone(&record.deletion)).collect()
    }

    /// Schedules the deletion of a volume, whether it is attached to an app or not: replaces its
    /// record by a stored deletion, and requests offers. The data is destroyed when the agent next
    /// offers the volume, so a task may still be stopping on it.
    pub(super) fn delete(&mut self, key: &Arc<str>, cause: DeletionCause, turn: &mut Turn<'_>) {
        let Some(owner) = Owner::of_key(key) else {
            return;
        };
        let state = self.kept.get(key).map(|kept| kept.state);
        let Some(location) = self.remove_record(owner.id(), key, turn) else {
            return;
        };
        // A panic ends the step before anything is stored, so the data stays.
        assert!(
            may_delete(&owner, state, cause),
            "{cause:?} must not delete {key}"
        );
        let deletion = Arc::new(Deletion {
            key: Arc::clone(key),
            owner,
            agent_id: location.agent_id,
            host: location.agent.map(|agent| agent.hostname.clone()),
            cause,
            at: turn.now.wall,
        });
        turn.emit(Event::VolumeDeleted(Arc::clone(&deletion)));
        let record = DeletionRecord {
            deletion,
            role: location.role,
            is_pending: location.exists,
        };
        self.store_deletion(record, turn);
        let end = turn.now.mono + RECORD_LIFETIME;
        self.timers.set(Timer::Forget(Arc::clone(key)), end);
        turn.order(Order::Sweep);
    }

    fn store_deletion(&mut self, record: DeletionRecord, turn: &mut Turn<'_>) {
        let name = keys::key(DELETION, &record.deletion.key);
        turn.step.put(name, wire::encode(&record));
        self.deletions.insert(record);
    }

    /// Removes the scheduler's record of the volume `key`, as the first step of its deletion, and
    /// returns the agent and role under which to destroy it. A volume has exactly one of three
    /// kinds of record. Returns `None` if it has none.
    fn remove_record(
        &mut self,
        app: &PathId,
        key: &Arc<str>,
        turn: &mut Turn<'_>,
    ) -> Option<Location> {
        // A stray: a volume without a stored definition.
        if let Some(stray) = self.remove_stray(key, turn) {
            return Some(Location {
                agent_id: stray.agent.id.clone(),
                exists: !stray.volumes.is_empty(),
                agent: Some(stray.agent),
                role: stray.role,
            });
        }
        // A kept volume: a spare, or one that was detached from its app.
        if let Some(kept) = self.kept.get(key) {
            let apps = turn.apps();
            let definition = apps.catalog.archive.get(app, kept.version);
            let role = apps.role_of(definition.as_ref().map(|definition| &*definition.app));
            let kept = self.remove_kept(key, turn)?;
            return Some(Location {
                agent_id: kept.agent_id,
                agent: kept.agent,
                role,
                exists: kept.is_confirmed,
            });
        }
        // In the remaining case, the volume is still attached to the app, so detach it.
        let apps = turn.apps();
        let definition = apps.services.get(app)?.active();
        let role = apps.role_of(definition.map(|definition| &*definition.app));
        let detached = turn.detach(app, key)?;
        Some(Location {
            agent_id: detached.agent.id.clone(),
            agent: Some(detached.agent),
            role,
            exists: detached.is_confirmed,
        })
    }

    /// Refuses to wipe a volume that is unknown, or that is attached and has a task.
    pub fn check_wipe(&self, key: &Arc<str>, apps: Apps<'_>) -> Result<(), Error> {
        let missing = || Error::NoVolume(key.as_ref().into());
        let owner = Owner::of_key(key).ok_or_else(missing)?;
        self.recorded_agent_id(key, apps).ok_or_else(missing)?;
        let id = owner.id();
        match owner {
            Owner::App(_) => {}
            Owner::Volume(_) => apps.check_wipe(id, key)?,
        }
        if apps.attached_agent(key).is_some()
            && let Some(task) = apps.services[id].task_on(key)
        {
            let message = format!("{} uses this volume: scale {id} down first.", task.id);
            return Err(volume_error(message));
        }
        Ok(())
    }

    /// Handles [`crate::Request::Wipe`]: schedules the deletion of a volume at a user's request.
    pub(super) fn wipe_volume(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) -> Result<(), Error> {
        self.check_wipe(key, turn.apps())?;
        self.delete(key, DeletionCause::Wiped, turn);
        Ok(())
    }

    /// Schedules the deletion of the volumes that are still attached to a removed app. There are
    /// some only if `keep_volumes` was zero when the app was removed. Otherwise they were detached
    /// then, to be kept, and this does not affect them.
    pub(super) fn delete_attached_volumes(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let apps = turn.apps();
        let own = apps
            .services
            .get(id)
            .into_iter()
            .flat_map(Service::reservations);
        let keys: Vec<Arc<str>> = own.map(|(key, _)| Arc::clone(key)).collect();
        for key in &keys {
            if turn.apps().services[id].is_unverified(key) {
                // The record comes from a backup, and the removal may have been undone since. So
                // only drop the record: the volume is listed as unknown when it is offered.
                turn.order(Order::Forget(id, key));
            } else {
                self.delete(key, DeletionCause::AppRemoved, turn);
            }
        }
    }

    /// Sends `DESTROY` for an offered reservation whose deletion is scheduled, and remembers the
    /// operation, so that its confirmation can complete the deletion.
    pub(super) fn carry_out_deletion(
        &mut self,
        key: &Arc<str>,
        agent_id: &AgentId,
        turn: &mut Turn<'_>,
    ) {
        let Some(record) = self.deletions.orders.get(key) else {
            return;
        };
        // Unlike an app's own volume, a named one is offered while tasks use it.
        if turn.apps().may_be_mounted(key) {
            return turn
                .host
                .pool()
                .wake_at(turn.now.mono + Duration::from_secs(1));
        }
        // The cause is part of the id because the masters' timeline shows it.
        let cause = record.deletion.cause.name();
        let id = format!("{cause}.{}", turn.host.random_id());
        let id = OperationId::new(&id).expect("a cause and a UUID form a valid operation id");
        // Track the operation only if its success should remove the deletion record. The record
        // must stay if the offer has no volumes, or is from before a teardown of the framework:
        // otherwise a later offer of the reservation's CPUs would look like another scheduler's.
        let offered = turn.apps().pool.offered(key, agent_id);
        if offered
            .is_some_and(|offered| offered.is_of_this_framework && !offered.volumes.is_empty())
        {
            self.deletions.record_sent(key, &id);
        }
        turn.host.pool().destroy(key, agent_id, id);
        // The operations may be lost, so request another offer to check the result.
        turn.order(Order::Sweep);
    }

    /// Acknowledges the status of an operation, and forgets a volume once its `DESTROY` has
    /// finished. The agent resends a status until it is acknowledged. The deletion's record exists
    /// only to retry the `DESTROY`, so it is not needed after that has succeeded.
    pub(super) fn on_operation_status(&mut self, status: &OperationStatus, turn: &mut Turn<'_>) {
        let Some(operation_id) = &status.operation_id else {
            return;
        };
        if let (Some(agent_id), Some(update_id)) = (&status.agent_id, status.update_id) {
            turn.step.call(Call::AcknowledgeOperationStatus {
                agent_id: agent_id.clone(),
                operation_id: operation_id.clone(),
                update_id,
            });
        }
        let Some(key) = self.deletions.by_operation.get(operation_id).cloned() else {
            return;
        };
        match status.state {
            OperationState::Finished => self.forget_volume(&key, turn),
            OperationState::Pending | OperationState::Recovering => {}
            OperationState::Failed
            | OperationState::Error
            | OperationState::Dropped
            | OperationState::Unreachable
            | OperationState::GoneByOperator
            | OperationState::Unknown => {
                // A confirmation may never arrive, so the next offer decides. A retry alone is not
                // enough: if its `CREATE` was lost too, the volume is never offered again.
                self.deletions.forget_sent(&key);
                turn.order(Order::Sweep);
            }
        }
    }

    /// Marks pending deletions as done if their agent sends offers without the volume, and no task
    /// is on it. This happens when a previous leader received the confirmation. The record stays,
    /// in case the volume reappears. Call this when offers arrive.
    pub(super) fn notice_missing_deletions(&mut self, turn: &mut Turn<'_>) {
        let deletions = &self.deletions;
        let pool = turn.apps().pool;
        let mut missing = Vec::new();
        for key in &deletions.pending {
            let record = &deletions.orders[key];
            let agent_id = &record.deletion.agent_id;
            let lacks_volume = |id: &AgentId| {
                pool.has_offer_from(id, &record.role) && pool.offers_volume(key, id).is_none()
            };
            let is_missing = if pool.agent(agent_id).is_some() {
                // If this leader has sent the `DESTROY`, it waits for the confirmation instead.
                !deletions.sent.contains_key(key) && lacks_volume(agent_id)
            } else {
                // The agent is unknown, so look for a new agent on the same host that lacks the
                // volume. A host that returns under a new agent id never reports the deletion.
                let host = record.deletion.host.as_ref();
                let mut agents = pool.new_agents().iter();
                agents.any(|agent| Some(&agent.hostname) == host && lacks_volume(&agent.id))
            };
            if is_missing && !turn.apps().has_task_on(key) {
                missing.push(record.clone());
            }
        }
        for mut record in missing {
            record.is_pending = false;
            self.store_deletion(record, turn);
        }
    }

    /// Forgets which `DESTROY` operations are in flight. Call this after subscribing, because the
    /// master may have lost their results.
    pub(super) fn forget_sent_deletions(&mut self) {
        self.deletions.sent.clear();
        self.deletions.by_operation.clear();
    }

    /// Removes the deletion record or the stray record of a volume, and cancels its expiry timer.
    /// Call this when the agent has confirmed the deletion, or the record has expired.
    pub(super) fn forget_volume(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let deletions = &mut self.deletions;
        if deletions.orders.remove(key).is_some() {
            deletions.pending.remove(key);
            deletions.forget_sent(key);
            turn.step.delete(keys::key(DELETION, key));
            if PathId::is_about_named_volume(key) {
                turn.converge_app_of(key);
            }
        }
        self.remove_stray(key, turn);
        self.timers.cancel(&Timer::Forget(Arc::clone(key)));
    }
}
