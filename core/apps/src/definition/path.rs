//! Ids of apps and groups.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::ops::Bound;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use thiserror::Error;

/// The longest id, in bytes. A task's id is its app's id and a UUID, and must fit a file name.
pub const PATH_BYTES_MAX: usize = 200;

/// Why a string is not a valid id.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PathError {
    /// A part between two slashes is invalid.
    #[error(
        "must fully match regular expression '^(([a-z0-9]|[a-z0-9][a-z0-9\\-]*[a-z0-9])\\.)*\
         ([a-z0-9]|[a-z0-9][a-z0-9\\-]*[a-z0-9])|(\\.|\\.\\.)$': use lower-case letters and \
         digits, with hyphens or dots between them"
    )]
    Segment,
    /// The path has so many `..` segments that it leads above the root group.
    #[error("must not lead out of the root group")]
    AboveRoot,
    /// Longer than [`PATH_BYTES_MAX`].
    #[error("must not be longer than {PATH_BYTES_MAX} bytes")]
    Long,
}

/// An absolute path such as `/shop/db`. The root group is `/`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PathId(Arc<str>);

impl PathId {
    /// The root group.
    #[must_use]
    pub fn root() -> PathId {
        PathId(Arc::from("/"))
    }

    /// Reads a path. A relative path starts at the root.
    ///
    /// # Errors
    /// As [`PathId::join`].
    pub fn parse(text: &str) -> Result<PathId, PathError> {
        PathId::resolve("", text.split('/'))
    }

    /// Reads a path. A relative path starts at this group, and may contain `.` and `..`. Repeated
    /// slashes count as one.
    ///
    /// # Errors
    /// If a part is invalid, or the result is too long or above the root.
    pub fn join(&self, text: &str) -> Result<PathId, PathError> {
        if text.starts_with('/') || self.is_root() {
            PathId::resolve("", text.split('/'))
        } else {
            PathId::resolve(&self.0, text.split('/'))
        }
    }

    /// Appends `parts` to `base`, which is empty for the root.
    pub(super) fn resolve<'a>(
        base: &str,
        parts: impl Iterator<Item = &'a str>,
    ) -> Result<PathId, PathError> {
        let mut path = String::with_capacity(PATH_BYTES_MAX);
        path.push_str(base);
        for part in parts {
            match part {
                "" | "." => {}
                ".." => path.truncate(path.rfind('/').ok_or(PathError::AboveRoot)?),
                part if part.as_bytes().split(|byte| *byte == b'.').all(is_label) => {
                    path.push('/');
                    path.push_str(part);
                }
                _ => return Err(PathError::Segment),
            }
        }
        if path.is_empty() {
            path.push('/');
        }
        if path.len() > PATH_BYTES_MAX {
            return Err(PathError::Long);
        }
        Ok(PathId(Arc::from(path)))
    }

    /// The app of a task with an id such as `shop_db.UUID`; `None` for other forms.
    #[must_use]
    pub fn of_task(task_id: &TaskId) -> Option<PathId> {
        PathId::of_volume(task_id.as_str())
    }

    /// Extracts the id of the owning app from a volume's key. The key has the same form as a task
    /// id, such as `shop_db.UUID`.
    #[must_use]
    pub fn of_volume(key: &str) -> Option<PathId> {
        let (name, _) = key.rsplit_once('.')?;
        PathId::resolve("", name.split(['_', '/'])).ok()
    }

    /// The path, with its leading slash.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether this is the root group.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.0.len() == 1
    }

    /// The parts between the slashes.
    pub fn parts(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.split('/').filter(|part| !part.is_empty())
    }

    /// The group that contains this path; `None` for the root.
    #[must_use]
    pub fn parent(&self) -> Option<PathId> {
        self.ancestors().next().map(|path| PathId(Arc::from(path)))
    }

    /// Returns the paths of all enclosing groups, from the parent to the root.
    pub fn ancestors(&self) -> impl Iterator<Item = &str> {
        let slashes = self.0.rmatch_indices('/');
        // The root's only slash is not followed by a name, and it has no ancestors.
        let slashes = slashes.filter(|(at, _)| at + 1 < self.0.len());
        slashes.map(|(at, _)| &self.0[..at.max(1)])
    }

    /// Whether `other` is this path or lies below it.
    #[must_use]
    pub fn contains(&self, other: &PathId) -> bool {
        let rest = other.0.strip_prefix(&*self.0);
        self.is_root() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Returns the form that task ids start with: `shop_db` for `/shop/db`.
    #[must_use]
    pub fn flat(&self) -> String {
        self.parts().collect::<Vec<_>>().join("_")
    }

    /// Returns the name of tasks in Mesos and in DNS: `db.shop` for `/shop/db`.
    #[must_use]
    pub fn reversed(&self) -> String {
        self.parts().rev().collect::<Vec<_>>().join(".")
    }

    /// Returns the entries of `map` whose key is this path or lies below it, in order.
    pub(crate) fn within<'a, V>(
        &self,
        map: &'a BTreeMap<PathId, V>,
    ) -> impl Iterator<Item = (&'a PathId, &'a V)> + use<'a, V> {
        let stem = self.0.trim_end_matches('/');
        // All paths below `/a` sort between `/a/` and `/a0`, because `0` follows `/` in ASCII. The
        // range cannot start at `/a`, since siblings such as `/a-b` sort before `/a/`.
        let start = format!("{stem}/");
        let end = format!("{stem}0");
        let range = (Bound::Excluded(&*start), Bound::Excluded(&*end));
        let own = map.get_key_value(self).into_iter();
        own.chain(map.range::<str, _>(range))
    }
}

fn is_label(label: &[u8]) -> bool {
    let allowed = |byte: &u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    let hyphen_outside = label.starts_with(b"-") || label.ends_with(b"-");
    !label.is_empty() && !hyphen_outside && label.iter().all(allowed)
}

impl Borrow<str> for PathId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PathId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for PathId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> PathId {
        PathId::parse(text).expect("valid")
    }

    #[test]
    fn paths_are_normalised() {
        assert_eq!(path("a//b.c/").as_str(), "/a/b.c");
        assert_eq!(path("/a/b").join("../db"), Ok(path("/a/db")));
        assert_eq!(path("/a").join("../.."), Err(PathError::AboveRoot));
        for bad in ["A", "a_b", "-a", "a-", "a..b", "a b", "é"] {
            assert_eq!(PathId::parse(bad), Err(PathError::Segment), "{bad}");
        }
        assert_eq!(path("/a/b").ancestors().collect::<Vec<_>>(), ["/a", "/"]);
        assert_eq!(PathId::root().parent(), None);
    }

    #[test]
    fn a_group_does_not_contain_siblings_with_longer_names() {
        let all = ["/", "/a", "/a-b", "/a.b", "/a/b", "/a/b/c", "/a0", "/ab"];
        let map: BTreeMap<_, _> = all.iter().map(|text| (path(text), ())).collect();
        let within: Vec<_> = path("/a").within(&map).map(|(id, _)| id.as_str()).collect();
        assert_eq!(within, ["/a", "/a/b", "/a/b/c"]);
        assert_eq!(map.keys().filter(|id| path("/a").contains(id)).count(), 3);
        assert_eq!(PathId::root().within(&map).count(), all.len());
    }
}
