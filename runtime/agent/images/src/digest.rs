//! SHA-256 digests, which name manifests, blobs and layers.

use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::{self, Read};
use std::str::FromStr;

/// The SHA-256 digest of a manifest, a blob or an unpacked layer. Written `sha256:<64 digits>`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Digest([u8; SHA256_OUTPUT_LEN]);

impl Digest {
    /// The digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Digest {
        let mut hasher = Hasher::new();
        hasher.update(bytes);
        hasher.finish()
    }

    /// The 64 lowercase hexadecimal digits, without the prefix: a valid file name.
    pub fn hex(&self) -> String {
        hex::encode(self.0)
    }

    /// Parses a digest from the hexadecimal form that [`Digest::hex`] returns.
    pub(crate) fn from_hex(text: &str) -> Option<Digest> {
        // The OCI specification allows only lower case, so that a digest has one spelling.
        if text.contains(char::is_uppercase) {
            return None;
        }
        let mut bytes = [0; SHA256_OUTPUT_LEN];
        hex::decode_to_slice(text, &mut bytes).ok()?;
        Some(Digest(bytes))
    }
}

/// A string that is not a SHA-256 digest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not a digest: use sha256: and 64 lowercase hexadecimal digits")]
pub struct InvalidDigest {
    /// The string, possibly shortened.
    pub text: String,
}

impl FromStr for Digest {
    type Err = InvalidDigest;

    fn from_str(text: &str) -> Result<Digest, InvalidDigest> {
        let digits = text.strip_prefix("sha256:");
        digits
            .and_then(Digest::from_hex)
            .ok_or_else(|| InvalidDigest {
                text: crate::error::excerpt(text),
            })
    }
}

impl TryFrom<String> for Digest {
    type Error = InvalidDigest;

    fn try_from(text: String) -> Result<Digest, InvalidDigest> {
        text.parse()
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> String {
        digest.to_string()
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", self.hex())
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Computes a digest piece by piece.
#[derive(Clone)]
pub(crate) struct Hasher(Context);

impl Hasher {
    pub(crate) fn new() -> Hasher {
        Hasher(Context::new(&SHA256))
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Adds all that `source` still has, and returns the number of those bytes.
    pub(crate) fn update_from(&mut self, mut source: impl Read) -> io::Result<u64> {
        let mut buffer = vec![0; 1 << 18];
        let mut length = 0;
        loop {
            let count = source.read(&mut buffer)?;
            if count == 0 {
                return Ok(length);
            }
            self.update(&buffer[..count]);
            length += count as u64;
        }
    }

    pub(crate) fn finish(self) -> Digest {
        let mut bytes = [0; SHA256_OUTPUT_LEN];
        bytes.copy_from_slice(self.0.finish().as_ref());
        Digest(bytes)
    }
}
