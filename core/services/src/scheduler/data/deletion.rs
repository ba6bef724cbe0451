//! Orders to delete volumes. An order is stored until the agent reports that it has deleted them.

use super::{DAY, Services, Turn, after, refusal, restored_deadline};
use crate::api::{Deletion, DeletionCause, Error, Event};
use crate::definition::{App, PathId};
use crate::keys::{self, DELETION};
use crate::service::{Service, Shared, Timer};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, OperationId, UpdateId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{OperationState, OperationStatus};
use tepui_core::resources::Role;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Now;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::Agent;

/// If the agent returns later than this, its volumes are unknown ones.
const ORDER_LASTS: Duration = DAY.saturating_mul(30);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Order {
    deletion: Arc<Deletion>,
    role: Role,
    /// False if the agent is not known to have the volumes.
    is_pending: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Deletions {
    orders: BTreeMap<Arc<str>, Order>,
    pending: BTreeSet<Arc<str>>,
    /// The last `DESTROY` of each order, if this leader has sent one.
    sent: BTreeMap<Arc<str>, OperationId>,
    /// The reverse of `sent`.
    by_operation: BTreeMap<OperationId, Arc<str>>,
}

/// Where the volumes of a removed record are.
struct Location {
    agent_id: AgentId,
    agent: Option<Arc<Agent>>,
    role: Role,
    exists: bool,
}

impl Deletions {
    pub(super) fn store_all(&self, writes: &mut crate::Writes) {
        for (name, order) in &self.orders {
            writes.put(keys::key(DELETION, name), wire::encode(order));
        }
    }

    pub(super) fn restore(
        now: Now,
        entries: &Entries,
        shared: &mut Shared,
    ) -> Result<Deletions, DecodeError> {
        let mut deletions = Deletions::default();
        for (key, bytes) in keys::with_prefix(entries, DELETION) {
            let order: Order = wire::decode(bytes)?;
            let end = restored_deadline(now, after(order.deletion.at, ORDER_LASTS));
            shared.timers.set(Timer::Forget(key.into()), end);
            deletions.insert(order);
        }
        Ok(deletions)
    }

    fn insert(&mut self, order: Order) {
        let key = Arc::clone(&order.deletion.key);
        if order.is_pending {
            self.pending.insert(Arc::clone(&key));
        } else {
            self.pending.remove(&key);
        }
        self.orders.insert(key, order);
    }

    fn forget_sent(&mut self, key: &str) {
        if let Some(id) = self.sent.remove(key) {
            self.by_operation.remove(&id);
        }
    }

    fn note_sent(&mut self, key: &Arc<str>, id: &OperationId) {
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

impl Services {
    /// The volumes that are to be deleted, and that their agents still have.
    #[must_use]
    pub fn pending_deletions(&self) -> Vec<Arc<Deletion>> {
        let deletions = &self.data.deletions;
        let orders = deletions.pending.iter().map(|key| &deletions.orders[key]);
        orders.map(|order| Arc::clone(&order.deletion)).collect()
    }

    /// Orders the deletion of a volume, whatever its state is. A task may still be ending on it.
    pub(in super::super) fn delete(
        &mut self,
        key: &Arc<str>,
        cause: DeletionCause,
        turn: &mut Turn<'_>,
    ) {
        let Some(app) = PathId::of_volume(key) else {
            return;
        };
        let Some(location) = self.remove_record(&app, key, turn) else {
            return;
        };
        let deletion = Arc::new(Deletion {
            key: Arc::clone(key),
            app,
            agent_id: location.agent_id,
            host: location.agent.map(|agent| agent.hostname.clone()),
            cause,
            at: turn.now.wall,
        });
        turn.emit(Event::VolumeDeleted(Arc::clone(&deletion)));
        let order = Order {
            deletion,
            role: location.role,
            is_pending: location.exists,
        };
        self.put_order(order, turn);
        let end = turn.now.mono + ORDER_LASTS;
        self.shared.timers.set(Timer::Forget(Arc::clone(key)), end);
        self.shared.sweep(turn.now);
    }

    fn put_order(&mut self, order: Order, turn: &mut Turn<'_>) {
        let name = keys::key(DELETION, &order.deletion.key);
        turn.step.put(name, wire::encode(&order));
        self.data.deletions.insert(order);
    }

    pub(super) fn role_of(&self, app: Option<&App>) -> Role {
        let own = app.and_then(App::group_role);
        own.unwrap_or(&self.shared.config.role).clone()
    }

    fn remove_record(
        &mut self,
        app: &PathId,
        key: &Arc<str>,
        turn: &mut Turn<'_>,
    ) -> Option<Location> {
        if let Some(stray) = self.remove_stray(key, turn) {
            return Some(Location {
                agent_id: stray.agent.id.clone(),
                exists: !stray.volumes.is_empty(),
                agent: Some(stray.agent),
                role: stray.role,
            });
        }
        if let Some(kept) = self.kept.get(key) {
            let definition = self.catalog.archive.get(app, kept.version);
            let role = self.role_of(definition.as_ref().map(|one| &*one.app));
            let kept = self.remove_kept(key, turn)?;
            return Some(Location {
                agent_id: kept.agent_id,
                agent: kept.agent,
                role,
                exists: kept.is_confirmed,
            });
        }
        let definition = self.services.get(app)?.active();
        let role = self.role_of(definition.map(|one| &*one.app));
        let detached = self.touch(app, turn, |service, cx| service.detach(key, cx))??;
        Some(Location {
            agent_id: detached.agent.id.clone(),
            agent: Some(detached.agent),
            role,
            exists: detached.is_confirmed,
        })
    }

    /// Handles [`crate::Request::Wipe`].
    pub(in super::super) fn wipe_volume(
        &mut self,
        key: &Arc<str>,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        let missing = || Error::NoVolume(key.as_ref().into());
        let id = PathId::of_volume(key).ok_or_else(missing)?;
        self.home_of(key).ok_or_else(missing)?;
        if self.attached_agent(key).is_some()
            && let Some(task) = self.services[&id].task_on(key)
        {
            let message = format!("{} uses this volume: scale {id} down first.", task.id);
            return Err(refusal(message));
        }
        self.delete(key, DeletionCause::Wiped, turn);
        Ok(())
    }

    /// Deletes the volumes that a removed app still has. It has some only if the scheduler kept no
    /// volumes when the app was removed.
    pub(in super::super) fn delete_with_app(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let own = self
            .services
            .get(id)
            .into_iter()
            .flat_map(Service::reservations);
        let keys: Vec<Arc<str>> = own.map(|(key, _)| Arc::clone(key)).collect();
        for key in &keys {
            if self.services[id].is_unverified(key) {
                // The removal may have been undone after the backup. Without a record, the volume
                // is listed as unknown when it is offered.
                self.with(id, turn, |service, cx| service.detach(key, cx));
            } else {
                self.delete(key, DeletionCause::AppRemoved, turn);
            }
        }
    }

    /// Call this when a reservation with an order is offered.
    pub(super) fn carry_out_deletion(&mut self, key: &Arc<str>, agent_id: &AgentId, now: Now) {
        let Some(order) = self.data.deletions.orders.get(key) else {
            return;
        };
        // The masters' timeline shows this id.
        let cause = order.deletion.cause.name();
        let id = format!("{cause}.{}", UpdateId::draw(&mut self.shared.rng));
        let id = OperationId::new(&id).expect("it is short and plain");
        // Without the order, a later offer of CPUs that were reserved before a teardown would look
        // like another scheduler's. So the report of this operation must not end such an order.
        let offered = self.shared.pool.offered(key, agent_id);
        if offered.is_some_and(|one| one.is_of_this_framework && !one.volumes.is_empty()) {
            self.data.deletions.note_sent(key, &id);
        }
        self.shared.pool.destroy(key, agent_id, id);
        // The operations may be lost. The next offer shows whether they were.
        self.shared.sweep(now);
    }

    pub(in super::super) fn on_operation_status(
        &mut self,
        status: &OperationStatus,
        turn: &mut Turn<'_>,
    ) {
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
        if let Some(key) = self.data.deletions.by_operation.get(operation_id).cloned()
            && status.state == OperationState::Finished
        {
            self.forget_volume(&key, turn);
        }
    }

    /// Ends the wait for volumes that their agent does not offer, as when an earlier leader has
    /// received the report of their deletion. The order stays, in case they appear again.
    pub(super) fn notice_missing_deletions(&mut self, turn: &mut Turn<'_>) {
        let deletions = &self.data.deletions;
        let pool = &self.shared.pool;
        let mut missing = Vec::new();
        for key in &deletions.pending {
            let order = &deletions.orders[key];
            let agent_id = &order.deletion.agent_id;
            let lacks_volume = |id: &AgentId| {
                pool.has_offer_from(id, &order.role) && pool.offers_volume(key, id).is_none()
            };
            let is_missing = if pool.agent(agent_id).is_some() {
                !deletions.sent.contains_key(key) && lacks_volume(agent_id)
            } else {
                // The host may return under a new id, and then never reports the deletion.
                let host = order.deletion.host.as_ref();
                let mut agents = pool.new_agents().iter();
                agents.any(|agent| Some(&agent.hostname) == host && lacks_volume(&agent.id))
            };
            if is_missing && !self.has_task_on(key) {
                missing.push(order.clone());
            }
        }
        for mut order in missing {
            order.is_pending = false;
            self.put_order(order, turn);
        }
    }

    /// The master may have lost the reports of the operations that are under way.
    pub(in super::super) fn forget_sent_deletions(&mut self) {
        self.data.deletions.sent.clear();
        self.data.deletions.by_operation.clear();
    }

    /// Removes an order, or the record of a reservation that was never seen.
    pub(in super::super) fn forget_volume(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let deletions = &mut self.data.deletions;
        if deletions.orders.remove(key).is_some() {
            deletions.pending.remove(key);
            deletions.forget_sent(key);
            turn.step.delete(keys::key(DELETION, key));
        }
        self.remove_stray(key, turn);
        self.shared.timers.cancel(&Timer::Forget(Arc::clone(key)));
    }
}
