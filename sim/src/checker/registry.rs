//! Checks that replicas of the registry are equal after they have applied the same entries of the
//! log.

use super::Broken;
use super::positions::Positions;
use crate::hash::TraceHash;
use std::sync::Arc;
use tepui_core::ids::AgentId;
use tepui_core_master::log::Position;
use tepui_core_master::registry::{Admission, Registry};

/// Registries with up to this many entries are compared after every change, larger ones only at
/// every 64th position of the log.
const SMALL: usize = 256;

/// Compares the replicas of the registry with each other.
#[derive(Debug, Default)]
pub struct RegistryChecker {
    digests: Positions<u64>,
    seen: Vec<Position>,
    admitted: Vec<Admitted>,
}

/// A cache of the hash of a replica's admitted agents. They make up most of a registry, and few log
/// entries change them.
#[derive(Debug, Default)]
struct Admitted {
    /// The agents from which `digest` was computed. Holding these `Arc`s prevents the registry from
    /// modifying an admission in place, so every change results in a new pointer.
    agents: Vec<(AgentId, Arc<Admission>)>,
    digest: Option<u128>,
}

impl Admitted {
    fn digest_of(&mut self, registry: &Registry) -> u128 {
        let now = registry.admitted();
        let mut pairs = self.agents.iter().zip(now);
        let is_same = self.agents.len() == now.len()
            && pairs.all(|(old, new)| old.0 == *new.0 && Arc::ptr_eq(&old.1, new.1));
        if is_same && let Some(digest) = self.digest {
            return digest;
        }
        let agents = now.iter().map(|(id, one)| (id.clone(), Arc::clone(one)));
        self.agents = agents.collect();
        let mut hash = TraceHash::default();
        hash.value(now);
        *self.digest.insert(hash.finish())
    }
}

impl RegistryChecker {
    /// Compares a replica's registry with those of the other replicas. Called after the replica has
    /// handled an input.
    ///
    /// # Errors
    /// If the replica's registry differs from that of another replica at the same position.
    pub fn on_replica(
        &mut self,
        index: usize,
        applied: Position,
        registry: &Registry,
    ) -> Result<(), Broken> {
        if self.seen.len() <= index {
            self.seen.resize(index + 1, Position::default());
            self.admitted.resize_with(index + 1, Admitted::default);
        }
        if self.seen[index] == applied {
            return Ok(());
        }
        self.seen[index] = applied;
        let known =
            registry.admitted().len() + registry.unreachable().len() + registry.gone().len();
        if known > SMALL && !applied.0.is_multiple_of(64) {
            return Ok(());
        }
        let mut hash = TraceHash::default();
        hash.value(&(
            registry.version(),
            registry.leader(),
            self.admitted[index].digest_of(registry),
            registry.unreachable(),
            registry.gone(),
            registry.removed(),
            registry.frameworks(),
            registry.operator(),
        ));
        for (name, record) in registry.schedulers() {
            hash.value(&(name, record.term(), record.stored(), record.bytes()));
            if applied.0.is_multiple_of(64) {
                hash.value(record);
            }
        }
        let digest = hash.finish() as u64;
        match self.digests.find(applied) {
            Some(known) => Broken::unless(*known == digest, "registry.replicas-agree", || {
                format!("differs from another replica at position {applied}")
            }),
            None => {
                self.digests.set(applied, digest);
                Ok(())
            }
        }
    }
}
