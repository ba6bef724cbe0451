//! A single resource: its kind, with reservations and disk, and its amount.

use super::kind_ref::KindRef;
use super::name::{self, NameError};
use super::role::Role;
use super::value::Value;
use crate::ids::deserialize_parsed;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::convert::Infallible;
use core::fmt;
use core::hash::{Hash, Hasher};
use serde::{Deserialize, Deserializer, Serialize};
use thiserror::Error;

/// The maximum number of levels in one reservation.
pub const RESERVATIONS_MAX: usize = 16;

/// How a reservation was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ReservationType {
    /// The reservation was configured with the agent's command line flags.
    Static,
    /// A framework or an operator created the reservation at run time.
    Dynamic,
}

/// One entry in a resource's stack of reservations, which reserves the resource for one role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reservation {
    /// Whether the reservation is static or dynamic.
    pub kind: ReservationType,
    /// The role for which the resource is reserved; never `*`.
    pub role: Role,
    /// The principal that made the reservation.
    pub principal: Option<Arc<str>>,
    /// Labels of the framework or operator that made it. Reservations with different labels are
    /// different.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
}

impl Reservation {
    /// A static reservation for `role`.
    #[must_use]
    pub const fn fixed(role: Role) -> Reservation {
        Reservation {
            kind: ReservationType::Static,
            role,
            principal: None,
            labels: Vec::new(),
        }
    }

    fn is_plain(&self) -> bool {
        self.kind == ReservationType::Static && self.principal.is_none() && self.labels.is_empty()
    }
}

/// Where a `disk` resource lies, and its volume if it is a persistent volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Disk {
    /// The persistent volume, which outlives its task.
    pub volume: Option<Volume>,
    /// The device; `None` means the agent's work directory.
    pub source: Option<DiskSource>,
}

/// A persistent volume. Its id is unique for a role on an agent.
///
/// Volumes are compared by id only: tasks may mount one volume in different ways, and requests need
/// not repeat the principal that created it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Volume {
    /// The volume's id, which the framework chooses.
    pub id: Arc<str>,
    /// The principal that created the volume.
    pub principal: Option<Arc<str>>,
    /// The path at which a task finds the volume, relative to its sandbox.
    pub container_path: Arc<str>,
    /// Whether the task mounts the volume read-only.
    pub read_only: bool,
}

impl Volume {
    /// A volume that is readable and writable.
    #[must_use]
    pub fn new(id: &str, container_path: &str) -> Volume {
        Volume {
            id: Arc::from(id),
            principal: None,
            container_path: Arc::from(container_path),
            read_only: false,
        }
    }
}

impl PartialEq for Volume {
    fn eq(&self, other: &Volume) -> bool {
        self.id == other.id
    }
}

impl Eq for Volume {}

impl PartialOrd for Volume {
    fn partial_cmp(&self, other: &Volume) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Volume {
    fn cmp(&self, other: &Volume) -> Ordering {
        self.id.cmp(&other.id)
    }
}

impl Hash for Volume {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.id.hash(state);
    }
}

/// A device other than the agent's work directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DiskSource {
    /// The type of the device.
    pub kind: DiskSourceKind,
    /// The device's mount point or path.
    pub root: Option<Arc<str>>,
    /// The id that a storage provider assigned, if any.
    pub id: Option<Arc<str>>,
}

/// Types of disk devices, which determine how they are allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DiskSourceKind {
    /// A directory whose disk space can be allocated in parts.
    Path,
    /// A mounted file system; allocated only as a whole.
    Mount,
    /// A block device; allocated only as a whole.
    Block,
    /// Disk space that is neither formatted nor mounted.
    Raw,
}

/// Everything about a resource except its amount. Amounts can be added only if their kinds are
/// equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ResourceKind {
    /// The name, such as `cpus`.
    #[serde(deserialize_with = "shared_text")]
    pub name: Arc<str>,
    /// The role to which the resource is offered or allocated; `None` in the agent's own list.
    pub allocation: Option<Role>,
    /// The reservations from the outermost to the innermost, each for a strict sub-role of the one
    /// before. Empty if the resource is unreserved.
    pub reservations: Vec<Reservation>,
    /// Device and volume; only for `disk`.
    pub disk: Option<Disk>,
    /// The resource provider, or `None` for the agent itself.
    pub provider: Option<Arc<str>>,
    /// Whether the resource may be revoked at any time.
    pub revocable: bool,
    /// Whether several tasks may use the resource at once; only for persistent volumes.
    pub shared: bool,
}

/// Reads a string with one allocation. `Arc`'s own implementation needs two.
fn shared_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    deserialize_parsed(deserializer, |text| Ok::<_, Infallible>(Arc::from(text)))
}

/// Why a `ResourceKind` (a resource's name, reservations and other properties) is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KindError {
    /// See [`NameError`].
    #[error(transparent)]
    Name(#[from] NameError),
    /// A reservation is for the role `*`.
    #[error("nothing can be reserved for role '*'")]
    Anybody,
    /// There are more than [`RESERVATIONS_MAX`] reservations.
    #[error("{0} refinements of a reservation are too many: at most {RESERVATIONS_MAX}")]
    Deep(usize),
    /// A reservation that refines another one is invalid: it is static, or its role is not a strict
    /// sub-role of the outer reservation's role.
    #[error("a reservation for '{inner}' cannot refine one for '{outer}'")]
    Refinement {
        /// The role of the existing reservation that the new reservation tries to refine.
        outer: Role,
        /// The role of the inner reservation, which is meant to refine the reservation for `outer`.
        inner: Role,
    },
    /// The resource is allocated to a role for which it is not reserved.
    #[error("reserved for '{reserved}', so it cannot be allocated to '{allocated}'")]
    Allocation {
        /// The role for which the resource is reserved.
        reserved: Role,
        /// The role to which the resource is allocated.
        allocated: Role,
    },
    /// A resource other than `disk` has disk information.
    #[error("only the 'disk' resource can have disk information")]
    Disk,
    /// A revocable resource is reserved or has a volume.
    #[error("a revocable resource can neither be reserved nor hold a volume")]
    Revocable,
    /// A shared resource is not a persistent volume.
    #[error("only a persistent volume can be shared")]
    Shared,
}

impl ResourceKind {
    /// An unreserved, unallocated resource of the agent itself.
    #[must_use]
    pub fn plain(name: &str) -> ResourceKind {
        ResourceKind {
            name: Arc::from(name),
            allocation: None,
            reservations: Vec::new(),
            disk: None,
            provider: None,
            revocable: false,
            shared: false,
        }
    }

    /// The role of the innermost reservation; `None` if the resource is unreserved.
    #[must_use]
    pub fn reserved_role(&self) -> Option<&Role> {
        self.reservations.last().map(|inner| &inner.role)
    }

    /// Whether the resource may be offered to `role`: it is unreserved, or reserved for `role` or
    /// an ancestor.
    #[must_use]
    pub fn is_allocatable_to(&self, role: &Role) -> bool {
        self.reserved_role().is_none_or(|owner| owner.covers(role))
    }

    /// The persistent volume, if the resource is one.
    #[must_use]
    pub fn volume(&self) -> Option<&Volume> {
        self.disk.as_ref()?.volume.as_ref()
    }

    /// Whether two amounts of this kind can be added. This is not the case for volumes, and for
    /// devices that are allocated only as a whole.
    #[must_use]
    pub fn merges(&self) -> bool {
        let Some(disk) = &self.disk else { return true };
        let whole = |source: &DiskSource| {
            matches!(source.kind, DiskSourceKind::Mount | DiskSourceKind::Block)
                || (source.kind == DiskSourceKind::Raw && source.id.is_some())
        };
        disk.volume.is_none() && !disk.source.as_ref().is_some_and(whole)
    }

    /// Checks that the fields are valid together.
    ///
    /// # Errors
    /// The first problem found.
    pub fn validate(&self) -> Result<(), KindError> {
        name::validate(&self.name)?;
        self.validate_reservations()?;
        if self.disk.is_some() && &*self.name != "disk" {
            return Err(KindError::Disk);
        }
        let volume = self.volume().is_some();
        if self.revocable && (volume || !self.reservations.is_empty()) {
            return Err(KindError::Revocable);
        }
        if self.shared && !volume {
            return Err(KindError::Shared);
        }
        Ok(())
    }

    fn validate_reservations(&self) -> Result<(), KindError> {
        if self.reservations.len() > RESERVATIONS_MAX {
            return Err(KindError::Deep(self.reservations.len()));
        }
        if self.reservations.iter().any(|level| level.role.is_any()) {
            return Err(KindError::Anybody);
        }
        for pair in self.reservations.windows(2) {
            let outer = &pair[0].role;
            let inner = &pair[1].role;
            if pair[1].kind == ReservationType::Static || !outer.is_ancestor_of(inner) {
                let outer = outer.clone();
                let inner = inner.clone();
                return Err(KindError::Refinement { outer, inner });
            }
        }
        match (self.reserved_role(), &self.allocation) {
            (Some(reserved), Some(allocated)) if !reserved.covers(allocated) => {
                let reserved = reserved.clone();
                let allocated = allocated.clone();
                Err(KindError::Allocation {
                    reserved,
                    allocated,
                })
            }
            _ => Ok(()),
        }
    }
}

/// Prints the part of the text form before the colon. A plain static reservation is printed as
/// `cpus(web)`, which can be parsed again. Other properties are printed for display only.
impl fmt::Display for ResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if let Some(role) = &self.allocation {
            write!(f, "(allocated: {role})")?;
        }
        for (depth, level) in self.reservations.iter().enumerate() {
            match level.kind {
                _ if depth == 0 && level.is_plain() => write!(f, "({})", level.role)?,
                ReservationType::Static => write!(f, "(static: {})", level.role)?,
                ReservationType::Dynamic => write!(f, "(dynamic: {})", level.role)?,
            }
        }
        if let Some(source) = self.disk.as_ref().and_then(|disk| disk.source.as_ref()) {
            let root = source.root.as_deref().unwrap_or_default();
            write!(f, "({:?}: {root})", source.kind)?;
        }
        if let Some(volume) = self.volume() {
            write!(f, "(volume: {})", volume.id)?;
        }
        if let Some(provider) = &self.provider {
            write!(f, "(provider: {provider})")?;
        }
        if self.revocable {
            f.write_str("(revocable)")?;
        }
        if self.shared {
            f.write_str("(shared)")?;
        }
        Ok(())
    }
}

/// An amount of one kind of resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Resource {
    /// Which kind of resource this is an amount of.
    pub kind: KindRef,
    /// The amount, ranges or set.
    pub value: Value,
    /// The number of copies of a shared volume; 1 for all other resources.
    pub copies: u32,
}

impl Resource {
    /// A resource with a single copy.
    #[must_use]
    pub fn new(kind: impl Into<KindRef>, value: Value) -> Resource {
        Resource {
            kind: kind.into(),
            value,
            copies: 1,
        }
    }

    /// The resource's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.kind.name
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.value)
    }
}
