//! Folders for executors whose ids are unsafe in paths. The id of a job's task has colons, which
//! break `PATH` and make, and may have blanks, which break shell lines.
//!
//! A link is not enough, because programs resolve it. So the executor's folder is
//! `sandboxes/<plain name>`, and `executors/<id>`, where tools look for it, is a link.

use ring::digest::{SHA256, digest};
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// The folders for executors in the folder of a framework.
pub const EXECUTORS: &str = "executors";
pub const PLAIN: &str = "sandboxes";

/// The file with the executor's id, by which the link is found and removed.
const ID: &str = "id";

/// How many characters of an id are part of the name. Each has up to four bytes.
const NAME_CHARS_MAX: usize = 56;

fn is_plain(c: char) -> bool {
    !c.is_ascii() || c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

/// The real folder of the executor `id`, in the folder of its framework.
pub(super) fn of_executor(framework: &Path, id: &str) -> PathBuf {
    let usual = framework.join(EXECUTORS).join(id);
    // Former releases have created the usual folder for any id.
    if id.chars().all(is_plain) || fs::symlink_metadata(&usual).is_ok_and(|found| found.is_dir()) {
        return usual;
    }
    let start = id.chars().take(NAME_CHARS_MAX);
    let start: String = start.map(|c| if is_plain(c) { c } else { '_' }).collect();
    let hash = digest(&SHA256, id.as_bytes());
    let hash = hash.as_ref().iter().take(8);
    let hash = hash.fold(0, |hash, byte| hash << 8 | u64::from(*byte));
    framework.join(PLAIN).join(format!("{start}-{hash:016x}"))
}

/// For a folder with a plain name: the folder with the link to it, and the link's target.
fn link_of(folder: &Path) -> Option<(PathBuf, PathBuf)> {
    let around = folder.parent().filter(|around| around.ends_with(PLAIN))?;
    let target = Path::new("..").join(PLAIN).join(folder.file_name()?);
    Some((around.with_file_name(EXECUTORS), target))
}

/// Creates the link to the real folder of the executor `id`, if it needs one.
pub(super) fn link(folder: &Path, id: &str) -> io::Result<()> {
    let Some((executors, target)) = link_of(folder) else {
        return Ok(());
    };
    fs::write(folder.join(ID), id)?;
    super::sandbox::create_passable(&executors)?;
    match symlink(target, executors.join(id)) {
        // The executor has run before.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

/// Removes an empty folder above the sandboxes, and the link to it if there is one.
pub(super) fn remove(folder: &Path) -> io::Result<()> {
    let linked = link_of(folder).and_then(|(executors, _)| {
        let id = fs::read_to_string(folder.join(ID)).ok()?;
        Some((executors, id))
    });
    let Some((executors, id)) = linked else {
        return fs::remove_dir(folder);
    };
    fs::remove_file(folder.join(ID))?;
    let removed = fs::remove_dir(folder);
    // An administrator may have deleted the link.
    let _ = fs::remove_file(executors.join(&id));
    if folder.exists() {
        // The executor was started again meanwhile, and has found the former link.
        link(folder, &id)?;
    }
    // It has other executors in most cases.
    let _ = fs::remove_dir(executors);
    removed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_folders_of_unsafe_ids_have_other_names() {
        let framework = tempfile::tempdir().unwrap();
        let folder = |id: &str| of_executor(framework.path(), id);
        assert!(folder("web_a.1-é").ends_with("executors/web_a.1-é"));
        assert_ne!(folder("a:b"), folder("a b"));
        let long = folder(&format!(":{}", "\u{1f600}".repeat(63)));
        fs::create_dir_all(long).unwrap();
        fs::create_dir_all(framework.path().join("executors/ct:1:0:old:")).unwrap();
        assert!(folder("ct:1:0:old:").ends_with("executors/ct:1:0:old:"));
    }
}
