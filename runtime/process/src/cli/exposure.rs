//! Warns about an API that other hosts can use without authentication.

use super::security;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_core::access::Mode;

/// The key in the response of `/version` that is true if the node is exposed: other hosts can use
/// it without authentication.
pub const VERSION_KEY: &str = "tepui_exposed";

/// The label that a scheduler adds to its framework if it is exposed, meaning that other hosts can
/// use it without authentication.
pub const LABEL: &str = "tepui.exposed";

static IS_EXPOSED: AtomicBool = AtomicBool::new(false);

/// Whether other hosts can connect to a socket that listens on this address.
#[must_use]
pub fn is_beyond_loopback(ip: IpAddr) -> bool {
    !ip.to_canonical().is_loopback()
}

/// Whether other hosts could use a socket of this process on this address without authentication.
#[must_use]
pub fn is_open_at(ip: IpAddr) -> bool {
    is_beyond_loopback(ip) && security::mode() < Mode::Secure
}

/// Logs a warning if `ip` is not a loopback address, unless the process is secure.
pub fn warn(ip: IpAddr) {
    if is_open_at(ip) {
        IS_EXPOSED.store(true, Ordering::Relaxed);
        tracing::warn!(
            "listens on {ip} without authentication: every client in --open_to can run \
             commands. `tepui security enable` makes the cluster secure"
        );
    }
}

/// Whether [`warn`] has warned in this process, and it has not become secure since.
#[must_use]
pub fn is_exposed() -> bool {
    IS_EXPOSED.load(Ordering::Relaxed) && security::mode() < Mode::Secure
}
