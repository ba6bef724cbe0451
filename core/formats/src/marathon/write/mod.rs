//! Writes definitions as Marathon's JSON.
//!
//! marathon-python fails on keys that it does not know. Check its models before you add a key
//! outside of `tepui`.

mod adaptive;
pub mod app;
mod backup;
mod container;
pub(crate) mod naming;
mod object;
pub mod pod;
pub(crate) mod routing;
mod volumes;

pub use object::{Number, Object, Timestamp, array, object};
pub use volumes::group_volumes;
