//! Validates the descriptions of frameworks, with the checks and error messages of Mesos' master.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Role;

/// How many roles one framework may have.
const ROLES_MAX: usize = 1_024;

/// Mesos' error message for a subscription under the id of another principal's framework.
pub(super) const OTHER_PRINCIPAL: &str = "Changing framework's principal is not allowed.";

/// Validates the `FrameworkInfo` that a scheduler has sent.
pub(super) fn framework(info: &FrameworkInfo) -> Result<(), String> {
    if info.roles.len() > ROLES_MAX {
        return Err(format!("at most {ROLES_MAX} roles are allowed"));
    }
    if !info.capabilities.multi_role && info.roles.len() != 1 {
        return Err(match info.roles.is_empty() {
            true => String::from("a framework that is not MULTI_ROLE capable has one role"),
            false => String::from(
                "'FrameworkInfo.roles' must not be set when the framework is not MULTI_ROLE \
                 capable",
            ),
        });
    }
    let mut seen = BTreeSet::new();
    let twice: BTreeSet<&Role> = info
        .roles
        .iter()
        .filter(|role| !seen.insert(*role))
        .collect();
    if !twice.is_empty() {
        let roles = listed(&twice);
        return Err(format!(
            "'FrameworkInfo.roles' contains duplicate items: {roles}"
        ));
    }
    Ok(())
}

/// Checks that a framework has all roles that it suppresses.
pub(super) fn suppressed(info: &FrameworkInfo, suppressed: &[Role]) -> Result<(), String> {
    let other = suppressed.iter().filter(|role| !info.roles.contains(role));
    let others: BTreeSet<&Role> = other.collect();
    if others.is_empty() {
        return Ok(());
    }
    let roles = listed(&others);
    Err(format!(
        "Suppressed roles {roles} are not contained in the set of roles"
    ))
}

fn listed(roles: &BTreeSet<&Role>) -> String {
    let roles: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
    format!("{{ {} }}", roles.join(", "))
}

/// Checks that the principal is the same. The error does not reveal the old principal.
pub(super) fn same_principal(old: &FrameworkInfo, new: &FrameworkInfo) -> Result<(), String> {
    if old.principal == new.principal {
        return Ok(());
    }
    Err(String::from(OTHER_PRINCIPAL))
}

/// Checks that a framework may change its description from `old` to `new`.
pub(super) fn same_framework(old: &FrameworkInfo, new: &FrameworkInfo) -> Result<(), String> {
    same_principal(old, new)?;
    let changed = |field: &str, from: &str, to: &str| {
        Err(format!(
            "Updating 'FrameworkInfo.{field}' is unsupported; attempted to update from '{from}' \
             to '{to}'"
        ))
    };
    if old.user != new.user {
        return changed("user", &old.user, &new.user);
    }
    if old.checkpoint != new.checkpoint {
        let from = old.checkpoint.to_string();
        let to = new.checkpoint.to_string();
        return changed("checkpoint", &from, &to);
    }
    Ok(())
}
