use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::wire::Format;

/// Limits and timeouts of the registrar and of the registry's garbage collection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// How long it may take to store one batch. After that it is unknown whether the batch is
    /// stored, and the master steps down (Mesos' `registry_store_timeout`).
    pub store_timeout: Duration,
    /// How many operations may wait behind the batch in flight.
    pub operations_queued_max: usize,
    /// The maximum number of registry operations that are stored together in one batch.
    pub batch_operations_max: usize,
    /// The largest size of one batch, in bytes.
    pub batch_bytes_max: usize,
    /// How often the leader removes old entries from the registry.
    pub gc_interval: Duration,
    /// Unreachable and gone agents are removed from the registry after this time.
    pub gc_age_max: Duration,
    /// At most this many unreachable agents, and this many gone agents, are kept in the registry.
    pub gc_count_max: usize,
    /// Records and snapshots of the registry are encoded in the format of this release.
    #[serde(skip)]
    pub format: Format,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            store_timeout: Duration::from_secs(20),
            operations_queued_max: 131_072,
            batch_operations_max: 4_096,
            batch_bytes_max: 1 << 20,
            gc_interval: Duration::from_secs(15 * 60),
            gc_age_max: Duration::from_secs(14 * 24 * 60 * 60),
            gc_count_max: 102_400,
            format: Format::PRESENT,
        }
    }
}
