//! Warns about an API that other hosts can use without authentication.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

/// The key in the answer of `/version` that is true for such a node.
pub const VERSION_KEY: &str = "tepui_exposed";

/// The label that such a scheduler adds to its framework.
pub const LABEL: &str = "tepui.exposed";

static IS_EXPOSED: AtomicBool = AtomicBool::new(false);

/// Whether other hosts can connect to a socket that listens on this address.
#[must_use]
pub fn is_beyond_loopback(ip: IpAddr) -> bool {
    !ip.to_canonical().is_loopback()
}

/// The `cure` for masters and agents.
pub const FIREWALL: &str = "Let a firewall admit only hosts that you trust";

/// Logs a warning if `ip` is not a loopback address.
pub fn warn(ip: IpAddr, cure: &str) {
    if is_beyond_loopback(ip) {
        IS_EXPOSED.store(true, Ordering::Relaxed);
        tracing::warn!(
            "listens on {ip} without authentication: every client that reaches it can run \
             commands. {cure}"
        );
    }
}

/// Whether [`warn`] has warned in this process.
#[must_use]
pub fn is_exposed() -> bool {
    IS_EXPOSED.load(Ordering::Relaxed)
}
