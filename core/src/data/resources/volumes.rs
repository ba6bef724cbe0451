//! Selects resources that need special treatment: persistent volumes, shared volumes and dynamic
//! reservations.

use super::resource::{Reservation, ReservationType, Resource, ResourceKind};
use super::sum::Resources;

impl ResourceKind {
    /// Whether the innermost reservation is dynamic.
    #[must_use]
    pub fn is_dynamically_reserved(&self) -> bool {
        let innermost = self.reservations.last();
        innermost.is_some_and(|level| level.kind == ReservationType::Dynamic)
    }

    /// Whether the resource is a volume or dynamically reserved. An agent must store such
    /// resources, since its flags do not contain them.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        let dynamic = |level: &Reservation| level.kind == ReservationType::Dynamic;
        self.volume().is_some() || self.reservations.iter().any(dynamic)
    }
}

impl Resources {
    /// The amounts that an offer of these resources adds to its role's consumption of quota: those
    /// that are neither reserved nor revocable.
    #[must_use]
    pub fn quota_amounts(&self) -> super::Quantities {
        if self.is_plain() {
            return self.quantities();
        }
        let counted = self.filter(|item| item.kind.reservations.is_empty() && !item.kind.revocable);
        counted.quantities()
    }

    /// All volumes and dynamically reserved resources, which an agent must store.
    #[must_use]
    pub fn kept(&self) -> Resources {
        self.filter(|item| item.kind.is_kept())
    }

    /// All persistent volumes.
    #[must_use]
    pub fn volumes(&self) -> Resources {
        self.filter(|item| item.kind.volume().is_some())
    }

    /// Whether one of the volumes is mounted read-only.
    #[must_use]
    pub fn has_read_only(&self) -> bool {
        let mut volumes = self.iter().filter_map(|item| item.kind.volume());
        volumes.any(|volume| volume.read_only)
    }

    /// Returns the same resources, but with the path, mode and principal of each volume taken from
    /// `stored`. A task may describe a volume differently from how it was created.
    #[must_use]
    pub fn described_as(&self, stored: &Resources) -> Resources {
        if !self.has_volumes() {
            return self.clone();
        }
        self.each(|item| {
            if let Some(stored) = stored.find(&item.kind) {
                item.kind = stored.kind.clone();
            }
        })
    }

    /// Whether there are shared volumes.
    #[must_use]
    pub fn has_shared(&self) -> bool {
        self.summary().shared > 0
    }

    /// All shared volumes.
    #[must_use]
    pub fn shared(&self) -> Resources {
        if !self.has_shared() {
            return Resources::EMPTY;
        }
        self.filter(|item| item.kind.shared)
    }

    /// Whether there are persistent volumes. Volumes are compared by id only, so two lists with
    /// volumes can be equal and still differ in how the volumes are mounted.
    #[must_use]
    pub fn has_volumes(&self) -> bool {
        self.summary().volumes > 0
    }

    /// All resources except shared volumes.
    #[must_use]
    pub fn exclusive(&self) -> Resources {
        if !self.has_shared() {
            return self.clone();
        }
        self.filter(|item| !item.kind.shared)
    }

    /// The same resources with one copy of each shared volume.
    #[must_use]
    pub fn single(&self) -> Resources {
        if !self.has_shared() || self.iter().all(|item| item.copies == 1) {
            return self.clone();
        }
        self.each(|item| item.copies = 1)
    }

    /// Whether all of `other` is contained. A single copy of a shared volume satisfies any number
    /// of requested copies.
    #[must_use]
    pub fn contains_single(&self, other: &Resources) -> bool {
        self.contains(&other.single())
    }

    /// Applies `change` to each resource. Its kind must stay equal, and its value must not
    /// become empty.
    fn each(&self, change: impl Fn(&mut Resource)) -> Resources {
        let mut items: alloc::vec::Vec<Resource> = self.iter().cloned().collect();
        items.iter_mut().for_each(change);
        Resources::of(items)
    }
}
