//! Validation of operations on resources, and the conversions that they cause.

use super::ResourceOperation;
use crate::ids::{self, IdError};
use crate::resources::{
    Conversion, DiskSourceKind, KindError, Resource, Resources, ResourcesError, Role, Scalar, Value,
};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use thiserror::Error;

/// Why an operation is invalid, independently of the caller and the agent. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OperationError {
    /// The operation contains no resources.
    #[error("the operation names no resources")]
    Empty,
    /// The resource belongs to a resource provider. Only resources of the agent itself support
    /// operations.
    #[error("{0} belongs to a resource provider, and providers do not support operations")]
    Provider(String),
    /// The resource has no dynamic reservation.
    #[error("{0} is not dynamically reserved")]
    NotDynamic(String),
    /// A persistent volume cannot be unreserved before it is destroyed.
    #[error("{0} is a persistent volume: destroy it first, then unreserve its disk space")]
    IsVolume(String),
    /// The operation requires a persistent volume.
    #[error("{0} is not a persistent volume")]
    NotVolume(String),
    /// Persistent volumes require reserved disk space.
    #[error("persistent volume {0} is not reserved")]
    Unreserved(String),
    /// Read-only persistent volumes are not supported.
    #[error("read-only persistent volume {0} is not supported")]
    ReadOnly(String),
    /// The volume has no container path.
    #[error("Expecting 'volume' to be set for persistent volume {0}")]
    NoPath(String),
    /// The volume's id is invalid. It must be usable as a directory name.
    #[error("persistence ID '{id}': {why}")]
    Persistence {
        /// The id.
        id: String,
        /// What is wrong with the id.
        why: IdError,
    },
    /// The number of GPUs is not a whole number.
    #[error("the 'gpus' resource must be an unsigned integer, not {0}")]
    Gpus(Scalar),
    /// In a re-reservation, all source resources must have the same reservations, and so must all
    /// target resources. One of the two lists violates this.
    #[error("{0} have different reservations, but must all have the same one")]
    Mixed(String),
    /// The resources before and after a re-reservation have different amounts.
    #[error("{source} and {target} are not the same amounts", source = .0, target = .1)]
    Amounts(String, String),
    /// The operation names more or fewer than one volume to resize.
    #[error("only one volume can be resized at a time, not {0}")]
    Several(usize),
    /// The operation tries to resize a shared volume, which is not allowed.
    #[error("shared persistent volume {0} cannot be resized")]
    Shared(String),
    /// The change in size is zero, or removes the whole volume.
    #[error("volume {volume} cannot be resized by {by}")]
    Size {
        /// The volume that could not be resized, as text for the error message.
        volume: String,
        /// The amount by which the volume was to grow or shrink.
        by: String,
    },
    /// The volume lies on a device that is allocated only as a whole, or the added disk space
    /// differs in kind from the volume's.
    #[error("{addition} is not the same kind of disk space as volume {volume}")]
    Incompatible {
        /// The volume that the operation tried to resize.
        volume: String,
        /// The disk space to be added or freed.
        addition: String,
    },
    /// The resource's `allocation_info` names a role other than the one to which the offer was
    /// made.
    #[error("{0} is marked as allocated to role '{1}'")]
    Marked(String, Role),
    /// A resource's kind is invalid: see [`KindError`].
    #[error(transparent)]
    Kind(#[from] KindError),
    /// The resources do not form a valid collection. See [`ResourcesError`].
    #[error(transparent)]
    Sum(#[from] ResourcesError),
}

/// Checks resources in requests, beyond the rules that every [`Resources`] value follows.
///
/// # Errors
/// The first problem found.
pub fn check_resources(resources: &Resources) -> Result<(), OperationError> {
    for item in resources {
        if let (Value::Scalar(amount), "gpus") = (&item.value, item.name())
            && amount.milli() % 1000 != 0
        {
            return Err(OperationError::Gpus(*amount));
        }
        let Some(volume) = item.kind.volume() else {
            continue;
        };
        if item.kind.reservations.is_empty() {
            return Err(OperationError::Unreserved(item.to_string()));
        }
        if volume.container_path.is_empty() {
            return Err(OperationError::NoPath(item.to_string()));
        }
        ids::validate(&volume.id).map_err(|why| OperationError::Persistence {
            id: volume.id.to_string(),
            why,
        })?;
    }
    Ok(())
}

impl ResourceOperation {
    /// The operation's name in Mesos, such as `RESERVE`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.into()
    }

    /// All resources that the operation names.
    pub fn parts(&self) -> impl Iterator<Item = &Resources> {
        let (first, second) = match self {
            ResourceOperation::Reserve { source, resources } => (resources, Some(source)),
            ResourceOperation::Unreserve { resources } => (resources, None),
            ResourceOperation::Create { volumes } | ResourceOperation::Destroy { volumes } => {
                (volumes, None)
            }
            ResourceOperation::Grow { volume, addition } => (volume, Some(addition)),
            ResourceOperation::Shrink { volume, .. } => (volume, None),
        };
        core::iter::once(first).chain(second)
    }

    /// Removes `allocation_info` from all resources, so that they match the agent's own list.
    ///
    /// # Errors
    /// When a resource is allocated to another role than `role`, or to any role if `role` is
    /// `None`.
    pub fn unmarked(&self, role: Option<&Role>) -> Result<ResourceOperation, OperationError> {
        let strip = |all: &Resources| -> Result<Resources, OperationError> {
            for item in all {
                if let Some(marked) = &item.kind.allocation
                    && Some(marked) != role
                {
                    return Err(OperationError::Marked(item.to_string(), marked.clone()));
                }
            }
            Ok(all.unmarked()?)
        };
        Ok(match self {
            ResourceOperation::Reserve { source, resources } => ResourceOperation::Reserve {
                source: strip(source)?,
                resources: strip(resources)?,
            },
            ResourceOperation::Unreserve { resources } => ResourceOperation::Unreserve {
                resources: strip(resources)?,
            },
            ResourceOperation::Create { volumes } => ResourceOperation::Create {
                volumes: strip(volumes)?,
            },
            ResourceOperation::Destroy { volumes } => ResourceOperation::Destroy {
                volumes: strip(volumes)?,
            },
            ResourceOperation::Grow { volume, addition } => ResourceOperation::Grow {
                volume: strip(volume)?,
                addition: strip(addition)?,
            },
            ResourceOperation::Shrink { volume, subtract } => ResourceOperation::Shrink {
                volume: strip(volume)?,
                subtract: *subtract,
            },
        })
    }

    /// Validates the operation in isolation. The caller must check authorization, and whether the
    /// resources exist.
    ///
    /// # Errors
    /// The first problem found.
    pub fn validate(&self) -> Result<(), OperationError> {
        let mut parts = self.parts();
        let named = parts.next().is_some_and(|first| !first.is_empty());
        if !named {
            return Err(OperationError::Empty);
        }
        for part in self.parts() {
            if let Some(item) = part.iter().find(|item| item.kind.provider.is_some()) {
                return Err(OperationError::Provider(item.to_string()));
            }
            check_resources(part)?;
        }
        match self {
            ResourceOperation::Reserve { source, resources } => {
                each(resources, must_be_dynamic)?;
                check_source(source, resources)
            }
            ResourceOperation::Unreserve { resources } => each(resources, |item| {
                must_be_dynamic(item)?;
                match item.kind.volume() {
                    Some(_) => Err(OperationError::IsVolume(item.to_string())),
                    None => Ok(()),
                }
            }),
            ResourceOperation::Create { volumes } | ResourceOperation::Destroy { volumes } => {
                each(volumes, must_be_volume)
            }
            ResourceOperation::Grow { volume, addition } => check_growth(volume, addition),
            ResourceOperation::Shrink { volume, subtract } => check_shrinkage(volume, *subtract),
        }
    }

    /// The conversions of resources that the operation causes, in order.
    ///
    /// # Errors
    /// When the resources cannot be added up. For a validated operation this happens only if a sum
    /// is too large.
    pub fn conversions(&self) -> Result<Vec<Conversion>, OperationError> {
        let mut steps = Vec::new();
        match self {
            ResourceOperation::Reserve { source, resources } => {
                let consumed = match source.is_empty() {
                    true => resources.without_innermost_reservation()?,
                    false => source.clone(),
                };
                steps.push(Conversion::new(consumed, resources.clone()));
            }
            ResourceOperation::Unreserve { resources } => {
                for item in resources {
                    let consumed = Resources::new([item.clone()])?;
                    let converted = consumed.without_innermost_reservation()?;
                    steps.push(Conversion::new(consumed, converted));
                }
            }
            ResourceOperation::Create { volumes } => {
                for item in volumes {
                    let converted = Resources::new([item.clone()])?;
                    let consumed = converted.without_volumes()?;
                    steps.push(Conversion::new(consumed, converted));
                }
            }
            ResourceOperation::Destroy { volumes } => {
                for item in volumes {
                    let consumed = Resources::new([item.clone()])?;
                    let converted = consumed.without_volumes()?;
                    let requires_last_copy = item.kind.shared;
                    steps.push(Conversion {
                        consumed,
                        converted,
                        requires_last_copy,
                    });
                }
            }
            ResourceOperation::Grow { volume, addition } => {
                let added = amount(addition);
                let grown = resized(volume, |size| size.checked_add(added))?;
                steps.push(Conversion::new(volume.checked_add(addition)?, grown));
            }
            ResourceOperation::Shrink { volume, subtract } => {
                let shrunk = resized(volume, |size| size.checked_sub(*subtract))?;
                let freed = resized(&volume.without_volumes()?, |_| Some(*subtract))?;
                let converted = shrunk.checked_add(&freed)?;
                steps.push(Conversion::new(volume.clone(), converted));
            }
        }
        Ok(steps)
    }
}

fn each(
    resources: &Resources,
    check: impl Fn(&Resource) -> Result<(), OperationError>,
) -> Result<(), OperationError> {
    resources.iter().try_for_each(check)
}

fn must_be_dynamic(item: &Resource) -> Result<(), OperationError> {
    match item.kind.is_dynamically_reserved() {
        true => Ok(()),
        false => Err(OperationError::NotDynamic(item.to_string())),
    }
}

fn must_be_volume(item: &Resource) -> Result<(), OperationError> {
    let Some(volume) = item.kind.volume() else {
        return Err(OperationError::NotVolume(item.to_string()));
    };
    if item.value.scalar().is_none() {
        return Err(OperationError::NotVolume(item.to_string()));
    }
    if volume.read_only {
        return Err(OperationError::ReadOnly(item.to_string()));
    }
    Ok(())
}

fn check_source(source: &Resources, target: &Resources) -> Result<(), OperationError> {
    if source.is_empty() {
        return Ok(());
    }
    for side in [source, target] {
        let mut stacks = side.iter().map(|item| &item.kind.reservations);
        let first = stacks.next();
        if stacks.any(|stack| Some(stack) != first) {
            return Err(OperationError::Mixed(side.to_string()));
        }
    }
    if source.unreserved_form()? != target.unreserved_form()? {
        let texts = (source.to_string(), target.to_string());
        return Err(OperationError::Amounts(texts.0, texts.1));
    }
    Ok(())
}

/// Returns the only resource in `volume`, which is the volume to resize, together with its size.
/// Fails unless there is exactly one resource, and it is a volume that is not shared.
fn only_volume(volume: &Resources) -> Result<(&Resource, Scalar), OperationError> {
    let mut items = volume.iter();
    let (Some(item), None) = (items.next(), items.next()) else {
        return Err(OperationError::Several(volume.len()));
    };
    must_be_volume(item)?;
    if item.kind.shared {
        return Err(OperationError::Shared(item.to_string()));
    }
    Ok((item, item.value.scalar().unwrap_or_default()))
}

fn check_growth(volume: &Resources, addition: &Resources) -> Result<(), OperationError> {
    let (item, _) = only_volume(volume)?;
    if amount(addition).is_zero() {
        return Err(OperationError::Size {
            volume: item.to_string(),
            by: addition.to_string(),
        });
    }
    let under = volume.without_volumes()?;
    let same = |more: &Resource| under.find(&more.kind).is_some() && more.kind.merges();
    if addition.len() != 1 || !addition.iter().all(same) {
        return Err(OperationError::Incompatible {
            volume: item.to_string(),
            addition: addition.to_string(),
        });
    }
    Ok(())
}

fn check_shrinkage(volume: &Resources, subtract: Scalar) -> Result<(), OperationError> {
    let (item, size) = only_volume(volume)?;
    if subtract.is_zero() || subtract >= size {
        return Err(OperationError::Size {
            volume: item.to_string(),
            by: subtract.to_string(),
        });
    }
    let source = item
        .kind
        .disk
        .as_ref()
        .and_then(|disk| disk.source.as_ref());
    if source.is_some_and(|source| source.kind != DiskSourceKind::Path) {
        return Err(OperationError::Incompatible {
            volume: item.to_string(),
            addition: subtract.to_string(),
        });
    }
    Ok(())
}

fn amount(all: &Resources) -> Scalar {
    let amounts = all.iter().filter_map(|item| item.value.scalar());
    amounts.fold(Scalar::ZERO, Scalar::saturating_add)
}

/// Replaces each amount by the one that `size` returns for it. Fails if `size` returns `None`.
fn resized(
    all: &Resources,
    size: impl Fn(Scalar) -> Option<Scalar>,
) -> Result<Resources, OperationError> {
    let mut items = Vec::new();
    for item in all {
        let before = item.value.scalar().and_then(&size);
        let after = before.ok_or_else(|| OperationError::Size {
            volume: item.to_string(),
            by: String::from("so much"),
        })?;
        let mut item = item.clone();
        item.value = Value::Scalar(after);
        items.push(item);
    }
    Ok(Resources::new(items)?)
}

#[cfg(test)]
mod tests;
