//! What the nodes' loops share. The ports of masters, agents and schedulers are in their own
//! packages.

pub mod framework;

use rustix::rand::{GetRandomFlags, getrandom};
use std::io;
use tepui_core::rng::Rng;

/// A random number generator with a fresh seed, so that no two runs share their random numbers.
///
/// # Errors
/// When the host has no entropy.
pub fn fresh_rng(name: &str) -> io::Result<Rng> {
    let mut seed = [0; 8];
    // The kernel always fills a buffer of up to 256 bytes completely.
    rustix::io::retry_on_intr(|| getrandom(&mut seed, GetRandomFlags::empty()))?;
    Ok(Rng::from_seed(u64::from_le_bytes(seed), name))
}
