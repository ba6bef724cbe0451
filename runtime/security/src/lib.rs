//! The cryptography of a secure cluster. Authorization rules are in [`tepui_core::access`].

pub mod acls;
pub mod api;
pub mod bytes;
pub mod certificates;
pub mod directory;
pub mod seal;
pub mod secrets;
pub mod token;
