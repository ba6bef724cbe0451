//! Conversions of resources, such as reserving them or creating volumes. They change the kind of
//! resources but not their amounts.

use super::resource::{Disk, ReservationType, ResourceKind};
use super::sum::{Resources, ResourcesError};
use alloc::string::{String, ToString};
use thiserror::Error;

/// One conversion: resources of some kinds become the same amounts of other kinds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conversion {
    /// The resources before the conversion.
    pub consumed: Resources,
    /// The resources that the conversion produces, in place of those that it consumes.
    pub converted: Resources,
    /// Whether the conversion fails if copies of the consumed resources remain. A shared volume
    /// must not be destroyed while other clients hold copies of it.
    pub requires_last_copy: bool,
}

/// Why resources were not converted. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConversionError {
    /// Some of the resources to convert are missing.
    #[error("{have} does not contain {want}")]
    Missing {
        /// The resources that were available for the conversion, as text.
        have: String,
        /// The resources to convert.
        want: String,
    },
    /// Other clients still hold copies of a shared volume.
    #[error("{0} cannot be destroyed while there are further copies of it")]
    Copies(String),
    /// Adding or subtracting the resources failed: see [`ResourcesError`].
    #[error(transparent)]
    Sum(#[from] ResourcesError),
}

impl Conversion {
    /// Creates a conversion of `consumed` into `converted`. It may be applied even if other copies
    /// of a consumed shared resource remain.
    #[must_use]
    pub const fn new(consumed: Resources, converted: Resources) -> Conversion {
        Conversion {
            consumed,
            converted,
            requires_last_copy: false,
        }
    }
}

impl Resources {
    /// Applies `conversions` in order and returns the result.
    ///
    /// # Errors
    /// When resources to convert are missing, or their replacements conflict with the existing
    /// resources.
    pub fn apply(&self, conversions: &[Conversion]) -> Result<Resources, ConversionError> {
        let mut all = self.clone();
        for step in conversions {
            all.convert(step)?;
        }
        Ok(all)
    }

    /// Applies one conversion without copying the list. After an error, it may be applied in part.
    fn convert(&mut self, step: &Conversion) -> Result<(), ConversionError> {
        if !self.contains(&step.consumed) {
            return Err(ConversionError::Missing {
                have: self.to_string(),
                want: step.consumed.to_string(),
            });
        }
        for item in &step.consumed {
            self.exclude(item)?;
        }
        let mut consumed = step.consumed.iter();
        if step.requires_last_copy
            && let Some(item) = consumed.find(|item| self.find(&item.kind).is_some())
        {
            return Err(ConversionError::Copies(item.to_string()));
        }
        // Creating a shared volume that exists already must fail; adding it would only count
        // another copy.
        let mut made = step.converted.iter().filter(|item| item.kind.shared);
        if let Some(item) = made.find(|item| self.find(&item.kind).is_some()) {
            return Err(ResourcesError::Twice(item.kind.to_string()).into());
        }
        for item in &step.converted {
            self.include(item)?;
        }
        Ok(())
    }

    /// Removes the innermost reservation of each resource.
    ///
    /// # Errors
    /// When resources that become equal in kind cannot be added up.
    pub fn without_innermost_reservation(&self) -> Result<Resources, ResourcesError> {
        self.each_kind(|kind| {
            kind.reservations.pop();
        })
    }

    /// Replaces volumes by the disk space on which they were created.
    ///
    /// # Errors
    /// When resources that become equal in kind cannot be added up.
    pub fn without_volumes(&self) -> Result<Resources, ResourcesError> {
        self.each_kind(ResourceKind::strip_volume)
    }

    /// Removes all reservations.
    ///
    /// # Errors
    /// When resources that become equal in kind cannot be added up.
    pub fn unreserved_form(&self) -> Result<Resources, ResourcesError> {
        self.each_kind(|kind| kind.reservations.clear())
    }

    /// Like [`Resources::unallocated`], but returns an error if the resources cannot be added up
    /// once their allocation is removed.
    ///
    /// # Errors
    /// When resources that become equal in kind cannot be added up.
    pub fn unmarked(&self) -> Result<Resources, ResourcesError> {
        self.each_kind(|kind| kind.allocation = None)
    }

    fn each_kind(&self, change: impl Fn(&mut ResourceKind)) -> Result<Resources, ResourcesError> {
        Resources::new(self.iter().map(|item| {
            let mut item = item.clone();
            change(&mut item.kind);
            if !item.kind.shared {
                item.copies = 1;
            }
            item
        }))
    }

    /// Rebuilds the resources of a restarted agent. `self` contains the resources from the agent's
    /// flags, and `kept` contains the stored reservations and volumes, which are applied to them.
    ///
    /// # Errors
    /// When `self` does not contain enough resources.
    pub fn with_stored_changes(&self, kept: &Resources) -> Result<Resources, ConversionError> {
        let mut all = self.clone();
        for item in kept {
            let converted = Resources::new([item.clone()])?;
            let consumed = converted.each_kind(|kind| {
                kind.strip_volume();
                let dynamic = |level: &super::Reservation| level.kind == ReservationType::Dynamic;
                kind.reservations.retain(|level| !dynamic(level));
            })?;
            all.convert(&Conversion::new(consumed, converted))?;
        }
        Ok(all)
    }
}

impl ResourceKind {
    /// Turns a volume into the disk space on which it was created.
    fn strip_volume(&mut self) {
        let source = self.disk.take().and_then(|disk| disk.source);
        self.disk = source.map(|source| Disk {
            volume: None,
            source: Some(source),
        });
        self.shared = false;
    }
}
