//! The binary format of everything that nodes send to each other or store.
//!
//! An envelope is the version of its writer, a `u16`, and one value. Numbers are varints. Fields
//! and variants are identified by their order, not by their names. Each struct, and each variant
//! with named fields, begins with its length in bytes. So a reader skips fields that were appended
//! later, and uses the defaults of fields that the writer did not have yet.
//!
//! # How to change a type that is sent or stored
//! What any release has stored must open in every later one. During an upgrade, a release also runs
//! beside the [previous](PREVIOUS) one, and each reads what the other sends. Masters refuse older
//! nodes, so no code serves those. A downgrade may need the state from before the upgrade, so write
//! no guards for it.
//!
//! 1. Append fields, with `#[serde(default)]`, and append variants. Never move, remove or retype
//!    any. To rename one in the code, keep its old name in the schema with `#[serde(rename =
//!    "old")]`.
//! 2. Increase [`VERSION`], even for a type of services or jobs, and regenerate the pinned schemas
//!    with `TEPUI_REWRITE=1 cargo test --workspace --lib schema`. The tests reject other changes.
//!    `former.txt` is the schema of the previous release.
//! 3. The first release with a new variant only reads it. The next release may send or store it.
//!    The same applies to fields of the state that the masters agree on, the registry and the list
//!    of masters: they keep their defaults for one release, and these must be encoded as zeros (a
//!    number, a string, a list, an option). The test rejects fields with other defaults there. A
//!    feature that operators must enable explicitly may use its variants and fields at once, if its
//!    documentation requires that all masters are upgraded first.
//!
//! If this rule is broken, nodes reject values that they cannot represent with
//! [`DecodeError::Newer`]. Connections ignore such a message. A master stops at such a record of
//! the registry, because its state would differ from that of other masters. Every node stops if its
//! own files contain such a value.
//!
//! [`Format::former`] makes a node of this build write and read like a node of the previous
//! release. So simulations and tests with real processes can run mixed versions.
//!
//! The encoding itself has no version. If it ever changes, the preface of connections and the
//! marker of journal records must change with it.

pub mod bytes;
mod decode;
mod encode;
mod error;
mod format;
mod former;
pub mod repeated;
mod roots;

pub use error::DecodeError;
pub use format::Format;
pub use former::PINNED as PREVIOUS_SCHEMA;
pub use roots::name_of;

use alloc::vec::Vec;
use decode::Decoder;
use encode::{Counter, Encoder};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The version of the schema that this build writes.
pub const VERSION: u16 = 11;

/// The version that release 0.4.0 writes. Compare with such a constant, and not with [`VERSION`],
/// to refuse a feature that older nodes lack: it must stay available during later upgrades.
pub const OF_0_4: u16 = 8;

/// The version that the previous release writes. Masters refuse nodes with a lower one.
pub const PREVIOUS: u16 = OF_0_4;

/// The name of the previous release, for messages.
pub const PREVIOUS_RELEASE: &str = "0.4.0";

/// The oldest version that this build reads. Version 1 had another encoding.
pub const OLDEST: u16 = 2;

/// The panic message for a failed encoding. Encoding cannot fail, because the format supports every
/// type that is sent or stored.
const PLAIN: &str = "plain data can always be encoded";

/// Encodes `value` and appends it to `buffer`, preceded by the version of the wire format. The
/// version and the encoded value together are called an envelope.
pub fn encode_into<T: Serialize + ?Sized>(value: &T, buffer: &mut Vec<u8>) {
    buffer.extend_from_slice(&VERSION.to_le_bytes());
    let mut encoder = Encoder(core::mem::take(buffer));
    value.serialize(&mut encoder).expect(PLAIN);
    *buffer = encoder.0;
}

/// Encodes `value` in a new envelope.
#[must_use]
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    let mut buffer = Vec::new();
    encode_into(value, &mut buffer);
    buffer
}

/// How many bytes `value` takes inside an envelope. Nothing is allocated to find out.
#[must_use]
pub fn encoded_len<T: Serialize + ?Sized>(value: &T) -> usize {
    let mut encoder = Encoder(Counter::default());
    value.serialize(&mut encoder).expect(PLAIN);
    encoder.0.0
}

/// Reads back one whole envelope. Fields that this build does not have are skipped.
///
/// # Errors
/// When the bytes are not exactly one `T` of a version that this build reads.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    read(bytes, false)
}

/// Reads back one whole envelope, for states that must be equal on several nodes. Fields that this
/// build does not have are skipped only if they are zero, as most defaults are.
///
/// # Errors
/// As [`decode`], and when the value has more content than this build can represent.
pub fn decode_exact<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    read(bytes, true)
}

/// Whether release 0.4.0 or an earlier one has written this envelope.
#[must_use]
pub fn is_up_to_0_4(bytes: &[u8]) -> bool {
    let version = bytes.first_chunk::<2>();
    version.is_some_and(|version| u16::from_le_bytes(*version) <= OF_0_4)
}

fn read<T: DeserializeOwned>(bytes: &[u8], exact: bool) -> Result<T, DecodeError> {
    let Some((version, body)) = bytes.split_first_chunk::<2>() else {
        return Err(DecodeError::Short(bytes.len()));
    };
    let found = u16::from_le_bytes(*version);
    if found < OLDEST {
        return Err(DecodeError::Version { found });
    }
    let mut decoder = Decoder::new(body, exact);
    let value = T::deserialize(&mut decoder)
        .map_err(|error| error.in_envelope(found, VERSION, short_name::<T>()))?;
    match decoder.rest() {
        [] => Ok(value),
        rest => Err(DecodeError::Trailing(rest.len())),
    }
}

fn short_name<T: ?Sized>() -> &'static str {
    let name = core::any::type_name::<T>();
    name.rsplit("::").next().unwrap_or(name)
}

#[cfg(test)]
mod tests;
