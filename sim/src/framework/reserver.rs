//! A scheduler that reserves resources, and creates, resizes and destroys volumes, in a random
//! order and up to a configured number of operations. It generates load for simulations, and is an
//! example of how to use operation feedback.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ids::{AgentId, OperationId, TaskId};
use tepui_core::invariant::{Cost, Invariant};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    Filters, Offer, OfferOperation, OperationState, OperationStatus, ResourceOperation,
};
use tepui_core::outbox::Outbox;
use tepui_core::resources::{
    Disk, Reservation, ReservationType, Resource, ResourceKind, Resources, Role, Scalar, Value,
    Volume,
};
use tepui_core::rng::Rng;
use tepui_core::scheduler::{Action, ConfigError, Event, Logic};
use tepui_core::time::{Now, Time};
use tepui_core::wire::{self, DecodeError};

/// How many outcomes are kept, to detect a later outcome of the same operation that contradicts the
/// first.
const REMEMBERED_MAX: usize = 4_096;

/// The configuration of a [`Reserver`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The total number of operations on reservations and volumes that the scheduler requests.
    pub operations: u64,
    /// The size of a new volume, in megabytes.
    pub volume_mb: u32,
    /// The CPUs to reserve together with the disk space of a volume, in thousandths.
    pub cpus_milli: i64,
    /// If operations have no outcome this long after the last request, the scheduler asks the
    /// master about them.
    pub reconcile_after: Duration,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            operations: 100,
            volume_mb: 64,
            cpus_milli: 100,
            reconcile_after: Duration::from_secs(15),
        }
    }
}

impl Config {
    /// Checks every field.
    ///
    /// # Errors
    /// Names the first invalid field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.volume_mb < 4 {
            return Err(invalid("volume_mb", "must be at least 4"));
        }
        if !(1..=1_000_000).contains(&self.cpus_milli) {
            return Err(invalid("cpus_milli", "must be 1 to 1000000"));
        }
        if self.reconcile_after.is_zero() {
            return Err(invalid("reconcile_after", "must be more than 0"));
        }
        Ok(())
    }
}

fn invalid(field: &'static str, why: &str) -> ConfigError {
    let why = String::from(why);
    ConfigError { field, why }
}

/// One change of the reserving scheduler's state, as it is stored on disk.
#[derive(Debug, Serialize, Deserialize)]
enum Record {
    /// The scheduler is about to send the operations with these numbers to this agent.
    Requested {
        first: u64,
        last: u64,
        agent_id: AgentId,
    },
    /// The operation has an outcome, or the master has no record of it.
    Over { id: OperationId },
}

/// The complete state of the `Reserver` scheduler, as stored on disk.
type Snapshot = (u64, BTreeMap<OperationId, AgentId>);

fn operation_id(number: u64) -> OperationId {
    let id = OperationId::new(&format!("operation-{number}"));
    id.expect("a word and a number make an id")
}

/// A scheduler that performs random operations on reservations and volumes.
#[derive(Clone, Debug)]
pub struct Reserver {
    config: Config,
    role: Role,
    rng: Rng,
    /// The number of the last operation. It is persisted, because operation ids must never repeat.
    serial: u64,
    /// Operations that have no outcome yet, and the agents that should apply them. They are
    /// persisted, so that the scheduler can ask about them after a restart.
    pending: BTreeMap<OperationId, AgentId>,
    outcomes: BTreeMap<OperationId, OperationState>,
    contradiction: Option<String>,
    ask_at: Option<Time>,
    connected: bool,
}

impl Reserver {
    /// A new reserver for a framework in `role`, which must not be `*`.
    ///
    /// # Errors
    /// Names the invalid setting.
    pub fn new(config: Config, role: Role, rng: Rng) -> Result<Reserver, ConfigError> {
        config.validate()?;
        if role.is_any() {
            return Err(invalid("role", "nothing can be reserved for '*'"));
        }
        Ok(Reserver {
            config,
            role,
            rng,
            serial: 0,
            pending: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            contradiction: None,
            ask_at: None,
            connected: false,
        })
    }

    /// How many operations have no outcome yet, including those that are still to be requested.
    #[must_use]
    pub fn outstanding(&self) -> u64 {
        let unasked = self.config.operations.saturating_sub(self.serial);
        unasked + self.pending.len() as u64
    }

    fn on_offer(&mut self, now: Now, offer: &Offer, out: &mut Outbox<Action>) {
        let chosen = match self.serial < self.config.operations {
            true => self.choose(&offer.resources),
            false => Vec::new(),
        };
        if chosen.is_empty() {
            let refuse = Duration::from_secs(if self.outstanding() == 0 { 3_600 } else { 5 });
            return out.push(Action::Call(Call::Decline {
                offer_ids: [offer.id.clone()].into(),
                filters: Filters { refuse },
            }));
        }
        let first = self.serial + 1;
        let record = Record::Requested {
            first,
            last: self.serial + chosen.len() as u64,
            agent_id: offer.agent_id.clone(),
        };
        // The record is durable before the operations are sent, so that no id is used again after a
        // restart.
        out.push(Action::Persist(wire::encode(&record)));
        self.apply(record);
        let numbered = (first..).zip(chosen);
        let operations = numbered
            .map(|(number, operation)| OfferOperation::Resources {
                id: Some(operation_id(number)),
                operation,
            })
            .collect();
        self.ask_at = Some(now.mono + self.config.reconcile_after);
        out.push(Action::Call(Call::Accept {
            offer_ids: [offer.id.clone()].into(),
            operations,
            filters: Filters {
                refuse: Duration::from_secs(1),
            },
        }));
    }

    /// Chooses the operations for an offer at random: destroy, resize or create a volume, or change
    /// a reservation.
    fn choose(&mut self, offered: &Resources) -> Vec<ResourceOperation> {
        let plain: Vec<Resource> = offered.unallocated().iter().cloned().collect();
        let volume = plain.iter().find(|item| item.kind.volume().is_some());
        let space = plain.iter().find(|item| self.is_reserved(item, "disk"));
        let cpus = plain.iter().find(|item| self.is_reserved(item, "cpus"));
        let dice = self.rng.below(4);
        match (volume, space) {
            (Some(volume), _) if dice == 0 => destroy(volume),
            (Some(volume), Some(space)) if dice == 1 => grow(volume, space),
            (Some(volume), _) if dice == 2 => self.shrink(volume),
            (Some(_), _) => Vec::new(),
            (None, Some(space)) if dice < 2 => self.make(space),
            (None, Some(space)) => {
                let rest = std::iter::once(space).chain(cpus).cloned();
                let resources = sum(rest);
                [ResourceOperation::Unreserve { resources }].into()
            }
            (None, None) => self.reserve(&plain),
        }
    }

    fn is_reserved(&self, item: &Resource, name: &str) -> bool {
        item.name() == name
            && item.kind.volume().is_none()
            && item.kind.is_dynamically_reserved()
            && item.kind.reserved_role() == Some(&self.role)
    }

    /// Reserves disk space and CPUs, and creates a volume on half of the space.
    fn reserve(&mut self, plain: &[Resource]) -> Vec<ResourceOperation> {
        let wanted = [
            ("disk", i64::from(self.config.volume_mb) * 2_000),
            ("cpus", self.config.cpus_milli),
        ];
        let mut reserved = Vec::new();
        for (name, milli) in wanted {
            let kind = ResourceKind::plain(name);
            let there = plain
                .iter()
                .find(|item| item.kind == kind)
                .and_then(|item| item.value.scalar());
            if there.is_none_or(|there| there.milli() < milli) {
                return Vec::new();
            }
            let mut item = scalar(kind, milli);
            item.kind.reservations.push(Reservation {
                kind: ReservationType::Dynamic,
                role: self.role.clone(),
                principal: None,
                labels: Vec::new(),
            });
            reserved.push(item);
        }
        let mut operations = Vec::new();
        operations.push(ResourceOperation::Reserve {
            source: Resources::EMPTY,
            resources: sum(reserved.iter().cloned()),
        });
        operations.extend(self.make(&reserved[0]));
        operations
    }

    /// Creates a volume on reserved disk space.
    fn make(&mut self, space: &Resource) -> Vec<ResourceOperation> {
        let milli = i64::from(self.config.volume_mb) * 1_000;
        let enough = space
            .value
            .scalar()
            .is_some_and(|there| there.milli() >= milli);
        if !enough {
            return Vec::new();
        }
        let mut volume = scalar(ResourceKind::clone(&space.kind), milli);
        // The id contains `serial`, which differs for each created volume, so the id was never used
        // before.
        let id = format!("volume-{}-{}", self.serial + 1, self.rng.below(1 << 32));
        volume.kind.disk = Some(Disk {
            volume: Some(Volume::new(&id, "data")),
            source: None,
        });
        let volumes = sum([volume]);
        [ResourceOperation::Create { volumes }].into()
    }

    fn shrink(&self, volume: &Resource) -> Vec<ResourceOperation> {
        let by = i64::from(self.config.volume_mb) * 250;
        let size = volume.value.scalar().map_or(0, Scalar::milli);
        match Scalar::from_milli(by) {
            Ok(subtract) if size > 2 * by => {
                let volume = sum([volume.clone()]);
                [ResourceOperation::Shrink { volume, subtract }].into()
            }
            _ => Vec::new(),
        }
    }

    fn apply(&mut self, record: Record) {
        match record {
            Record::Requested {
                first,
                last,
                agent_id,
            } => {
                self.serial = self.serial.max(last);
                let ids = (first..=last).map(operation_id);
                self.pending.extend(ids.map(|id| (id, agent_id.clone())));
            }
            Record::Over { id } => {
                self.pending.remove(&id);
            }
        }
    }

    fn on_operation(&mut self, status: &OperationStatus, out: &mut Outbox<Action>) {
        let (Some(id), state) = (&status.operation_id, status.state) else {
            return;
        };
        let is_over = state.is_terminal() || state == OperationState::Unknown;
        if is_over && self.pending.contains_key(id) {
            let record = Record::Over { id: id.clone() };
            out.push(Action::Persist(wire::encode(&record)));
            self.apply(record);
        }
        if let (Some(update_id), Some(agent_id)) = (status.update_id, &status.agent_id) {
            out.push(Action::Call(Call::AcknowledgeOperationStatus {
                agent_id: agent_id.clone(),
                operation_id: id.clone(),
                update_id,
            }));
        }
        if state.is_terminal() {
            let before = self.outcomes.insert(id.clone(), state);
            if before.is_some_and(|before| before != state) {
                self.contradiction = Some(format!("{id} was {before:?} and is {state}"));
            }
            if self.outcomes.len() > REMEMBERED_MAX {
                self.outcomes.pop_first();
            }
        }
    }

    fn ask(&mut self, now: Now, out: &mut Outbox<Action>) {
        self.ask_at = None;
        if self.pending.is_empty() {
            return;
        }
        self.ask_at = Some(now.mono + self.config.reconcile_after);
        if !self.connected {
            return;
        }
        let pending = self.pending.iter();
        let operations = pending
            .map(|(id, agent)| (id.clone(), Some(agent.clone())))
            .collect();
        out.push(Action::Call(Call::ReconcileOperations { operations }));
    }
}

fn scalar(kind: ResourceKind, milli: i64) -> Resource {
    let amount = Scalar::from_milli(milli).expect("settings are checked to be amounts");
    Resource::new(kind, Value::Scalar(amount))
}

fn sum(items: impl IntoIterator<Item = Resource>) -> Resources {
    Resources::new(items).expect("parts of one offer fit together")
}

fn destroy(volume: &Resource) -> Vec<ResourceOperation> {
    let volumes = sum([volume.clone()]);
    let Ok(resources) = volumes.without_volumes() else {
        return Vec::new();
    };
    [
        ResourceOperation::Destroy { volumes },
        ResourceOperation::Unreserve { resources },
    ]
    .into()
}

fn grow(volume: &Resource, space: &Resource) -> Vec<ResourceOperation> {
    let volume = sum([volume.clone()]);
    let addition = sum([space.clone()]);
    [ResourceOperation::Grow { volume, addition }].into()
}

impl Logic for Reserver {
    fn on_event(&mut self, now: Now, event: &Event, out: &mut Outbox<Action>) {
        match event {
            Event::Subscribed { .. } => {
                self.connected = true;
                self.ask(now, out);
            }
            Event::Disconnected => self.connected = false,
            Event::Offers(offers) => {
                for offer in offers {
                    self.on_offer(now, offer, out);
                }
            }
            Event::Operation { status } => self.on_operation(status, out),
            Event::Rescind { .. }
            | Event::Update { .. }
            | Event::LaunchDropped { .. }
            | Event::Message { .. }
            | Event::Failure { .. }
            | Event::Reconciled
            | Event::InverseOffers(_)
            | Event::RescindInverseOffer { .. } => {}
        }
    }

    fn on_tick(&mut self, now: Now, out: &mut Outbox<Action>) {
        if self.ask_at.is_some_and(|at| at <= now.mono) {
            self.ask(now, out);
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.ask_at
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        let snapshot: Snapshot = (self.serial, self.pending.clone());
        wire::encode(&snapshot)
    }

    fn restore(&mut self, _: Now, snapshot: &[u8]) -> Result<(), DecodeError> {
        let snapshot: Snapshot = wire::decode(snapshot)?;
        (self.serial, self.pending) = snapshot;
        Ok(())
    }

    fn replay(&mut self, _: Now, record: &[u8]) -> Result<(), DecodeError> {
        self.apply(wire::decode(record)?);
        Ok(())
    }

    const INVARIANTS: &'static [Invariant<Self>] = &[Invariant {
        id: "reserver.outcomes-are-final",
        why: "once an operation is reported as finished or as failed, that outcome never changes",
        cost: Cost::Constant,
        holds: |reserver| match &reserver.contradiction {
            Some(what) => Err(what.clone()),
            None => Ok(()),
        },
    }];
}

#[cfg(test)]
mod tests;
