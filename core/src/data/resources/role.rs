//! Role names, which are paths in the tree of roles.

use crate::ids::deserialize_parsed;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use core::fmt;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;

/// The longest role, in bytes.
pub const ROLE_BYTES_MAX: usize = 255;

/// Why a role name is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RoleError {
    /// The name is empty, or has an empty part before, between or after slashes.
    #[error("role '{0}' has an empty part: write a role as 'a' or 'a/b'")]
    Empty(String),
    /// The name is longer than [`ROLE_BYTES_MAX`].
    #[error("a role of {0} bytes is too long: at most {ROLE_BYTES_MAX}")]
    Long(usize),
    /// A part of the path is `.`, `..` or `*`.
    #[error("role '{0}' has the part '{1}', which is reserved")]
    Part(String, String),
    /// A part starts with `-`. Mesos rejects such names, because a command line would parse a role
    /// such as `-v` as a flag.
    #[error("role '{0}' has a part that starts with '-'")]
    Dash(String),
    /// The name contains white space, a control character, a backslash, or a character with a
    /// meaning in the text form of resources.
    #[error("role '{0}' must not contain {1:?}")]
    Character(String, char),
}

/// A role: `*`, a name, or a path such as `web/frontend`. Sub-roles share the resources of their
/// parent.
///
/// The rules are those of Mesos. In addition `(`, `)` and `;` are not allowed, so that every role
/// can be written in the text form of resources.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Role(Arc<str>);

impl<'de> Deserialize<'de> for Role {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Role, D::Error> {
        deserialize_parsed(deserializer, Role::new)
    }
}

impl Serialize for Role {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl Role {
    /// Creates a role from its name, after validating the name.
    ///
    /// # Errors
    /// When the text is neither `*` nor a valid path.
    pub fn new(text: &str) -> Result<Role, RoleError> {
        if text != "*" {
            validate(text)?;
        }
        Ok(Role(Arc::from(text)))
    }

    /// `*`, the default role. Resources cannot be reserved for it.
    #[must_use]
    pub fn any() -> Role {
        Role(Arc::from("*"))
    }

    /// Whether this is the default role `*`.
    #[must_use]
    pub fn is_any(&self) -> bool {
        &*self.0 == "*"
    }

    /// The role's name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The parts of the path, outermost first.
    pub fn parts(&self) -> impl Iterator<Item = &str> {
        self.0.split('/')
    }

    /// The parent role; `None` for a top-level role.
    #[must_use]
    pub fn parent(&self) -> Option<Role> {
        let (parent, _) = self.0.rsplit_once('/')?;
        Some(Role(Arc::from(parent)))
    }

    /// The top-level role of the path, on which quotas are set.
    #[must_use]
    pub fn top(&self) -> Role {
        match self.0.split_once('/') {
            Some((top, _)) => Role(Arc::from(top)),
            None => self.clone(),
        }
    }

    /// Whether `other` lies strictly below this role.
    #[must_use]
    pub fn is_ancestor_of(&self, other: &Role) -> bool {
        let rest = other.0.strip_prefix(&*self.0);
        rest.is_some_and(|rest| rest.starts_with('/'))
    }

    /// Whether resources reserved for this role may be allocated to `other`.
    #[must_use]
    pub fn covers(&self, other: &Role) -> bool {
        self == other || self.is_ancestor_of(other)
    }
}

fn validate(text: &str) -> Result<(), RoleError> {
    if text.len() > ROLE_BYTES_MAX {
        return Err(RoleError::Long(text.len()));
    }
    let bad = |c: &char| c.is_whitespace() || c.is_control() || matches!(c, '(' | ')' | ';' | '\\');
    if let Some(c) = text.chars().find(bad) {
        return Err(RoleError::Character(text.to_string(), c));
    }
    for part in text.split('/') {
        match part {
            "" => return Err(RoleError::Empty(text.to_string())),
            "." | ".." | "*" => return Err(RoleError::Part(text.to_string(), part.to_string())),
            _ if part.starts_with('-') => return Err(RoleError::Dash(text.to_string())),
            _ => {}
        }
    }
    Ok(())
}

impl Default for Role {
    fn default() -> Role {
        Role::any()
    }
}

impl TryFrom<String> for Role {
    type Error = RoleError;
    fn try_from(text: String) -> Result<Role, RoleError> {
        Role::new(&text)
    }
}

impl From<Role> for String {
    fn from(role: Role) -> String {
        role.0.to_string()
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
