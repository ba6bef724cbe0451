use std::time::Duration;

/// Time limits for the stages of an HTTP request. The transfer as a whole has no time limit, but
/// the caller can cancel it by dropping it.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The time limit for opening a connection, including the TLS handshake.
    pub connect: Duration,
    /// The time limit from sending a request until the response's headers have arrived.
    pub response: Duration,
    /// The time within which each further [`Timeouts::stall_bytes`] bytes of a body must arrive.
    pub stall: Duration,
    /// A transfer counts as stalled if fewer than this many bytes arrive within
    /// [`Timeouts::stall`]. Otherwise a server could keep a transfer open forever by sending single
    /// bytes.
    pub stall_bytes: u64,
    /// The delay before the first retry. It doubles with each further retry, up to 30 s.
    pub retry: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            connect: Duration::from_secs(10),
            response: Duration::from_secs(30),
            stall: Duration::from_secs(30),
            stall_bytes: 16 * 1024,
            retry: Duration::from_millis(500),
        }
    }
}

impl Timeouts {
    /// The delay after `failures` failures in a row. `requested` is the server's `Retry-After`.
    #[must_use]
    pub fn pause(&self, failures: u32, requested: Option<Duration>) -> Duration {
        const PAUSE_MAX: Duration = Duration::from_secs(30);
        let doubled = self
            .retry
            .saturating_mul(1 << failures.saturating_sub(1).min(10));
        requested.unwrap_or_default().max(doubled).min(PAUSE_MAX)
    }
}
