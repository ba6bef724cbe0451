//! Decides which host directories tasks may mount, both in the agent's containers and in Docker
//! Engine.
//!
//! Rules are matched against the path as a string. That is only safe if the path contains no
//! symlink that a task could have created. A path is therefore split after the part that the
//! operator controls, and both launchers reject symlinks in the rest.

use std::path::{Component, Path, PathBuf};
use std::str::FromStr;

/// A directory or file of the host that tasks may mount, with everything in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPath {
    path: PathBuf,
    read_only: bool,
}

/// A host path that is not a plain absolute path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not an absolute path, such as /data or /data:ro")]
pub struct InvalidHostPath(String);

impl FromStr for HostPath {
    type Err = InvalidHostPath;

    fn from_str(text: &str) -> Result<HostPath, InvalidHostPath> {
        let (path, read_only) = match text.strip_suffix(":ro") {
            Some(path) => (path, true),
            None => (text, false),
        };
        if !is_plain(Path::new(path)) {
            return Err(InvalidHostPath(path.to_owned()));
        }
        Ok(HostPath {
            path: PathBuf::from(path),
            read_only,
        })
    }
}

/// A path that a task may mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Allowed {
    /// An allowed parent directory that no task can replace. Symlinks in this path are followed.
    pub(super) within: PathBuf,
    /// The part of the path below `within`. Symlinks in this part must be refused.
    pub(super) path: PathBuf,
}

impl Allowed {
    /// The full host path, in which the symlinks in the directory that the operator allowed are
    /// resolved.
    pub(super) fn real(&self) -> PathBuf {
        let within = self
            .within
            .canonicalize()
            .unwrap_or_else(|_| self.within.clone());
        within.join(self.path.trim_prefix("/"))
    }
}

/// Finds the most specific rule that allows `path`.
///
/// # Errors
/// If no rule allows the path, or a writable volume is requested in a read-only directory.
pub(super) fn allow(rules: &[HostPath], path: &str, is_written: bool) -> Result<Allowed, String> {
    let wanted = Path::new(path);
    if !is_plain(wanted) {
        return Err(format!("host path '{path}' must be absolute, without '..'"));
    }
    let around = rules.iter().filter(|rule| wanted.starts_with(&rule.path));
    let depth = |rule: &&HostPath| rule.path.components().count();
    // Trust the path only up to the outermost writable rule. Tasks can replace any directory inside
    // a writable one, even a directory that another rule lists.
    let writable = around
        .clone()
        .filter(|rule| !rule.read_only)
        .min_by_key(depth);
    let rule = around.max_by_key(depth).ok_or_else(|| {
        // A task's author chooses the path, so it is not part of a flag that an operator pastes.
        format!("tasks may not mount the host path '{path}': add it to --host_path_volumes")
    })?;
    let start = writable.unwrap_or(rule);
    let rest = wanted.trim_prefix(&start.path);
    // Also refuse a writable mount if the path contains a directory that another rule allows only
    // read-only.
    let mut within = rules.iter().filter(|rule| rule.path.starts_with(wanted));
    if is_written && (rule.read_only || within.any(|rule| rule.read_only)) {
        return Err(format!(
            "tasks may only read the host path '{path}': use the mode RO"
        ));
    }
    Ok(Allowed {
        within: start.path.clone(),
        path: Path::new("/").join(rest),
    })
}

fn is_plain(path: &Path) -> bool {
    let is_plain = |part: Component<'_>| matches!(part, Component::RootDir | Component::Normal(_));
    path.is_absolute() && path.components().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_rule_counts() {
        let rules = [
            "/data",
            "/data/old:ro",
            "/etc/hosts:ro",
            "/usr:ro",
            "/usr/tmp",
        ];
        let rules = rules.map(|rule| rule.parse().unwrap());
        let found = |path: &str| {
            let found = allow(&rules, path, false).ok()?;
            let read_only = allow(&rules, path, true).is_err();
            let text = |path: PathBuf| path.display().to_string();
            Some((text(found.within), text(found.path), read_only))
        };
        let allowed = |within: &str, path: &str, read_only| {
            Some((within.to_owned(), path.to_owned(), read_only))
        };
        assert_eq!(found("/data"), allowed("/data", "/", true));
        assert_eq!(found("/data/a"), allowed("/data", "/a", false));
        assert_eq!(found("/data/a/b"), allowed("/data", "/a/b", false));
        assert_eq!(found("/data/old/a"), allowed("/data", "/old/a", true));
        assert_eq!(found("/etc/hosts"), allowed("/etc/hosts", "/", true));
        assert_eq!(found("/usr/tmp/a"), allowed("/usr/tmp", "/a", false));
        for path in ["/", "/database", "/data/../etc", "data", "/etc"] {
            assert_eq!(found(path), None, "{path}");
        }
        assert!("data".parse::<HostPath>().is_err());
    }
}
