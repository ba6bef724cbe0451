//! Which files of an agent can be read through its API, and how paths name them.
//!
//! As in Mesos, a path is either absolute or starts with `/frameworks`. Only files in an executor's
//! sandbox can be named, that is `.../frameworks/F/executors/E/runs/C` and everything below it.

use crate::container::output::{Kept, STREAMS, is_times_file};
use crate::container::plain_directory::{EXECUTORS, PLAIN};
use crate::container::sandbox::WorkDir;
use crate::container::volumes::dump::DUMP_DIRECTORY;
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, ResolveFlags, Stat, openat2, statat};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};

/// The maximum number of entries in the listing of a directory.
const ENTRIES_MAX: usize = 10_000;

/// The number of components in `frameworks/F/executors/E/runs/C`.
const RUN_COMPONENTS: usize = 6;

const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY);

/// How many times to retry resolving a path that a concurrent rename has disturbed.
const TRIES_MAX: usize = 100;

/// One entry in the listing of a directory.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The path of the requested directory, followed by the entry's name.
    pub path: String,
    /// The number of hard links.
    pub links: u64,
    /// The size in bytes.
    pub size: u64,
    /// The time of the last modification, in seconds since the Unix epoch.
    pub modified: i64,
    /// The file's type and permissions.
    pub mode: u32,
    /// The owner's name, or the user id if it has no name.
    pub user: String,
    /// The group's name, or the group id if it has no name.
    pub group: String,
}

/// Why a file cannot be read.
#[derive(Debug)]
pub enum PathError {
    /// The file does not exist or may not be read.
    NotFound,
    /// The caller lacks permission to read the file. Contains the response text.
    Forbidden(String),
    /// The request is invalid. Contains the response's text.
    Invalid(&'static str),
    /// A system call failed.
    Failed(io::Error),
}

impl From<io::Error> for PathError {
    fn from(error: io::Error) -> PathError {
        match error.kind() {
            io::ErrorKind::NotFound
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::CrossesDevices => PathError::NotFound,
            _ => PathError::Failed(error),
        }
    }
}

impl From<rustix::io::Errno> for PathError {
    fn from(error: rustix::io::Errno) -> PathError {
        match error {
            // A link that leads out of the sandboxes, or a loop of links, counts as missing.
            rustix::io::Errno::XDEV | rustix::io::Errno::LOOP => PathError::NotFound,
            error => PathError::from(io::Error::from(error)),
        }
    }
}

/// The path relative to `slaves`, if `path` is inside a sandbox.
fn within(work_dir: &WorkDir, agent_id: &str, path: &str) -> Option<PathBuf> {
    let given = Path::new(path);
    let relative = given
        .strip_prefix(work_dir.root())
        .or_else(|_| given.strip_prefix(&work_dir.given))
        .or_else(|_| given.strip_prefix("/"))
        .unwrap_or(given);
    if !relative
        .components()
        .all(|part| matches!(part, Component::Normal(_)))
    {
        return None;
    }
    let below = match relative.strip_prefix("slaves") {
        Ok(below) => below.to_owned(),
        Err(_) if relative.starts_with("frameworks") => Path::new(agent_id).join(relative),
        Err(_) => return None,
    };
    let names: Vec<_> = below.components().map(Component::as_os_str).collect();
    let is_run = names.len() > RUN_COMPONENTS
        && names[1] == "frameworks"
        && (names[3] == EXECUTORS || names[3] == PLAIN)
        && names[5] == "runs";
    is_run.then_some(below)
}

/// A path in a sandbox, and the directory that its links cannot leave.
#[derive(Debug)]
pub struct Located {
    directory: OwnedFd,
    below: PathBuf,
    /// The path as the client has sent it.
    path: String,
}

fn open_beneath(directory: &OwnedFd, path: &Path, flags: OFlags) -> Result<OwnedFd, PathError> {
    // Tasks own their sandboxes and can create any link there. With BENEATH, the kernel rejects
    // links that lead out of the directory. Without NONBLOCK, opening a named pipe would block.
    let flags = flags | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    let open = || openat2(directory, path, flags, Mode::empty(), resolve);
    // Retry, because resolving a symlink with `..` fails if any file on the host is renamed at the
    // same time.
    let mut tries = std::iter::repeat_with(open).take(TRIES_MAX);
    let settled = tries.find(|opened| !matches!(opened, Err(rustix::io::Errno::AGAIN)));
    Ok(settled.unwrap_or_else(open)?)
}

impl Located {
    /// Locates a path in the sandboxes. Until `confine` is called, symlinks in the path may lead
    /// into any sandbox.
    ///
    /// # Errors
    /// If the path is not inside a sandbox.
    pub fn new(work_dir: &WorkDir, agent_id: &str, path: &str) -> Result<Located, PathError> {
        let below = within(work_dir, agent_id, path).ok_or(PathError::NotFound)?;
        if path.contains('\0') {
            return Err(PathError::Invalid("A path has no NUL character.\n"));
        }
        // A backup's files need the permission for the app's data, not only for its sandbox.
        if below.iter().any(|part| part == DUMP_DIRECTORY) {
            return Err(PathError::NotFound);
        }
        Ok(Located {
            directory: File::open(work_dir.sandboxes())?.into(),
            below,
            path: path.to_owned(),
        })
    }

    /// Confines the path to its own sandbox, if `check` accepts the open sandbox directory. Only
    /// the agent can have created the symlinks that lead to a sandbox.
    pub(super) fn confine(
        self,
        check: impl FnOnce(&OwnedFd) -> Result<(), PathError>,
    ) -> Result<Located, PathError> {
        let mut parts = self.below.components();
        let sandbox: PathBuf = parts.by_ref().take(1 + RUN_COMPONENTS).collect();
        let directory = open_beneath(&self.directory, &sandbox, DIRECTORY)?;
        check(&directory)?;
        Ok(Located {
            directory,
            below: Path::new(".").join(parts.as_path()),
            path: self.path,
        })
    }

    /// Opens `stdout` or `stderr` with its rotated files. `None` for any other path, and if the
    /// task has replaced the file by a link or a directory.
    pub(super) fn open_output(&self) -> Option<Kept> {
        let name = self.below.file_name()?.to_str()?;
        STREAMS.contains(&name).then_some(())?;
        let directory = open_beneath(&self.directory, self.below.parent()?, DIRECTORY).ok()?;
        Kept::open(directory, name).ok()
    }

    /// Opens a file.
    ///
    /// # Errors
    /// If the file does not exist or may not be read.
    pub fn open_file(&self) -> Result<File, PathError> {
        let file = File::from(open_beneath(&self.directory, &self.below, OFlags::RDONLY)?);
        let kind = file.metadata()?.file_type();
        match (kind.is_file(), kind.is_dir()) {
            (true, _) => Ok(file),
            (_, true) => Err(PathError::Invalid("Cannot read a directory.\n")),
            _ => Err(PathError::NotFound),
        }
    }

    /// Lists a directory, sorted by name.
    ///
    /// # Errors
    /// If the directory does not exist or may not be read.
    pub fn list(&self) -> Result<Vec<Entry>, PathError> {
        let directory = open_beneath(&self.directory, &self.below, DIRECTORY)?;
        let mut found = Vec::new();
        for entry in Dir::read_from(&directory)?.take(ENTRIES_MAX) {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name == "." || name == ".." {
                continue;
            }
            // Every task with output has these files, which are of no use to its owner.
            if is_times_file(&name) {
                continue;
            }
            // Skip entries that were deleted in the meantime.
            let Ok(stat) = stat_at(&directory, &name) else {
                continue;
            };
            found.push(described(&self.path, &name, &stat));
        }
        found.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(found)
    }
}

/// Returns the file metadata (`stat`) of the entry `name` in `directory`. A symlink is followed
/// only if its target is inside `directory`; otherwise the metadata is that of the symlink itself.
fn stat_at(directory: &OwnedFd, name: &str) -> Result<Stat, rustix::io::Errno> {
    let stat = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
    if FileType::from_raw_mode(stat.st_mode) != FileType::Symlink {
        return Ok(stat);
    }
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    match openat2(directory, name, flags, Mode::empty(), resolve) {
        Ok(target) => rustix::fs::fstat(&target),
        Err(_) => Ok(stat),
    }
}

fn described(path: &str, name: &str, stat: &Stat) -> Entry {
    let uid = nix::unistd::Uid::from_raw(stat.st_uid);
    let gid = nix::unistd::Gid::from_raw(stat.st_gid);
    let user = nix::unistd::User::from_uid(uid).ok().flatten();
    let group = nix::unistd::Group::from_gid(gid).ok().flatten();
    Entry {
        path: format!("{}/{name}", path.trim_end_matches('/')),
        links: stat.st_nlink,
        size: u64::try_from(stat.st_size).unwrap_or_default(),
        modified: stat.st_mtime,
        mode: stat.st_mode,
        user: user.map_or_else(|| stat.st_uid.to_string(), |user| user.name),
        group: group.map_or_else(|| stat.st_gid.to_string(), |group| group.name),
    }
}

/// A mode in the format of `ls`, e.g. `-rw-r--r--`.
#[must_use]
pub fn mode_text(mode: u32) -> String {
    let kind = match FileType::from_raw_mode(mode) {
        FileType::Directory => 'd',
        FileType::Symlink => 'l',
        FileType::Fifo => 'p',
        FileType::Socket => 's',
        FileType::BlockDevice => 'b',
        FileType::CharacterDevice => 'c',
        _ => '-',
    };
    let mut text = String::from(kind);
    for shift in [6, 3, 0] {
        for (bit, letter) in [(4, 'r'), (2, 'w'), (1, 'x')] {
            text.push(if mode >> shift & bit == 0 {
                '-'
            } else {
                letter
            });
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::io::Read;
    use std::os::unix::fs::symlink;

    fn open_file(work_dir: &WorkDir, agent_id: &str, path: &str) -> Result<File, PathError> {
        Located::new(work_dir, agent_id, path)?.open_file()
    }

    fn list(work_dir: &WorkDir, agent_id: &str, path: &str) -> Result<Vec<Entry>, PathError> {
        Located::new(work_dir, agent_id, path)?.list()
    }

    #[test]
    fn readers_stay_within_the_sandboxes() {
        let directory = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        let link = outside.path().join("link");
        symlink(directory.path(), &link).unwrap();
        let work_dir = WorkDir::create(&link).unwrap();
        let runs = work_dir
            .root()
            .join("slaves/a/frameworks/f/executors/e/runs");
        fs::create_dir_all(runs.join("c/deep")).unwrap();
        fs::write(runs.join("c/stdout"), "hello").unwrap();
        fs::write(directory.path().join("secret"), "secret").unwrap();
        symlink("c", runs.join("latest")).unwrap();
        symlink("deep", runs.join("c/inner")).unwrap();
        symlink("/etc/passwd", runs.join("c/absolute")).unwrap();
        symlink("../../../../../../../../secret", runs.join("c/climbing")).unwrap();

        let mut text = String::new();
        let short = "/frameworks/f/executors/e/runs/latest/stdout";
        for path in [
            short.to_owned(),
            format!("/slaves/a{short}"),
            format!("{}/slaves/a{short}", link.display()),
            runs.join("c/stdout").display().to_string(),
        ] {
            text.clear();
            let mut file = open_file(&work_dir, "a", &path).unwrap();
            file.read_to_string(&mut text).unwrap();
            assert_eq!(text, "hello", "{path}");
        }
        let broken = open_file(&work_dir, "a", &format!("{short}\0x"));
        assert!(matches!(broken, Err(PathError::Invalid(_))), "{broken:?}");
        for path in [
            "/frameworks/f/executors/e/runs/c/absolute",
            "/frameworks/f/executors/e/runs/c/climbing",
            "/frameworks/f/executors/e/runs/c",
            "/frameworks/f/executors/e/runs",
            "/frameworks/../../../secret",
            "/secret",
            "/meta/address",
            "",
            "/",
        ] {
            assert!(open_file(&work_dir, "a", path).is_err(), "{path}");
        }
        let listed = list(&work_dir, "a", "/frameworks/f/executors/e/runs/latest").unwrap();
        let shown = |entry: &Entry| {
            let name = entry.path.rsplit('/').next().unwrap().to_owned();
            (name, mode_text(entry.mode)[..1].to_owned())
        };
        let names: Vec<_> = listed.iter().map(shown).collect();
        let wanted = [
            ("absolute", "l"),
            ("climbing", "l"),
            ("deep", "d"),
            ("inner", "d"),
            ("stdout", "-"),
        ];
        let wanted = wanted.map(|(name, kind)| (name.to_owned(), kind.to_owned()));
        assert_eq!(names, wanted);
        for path in [
            "/frameworks/f/executors/e/runs",
            "/",
            "/frameworks/f/executors/e/runs/c/stdout",
        ] {
            assert!(list(&work_dir, "a", path).is_err(), "{path}");
        }
    }

    #[test]
    fn modes_read_as_in_a_listing() {
        assert_eq!(mode_text(0o100_644), "-rw-r--r--");
        assert_eq!(mode_text(0o040_755), "drwxr-xr-x");
    }
}
