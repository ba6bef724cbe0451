//! Checks that replicas of the registry are equal after they have applied the same entries of the
//! log.

use super::Broken;
use super::positions::Positions;
use tepui_core::log::Position;
use tepui_core::registry::Registry;

/// Registries with up to this many entries are compared after every change, larger ones only at
/// every 64th position of the log.
const SMALL: usize = 256;

/// What is known of all replicas of the registry.
#[derive(Debug, Default)]
pub struct RegistryChecker {
    digests: Positions<u64>,
    seen: Vec<Position>,
}

impl RegistryChecker {
    /// Called after a replica has handled an input.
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
        let mut hash = crate::hash::TraceHash::default();
        hash.value(&(
            registry.version(),
            registry.leader(),
            registry.admitted(),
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
