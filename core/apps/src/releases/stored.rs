//! The stored forms of groups and changes. A stored type must not contain itself, so a tree of
//! groups becomes a list.

use crate::api::{AppChange, Change, GroupUpdate, Mode};
use crate::definition::{App, GroupVolume, PathId};
use alloc::vec::Vec;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A [`GroupUpdate`] in a list, where it follows its subgroups.
#[derive(Serialize, Deserialize)]
struct FlatGroup {
    id: PathId,
    apps: Option<Vec<App>>,
    pods: Option<Vec<App>>,
    group_count: Option<usize>,
    dependencies: Option<Vec<PathId>>,
    enforce_role: Option<bool>,
    volumes: Option<Vec<GroupVolume>>,
}

fn flatten(groups: &[GroupUpdate]) -> Vec<FlatGroup> {
    let mut list = Vec::new();
    for group in groups {
        list.extend(flatten(group.groups.as_deref().unwrap_or_default()));
        list.push(FlatGroup {
            id: group.id.clone(),
            apps: group.apps.clone(),
            pods: group.pods.clone(),
            group_count: group.groups.as_ref().map(Vec::len),
            dependencies: group.dependencies.clone(),
            enforce_role: group.enforce_role,
            volumes: group.volumes.clone(),
        });
    }
    list
}

fn nest(list: Vec<FlatGroup>) -> Vec<GroupUpdate> {
    let mut trees: Vec<GroupUpdate> = Vec::new();
    for flat in list {
        let groups = flat.group_count.map(|count| {
            let mut inner = trees.split_off(trees.len().saturating_sub(count));
            // Each level has a longer id, which limits the depth even for damaged bytes.
            inner.retain(|one| one.id != flat.id && flat.id.contains(&one.id));
            inner
        });
        trees.push(GroupUpdate {
            id: flat.id,
            apps: flat.apps,
            pods: flat.pods,
            groups,
            dependencies: flat.dependencies,
            enforce_role: flat.enforce_role,
            volumes: flat.volumes,
        });
    }
    trees
}

pub fn write_groups<S: Serializer>(groups: &[GroupUpdate], to: S) -> Result<S::Ok, S::Error> {
    flatten(groups).serialize(to)
}

pub fn read_groups<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<GroupUpdate>, D::Error> {
    Vec::deserialize(from).map(nest)
}

/// One of the changes that can make a release.
#[derive(Serialize, Deserialize)]
enum ReleasedChange {
    Apps(Vec<(PathId, AppChange)>, Mode),
    Group(Vec<FlatGroup>, Mode),
    RestoreRelease(PathId, u32),
}

pub fn write_changes<S: Serializer>(changes: &[Change], to: S) -> Result<S::Ok, S::Error> {
    let stored = changes.iter().map(|change| match change {
        Change::Apps { apps, mode } => ReleasedChange::Apps(apps.clone(), *mode),
        Change::Group { group, mode } => {
            ReleasedChange::Group(flatten(core::slice::from_ref(group)), *mode)
        }
        Change::RestoreRelease(project, number) => {
            ReleasedChange::RestoreRelease(project.clone(), *number)
        }
        _ => unreachable!("no other change passes the check of a release's shape"),
    });
    Vec::from_iter(stored).serialize(to)
}

pub fn read_changes<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Change>, D::Error> {
    let mut changes = Vec::new();
    for stored in Vec::deserialize(from)? {
        match stored {
            ReleasedChange::Apps(apps, mode) => changes.push(Change::Apps { apps, mode }),
            ReleasedChange::Group(list, mode) => {
                changes.extend(nest(list).pop().map(|group| Change::Group { group, mode }));
            }
            ReleasedChange::RestoreRelease(project, number) => {
                changes.push(Change::RestoreRelease(project, number));
            }
        }
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn group(id: &str, groups: Option<Vec<GroupUpdate>>) -> GroupUpdate {
        GroupUpdate {
            id: PathId::parse(id).unwrap(),
            apps: Some(Vec::new()),
            pods: None,
            groups,
            dependencies: None,
            enforce_role: None,
            volumes: None,
        }
    }

    #[test]
    fn trees_of_groups_keep_their_shape() {
        let inner = group("/a/c", Some(vec![group("/a/c/d", Some(Vec::new()))]));
        let first = group("/a", Some(vec![group("/a/b", None), inner]));
        let trees = [group("/a/z", None), first, group("/e", None)];
        assert_eq!(nest(flatten(&trees)), trees);
    }
}
