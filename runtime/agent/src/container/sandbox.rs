//! The layout of an agent's work directory, the same as in Mesos.
//!
//! Ids were validated when they entered the process, so none of them can lead out of its directory.

use super::directory::{enter_same_mount, open_directory};
use super::plain_directory;
use super::user::User;
use rustix::fs::{CWD, Mode, OFlags, fchmod, mkdirat, openat};
use rustix::process::geteuid;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{
    DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown, symlink,
};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use tepui_core::agent::ContainerLaunch;

/// The name of the subdirectory that holds the sandboxes of nested containers (inside a sandbox) or
/// of standalone containers (inside the work directory).
const CONTAINERS: &str = "containers";

/// The number of path components between the work directory and an executor's sandbox:
/// `slaves/<agent>/frameworks/<id>/executors/<id>/runs`.
const DIRECTORIES_TO_EXECUTORS: usize = 7;

/// An agent's work directory.
#[derive(Clone, Debug)]
pub struct WorkDir {
    root: PathBuf,
    /// The path in `--work_dir`. It may lead through links, as `/var/run/work` does.
    pub(crate) given: PathBuf,
}

impl WorkDir {
    /// Opens the agent's work directory at `root`, creating any missing directories.
    ///
    /// # Errors
    /// When a directory cannot be created.
    pub fn create(root: &Path) -> io::Result<WorkDir> {
        create_passable(root)?;
        let given = root.to_owned();
        let root = root.canonicalize()?;
        if geteuid().is_root() {
            // The directory may have been created with private permissions, but tasks of other
            // users must be able to traverse it.
            let mode = fs::metadata(&root)?.mode();
            fs::set_permissions(&root, Permissions::from_mode(mode | 0o011))?;
        }
        create_passable(&root.join("slaves"))?;
        let private = |name: &str| {
            let directory = root.join(name);
            fs::create_dir_all(&directory)?;
            fs::set_permissions(directory, Permissions::from_mode(0o700))
        };
        // Create `meta`, the private directory for the agent's journal and its other files.
        private("meta")?;
        private("meta/trash")?;
        Ok(WorkDir { root, given })
    }

    /// The work directory that an agent has created at this absolute path.
    pub(super) fn at(root: PathBuf) -> WorkDir {
        let given = root.clone();
        WorkDir { root, given }
    }

    /// The absolute path of the work directory.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Where the agent's checkpoints are.
    #[must_use]
    pub fn checkpoints(&self) -> PathBuf {
        self.root.join("meta/journal")
    }

    /// The directory with all sandboxes.
    #[must_use]
    pub fn sandboxes(&self) -> PathBuf {
        self.root.join("slaves")
    }

    /// The directory with the sandboxes of standalone containers. It may be missing.
    #[must_use]
    pub fn standalone(&self) -> PathBuf {
        self.root.join(CONTAINERS)
    }

    /// The directory into which sandboxes are moved to be deleted.
    #[must_use]
    pub fn trash(&self) -> PathBuf {
        self.root.join("meta/trash")
    }

    /// Opens a directory, which may be inside the sandbox of a running task. Inside a sandbox,
    /// symlinks are not followed and mounts are not entered, because the task could have created
    /// one that leads out of it.
    ///
    /// # Errors
    /// If the directory is missing, or its path crosses a symlink or a mount inside a sandbox.
    pub fn enter(&self, directory: &Path) -> io::Result<OwnedFd> {
        let (outside, below) = self.split(directory).ok_or(io::ErrorKind::NotFound)?;
        // Links outside of sandboxes are followed: only an administrator can have created them.
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let mut opened = openat(CWD, outside, flags, Mode::empty())?;
        for part in below.components() {
            opened = enter_same_mount(&opened, part.as_os_str())?;
        }
        Ok(opened)
    }

    /// The name of the nested or standalone container with this sandbox: the ids of the parent
    /// containers, outermost first, and its own. `None` for the sandbox of an executor.
    #[must_use]
    pub fn inner_name(&self, sandbox: &Path) -> Option<Vec<String>> {
        let (outside, below) = self.split(sandbox)?;
        // Take every second path component, because a directory named `containers` lies between
        // each two ids.
        let ids = below
            .components()
            .step_by(2)
            .map(|id| id.as_os_str().to_string_lossy().into_owned());
        let name: Vec<String> = ids.collect();
        (name.len() > 1 || outside == self.standalone()).then_some(name)
    }

    /// The outermost sandbox that contains `sandbox`, or `sandbox` itself if it is not nested.
    pub(super) fn outermost(&self, sandbox: &Path) -> Option<PathBuf> {
        let (outside, below) = self.split(sandbox)?;
        Some(outside.join(below.components().next()?))
    }

    /// Splits a path in the work directory in two. The first part leads to the parent of the
    /// outermost sandbox, and only the agent or an administrator can have created it. Tasks may
    /// have created the second part.
    fn split(&self, path: &Path) -> Option<(PathBuf, PathBuf)> {
        let below = path.strip_prefix(&self.root).ok()?;
        let outside = match below.starts_with("slaves") {
            true => DIRECTORIES_TO_EXECUTORS,
            false => 1,
        };
        let mut parts = below.components();
        let outside = parts.by_ref().take(outside).collect::<PathBuf>();
        Some((self.root.join(outside), parts.as_path().to_owned()))
    }

    /// The sandbox of one container.
    #[must_use]
    pub fn sandbox(&self, launch: &ContainerLaunch) -> PathBuf {
        self.runs(launch).join(launch.container_id.as_str())
    }

    fn runs(&self, launch: &ContainerLaunch) -> PathBuf {
        let mut path = self.root.join("slaves");
        path.push(launch.agent_id.as_str());
        path.push("frameworks");
        path.push(launch.framework_id.as_str());
        plain_directory::of_executor(&path, launch.executor_id.as_str()).join("runs")
    }

    /// Creates the sandbox, and makes the link `latest` point to it.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn create_sandbox(&self, launch: &ContainerLaunch) -> io::Result<PathBuf> {
        /// How many times the agent tries to create a sandbox. An attempt fails if an empty parent
        /// directory is removed at the same time.
        const TRIES: usize = 10;
        let mut created = self.try_sandbox(launch);
        for _ in 1..TRIES {
            match &created {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                _ => return created,
            }
            created = self.try_sandbox(launch);
        }
        created
    }

    /// Removes the empty parent directories of a deleted sandbox.
    pub fn forget_sandbox(&self, sandbox: &Path) {
        let all = self.sandboxes();
        let above = sandbox.ancestors().skip(1);
        for directory in
            above.take_while(|directory| directory.starts_with(&all) && **directory != all)
        {
            let latest = directory.join("latest");
            if fs::read_link(&latest).is_ok() && !latest.exists() {
                // Remove the `latest` link, which is dangling because it pointed to the deleted
                // sandbox.
                let _ = fs::remove_file(latest);
            }
            if plain_directory::remove(directory).is_err() {
                return;
            }
        }
    }

    fn try_sandbox(&self, launch: &ContainerLaunch) -> io::Result<PathBuf> {
        let runs = self.runs(launch);
        let sandbox = runs.join(launch.container_id.as_str());
        create_passable(&runs)?;
        reopen(&runs)?;
        create_private(&sandbox)?;
        let executor = runs.parent().ok_or(io::ErrorKind::InvalidInput)?;
        plain_directory::link(executor, launch.executor_id.as_str())?;
        // Create the `latest` link directly. If the executor has run before, the link already
        // exists, and is replaced below.
        if symlink(launch.container_id.as_str(), runs.join("latest")).is_ok() {
            return Ok(sandbox);
        }
        let fresh = runs.join(format!(".latest-{}", launch.container_id.as_str()));
        match symlink(launch.container_id.as_str(), &fresh) {
            // Accept an existing temporary link: a previous agent process may have created it and
            // stopped before the rename below.
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        fs::rename(&fresh, runs.join("latest"))?;
        Ok(sandbox)
    }
}

/// Makes a Docker container's sandbox writable for any user in the image, but inaccessible to host
/// users. The container can change the sandbox's mode and leave setuid programs in it, so access is
/// blocked at the parent directory.
///
/// # Errors
/// If the permissions cannot be changed.
pub fn seclude(sandbox: &Path) -> io::Result<()> {
    let runs = sandbox.parent().ok_or(io::ErrorKind::InvalidInput)?;
    fs::set_permissions(runs, Permissions::from_mode(0o700))?;
    fs::set_permissions(sandbox, Permissions::from_mode(0o777))
}

/// Lets tasks traverse a directory that [`seclude`] has closed, because its executor is running
/// again. The older sandboxes in it stay inaccessible.
fn reopen(runs: &Path) -> io::Result<()> {
    if !geteuid().is_root() || fs::metadata(runs)?.mode() & 0o001 != 0 {
        return Ok(());
    }
    for entry in fs::read_dir(runs)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            chown(entry.path(), Some(0), Some(0))?;
            fs::set_permissions(entry.path(), Permissions::from_mode(0o700))?;
        }
    }
    make_passable(runs)
}

/// Sets the modification time of an exited container's sandbox to now: its age counts from then.
/// False if there is no sandbox.
pub fn touch(sandbox: &Path) -> bool {
    let directory = open_directory(CWD, sandbox).map(File::from);
    directory.is_ok_and(|directory| directory.set_modified(SystemTime::now()).is_ok())
}

/// Creates a directory that only its owner may read. Does nothing if the path already exists.
///
/// # Errors
/// If an I/O operation fails.
pub fn create_private(directory: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// Creates a directory and its missing parents. Other users can traverse them to reach their
/// sandboxes, but cannot list them.
///
/// # Errors
/// If an I/O operation fails.
pub fn create_passable(directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    if let Some(parent) = directory
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
    {
        create_passable(parent)?;
    }
    create_private(directory)?;
    make_passable(directory)
}

/// Lets tasks of other users traverse a directory. Only an agent that runs as root has such tasks.
///
/// # Errors
/// If an I/O operation fails.
pub fn make_passable(directory: &Path) -> io::Result<()> {
    match geteuid().is_root() {
        true => fs::set_permissions(directory, Permissions::from_mode(0o711)),
        false => Ok(()),
    }
}

/// Creates the directory `containers/<name>` in an open sandbox, for a nested container, and makes
/// `user` its owner. Links are not followed: anyone who may write to the sandbox could have created
/// one.
///
/// # Errors
/// When an I/O operation fails, or when something else is there.
pub(crate) fn create_inner(sandbox: &OwnedFd, name: &str, user: &User) -> Result<OwnedFd, String> {
    let failed = |error: rustix::io::Errno| format!("cannot create the sandbox {name}: {error}");
    let create = |around: &OwnedFd, name: &str, mode: Mode| {
        match mkdirat(around, name, mode) {
            Ok(()) | Err(rustix::io::Errno::EXIST) => {}
            Err(error) => return Err(failed(error)),
        }
        let directory = open_directory(around, name).map_err(failed)?;
        fchmod(&directory, mode).map_err(failed)?;
        Ok(directory)
    };
    let containers = create(sandbox, CONTAINERS, Mode::from_raw_mode(0o711))?;
    let own = File::from(create(&containers, name, Mode::RWXU)?);
    user.give_file(&own)?;
    Ok(OwnedFd::from(own))
}

/// The path of the sandbox that [`create_inner`] creates in `sandbox`.
#[must_use]
pub fn inner_path(sandbox: &Path, name: &str) -> PathBuf {
    sandbox.join(CONTAINERS).join(name)
}

/// Opens a file in a sandbox for appending. A missing file is created, with `user` as its owner.
///
/// # Errors
/// When an I/O operation fails, or when the path is not a regular file. Anyone who may write to the
/// sandbox could have created a link to a file of the host, or a pipe that blocks.
pub(crate) fn open_output(path: &Path, user: &User) -> Result<File, String> {
    open_for_appending(path, Some(user))
}

/// Like [`open_output`], but a missing file is an error.
pub(super) fn open_existing_output(path: &Path) -> Result<File, String> {
    open_for_appending(path, None)
}

/// Opens a file for appending. If the file is missing, creates it only if `owner` is set.
fn open_for_appending(path: &Path, owner: Option<&User>) -> Result<File, String> {
    // Use only the file name in messages, because the path may start with `/proc/self/fd`, which
    // means nothing to a user.
    let name = path.file_name().unwrap_or_default().display();
    let failed = |error: io::Error| format!("cannot open {name} in the sandbox: {error}");
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
    let mut options = OpenOptions::new();
    options
        .append(true)
        .custom_flags(flags.bits().cast_signed());
    if let Some(user) = owner {
        match options.clone().create_new(true).open(path) {
            Ok(file) => {
                user.give_file(&file)?;
                return Ok(file);
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(failed(error)),
        }
    }
    let file = options.open(path).map_err(failed)?;
    let found = file.metadata().map_err(failed)?;
    if !found.is_file() || found.nlink() > 1 {
        return Err(format!("{name} in the sandbox is not a regular file"));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::super::directory::enter_directory;
    use super::*;
    use rustix::fs::{FileType, mknodat};
    use std::process::Command;

    #[test]
    fn an_inner_sandbox_is_not_created_behind_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let [sandbox, other] = ["sandbox", "other"].map(|name| directory.path().join(name));
        fs::create_dir(&sandbox).unwrap();
        fs::create_dir(&other).unwrap();
        let around = enter_directory(CWD, &sandbox).unwrap();
        let create = || create_inner(&around, "c", &User::default());
        create().unwrap();
        assert!(inner_path(&sandbox, "c").is_dir());
        assert!(create().is_ok(), "it is there already");
        fs::remove_dir(sandbox.join("containers/c")).unwrap();
        symlink(&other, sandbox.join("containers/c")).unwrap();
        assert!(create().is_err());
        fs::remove_dir_all(sandbox.join("containers")).unwrap();
        symlink(&other, sandbox.join("containers")).unwrap();
        assert!(create().is_err());
        assert_eq!(fs::read_dir(&other).unwrap().count(), 0);
    }

    #[test]
    fn links_in_sandboxes_are_not_followed() {
        let directory = tempfile::tempdir().unwrap();
        let dir = WorkDir::create(directory.path()).unwrap();
        let runs = "slaves/s/frameworks/f/executors/e/runs";
        for (inner, name) in [
            (format!("{runs}/c"), None),
            (format!("{runs}/c/containers/n"), Some(vec!["c", "n"])),
            (String::from("containers/c"), Some(vec!["c"])),
            (
                String::from("containers/c/containers/n"),
                Some(vec!["c", "n"]),
            ),
        ] {
            let sandbox = dir.root().join(&inner);
            fs::create_dir_all(&sandbox).unwrap();
            dir.enter(&sandbox).unwrap();
            let found = dir.inner_name(&sandbox);
            assert_eq!(
                found,
                name.map(|ids| ids.into_iter().map(str::to_owned).collect())
            );
        }
        let agent = dir.root().join("slaves/s");
        fs::rename(&agent, dir.root().join("large-disk")).unwrap();
        symlink("../large-disk", &agent).unwrap();
        let sandbox = dir.root().join(runs).join("c");
        let containers = dir.enter(&sandbox.join("containers"));
        containers.expect("the administrator's link is followed");
        fs::rename(sandbox.join("containers"), sandbox.join("old")).unwrap();
        symlink("old", sandbox.join("containers")).unwrap();
        assert!(dir.enter(&sandbox.join("containers")).is_err());
        assert!(dir.enter(&sandbox.join("containers/n")).is_err());
    }

    #[test]
    fn mounts_in_sandboxes_are_not_entered() {
        let directory = tempfile::tempdir().unwrap();
        let dir = WorkDir::create(directory.path()).unwrap();
        let inside = dir.standalone().join("c/containers");
        fs::create_dir_all(&inside).unwrap();
        dir.enter(&inside).unwrap();
        let mounted = |program: &str, line: &[&Path]| {
            let output = Command::new(program).args(line).output();
            output.unwrap().status.success()
        };
        if !mounted("mount", &[Path::new("--bind"), directory.path(), &inside]) {
            tepui_needs::skip("this process may not mount");
            return;
        }
        let entered = dir.enter(&inside);
        assert!(mounted("umount", &[&inside]));
        assert!(entered.is_err());
    }

    #[test]
    fn output_goes_to_plain_files_only() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let open = |name: &str| open_output(&at(name), &User::default());
        open("stdout").unwrap();
        open("stdout").unwrap();
        symlink(at("stdout"), at("link")).unwrap();
        fs::hard_link(at("stdout"), at("second")).unwrap();
        mknodat(CWD, at("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
        for name in ["link", "second", "pipe", "missing/file"] {
            assert!(open(name).is_err(), "{name}");
        }
    }
}
