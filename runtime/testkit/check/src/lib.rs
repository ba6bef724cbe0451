//! Tests that cannot run on a host.

use std::fmt::Display;

/// Records that the calling test cannot run here, and why. The test then returns.
pub fn skip(reason: impl Display) {
    println!("skipped: {reason}");
}
