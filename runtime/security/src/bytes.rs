//! Random bytes, digests, and hexadecimal text.

pub use tepui_http::secure::key_digest as digest;

use ring::rand::{SecureRandom, SystemRandom};

/// Bytes that cannot be guessed.
#[must_use]
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("the kernel has random numbers");
    bytes
}

/// Derives a key's ID from its digest.
pub(crate) fn id_of(digest: &[u8; 32]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|index| digest[index]))
}

/// Two lower-case digits for each byte.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// The reverse of [`hex()`].
#[must_use]
pub fn unhex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}
