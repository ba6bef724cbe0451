//! The model of the cluster network, which connects containers on all hosts.
//!
//! - Each host has a `/24` of the network's [`Subnet`] for its containers.
//! - Each app has one virtual address. Hosts translate it to the address of a ready instance.
//! - Each container is in the [`Zone`] of its top-level group. It can connect to its own zone, and
//!   to the apps that allow its zone.
//!
//! The app scheduler keeps the authoritative [`View`] in a [`Feed`]. Each host reports its state
//! with a [`Poll`], receives an [`Update`], and applies it to its own copy of the view.

#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod feed;
mod names;
mod protocol;
mod settings;
mod subnet;
mod view;

pub use feed::{Feed, Update, Version};
pub use names::{Zone, candidates};
pub use protocol::{HostReport, JOIN_NAME, Join, POLL_PATH, POLL_WAIT, Poll};
pub use settings::{Settings, SettingsError, Tunnel};
pub use subnet::{Subnet, SubnetError};
pub use view::{AppEntry, Change, HostEntry, InstanceEntry, View};

#[cfg(test)]
mod tests;
