//! Roles: which reservations a task may use, and how much a role may use in total.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use tepui_core::placement::Dimension;

/// The role of tasks without a role.
pub const ANY: &str = "*";

/// The settings of a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleSettings {
    /// The role's weight relative to its sibling roles, in thousandths.
    pub weight_milli: i64,
    /// The role's guaranteed amounts.
    pub guarantees: BTreeMap<Dimension, i64>,
    /// The most that the role and all roles below it may use. Resources that are not listed are not
    /// limited.
    pub limits: BTreeMap<Dimension, i64>,
}

impl Default for RoleSettings {
    fn default() -> Self {
        RoleSettings {
            weight_milli: 1000,
            guarantees: BTreeMap::new(),
            limits: BTreeMap::new(),
        }
    }
}

/// The settings of all roles, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roles(pub BTreeMap<Arc<str>, RoleSettings>);

/// Whether tasks of `role` may use resources that are reserved for the role `reserved`. They may if
/// `reserved` is the same role or an ancestor of it.
#[must_use]
pub fn covers(reserved: &str, role: &str) -> bool {
    let below = role.strip_prefix(reserved);
    below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
}

/// The name of a task's role; `*` if it is empty.
#[must_use]
pub fn named(role: &str) -> &str {
    if role.is_empty() { ANY } else { role }
}
