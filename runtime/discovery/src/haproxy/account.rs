//! The user as which HAProxy serves connections.

use super::labels::is_word;
use nix::unistd::{Group, User, geteuid};
use serde::Serialize;

/// The user that distributions create for HAProxy, and one that all of them have.
const DEFAULTS: [&str; 2] = ["haproxy", "nobody"];

/// Names are used, because the file may be loaded on another host, where the ids differ.
#[derive(Clone, Debug, Serialize)]
pub struct Account {
    user: String,
    group: String,
}

impl Account {
    /// The user of this name, and its primary group.
    pub fn named(name: &str) -> Result<Account, String> {
        let user = User::from_name(name).ok().flatten();
        let user = user.ok_or("this host has no such user")?;
        let group = Group::from_gid(user.gid).ok().flatten();
        let group = group.ok_or_else(|| format!("this host has no group {}", user.gid))?;
        match is_word(&user.name) && is_word(&group.name) {
            true => Ok(Account {
                user: user.name,
                group: group.name,
            }),
            false => Err(String::from(
                "use a user and a group without spaces or quotes in their names",
            )),
        }
    }

    /// The user without `--user`. Only an HAProxy that root has started can change its user.
    pub fn by_default() -> Option<Account> {
        if !geteuid().is_root() {
            return None;
        }
        let found = DEFAULTS.iter().find_map(|name| Account::named(name).ok());
        if found.is_none() {
            tracing::warn!("HAProxy runs as root: create the user haproxy, or set --user");
        }
        found
    }
}
