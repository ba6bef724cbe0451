//! The messages between a master and libmesos' scheduler driver, without sockets.
//!
//! Each side has an address of the form `NAME@IP:PORT`, its "pid", and listens there. A message is
//! a POST to `/RECEIVER/MESSAGE` with one protobuf as its body. The answer carries nothing: a reply
//! is another POST, on a connection in the other direction.

extern crate alloc;

// The macros that declare the v1 messages. They require `alloc` and `crate::reflect` to be in
// scope.
#[allow(unused_macros)]
#[macro_use]
#[path = "../../../../core/mesos-v1/src/declare.rs"]
mod declare;

mod from_driver;
pub mod messages;
mod to_driver;

pub use from_driver::{FromDriver, MessageName, PATH_START};
pub use to_driver::ToDriver;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use tepui_mesos::reflect;

/// The maximum length of the name in a pid. The names that the driver generates are shorter than 50
/// bytes.
const NAME_BYTES_MAX: usize = 128;

/// The address at which one of a driver's processes receives messages.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pid {
    address: SocketAddr,
    name: String,
}

impl Pid {
    /// Parses the pid `text` from a message that arrived from the IP address `sender`. The pid gets
    /// that address, and the host in `text` is ignored, so that no message can make the master
    /// connect to a third host.
    #[must_use]
    pub fn read(text: &str, sender: IpAddr) -> Option<Pid> {
        let (name, address) = text.trim().split_once('@')?;
        let port = address.rsplit_once(':')?.1.parse().ok()?;
        // Allow only safe characters, because the name goes into the request line of the master's
        // HTTP requests.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "()-_".contains(c);
        let is_name = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_plain);
        (is_name && port != 0).then(|| Pid {
            address: SocketAddr::new(sender.to_canonical(), port),
            name: name.to_owned(),
        })
    }

    /// Where the driver listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Omits the name, because other programs on the driver's host could use it to impersonate the
/// driver.
impl fmt::Debug for Pid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

#[cfg(test)]
mod tests;
