use super::DecodeError;
use super::former::{Former, PINNED};
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Selects the release whose schema a node uses: the current release, or the previous one in
/// upgrade tests.
///
/// A node with the previous format writes only the fields of that release, and drops all other
/// fields when it reads. Records that are opaque to the core, such as those of a scheduler's own
/// logic, are not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Format(Option<Arc<Former>>);

impl Format {
    /// The format of this release.
    pub const PRESENT: Format = Format(None);

    /// The format of the previous release. Its clones share one schema.
    #[must_use]
    pub fn former() -> Format {
        Format::of_schema(PINNED)
    }

    pub(super) fn of_schema(pinned: &'static str) -> Format {
        Format(Some(Arc::new(Former::read(pinned))))
    }

    /// The format of the release that writes `version`; `None` if this build cannot write it.
    #[must_use]
    pub fn of_version(version: u16) -> Option<Format> {
        match version {
            super::VERSION => Some(Format::PRESENT),
            super::PREVIOUS => Some(Format::former()),
            _ => None,
        }
    }

    /// Whether this is the format of the current release.
    #[must_use]
    pub fn is_present(&self) -> bool {
        self.0.is_none()
    }

    /// The version of the schema in which this format writes.
    #[must_use]
    pub fn version(&self) -> u16 {
        match &self.0 {
            None => super::VERSION,
            Some(former) => former.version,
        }
    }

    /// Like [`encode_into`](super::encode_into), in this format.
    ///
    /// # Panics
    /// If the previous release cannot represent `value`. Such a value must not be sent or stored
    /// before the next release.
    pub fn encode_into<T: Serialize + ?Sized>(&self, value: &T, buffer: &mut Vec<u8>) {
        let start = buffer.len();
        super::encode_into(value, buffer);
        if let Some(former) = &self.0 {
            let reduced = former.reduce::<T>(&buffer[start..], false);
            buffer.truncate(start);
            buffer.extend(
                reduced.expect(
                    "the previous release can represent everything that this release sends",
                ),
            );
        }
    }

    /// Like [`encode`](super::encode), in this format.
    ///
    /// # Panics
    /// See [`Format::encode_into`].
    #[must_use]
    pub fn encode<T: Serialize + ?Sized>(&self, value: &T) -> Vec<u8> {
        let mut buffer = Vec::new();
        self.encode_into(value, &mut buffer);
        buffer
    }

    /// Like [`decode`](super::decode), in this format.
    ///
    /// # Errors
    /// Also fails if the previous release could not read the bytes.
    pub fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, DecodeError> {
        match &self.0 {
            None => super::decode(bytes),
            Some(former) => super::decode(&former.reduce::<T>(bytes, false)?),
        }
    }

    /// Like [`decode_exact`](super::decode_exact), in this format.
    ///
    /// # Errors
    /// Also fails if the previous release could not read the bytes.
    pub fn decode_exact<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, DecodeError> {
        match &self.0 {
            None => super::decode_exact(bytes),
            Some(former) => super::decode_exact(&former.reduce::<T>(bytes, true)?),
        }
    }
}
