//! Snapshots of the registry. A replica stores one in place of the beginning of the log, and sends
//! it to replicas that have missed too many records.

use super::OperatorState;
use super::frameworks::{self, FrameworkRecords};
use super::registry::{Admission, Leader, Registry, Unreachable};
use super::schedulers::{self, SchedulerRecords};
use super::tombstones::Tombstones;
use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tepui_core::access::Access;
use tepui_core::ids::AgentId;
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError, Format};
use thiserror::Error;

/// Why a snapshot was rejected. The registry was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SnapshotError {
    /// The bytes are not a snapshot that this build reads.
    #[error("the registry's snapshot cannot be read: {0}")]
    Decode(#[from] DecodeError),
    /// An agent in the snapshot has no id.
    #[error("the registry's snapshot holds an agent without an id: it was not written by a master")]
    NoId,
    /// An agent, or the nonce of a registration, occurs twice.
    #[error("the registry's snapshot holds agent {0} twice: it was not written by a master")]
    Twice(AgentId),
    /// The snapshot violates the rule that a registry has no leader at version 0, and has one from
    /// version 1 on.
    #[error(
        "the registry's snapshot at version {0} lacks a leader, or has one \
         at version 0: it was not written by a master"
    )]
    Leaderless(u64),
    /// The snapshot lists this framework both as removed and as absent.
    #[error("the registry's snapshot contradicts itself: {0}: it was not written by a master")]
    Framework(String),
    /// The settings that operators have stored in the registry are inconsistent.
    #[error("the registry's snapshot holds what no operator can set: {0}")]
    Operator(String),
    /// The record of a replicated scheduler is inconsistent.
    #[error("the registry's snapshot has an invalid record of a scheduler: {0}")]
    Scheduler(String),
}

/// The encoded form of a snapshot. The keys of maps are omitted where the values contain them.
#[derive(Serialize, Deserialize)]
pub(crate) struct Record<'a> {
    version: u64,
    leader: Option<Leader>,
    admitted: Vec<Arc<Admission>>,
    unreachable: Vec<Unreachable>,
    gone: Cow<'a, BTreeMap<AgentId, Wall>>,
    operator: Cow<'a, OperatorState>,
    removed: Cow<'a, Tombstones<AgentId>>,
    frameworks: Cow<'a, FrameworkRecords>,
    cluster: u64,
    #[serde(default)]
    schedulers: Cow<'a, SchedulerRecords>,
    /// `None` until the access state first changes.
    #[serde(default)]
    access: Option<Access>,
}

/// Encodes a snapshot.
#[must_use]
pub fn encode(registry: &Registry, format: &Format) -> Arc<[u8]> {
    Arc::from(format.encode(&Record {
        version: registry.version,
        leader: registry.leader.clone(),
        admitted: registry.admitted.values().cloned().collect(),
        unreachable: registry.unreachable.values().cloned().collect(),
        gone: Cow::Borrowed(&registry.gone),
        operator: Cow::Borrowed(&registry.operator),
        removed: Cow::Borrowed(&registry.removed),
        frameworks: Cow::Borrowed(&registry.frameworks),
        cluster: registry.cluster,
        schedulers: Cow::Borrowed(&registry.schedulers),
        access: (registry.access.revision > 0).then(|| registry.access.clone()),
    }))
}

/// A copy of the registry that is yet to be encoded as a snapshot. It shares the values of
/// replicated schedulers with the original.
#[derive(Clone, Debug, PartialEq)]
pub struct Frozen(Arc<Registry>);

impl Frozen {
    /// Copies the registry.
    #[must_use]
    pub fn new(registry: &Registry) -> Frozen {
        Frozen(Arc::new(registry.clone()))
    }

    /// Encodes the snapshot, in the format of this release.
    #[must_use]
    pub fn encode(&self) -> Arc<[u8]> {
        encode(&self.0, &Format::PRESENT)
    }
}

impl Serialize for Frozen {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        wire::bytes::serialize(&self.encode(), serializer)
    }
}

impl<'de> Deserialize<'de> for Frozen {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Frozen, D::Error> {
        let bytes: Vec<u8> = wire::bytes::deserialize(deserializer)?;
        let registry = decode(&bytes, &Format::PRESENT).map_err(serde::de::Error::custom)?;
        Ok(Frozen(Arc::new(registry)))
    }
}

/// Decodes a snapshot. Rejects states that no sequence of operations can produce.
///
/// # Errors
/// When the bytes are not exactly one snapshot, or its content is inconsistent.
pub fn decode(bytes: &[u8], format: &Format) -> Result<Registry, SnapshotError> {
    let record: Record<'static> = format.decode_exact(bytes)?;
    if record.leader.is_some() != (record.version > 0) {
        return Err(SnapshotError::Leaderless(record.version));
    }
    let mut registry = Registry {
        version: record.version,
        cluster: record.cluster,
        leader: record.leader,
        gone: record.gone.into_owned(),
        removed: record.removed.into_owned(),
        frameworks: record.frameworks.into_owned(),
        schedulers: record.schedulers.into_owned(),
        access: record.access.unwrap_or_default(),
        ..Registry::default()
    };
    schedulers::recount_early(&mut registry.schedulers);
    let mut gone = registry.gone.keys();
    if let Some(id) = gone.find(|id| registry.removed.contains(*id)) {
        return Err(SnapshotError::Twice(id.clone()));
    }
    for admission in record.admitted {
        let id = enter(&mut registry, &admission)?;
        registry.admitted.insert(id, admission);
    }
    for unreachable in record.unreachable {
        let id = enter(&mut registry, &unreachable.admission)?;
        registry.unreachable.insert(id, unreachable);
    }
    frameworks::ends_are_final(&registry.frameworks).map_err(SnapshotError::Framework)?;
    schedulers::are_bounded(&registry.schedulers).map_err(SnapshotError::Scheduler)?;
    registry.operator = record.operator.into_owned();
    match registry.operator_flaw() {
        Some(flaw) => Err(SnapshotError::Operator(flaw)),
        None => Ok(registry),
    }
}

fn enter(registry: &mut Registry, admission: &Admission) -> Result<AgentId, SnapshotError> {
    let id = admission.info.id.clone().ok_or(SnapshotError::NoId)?;
    if registry.refuse_known(&id).is_err() {
        return Err(SnapshotError::Twice(id));
    }
    if let Some(nonce) = admission.nonce
        && registry.registrations.insert(nonce, id.clone()).is_some()
    {
        return Err(SnapshotError::Twice(id));
    }
    Ok(id)
}
