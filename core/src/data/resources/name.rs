//! Names of resources and attributes, and members of sets.

use alloc::string::{String, ToString};
use thiserror::Error;

/// The maximum length, in bytes, of the name of a resource or an attribute, or of a member of a
/// set.
pub const NAME_BYTES_MAX: usize = 255;

/// Why a name is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NameError {
    /// The name is empty.
    #[error("a name is missing")]
    Empty,
    /// The name is longer than [`NAME_BYTES_MAX`].
    #[error("a name of {0} bytes is too long: at most {NAME_BYTES_MAX}")]
    Long(usize),
    /// The name contains a character with a meaning in the text form, white space or a control
    /// character.
    #[error("'{0}' must not contain {1:?}")]
    Character(String, char),
}

/// The characters with a meaning in the text form. Names without them can be printed and parsed
/// again.
const STRUCTURE: &[char] = &['(', ')', '[', ']', '{', '}', ':', ';', ','];

/// Checks a resource's or attribute's name, or a member of a set.
pub(super) fn validate(text: &str) -> Result<(), NameError> {
    if text.is_empty() {
        return Err(NameError::Empty);
    }
    if text.len() > NAME_BYTES_MAX {
        return Err(NameError::Long(text.len()));
    }
    let bad = |c: &char| c.is_whitespace() || c.is_control() || STRUCTURE.contains(c);
    match text.chars().find(bad) {
        Some(c) => Err(NameError::Character(text.to_string(), c)),
        None => Ok(()),
    }
}
