//! Resources of agents and tasks, with exact arithmetic on scalars, ranges and sets.
//!
//! Scalars are fixed-point numbers with three decimals, so allocating and returning a tenth of a
//! CPU a million times leaves no rounding error. [`Resources`] are always canonical: sorted by
//! [`ResourceKind`] and without empty entries, so that equal amounts are equal values. Invalid
//! input never causes a panic here. Every error states the reason and leaves both operands
//! unchanged.

mod attributes;
mod conversion;
mod kind_ref;
mod list;
mod name;
mod parse;
mod quantities;
mod ranges;
mod resource;
mod role;
mod scalar;
mod set;
mod sum;
mod value;
mod volumes;
pub mod written;

pub use attributes::{Attribute, AttributeValue, Attributes};
pub use conversion::{Conversion, ConversionError};
pub use kind_ref::KindRef;
pub use name::{NAME_BYTES_MAX, NameError};
pub use parse::{ParseError, ParseProblem};
pub use quantities::{CPUS, DENSE, DENSE_NAMES, DISK, GPUS, MEM, Quantities};
pub use ranges::{RANGES_MAX, Range, Ranges, RangesError};
pub use resource::{
    Disk, DiskSource, DiskSourceKind, KindError, RESERVATIONS_MAX, Reservation, ReservationType,
    Resource, ResourceKind, Volume,
};
pub use role::{ROLE_BYTES_MAX, Role, RoleError};
pub use scalar::{Scalar, ScalarError};
pub use set::{SET_ITEMS_MAX, Set, SetError};
pub use sum::{RESOURCES_MAX, Resources, ResourcesError};
pub use value::{Value, ValueError};

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
