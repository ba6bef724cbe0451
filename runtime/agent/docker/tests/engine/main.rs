//! Tests containers against a real Docker Engine, and against a fake engine that misbehaves.

mod basics;
mod broken;
mod case;
mod fake;
mod host;
mod measure;
mod recovery;
mod registry;

use std::time::{Duration, Instant};

/// Waits until a condition holds, with a timeout that is long enough for a busy machine.
async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(
            start.elapsed() < Duration::from_secs(120),
            "{what}: in vain"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
