//! The kind of a resource, as lists of resources store it.

use super::resource::ResourceKind;
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::{Deref, DerefMut};
use serde::{Deserialize, Serialize};

/// A [`ResourceKind`] that its clones share until one of them changes (copy on write). Arithmetic
/// changes only amounts, so an agent's total, its free resources and its offers have the same kinds
/// in memory, and these are compared by address.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KindRef(Arc<ResourceKind>);

impl From<ResourceKind> for KindRef {
    fn from(kind: ResourceKind) -> KindRef {
        KindRef(Arc::new(kind))
    }
}

impl Deref for KindRef {
    type Target = ResourceKind;
    fn deref(&self) -> &ResourceKind {
        &self.0
    }
}

impl DerefMut for KindRef {
    fn deref_mut(&mut self) -> &mut ResourceKind {
        Arc::make_mut(&mut self.0)
    }
}

impl PartialEq for KindRef {
    fn eq(&self, other: &KindRef) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || *self.0 == *other.0
    }
}

impl PartialEq<ResourceKind> for KindRef {
    fn eq(&self, other: &ResourceKind) -> bool {
        *self.0 == *other
    }
}

impl Eq for KindRef {}

impl PartialOrd for KindRef {
    fn partial_cmp(&self, other: &KindRef) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for KindRef {
    fn cmp(&self, other: &KindRef) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        self.0.cmp(&other.0)
    }
}

impl Hash for KindRef {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl fmt::Debug for KindRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for KindRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
