//! The user as which HAProxy serves connections, and the directory to which it is confined.

use nix::libc::{EINVAL, EPERM};
use nix::unistd::{Group, User, geteuid};
use rustix::thread::{CapabilitySet, capabilities};
use serde::Serialize;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_apps::balancer_labels::is_word;

/// The empty directory that distributions create for HAProxy's `chroot`.
const PACKAGED_CHROOT: &str = "/var/lib/haproxy";

/// The maximum length of the directory with the relay's sockets. Linux allows 107 bytes, which must
/// include a socket's name, and the suffix `.PID.tmp` that HAProxy appends.
const RELAY_BYTES_MAX: usize = 89;

/// Where the sockets are through which an old worker passes requests to the current one.
///
/// They cannot be abstract sockets: HAProxy 2.6 crashes if it has to pause such a listener, which
/// it does when a reload cannot bind a port.
#[derive(Clone, Debug, Serialize)]
pub struct Relay {
    pub directory: String,
    /// The same directory as workers see it. It is empty for the root of their `chroot`.
    worker_directory: String,
}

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

    /// The preferred account of a managed load balancer. The cluster network admits these users,
    /// but not `nobody`, as which tasks run.
    pub fn for_managed() -> Option<Account> {
        let mut names = ["haproxy", "tepui-proxy"].into_iter();
        let found = names.find_map(|name| Account::named(name).ok())?;
        (geteuid().is_root() && found.can_be_assumed()).then_some(found)
    }

    /// Whether this is the user as which tasks run by default.
    pub fn is_nobody(&self) -> bool {
        self.user == "nobody"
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

/// The directory for HAProxy's `chroot`, if HAProxy will be allowed to use one. `own_output` is the
/// configuration file, if this process starts HAProxy.
pub fn chroot(own_output: Option<&Path>) -> Option<String> {
    let own = capabilities(None).ok()?;
    if !geteuid().is_root() || !own.effective.contains(CapabilitySet::SYS_CHROOT) {
        return None;
    }
    let directory = match own_output {
        Some(output) => create_worker_directory(output)?,
        // Another program starts HAProxy, which may not see the directories of this process.
        None => PathBuf::from(PACKAGED_CHROOT),
    };
    let text = directory.display().to_string();
    (directory.is_dir() && is_word(&text)).then_some(text)
}

fn create_worker_directory(output: &Path) -> Option<PathBuf> {
    let directory = output.with_added_extension("chroot");
    fs::create_dir_all(&directory).ok()?;
    // Workers run as another user, and an agent's umask would keep them from the sockets.
    fs::set_permissions(&directory, Permissions::from_mode(0o755)).ok()?;
    Some(directory)
}

impl Relay {
    /// The relay of the HAProxy that this process starts with the file `output`. `None` if its
    /// workers might not reach the sockets.
    pub fn new(output: &Path, has_account: bool, has_chroot: bool) -> Option<Relay> {
        if has_account && !has_chroot {
            return None;
        }
        let directory = create_worker_directory(output)?.display().to_string();
        if !is_word(&directory) || directory.contains(',') || directory.len() > RELAY_BYTES_MAX {
            return None;
        }
        let worker_directory = if has_chroot {
            String::new()
        } else {
            directory.clone()
        };
        Some(Relay {
            directory,
            worker_directory,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::thread::set_capabilities;

    #[test]
    fn the_default_is_a_user_that_haproxy_can_become() {
        if !geteuid().is_root() {
            return tepui_needs::skip("needs root");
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
