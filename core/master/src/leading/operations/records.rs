//! The records of operations on agents' resources. Only this file changes them.

mod invariants;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, Table};
use tepui_core::ids::{AgentId, FrameworkId, OperationId, OperationUuid};
use tepui_core::message::agent::OperationReport;
use tepui_core::model::{OperationStatus, ResourceOperation};
use tepui_core::rng::Rng;

/// An operation, kept until its outcome is acknowledged.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    pub agent: AgentIndex,
    /// The framework that requested the operation; `None` if an operator requested it.
    pub framework_id: Option<FrameworkId>,
    pub operation: Arc<ResourceOperation>,
    /// The operation's last known status.
    pub status: OperationStatus,
    /// Whether the operation's agent has reported it.
    pub reported_by_agent: bool,
}

/// The leader's records of all operations on resources, indexed by UUID, by agent, and by the id
/// that a framework gave them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Operations {
    by_uuid: BTreeMap<OperationUuid, Record>,
    on_agent: Table<AgentId, BTreeSet<OperationUuid>>,
    /// Operations that have an id from their framework, numbered in the order in which they became
    /// known: a framework may reuse an id before it receives the outcome of the first operation.
    by_name: BTreeMap<FrameworkId, BTreeMap<(OperationId, u64), OperationUuid>>,
    next: u64,
    rng: Rng,
}

impl Operations {
    pub fn new(rng: Rng) -> Operations {
        Operations {
            by_uuid: BTreeMap::new(),
            on_agent: Table::default(),
            by_name: BTreeMap::new(),
            next: 0,
            rng,
        }
    }

    /// Returns the UUIDs of the operations to which `framework` has given the id `id`, from oldest
    /// to newest.
    pub fn named(
        &self,
        framework: &FrameworkId,
        id: &OperationId,
    ) -> impl DoubleEndedIterator<Item = OperationUuid> {
        let own = self.by_name.get(framework);
        let alike = (id.clone(), 0)..=(id.clone(), u64::MAX);
        let alike = own.map(|own| own.range(alike));
        alike.into_iter().flatten().map(|(_, uuid)| *uuid)
    }

    /// All operations of one framework that have an id.
    pub fn of_framework(&self, framework: &FrameworkId) -> Vec<OperationUuid> {
        let own = self.by_name.get(framework);
        own.map_or(Vec::new(), |own| own.values().copied().collect())
    }

    /// The operations on an agent.
    pub fn on_agent(&self, agent: AgentIndex) -> &BTreeSet<OperationUuid> {
        &self.on_agent[agent]
    }

    pub fn get(&self, uuid: OperationUuid) -> Option<&Record> {
        self.by_uuid.get(&uuid)
    }

    pub fn iter(&self) -> impl Iterator<Item = (OperationUuid, &Record)> {
        self.by_uuid.iter().map(|(uuid, record)| (*uuid, record))
    }

    /// Generates a random UUID for a new operation.
    pub fn draw(&mut self) -> OperationUuid {
        OperationUuid::draw(&mut self.rng)
    }

    /// Stores an agent's report on an operation. An operation that the leader does not have was
    /// started under an earlier leader, and is added.
    pub fn take_report(&mut self, agent: AgentIndex, report: &OperationReport) {
        match self.by_uuid.get_mut(&report.uuid) {
            Some(record) if record.agent == agent => {
                // Keep the stored operation id, whatever id the agent reports, because the
                // operation is looked up by that id.
                let operation_id = record.status.operation_id.take();
                record.status = report.status.clone();
                record.status.operation_id = operation_id;
                record.reported_by_agent = true;
            }
            Some(_) => {}
            None => {
                let record = Record {
                    agent,
                    framework_id: report.framework_id.clone(),
                    operation: report.operation.clone(),
                    status: report.status.clone(),
                    reported_by_agent: true,
                };
                self.insert(report.uuid, record);
            }
        }
    }

    pub fn insert(&mut self, uuid: OperationUuid, record: Record) {
        if let (Some(framework), Some(id)) = (&record.framework_id, &record.status.operation_id) {
            let own = self.by_name.entry(framework.clone()).or_default();
            own.insert((id.clone(), self.next), uuid);
            self.next += 1;
        }
        self.on_agent.row(record.agent).insert(uuid);
        let before = self.by_uuid.insert(uuid, record);
        assert!(before.is_none(), "an operation is known once");
    }

    pub fn remove(&mut self, uuid: OperationUuid) -> Option<Record> {
        let record = self.by_uuid.remove(&uuid)?;
        self.on_agent.row(record.agent).remove(&uuid);
        if let (Some(framework), Some(id)) = (&record.framework_id, &record.status.operation_id)
            && let Some(own) = self.by_name.get_mut(framework)
        {
            let alike = (id.clone(), 0)..=(id.clone(), u64::MAX);
            let mut alike = own.range(alike);
            let name = alike.find(|(_, other)| **other == uuid);
            if let Some(name) = name.map(|(name, _)| name.clone()) {
                own.remove(&name);
            }
            if own.is_empty() {
                self.by_name.remove(framework);
            }
        }
        Some(record)
    }
}

impl ops::Index<OperationUuid> for Operations {
    type Output = Record;
    fn index(&self, uuid: OperationUuid) -> &Record {
        &self.by_uuid[&uuid]
    }
}
