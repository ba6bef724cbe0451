//! Decides when the files in a persistent volume get a new owner: only when the user of a container
//! changes to one other than root.
//!
//! The owner of the volume's directory cannot tell that, because programs that start as root change
//! it. So the last user is stored in an extended attribute of that directory. Archives contain the
//! attribute, so it follows the data through restores and moves. A container can change it, but
//! gains nothing except the files of a volume to which it may already write.

use super::super::{Explain, user};
use super::owner::{change_owners, has_other_names, set_owner};
use super::{Owned, Tree};
use crate::spec::{ContainerSpec, IdMap};
use rustix::fs::{Stat, XattrFlags, fgetxattr, flistxattr, fsetxattr, fstat};
use rustix::io::Errno;
use std::os::fd::{AsFd, OwnedFd};

/// The attribute with the last user's id in the container. For a member of a group, a dot and the
/// member's name follow.
const USER: &str = "user.tepui.user";

/// The attribute of a volume whose owners come from an image.
const SEEDED: &str = "user.tepui.seeded";

/// The maximum number of members whose users are stored.
const MEMBERS_MAX: usize = 16;

/// The number of characters of a member's name that are significant.
const NAME_CHARS_MAX: usize = 64;

/// Linux' limit for the list of a file's attribute names.
const NAMES_BYTES_MAX: usize = 64 << 10;

/// The ids that count as those of a container without an id map. Id maps start above them.
const UNMAPPED: IdMap = IdMap {
    first: 0,
    count: 1 << 30,
};

/// What a volume's attributes say about its users.
#[derive(Clone, Copy, Debug, Default)]
struct History {
    /// The last user of this container.
    previous: Option<u32>,
    /// The number of other containers that have used the volume.
    others: usize,
    is_seeded: bool,
    /// Whether the container belongs to a group, whose other members may not have started yet.
    is_of_member: bool,
}

/// A volume's directory, with the ids that the container sees.
#[derive(Clone, Copy, Debug)]
struct Top {
    /// `None` if the owner does not exist in the container.
    owner: Option<u32>,
    /// Whether the container's user can create files in it.
    is_writable: bool,
}

/// Which files of a volume get a new owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Nothing,
    /// All files go to the container's user.
    All,
    /// The files of the user with this id go to the container's user.
    FilesOf(u32),
    /// Each file goes to the container's user with the number of its owner on the host.
    Translate,
}

fn decide(user: u32, top: Top, history: History) -> Change {
    let Some(owner) = top.owner else {
        // A task without an image, or without this id map, has used the volume. Not even the
        // container's root could read it.
        return match user {
            0 => Change::Translate,
            _ => Change::All,
        };
    };
    if user == 0 {
        return Change::Nothing;
    }
    match history.previous {
        Some(previous) if previous == user => Change::Nothing,
        Some(previous) if history.others > 0 => Change::FilesOf(previous),
        Some(_) => Change::All,
        // A further member of a group takes nothing from the others. But a root member that started
        // first must not lock it out.
        None if history.others > 0 && owner == 0 && !top.is_writable => Change::FilesOf(0),
        None if history.others > 0 || history.is_seeded => Change::Nothing,
        // The owner may be a member that starts later.
        None if history.is_of_member && owner != 0 => Change::Nothing,
        // The volume is new, or comes from release 0.3.0 or from a backup's command. In each case
        // its directory belongs to the last user, unless that was root.
        None if owner == user => Change::Nothing,
        None => Change::All,
    }
}

/// Sets the owners in the persistent volumes among `owned`, and returns the other files.
pub(super) fn hand_over(
    owned: Vec<Owned>,
    spec: &ContainerSpec,
    tree: &Tree,
) -> Result<Vec<Owned>, String> {
    let (volumes, others): (Vec<_>, _) =
        owned.into_iter().partition(|one| one.persistent.is_some());
    if volumes.is_empty() {
        return Ok(others);
    }
    let Some(account) = user::find(spec, tree)? else {
        return Ok(others);
    };
    let on_host = account.on_host(spec.id_map)?;
    let ids = spec.id_map.unwrap_or(UNMAPPED);
    for volume in volumes {
        let persistent = volume.persistent.unwrap_or_default();
        if persistent.is_named {
            if persistent.is_empty {
                give_unused(&volume.file, ids.first, on_host)
                    .cannot("give a volume to the program's user")?;
            }
            continue;
        }
        let attribute = attribute_of(persistent.member.as_deref());
        let history = read_history(&volume.file, &attribute).cannot("read a volume's users")?;
        let found = fstat(&volume.file).cannot("find a volume's owner")?;
        let user = account.ids.uid;
        let is_member = inside(ids, found.st_gid)
            .is_some_and(|gid| gid == account.ids.gid || account.ids.groups.contains(&gid));
        let access = if is_member { 0o030 } else { 0o003 };
        let top = Top {
            owner: match found.st_uid == on_host.0 {
                true => Some(user),
                false => inside(ids, found.st_uid),
            },
            is_writable: found.st_mode & access == access,
        };
        let change = decide(user, top, history);
        if change != Change::Nothing {
            let new_owner = |file: &Stat| change.owner_of(file, ids, on_host);
            change_owners(&volume.file, &new_owner)
                .cannot("give a volume to the program's user")?;
        }
        // Store the user last, so that the next start repeats a change that was interrupted.
        if history.previous != Some(user) && history.others < MEMBERS_MAX {
            store(&volume.file, &attribute, &user.to_string()).cannot("store a volume's user")?;
        }
    }
    Ok(others)
}

/// Gives an empty named volume to `owner`, unless it has had a user or comes from an image. `root`
/// is the id of the containers' root user. All ids are those on the disk.
pub(super) fn give_unused(volume: &OwnedFd, root: u32, owner: (u32, u32)) -> Result<(), Errno> {
    let history = read_history(volume, USER)?;
    let is_used = history.previous.is_some() || history.others > 0 || history.is_seeded;
    if is_used || fstat(volume)?.st_uid != root {
        return Ok(());
    }
    set_owner(volume, owner.0, Some(owner.1))?;
    store(volume, USER, &(owner.0 - root).to_string())
}

impl Change {
    /// A file's new owner. `user` has the host's ids of the container's user and group.
    fn owner_of(self, file: &Stat, ids: IdMap, user: (u32, u32)) -> Option<(u32, u32)> {
        let owner = inside(ids, file.st_uid);
        // A task without an image may have linked a file of the host into the volume.
        if owner.is_none() && has_other_names(file) {
            return None;
        }
        let translated = |id| match inside(ids, id) {
            Some(_) => id,
            None => ids.on_host(id).unwrap_or(ids.first),
        };
        match self {
            Change::All => Some(user),
            Change::FilesOf(previous) if owner == Some(previous) => Some(user),
            Change::Translate => Some((translated(file.st_uid), translated(file.st_gid))),
            Change::Nothing | Change::FilesOf(_) => None,
        }
    }
}

/// The container's id for an id of the host.
pub(super) fn inside(ids: IdMap, on_host: u32) -> Option<u32> {
    on_host.checked_sub(ids.first).filter(|id| *id < ids.count)
}

fn attribute_of(member: Option<&str>) -> String {
    let Some(member) = member else {
        return String::from(USER);
    };
    let plain = |sign: &char| sign.is_ascii_alphanumeric() || "-_".contains(*sign);
    let name = String::from_iter(member.chars().filter(plain).take(NAME_CHARS_MAX));
    format!("{USER}.{name}")
}

fn read_history(volume: &OwnedFd, attribute: &str) -> Result<History, Errno> {
    let mut names = vec![0; NAMES_BYTES_MAX];
    let length = match flistxattr(volume, &mut names[..]) {
        Err(Errno::OPNOTSUPP) => 0,
        length => length?,
    };
    let mut history = History {
        is_of_member: attribute != USER,
        ..History::default()
    };
    for name in names[..length].split(|byte| *byte == 0) {
        if name == attribute.as_bytes() {
            let mut value = [0; 16];
            // A value that is not a number counts as missing, and is replaced.
            let length = fgetxattr(volume, attribute, &mut value[..]).unwrap_or(0);
            history.previous = String::from_utf8_lossy(&value[..length]).parse().ok();
        } else if name.starts_with(USER.as_bytes()) {
            history.others += 1;
        } else if name == SEEDED.as_bytes() {
            history.is_seeded = true;
        }
    }
    Ok(history)
}

/// Records that the owners in a new volume come from an image, so that its first user keeps them.
pub(super) fn mark_seeded(volume: impl AsFd) -> Result<(), Errno> {
    store(volume, SEEDED, "1")
}

pub(super) fn store(volume: impl AsFd, attribute: &str, value: &str) -> Result<(), Errno> {
    match fsetxattr(volume, attribute, value.as_bytes(), XattrFlags::empty()) {
        // The file system has no attributes, or is full. The task must start anyway, and the owner
        // of the directory then stands for the last user.
        Err(Errno::OPNOTSUPP | Errno::NOSPC | Errno::DQUOT | Errno::ROFS) => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(user: u32, owner: Option<u32>, previous: Option<u32>, others: usize) -> Change {
        let top = Top {
            owner,
            is_writable: false,
        };
        let history = History {
            previous,
            others,
            ..History::default()
        };
        decide(user, top, history)
    }

    #[test]
    fn owners_change_only_for_a_new_user_other_than_root() {
        for previous in [None, Some(0), Some(7)] {
            assert_eq!(change(0, Some(33), previous, 0), Change::Nothing);
        }
        assert_eq!(change(7, Some(33), Some(7), 0), Change::Nothing);
        assert_eq!(change(33, Some(33), Some(0), 0), Change::All);
        assert_eq!(change(7, Some(7), None, 0), Change::Nothing);
        assert_eq!(change(8, Some(7), None, 0), Change::All);
    }

    #[test]
    fn members_of_a_group_take_no_files_from_each_other() {
        assert_eq!(change(7, Some(33), None, 1), Change::Nothing);
        assert_eq!(change(7, Some(0), None, 1), Change::FilesOf(0));
        assert_eq!(change(8, Some(33), Some(7), 1), Change::FilesOf(7));
    }

    #[test]
    fn the_first_member_leaves_files_from_an_earlier_release_to_their_owner() {
        let history = History {
            is_of_member: true,
            ..History::default()
        };
        let top = |owner| Top {
            owner: Some(owner),
            is_writable: false,
        };
        assert_eq!(decide(1000, top(999), history), Change::Nothing);
        assert_eq!(decide(1000, top(0), history), Change::All);
    }

    #[test]
    fn files_of_the_hosts_users_become_readable() {
        assert_eq!(change(0, None, Some(0), 0), Change::Translate);
        assert_eq!(change(7, None, Some(7), 0), Change::All);
    }
}
