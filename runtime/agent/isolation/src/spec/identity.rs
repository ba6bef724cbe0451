//! Resolves the user account that a program runs as, on the host or in an image.

use super::Error;
use nix::unistd::getgrouplist;
use serde::{Deserialize, Serialize};
use std::ffi::CString;

/// The user as which a container's program runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum User {
    /// The agent's user, which is root in a container with an id map.
    #[default]
    Unchanged,
    /// A user with these IDs inside the container.
    Ids(Ids),
    /// The `User` of an image: `name`, `uid`, `name:group`, `uid:gid`, or empty for root. Names are
    /// looked up in the container's own `/etc/passwd` and `/etc/group`.
    OfImage(String),
}

/// A user's ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ids {
    /// The numeric user id.
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// The supplementary groups.
    pub groups: Vec<u32>,
}

impl User {
    /// An account of this host, with all its groups. Blocks while it is looked up.
    ///
    /// # Errors
    /// When there is no such account.
    pub fn of_host(name: &str) -> Result<User, Error> {
        let failed = |error: nix::Error| Error::UserLookup {
            name: name.to_owned(),
            reason: error.to_string(),
        };
        let found = nix::unistd::User::from_name(name)
            .map_err(failed)?
            .ok_or_else(|| Error::UnknownUser(name.to_owned()))?;
        let text = CString::new(name).map_err(|_| Error::UnknownUser(name.to_owned()))?;
        let groups = getgrouplist(&text, found.gid).map_err(failed)?;
        Ok(User::Ids(Ids {
            uid: found.uid.as_raw(),
            gid: found.gid.as_raw(),
            groups: groups.iter().map(|group| group.as_raw()).collect(),
        }))
    }
}

/// Maps the user and group IDs of a container to IDs on the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdMap {
    /// The host id that the container's id 0 (root) maps to. Container id `n` maps to `first + n`.
    pub first: u32,
    /// How many ids the container has.
    pub count: u32,
}

impl IdMap {
    /// The host's id for `id` of the container.
    ///
    /// # Errors
    /// When the container has no such id.
    pub fn on_host(&self, id: u32) -> Result<u32, Error> {
        match self.first.checked_add(id) {
            Some(host_id) if id < self.count => Ok(host_id),
            _ => Err(Error::UnmappedId {
                id,
                count: self.count,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_has_all_its_groups() {
        let User::Ids(root) = User::of_host("root").unwrap() else {
            panic!("root is no user of an image");
        };
        assert_eq!((root.uid, root.gid), (0, 0));
        assert!(root.groups.contains(&0));
        let unknown = User::of_host("no-such-user").unwrap_err().to_string();
        assert!(unknown.contains("'no-such-user'"), "{unknown}");
    }

    #[test]
    fn ids_outside_of_the_map_are_refused() {
        let map = IdMap {
            first: 100_000,
            count: 10,
        };
        assert_eq!(map.on_host(9), Ok(100_009));
        assert!(map.on_host(10).is_err());
    }
}
