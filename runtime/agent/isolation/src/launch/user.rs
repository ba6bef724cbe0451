//! Finds the user of a program.

use super::mounts::Tree;
use crate::spec::{ContainerSpec, IdMap, Ids, User};
use serde::{Deserialize, Serialize};

/// The largest `/etc/passwd` or `/etc/group` of an image that is read.
const FILE_BYTES_MAX: usize = 4 << 20;

/// The user account under which a container's program runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) ids: Ids,
    /// The home directory, if the container's `/etc/passwd` names one.
    pub(super) home: Option<String>,
}

impl Account {
    /// The account as [`ContainerSpec::completes_user`] describes it.
    fn completed(mut self) -> Account {
        if !self.ids.groups.contains(&self.ids.gid) {
            self.ids.groups.push(self.ids.gid);
        }
        self.home.get_or_insert_with(|| String::from("/"));
        self
    }

    /// The user's uid and gid, translated to host ids.
    pub(super) fn on_host(&self, map: Option<IdMap>) -> Result<(u32, u32), String> {
        let Ids { uid, gid, .. } = self.ids;
        match map {
            Some(map) => {
                let on_host = |id| map.on_host(id).map_err(|error| error.to_string());
                Ok((on_host(uid)?, on_host(gid)?))
            }
            None => Ok((uid, gid)),
        }
    }
}

/// Finds the account under which the container's program runs. Returns `None` if the program runs
/// as the agent's own user. `tree` is the container's root file system.
pub(super) fn find(spec: &ContainerSpec, tree: &Tree) -> Result<Option<Account>, String> {
    Ok(match &spec.user {
        // The agent's user does not exist in a container with an id map, so use the container's
        // root.
        User::Unchanged => spec.id_map.map(|_| Account::default()),
        User::Ids(ids) => Some(Account {
            ids: ids.clone(),
            home: None,
        }),
        User::OfImage(text) if spec.completes_user => Some(of_image(text, tree)?.completed()),
        User::OfImage(text) => Some(of_image(text, tree)?),
    })
}

/// Finds an account in the container's root file system. `text` is as for [`User::OfImage`].
pub(super) fn of_image(text: &str, tree: &Tree) -> Result<Account, String> {
    let users = tree.read("etc/passwd", FILE_BYTES_MAX)?;
    let groups = tree.read("etc/group", FILE_BYTES_MAX)?;
    look_up(text, &users, &groups)
}

/// Looks up `text`, which is `user`, `user:group`, or empty for root. `users` and `groups` are the
/// contents of `/etc/passwd` and `/etc/group`. User and group may be names or numbers, and a number
/// need not appear in those files.
fn look_up(text: &str, users: &str, groups: &str) -> Result<Account, String> {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let user = if user.is_empty() { "0" } else { user };
    let number = user.parse().ok();
    let entries = || users.lines().filter_map(UserEntry::parse);
    // A name may consist of digits, so look for names first.
    let named = entries().find(|entry| entry.name == user);
    let entry = named.or_else(|| entries().find(|entry| Some(entry.uid) == number));
    let uid = entry
        .as_ref()
        .map(|entry| entry.uid)
        .or(number)
        .ok_or_else(|| format!("the image has no user '{user}'"))?;
    let home = entry.as_ref().map(|entry| entry.home.to_owned());
    let home = home.filter(|home| !home.is_empty());
    let groups = || groups.lines().filter_map(GroupEntry::parse);
    let (gid, others) = if group.is_empty() {
        let name = entry.as_ref().map(|entry| entry.name);
        let others = groups()
            .filter(|group| group.members.split(',').any(|one| Some(one) == name))
            .map(|group| group.gid)
            .collect();
        (entry.as_ref().map_or(0, |entry| entry.gid), others)
    } else {
        let named = groups()
            .find(|entry| entry.name == group)
            .map(|entry| entry.gid);
        let gid = named
            .or(group.parse().ok())
            .ok_or_else(|| format!("the image has no group '{group}'"))?;
        (gid, Vec::new())
    };
    let ids = Ids {
        uid,
        gid,
        groups: others,
    };
    Ok(Account { ids, home })
}

/// A line of `/etc/passwd`.
struct UserEntry<'a> {
    name: &'a str,
    uid: u32,
    gid: u32,
    home: &'a str,
}

impl UserEntry<'_> {
    fn parse(line: &str) -> Option<UserEntry<'_>> {
        let mut fields = line.split(':');
        Some(UserEntry {
            name: fields.next().filter(|name| !name.is_empty())?,
            uid: fields.nth(1)?.parse().ok()?,
            gid: fields.next()?.parse().ok()?,
            home: fields.nth(1).unwrap_or(""),
        })
    }
}

/// A line of `/etc/group`.
struct GroupEntry<'a> {
    name: &'a str,
    gid: u32,
    members: &'a str,
}

impl GroupEntry<'_> {
    fn parse(line: &str) -> Option<GroupEntry<'_>> {
        let mut fields = line.split(':');
        Some(GroupEntry {
            name: fields.next()?,
            gid: fields.nth(1)?.parse().ok()?,
            members: fields.next().unwrap_or(""),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USERS: &str = "root:x:0:0:root:/root:/bin/sh\nbroken\n::7:7:::\n\
                         www:x:33:34:web:/var/www:/bin/false\n1000:x:5:5::/five:\n";
    const GROUPS: &str = "root:x:0:\nwww:x:34:\nlog:x:4:syslog,www\nadm:x:9:www\nempty:x:10\n";

    fn ids(text: &str) -> Result<(u32, u32, Vec<u32>), String> {
        let ids = look_up(text, USERS, GROUPS)?.ids;
        Ok((ids.uid, ids.gid, ids.groups))
    }

    #[test]
    fn every_form_of_an_images_user_is_understood() {
        assert_eq!(ids(""), Ok((0, 0, vec![])));
        assert_eq!(ids("www"), Ok((33, 34, vec![4, 9])));
        assert_eq!(ids("33"), Ok((33, 34, vec![4, 9])));
        assert_eq!(ids("www:adm"), Ok((33, 9, vec![])));
        assert_eq!(ids("77:88"), Ok((77, 88, vec![])));
        assert_eq!(ids("77"), Ok((77, 0, vec![])));
        assert_eq!(ids("1000"), Ok((5, 5, vec![])), "a name of digits");
        assert!(ids("who").unwrap_err().contains("'who'"));
        assert!(ids("www:who").unwrap_err().contains("'who'"));
        assert!(ids("-1").is_err() && ids("99999999999").is_err());
    }

    #[test]
    fn the_home_directory_is_the_images() {
        let home = |text| look_up(text, USERS, GROUPS).unwrap().home;
        assert_eq!(home("www").as_deref(), Some("/var/www"));
        assert_eq!(home("77"), None);
    }
}
