//! Directories for executors whose IDs are unsafe in paths. The ID of a job's task contains colons,
//! which break `PATH` and `make`, and may contain spaces, which break shell commands.
//!
//! A symlink with a safe name is not enough, because programs resolve it. So the real directory is
//! `sandboxes/<plain name>`, and `executors/<id>`, where tools look for it, is a symlink.

use ring::digest::{SHA256, digest};
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// `EXECUTORS` and `PLAIN` name the two subdirectories of a framework's directory that contain its
/// executors' directories.
pub const EXECUTORS: &str = "executors";
pub const PLAIN: &str = "sandboxes";

/// The file in a real directory that stores the executor's id, so that the symlink to the directory
/// can be found and removed.
const ID: &str = "id";

/// The maximum number of characters of an executor's id that are used in the name of its real
/// directory. Each character takes up to four bytes.
const NAME_CHARS_MAX: usize = 56;

fn is_plain(c: char) -> bool {
    !c.is_ascii() || c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

/// The real directory of the executor `id`, in the directory of its framework.
pub(super) fn of_executor(framework: &Path, id: &str) -> PathBuf {
    let usual = framework.join(EXECUTORS).join(id);
    // Keep using `executors/<id>` if it is already a real directory. Previous releases created one
    // there for any id.
    if id.chars().all(is_plain) || fs::symlink_metadata(&usual).is_ok_and(|found| found.is_dir()) {
        return usual;
    }
    let start: String = id
        .chars()
        .take(NAME_CHARS_MAX)
        .map(|c| if is_plain(c) { c } else { '_' })
        .collect();
    let hash = digest(&SHA256, id.as_bytes());
    let hash = hash.as_ref().iter().take(8);
    let hash = hash.fold(0, |hash, byte| hash << 8 | u64::from(*byte));
    framework.join(PLAIN).join(format!("{start}-{hash:016x}"))
}

/// If `directory` is an executor's real directory under `PLAIN`, returns the directory in which the
/// symlink to it belongs, and the target of that symlink. Otherwise returns `None`.
fn link_of(directory: &Path) -> Option<(PathBuf, PathBuf)> {
    let around = directory
        .parent()
        .filter(|around| around.ends_with(PLAIN))?;
    let target = Path::new("..").join(PLAIN).join(directory.file_name()?);
    Some((around.with_file_name(EXECUTORS), target))
}

/// Creates a symlink, named after the executor `id`, that points to the executor's real
/// `directory`. Does nothing if that directory needs no symlink.
pub(super) fn link(directory: &Path, id: &str) -> io::Result<()> {
    let Some((executors, target)) = link_of(directory) else {
        return Ok(());
    };
    fs::write(directory.join(ID), id)?;
    super::sandbox::create_passable(&executors)?;
    match symlink(target, executors.join(id)) {
        // The symlink exists from an earlier run of the executor.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

/// Removes an empty parent directory of sandboxes, and the symlink to it if there is one.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    let linked = link_of(directory).and_then(|(executors, _)| {
        let id = fs::read_to_string(directory.join(ID)).ok()?;
        Some((executors, id))
    });
    let Some((executors, id)) = linked else {
        return fs::remove_dir(directory);
    };
    fs::remove_file(directory.join(ID))?;
    let removed = fs::remove_dir(directory);
    // Ignore an error here, because an administrator may already have deleted the link.
    let _ = fs::remove_file(executors.join(&id));
    if directory.exists() {
        // The directory exists again: the executor was restarted in the meantime, and relied on the
        // link that was just deleted. So recreate the link.
        link(directory, &id)?;
    }
    // Remove the parent directory if it is empty. Ignore the error if it still contains other
    // executors, which is the usual case.
    let _ = fs::remove_dir(executors);
    removed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_directories_of_unsafe_ids_have_other_names() {
        let framework = tempfile::tempdir().unwrap();
        let directory = |id: &str| of_executor(framework.path(), id);
        assert!(directory("web_a.1-é").ends_with("executors/web_a.1-é"));
        assert_ne!(directory("a:b"), directory("a b"));
        let long = directory(&format!(":{}", "\u{1f600}".repeat(63)));
        fs::create_dir_all(long).unwrap();
        fs::create_dir_all(framework.path().join("executors/ct:1:0:old:")).unwrap();
        assert!(directory("ct:1:0:old:").ends_with("executors/ct:1:0:old:"));
    }
}
