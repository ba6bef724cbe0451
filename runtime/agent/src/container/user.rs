//! The user that a program runs as.

use super::Containers;
use nix::unistd::{Gid, Uid, chown, fchown, getegid, geteuid};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};
use tepui_core::model::CommandInfo;
use tepui_isolation::spec::{self, Ids};

/// An account of the host; by default this process's own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    other: Option<Ids>,
}

/// How long a looked-up account is cached. This only delays changes in a directory service such as
/// LDAP: changes to [`ACCOUNT_FILES`] are detected immediately.
const ACCOUNT_AGE_MAX: Duration = Duration::from_secs(1);

const ACCOUNT_FILES: [&str; 2] = ["/etc/passwd", "/etc/group"];

/// The maximum number of user accounts in the lookup cache.
const ACCOUNTS_MAX: usize = 64;

/// An account that was looked up.
struct Recent {
    user: spec::User,
    at: Instant,
    /// The inode, length and time of the last change of each of [`ACCOUNT_FILES`].
    files: [Option<(u64, u64, i64, i64)>; 2],
}

/// Like [`spec::User::of_host`], but cached for tasks that start together.
fn look_up(name: &str) -> Result<spec::User, String> {
    static RECENT: Mutex<BTreeMap<String, Recent>> = Mutex::new(BTreeMap::new());
    let files = ACCOUNT_FILES.map(|path| {
        let found = fs::metadata(path).ok()?;
        Some((found.ino(), found.len(), found.ctime(), found.ctime_nsec()))
    });
    let at = Instant::now();
    let mut recent = RECENT.lock();
    recent.retain(|_, one| one.files == files && at.duration_since(one.at) < ACCOUNT_AGE_MAX);
    if let Some(found) = recent.get(name) {
        return Ok(found.user.clone());
    }
    // Unlock during the lookup, so that a slow directory service does not delay other users' tasks.
    let user = MutexGuard::unlocked(&mut recent, || spec::User::of_host(name))
        .map_err(|error| error.to_string())?;
    if recent.len() < ACCOUNTS_MAX {
        let user = user.clone();
        recent.insert(name.to_owned(), Recent { user, at, files });
    }
    Ok(user)
}

impl User {
    /// The account of that name. Returns this process's own account if there is no name, or if this
    /// process does not run as root: only root can switch to another account.
    ///
    /// # Errors
    /// When there is no such account.
    pub(crate) fn named(name: Option<&str>) -> Result<User, String> {
        let name = name.filter(|name| !name.is_empty() && *name != "root");
        if !geteuid().is_root() {
            // Only root can switch users.
            return Ok(User::default());
        }
        let Some(name) = name else {
            return Ok(User::default());
        };
        Ok(User {
            other: match look_up(name)? {
                spec::User::Ids(ids) => Some(ids),
                spec::User::Unchanged | spec::User::OfImage(_) => None,
            },
        })
    }

    /// The user with this id and no name, for example one of an image.
    #[must_use]
    pub fn numbered(id: u32) -> User {
        let ids = Ids {
            uid: id,
            gid: id,
            groups: Vec::new(),
        };
        User {
            other: if geteuid().is_root() { Some(ids) } else { None },
        }
    }

    /// The user ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        let other = self.other.as_ref();
        other.map_or_else(|| geteuid().as_raw(), |ids| ids.uid)
    }

    /// Whether the account is root.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.id() == 0
    }

    /// Converts this account to the user setting in the spec of a container that has no image.
    #[must_use]
    pub fn of_program(&self) -> spec::User {
        match &self.other {
            Some(ids) => spec::User::Ids(ids.clone()),
            None => spec::User::Unchanged,
        }
    }

    /// The numbers of the user and of its primary group.
    pub(crate) fn numbers(&self) -> (u32, u32) {
        match &self.other {
            Some(ids) => (ids.uid, ids.gid),
            None => (geteuid().as_raw(), getegid().as_raw()),
        }
    }

    fn ids(&self) -> Option<(Uid, Gid)> {
        let ids = self.other.as_ref()?;
        Some((Uid::from_raw(ids.uid), Gid::from_raw(ids.gid)))
    }

    /// Makes the account the owner of a file or directory.
    ///
    /// # Errors
    /// If a system call fails.
    pub(crate) fn give(&self, path: &Path) -> Result<(), String> {
        let Some((uid, gid)) = self.ids() else {
            return Ok(());
        };
        chown(path, Some(uid), Some(gid))
            .map_err(|error| format!("cannot give {} to its user: {error}", path.display()))
    }

    /// Makes the account the owner of an open file.
    ///
    /// # Errors
    /// If a system call fails.
    pub(crate) fn give_file(&self, file: &File) -> Result<(), String> {
        let Some((uid, gid)) = self.ids() else {
            return Ok(());
        };
        fchown(file, Some(uid), Some(gid))
            .map_err(|error| format!("cannot give a file to its user: {error}"))
    }
}

impl Containers {
    /// The name of the host user that runs `command` in a container without an image. This is the
    /// command's own user, or else the framework's. If the framework's user is root and tasks may
    /// not run as root, the command's fallback user is preferred.
    #[must_use]
    pub fn user_name<'a>(&self, command: &'a CommandInfo, of_framework: &'a str) -> &'a str {
        let is_refused = of_framework == "root" && !self.settings().isolation.trusts_tasks();
        let instead = if is_refused {
            command.user_instead_of_root()
        } else {
            None
        };
        command.user.as_deref().or(instead).unwrap_or(of_framework)
    }
}
