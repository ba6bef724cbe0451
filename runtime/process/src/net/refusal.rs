//! Tells a node why its native connections are refused, so that its operator finds the reason in
//! the node's log.
//!
//! A refusal takes the place of a frame: `MARK: u32 LE | length: u32 LE | text`. So it needs no
//! message type in any state machine.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};
use tepui_http::secure::Wire;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};

/// Marks a refusal. It takes the place of a frame's length, and is larger than any valid one.
pub(super) const MARK: u32 = u32::from_le_bytes(*b"NOPE");

/// The maximum length, in bytes, of the message that tells a peer why its connection was refused.
pub(super) const BYTES_MAX: usize = 1_000;

/// For how long, and for how many bytes, a rejected peer may continue to send.
const LINGER: (Duration, u64) = (Duration::from_secs(2), 1 << 20);

/// The minimum time between two warnings about the same cause of a refused connection. Without it,
/// a node would log each of its retries, several times a second.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of different causes that are logged per interval.
const WARNINGS_MAX: usize = 64;

/// Sends `why`, and closes the connection.
pub(super) async fn send(mut wire: Wire, why: &str) {
    let text = &why.as_bytes()[..why.len().min(BYTES_MAX)];
    let header = [MARK, text.len() as u32].map(u32::to_le_bytes);
    let refusing = async {
        wire.write_all(&[header.as_flattened(), text].concat())
            .await?;
        wire.shutdown().await?;
        // Read and discard what the peer has sent. Closing a socket with unread bytes resets the
        // connection, and the peer could then lose the refusal message.
        copy(&mut wire.take(LINGER.1), &mut sink()).await
    };
    // An error means that the peer is gone.
    let _: Result<io::Result<_>, _> = tokio::time::timeout(LINGER.0, refusing).await;
}

/// The message of a refusal, sanitized for the log.
pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace(char::is_control, " ")
}

/// Logs why the master at `address` cannot be used, unless that was logged a short time ago.
pub(super) fn warn(address: &str, why: &str) {
    static LOGGED: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());
    // This node may have missed a CA rotation, so check for a new identity.
    crate::cli::security::nudge();
    // The message may contain times, which differ between attempts and must not count as a new
    // cause.
    let cause = format!(
        "{address} {}",
        why.replace(|c: char| c.is_ascii_digit(), "")
    );
    let mut logged = LOGGED.lock();
    logged.retain(|_, at| at.elapsed() < WARNING_INTERVAL);
    if logged.len() < WARNINGS_MAX && !logged.contains_key(&cause) {
        logged.insert(cause, Instant::now());
        tracing::warn!("cannot use the master at {address}: {why}");
    }
}
