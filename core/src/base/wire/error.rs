use super::OLDEST;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use core::fmt::{self, Display};
use serde::{de, ser};
use thiserror::Error;

/// Why bytes could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The input is shorter than the header of an envelope.
    #[error("{0} bytes are too few for an envelope: the sender or the file was cut short")]
    Short(usize),
    /// Written by a build that is too old for this one.
    #[error(
        "version {found} of the wire format is too old for messages (this build reads {OLDEST} \
         and later): to upgrade, stop all nodes that run that release, and start this build on \
         their work directories"
    )]
    Version {
        /// The version in the envelope.
        found: u16,
    },
    /// Written by a later build, with content that this build cannot represent.
    #[error(
        "a {expected} of version {found} contains {part}, which this build lacks: upgrade this \
         node to the build that wrote it, or a later one"
    )]
    Newer {
        /// The type that was expected.
        expected: &'static str,
        /// The version of the wire format that the data was written with.
        found: u16,
        /// The field or variant that this build does not support.
        part: String,
    },
    /// The header is valid, but the body is not.
    #[error("not a {expected}: {why}")]
    Malformed {
        /// The type that was expected.
        expected: &'static str,
        /// The decoder's error.
        why: String,
    },
    /// There are unexpected bytes after the body.
    #[error("{0} bytes follow the message")]
    Trailing(usize),
}

/// Why a value cannot be encoded or decoded. Boxed, so that the `Result`s of all calls stay small.
#[derive(Debug)]
pub struct Error(Box<Cause>);

#[derive(Debug)]
enum Cause {
    /// The value contains a field or variant that this build does not support.
    Lacking(String),
    Other(String),
}

impl Error {
    #[cold]
    pub(super) fn new(why: &str) -> Error {
        Error(Box::new(Cause::Other(why.to_string())))
    }

    #[cold]
    pub(super) fn lacking(part: String) -> Error {
        Error(Box::new(Cause::Lacking(part)))
    }

    /// Converts the error for callers. `own` is the version that the reader supports, and `found`
    /// that of the envelope.
    pub(super) fn in_envelope(self, found: u16, own: u16, expected: &'static str) -> DecodeError {
        match *self.0 {
            Cause::Lacking(part) if found > own => DecodeError::Newer {
                expected,
                found,
                part,
            },
            // A newer build may also allow values that this build considers invalid, such as longer
            // ids. So report its data as too new, and not as damaged.
            Cause::Other(why) if found > own => DecodeError::Newer {
                expected,
                found,
                part: alloc::format!("a value that is invalid here ({why})"),
            },
            _ => DecodeError::Malformed {
                expected,
                why: self.to_string(),
            },
        }
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Cause::Lacking(part) => write!(f, "{part} does not exist"),
            Cause::Other(why) => f.write_str(why),
        }
    }
}

impl core::error::Error for Error {}

impl ser::Error for Error {
    fn custom<T: Display>(why: T) -> Error {
        Error(Box::new(Cause::Other(why.to_string())))
    }
}

impl de::Error for Error {
    fn custom<T: Display>(why: T) -> Error {
        Error(Box::new(Cause::Other(why.to_string())))
    }
}
