//! The user as which HAProxy serves connections.

use nix::libc::{EINVAL, EPERM};
use nix::unistd::{Group, User, geteuid};
use serde::Serialize;
use std::os::unix::process::CommandExt;
use std::process::Command;
use tepui_services::balancer_labels::is_word;

/// A user and a group. They are given by name, because the file may be loaded on another host,
/// where the IDs differ.
#[derive(Clone, Debug, Serialize)]
pub struct Account {
    user: String,
    group: String,
    #[serde(skip)]
    ids: (u32, u32),
}

impl Account {
    /// The user of this name, and its primary group.
    pub(crate) fn named(name: &str) -> Result<Account, String> {
        let user = User::from_name(name).ok().flatten();
        let user = user.ok_or("this host has no such user")?;
        let group = Group::from_gid(user.gid).ok().flatten();
        let group = group.ok_or_else(|| format!("this host has no group {}", user.gid))?;
        if is_word(&user.name) && is_word(&group.name) {
            Ok(Account {
                user: user.name,
                group: group.name,
                ids: (user.uid.as_raw(), user.gid.as_raw()),
            })
        } else {
            Err(String::from(
                "use a user and a group without spaces or quotes in their names",
            ))
        }
    }

    /// The default for `--user`. HAProxy can change its user only if root started it. `is_child`
    /// tells whether this process starts HAProxy.
    pub fn by_default(is_child: bool) -> Option<Account> {
        let named = |name: &str| Account::named(name).ok();
        geteuid().is_root().then(|| choose(is_child, named))?
    }

    /// Whether this process can switch to the account. Even root cannot if it lacks the
    /// capabilities, or if its user namespace lacks the IDs. HAProxy would then exit.
    fn can_be_assumed(&self) -> bool {
        let (user, group) = self.ids;
        // The child switches its user and group before it executes the program, so the test works
        // even if `/bin/true` does not exist.
        let tried = Command::new("/bin/true").uid(user).gid(group).status();
        !tried.is_err_and(|error| matches!(error.raw_os_error(), Some(EPERM | EINVAL)))
    }
}

fn choose(is_child: bool, named: impl Fn(&str) -> Option<Account>) -> Option<Account> {
    let usual = named("haproxy");
    // Do not fall back to `nobody` if another program starts HAProxy. If this host has no `haproxy`
    // user, HAProxy runs elsewhere, and its official image starts it as its own user, which cannot
    // switch to `nobody`.
    if !is_child {
        return usual;
    }
    let found = usual
        .or_else(|| named("nobody"))
        .filter(Account::can_be_assumed);
    if found.is_none() {
        tracing::warn!(
            "HAProxy runs as root, because this process can become neither the user haproxy nor \
             nobody: choose a user with --user"
        );
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

    #[test]
    fn the_default_is_a_user_that_haproxy_can_become() {
        if !geteuid().is_root() {
            return tepui_check::skip("needs root");
        }
        let named = |name: &str| Account::named(name).ok().filter(|_| name == "nobody");
        assert_eq!(choose(true, named).unwrap().user, "nobody");
        assert!(choose(false, named).is_none());
        // Drop the capability in a separate thread. Capabilities are per thread, so other tests are
        // not affected.
        let restricted = std::thread::spawn(move || {
            let mut own = capabilities(None).unwrap();
            own.effective.remove(CapabilitySet::SETUID);
            set_capabilities(None, own).unwrap();
            choose(true, named)
        });
        assert!(restricted.join().unwrap().is_none());
    }
}
