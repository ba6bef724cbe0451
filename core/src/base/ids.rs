//! Identifiers. They are strings as in Mesos, and are validated when they enter the process. The
//! master maps them to indices once, and these indices never leave the process.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt::{self, Write as _};
use core::hash::{Hash, Hasher};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use thiserror::Error;

/// The longest identifier, in bytes, as in Mesos (it must fit a file name).
pub const ID_BYTES_MAX: usize = 255;

/// Why a string is not an identifier.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum IdError {
    /// The string is empty.
    #[error("an id must not be empty")]
    Empty,
    /// Longer than [`ID_BYTES_MAX`].
    #[error("an id of {0} bytes is too long: at most {ID_BYTES_MAX}")]
    Long(usize),
    /// The string is `.` or `..`, which would refer to a directory if the id were used in a path.
    #[error("'{0}' is not allowed as an id: it names a directory")]
    Directory(String),
    /// The string contains a character that is unsafe in a path or in terminal output.
    #[error("an id must not contain {0:?}")]
    Character(char),
}

/// Checks that `text` is valid as an identifier of any kind.
pub(crate) fn validate(text: &str) -> Result<(), IdError> {
    if text.is_empty() {
        return Err(IdError::Empty);
    }
    if text.len() > ID_BYTES_MAX {
        return Err(IdError::Long(text.len()));
    }
    if text == "." || text == ".." {
        return Err(IdError::Directory(text.to_string()));
    }
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'/' && byte != b'\\';
    if text.bytes().all(is_plain) {
        return Ok(());
    }
    match text
        .chars()
        .find(|c| c.is_control() || *c == '/' || *c == '\\')
    {
        Some(c) => Err(IdError::Character(c)),
        None => Ok(()),
    }
}

/// Deserializes a string, and passes it to `parse` without a copy.
pub(crate) fn deserialize_parsed<'de, D: Deserializer<'de>, T, E: fmt::Display>(
    deserializer: D,
    parse: fn(&str) -> Result<T, E>,
) -> Result<T, D::Error> {
    struct Parser<T, E>(fn(&str) -> Result<T, E>);

    impl<T, E: fmt::Display> de::Visitor<'_> for Parser<T, E> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }

        fn visit_str<F: de::Error>(self, text: &str) -> Result<T, F> {
            (self.0)(text).map_err(F::custom)
        }
    }

    deserializer.deserialize_string(Parser(parse))
}

/// A valid id. It compares as a string, but faster: equal ids are usually clones of one another,
/// and ids are too short to gain from a call of `memcmp`.
#[derive(Clone)]
struct Text(Arc<str>);

impl Text {
    fn new(text: &str) -> Result<Text, IdError> {
        validate(text)?;
        Ok(Text(Arc::from(text)))
    }

    fn format(arguments: fmt::Arguments<'_>) -> Result<Text, IdError> {
        let mut text = String::with_capacity(ID_BYTES_MAX);
        text.write_fmt(arguments).expect("a string takes any text");
        Text::new(&text)
    }
}

impl PartialEq for Text {
    #[inline]
    fn eq(&self, other: &Text) -> bool {
        self.0.len() == other.0.len() && (Arc::ptr_eq(&self.0, &other.0) || self.cmp(other).is_eq())
    }
}

impl Eq for Text {}

impl PartialOrd for Text {
    #[inline]
    fn partial_cmp(&self, other: &Text) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Text {
    fn cmp(&self, other: &Text) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        compare(self.0.as_bytes(), other.0.as_bytes())
    }
}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

/// The same as `left.cmp(right)`, eight bytes at a time.
#[inline]
fn compare(left: &[u8], right: &[u8]) -> Ordering {
    let common = left.len().min(right.len());
    let Some(last) = common.checked_sub(8) else {
        return left.cmp(right);
    };
    let word = |bytes: &[u8], at: usize| {
        u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
    };
    let mut at = 0;
    while at < last && word(left, at) == word(right, at) {
        at += 8;
    }
    // The last word may overlap the one before it, which is equal.
    let at = at.min(last);
    let order = word(left, at).cmp(&word(right, at));
    order.then(left.len().cmp(&right.len()))
}

macro_rules! string_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Text);

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<$name, D::Error> {
                deserialize_parsed(deserializer, $name::new)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl $name {
            /// Validates `text`.
            ///
            /// # Errors
            /// When it is empty, too long, or could be mistaken for a path.
            pub fn new(text: &str) -> Result<$name, IdError> {
                Text::new(text).map($name)
            }

            /// Makes an id from the result of `format_args!`.
            ///
            /// # Errors
            /// As [`Self::new`].
            pub fn format(arguments: fmt::Arguments<'_>) -> Result<$name, IdError> {
                Text::format(arguments).map($name)
            }

            /// The id as a string.
            #[must_use]
            #[inline]
            pub fn as_str(&self) -> &str {
                &self.0.0
            }
        }

        impl TryFrom<String> for $name {
            type Error = IdError;
            fn try_from(text: String) -> Result<$name, IdError> {
                $name::new(&text)
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> String {
                id.as_str().to_string()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

string_id! {
    /// Identifies an agent until it is shut down permanently or loses its work directory. Assigned
    /// by the master that admits the agent.
    AgentId
}
string_id! {
    /// A framework. Assigned by the master, and permanent: a scheduler sends it again when it
    /// reconnects.
    FrameworkId
}
string_id! {
    /// Identifies an executor. The framework chooses this id, which is unique within one framework
    /// on one agent.
    ExecutorId
}
string_id! {
    /// A task, unique within one framework; chosen by the framework.
    TaskId
}
string_id! {
    /// An offer. Assigned by the master, and never used again.
    OfferId
}
string_id! {
    /// Identifies the container of one run of an executor. The agent assigns this id.
    ContainerId
}
string_id! {
    /// An operation on resources, unique within one framework; chosen by the framework.
    OperationId
}

/// Identifies a master and its replica of the log. The number comes from the configuration, and
/// breaks ties between Paxos ballots of the same round.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct MasterId(pub u32);

impl fmt::Display for MasterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "master-{}", self.0)
    }
}

/// Identifies one status update. On the wire it is a UUID. The sender generates it with its own
/// random number generator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct UpdateId(pub [u8; 16]);

impl UpdateId {
    /// A version 4 UUID from two random numbers.
    #[must_use]
    pub fn draw(rng: &mut crate::rng::Rng) -> UpdateId {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&rng.next_u64().to_le_bytes());
        bytes[8..].copy_from_slice(&rng.next_u64().to_le_bytes());
        bytes[6] = (bytes[6] & 0x0f) | 0x40;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        UpdateId(bytes)
    }
}

impl fmt::Display for UpdateId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        /// Where the two digits of each byte start. The gaps are the hyphens.
        const PLACES: [usize; 16] = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];
        let mut text = [b'-'; 36];
        for (byte, at) in self.0.into_iter().zip(PLACES) {
            text[at] = DIGITS[usize::from(byte >> 4)];
            text[at + 1] = DIGITS[usize::from(byte & 0x0f)];
        }
        f.write_str(str::from_utf8(&text).expect("the digits are ASCII"))
    }
}

impl fmt::Debug for UpdateId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Identifies one operation on an agent's resources, between masters and agents. On the wire it is
/// a UUID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OperationUuid(pub [u8; 16]);

impl OperationUuid {
    /// A version 4 UUID from two random numbers.
    #[must_use]
    pub fn draw(rng: &mut crate::rng::Rng) -> OperationUuid {
        OperationUuid(UpdateId::draw(rng).0)
    }
}

impl fmt::Display for OperationUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        UpdateId(self.0).fmt(f)
    }
}

impl fmt::Debug for OperationUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A connection. The driver numbers incoming connections, and the core numbers those that it opens.
/// Numbers always grow, and are never reused within one run of a node. So of two connections of one
/// agent, the later one has the greater number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Peer {
    /// An incoming connection that the driver accepted.
    Inbound(u64),
    /// Requested by the core with a `Connect` effect.
    Outbound(u64),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    #[test]
    fn what_could_be_a_path_is_not_an_id() {
        for bad in ["", ".", "..", "../../x", "a/b", "a\\b", "a\nb", "a\0b"] {
            assert!(TaskId::new(bad).is_err(), "{bad:?}");
        }
        assert!(TaskId::new(&"x".repeat(256)).is_err());
        assert!(TaskId::new("web.1_-~ü").is_ok());
    }

    #[test]
    fn a_bad_id_on_the_wire_is_refused() {
        assert!(wire::decode::<TaskId>(&wire::encode("../../x")).is_err());
        let id = TaskId::new("t").unwrap();
        assert_eq!(wire::decode::<TaskId>(&wire::encode(&id)), Ok(id));
    }

    #[test]
    fn an_update_id_reads_as_a_version_4_uuid() {
        let text = UpdateId::draw(&mut crate::rng::Rng::from_seed(1, "x")).to_string();
        assert_eq!((text.len(), text.as_bytes()[14]), (36, b'4'));
        let id = UpdateId(0x0011_2233_4455_6677_8899_aabb_ccdd_ee0f_u128.to_be_bytes());
        assert_eq!(id.to_string(), "00112233-4455-6677-8899-aabbccddee0f");
    }

    proptest::proptest! {
        #[test]
        fn ids_compare_as_strings(start in "[ab]{0,20}", a in "[abü]{1,10}", b in "[abü]{1,10}") {
            let left = TaskId::format(format_args!("{start}{a}")).unwrap();
            let right = TaskId::format(format_args!("{start}{b}")).unwrap();
            assert_eq!(left.cmp(&right), a.cmp(&b));
            assert_eq!(left == right, a == b);
        }
    }
}
