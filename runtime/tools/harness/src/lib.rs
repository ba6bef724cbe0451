//! Starts the binary and drives it from outside, through its flags, its ports and its files.
//!
//! `tepui measure` is built on this package, so the package is part of the binary. Code that only
//! tests and reports use belongs in `tepui-testkit`, which re-exports these modules.

pub mod builder;
pub mod client;
pub mod cluster;
pub mod contain;
pub mod framework;
pub mod hosts;
pub mod http;
pub mod identity;
pub mod ledger;
pub mod network;
pub mod node;
pub mod ports;

use std::time::{Duration, Instant};

/// The default timeout. It is generous, because the host may be busy.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// How long to pause after a failed check of a condition that took `check`. Many checks start a
/// process, and a test that repeated them at once would take a core from the other tests.
#[must_use]
pub fn pause_after(check: Duration) -> Duration {
    (check * 3).clamp(Duration::from_millis(10), Duration::from_millis(250))
}

/// Calls `ask` until it returns a value. Panics after [`WAIT_TIMEOUT`].
#[track_caller]
pub fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        let asked = Instant::now();
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(
            start.elapsed() < WAIT_TIMEOUT,
            "timed out waiting until  {what}"
        );
        // A long wait is usually for a timer, and each check costs a server a connection.
        let backoff = (start.elapsed() / 20).min(Duration::from_millis(100));
        std::thread::sleep(pause_after(asked.elapsed()).max(backoff));
    }
}
