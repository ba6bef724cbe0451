//! Networks of containers, through CNI plugins as distributions package them.
//!
//! Each container with networks has a network namespace of its own, which exists before the
//! container starts and outlives it: a plugin can only undo its work while the namespace is there.
//! The state directory has one directory for each container:
//!
//! ```text
//! <state directory>/<container id>/ns            the namespace, which the launcher joins
//! <state directory>/<container id>/record.json   what was attached, and how
//! ```
//!
//! - [`Networks`]: attaches and detaches containers, and cleans up after an agent that died.
//! - [`Join`]: the request to join one network. [`Attached`]: the container's addresses.
//! - [`Guard`]: restricts internal ports to the cluster. [`open_ports`] finds the other ports.
//! - [`EtcFiles`]: the container's `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`.
//! - [`Children`]: how plugins are started.
//!
//! All functions block, for 40 to 150 ms for each network, and at most until a plugin's timeout.

mod attached;
mod chain;
mod clients;
mod config;
mod error;
mod etc;
mod exposure;
mod firewall;
mod guard;
mod join;
pub(crate) mod loopback;
mod namespace;
mod netlink;
mod networks;
mod orphans;
mod plugin;
mod program;
mod record;
mod traffic;

pub use attached::{Attached, Dns, Interface};
pub use clients::{AddressRange, InvalidRange};
pub use config::BRIDGE_DEVICE;
pub use error::Error;
pub use etc::{EtcFiles, host_dns, host_name_servers};
pub use exposure::{OpenPort, UnreadableRules, open_ports};
pub use guard::{CLIENTS_MAX, Guard, GuardError};
pub use join::{Join, Label, PortMapping};
pub use namespace::within;
pub use netlink::{LinkDetails, link_details};
pub use networks::{Detaching, Member, Networks, Settings};
pub use plugin::search_path;
pub use program::{Children, Output, OwnChildren, Running, run_program};
pub use traffic::Traffic;
