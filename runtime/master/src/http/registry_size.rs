//! The size of the encoded registry.

use parking_lot::Mutex;
use std::sync::Arc;

/// The size of the encoded registry, cached for one version.
#[derive(Clone, Debug, Default)]
pub struct RegistrySize(Arc<Mutex<(u64, usize)>>);

impl RegistrySize {
    /// The size at `version`, if it is the cached one.
    #[must_use]
    pub fn at(&self, version: u64) -> Option<usize> {
        let known = *self.0.lock();
        (known.0 == version).then_some(known.1)
    }

    /// Caches the size at `version`.
    pub fn set(&self, version: u64, bytes: usize) {
        *self.0.lock() = (version, bytes);
    }
}
