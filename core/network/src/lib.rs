//! The model of the cluster network, which connects containers on all hosts.
//!
//! - Each host has a `/24` of the network's [`Subnet`] for its containers.
//! - Each app has one virtual address. Hosts translate it to the address of a ready instance.
//! - Each container is in the [`Zone`] of its top-level group. It can connect to its own zone, and
//!   to the apps that allow its zone.
//! - Within a zone, two containers that both have [`Segments`] must share one to connect.
//! - Each app has DNS names, which also exist under [`SUFFIX`]. [`View::lookup`] resolves them.
//!
//! The app scheduler keeps the authoritative [`View`] in a [`Feed`]. Each host reports its state
//! with a [`Poll`], receives an [`Update`], and applies it to its own copy of the view. The
//! machines in [`host`] decide how.

#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod domains;
mod feed;
pub mod host;
mod lookup;
mod names;
mod protocol;
mod segments;
mod settings;
mod subnet;
mod view;

pub use domains::Overlap;
pub use feed::{Feed, Update, Version};
pub use lookup::Lookup;
pub use names::{SUFFIX, Zone, candidates, split_instance_name};
pub use protocol::{
    HeldPoll, HostReport, JOIN_NAME, Join, LOOPBACK_NAME, POLL_PATH, POLL_WAIT, Poll,
};
pub use segments::{Endpoint, Segments};
pub use settings::{Settings, SettingsError, Tunnel};
pub use subnet::{Subnet, SubnetError};
pub use view::{AppEntry, AppNames, Change, HostEntry, InstanceEntry, View};

#[cfg(test)]
mod tests;
