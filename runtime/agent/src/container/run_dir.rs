//! The run directory, which holds the files of running containers. Like the containers, it does not
//! survive a reboot. It does outlive the work directory, so that an agent's containers can be
//! killed even after its work directory is deleted.

use super::pid_file::PidFile;
use rustix::process::geteuid;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tepui_isolation::cgroup::Groups;

/// The default directory for the files of all agents, if they run as root.
const ROOT: &str = "/run/tepui";

/// The path of the symlink to the run directory, relative to the agent's work directory.
const LINK: &str = "meta/run";

/// The subdirectory of the run directory in which the agent stores its files about each container.
const CONTAINERS: &str = "containers";

/// The name of the file in the run directory that contains the path of the agent's work directory.
const OWNER: &str = "work_dir";

/// The name of the file in the run directory that an agent keeps locked while it runs.
const LOCK: &str = "lock";

/// The name of the file in the run directory that contains the agent's key for secrets.
const KEY: &str = "key";

/// The file with the GPUs of each container.
const GPUS: &str = "gpus";

/// The prefix of the placeholder file of a container that is starting.
pub(super) const ANNOUNCED: &str = "starting in ";

/// The extension of exit status files. Container IDs contain no dots.
const STATUS: &str = "status";

/// The extension of files that mark a container as being killed.
const KILLED: &str = "killed";

/// The extensions of a container's files while they are being written.
const UNFINISHED: [&str; 2] = ["new", "status.new"];

/// How long a supervisor may take to replace its container's placeholder file, and how often to
/// check.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);
const CLAIM_POLL: Duration = Duration::from_millis(2);

/// How long to wait for the processes of a half-started container to exit.
const UNDO_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of reading the PID files of all containers in a directory.
#[derive(Debug, Default)]
pub struct ContainerFiles {
    /// The PID files, each with its container's ID.
    pub found: Vec<(String, PidFile)>,
    /// An error message for each file that cannot be read. Such a file's container may still be
    /// running, and is left alone.
    pub unreadable: Vec<String>,
}

/// An agent's runtime directory, which holds the files of its running containers, such as their PID
/// files.
#[derive(Clone, Debug)]
pub struct RunDir {
    root: PathBuf,
}

impl RunDir {
    /// The file with the key for secrets.
    #[must_use]
    pub fn key_file(&self) -> PathBuf {
        self.root.join(KEY)
    }

    /// The file with the GPUs of each container.
    #[must_use]
    pub fn gpus_file(&self) -> PathBuf {
        self.root.join(GPUS)
    }

    /// The directory for the files of the host's load balancer. It is beside the run directory,
    /// which is deleted when an agent without containers stops, while HAProxy keeps running.
    #[must_use]
    pub fn balancer_dir(&self) -> PathBuf {
        let mut path = self.root.clone().into_os_string();
        path.push("-balancer");
        PathBuf::from(path)
    }

    /// Creates and locks the run directory of the agent with this work directory, which must exist.
    /// `given` is the parent for all agents' run directories, if the operator has chosen one.
    ///
    /// # Errors
    /// If a directory cannot be created.
    pub fn take(work_dir: &Path, given: Option<&Path>) -> io::Result<(RunDir, File)> {
        /// How many times to try if a previous agent's watchdog deletes the directory concurrently.
        const TRIES: usize = 10;
        let take = || {
            let run_dir = RunDir::create(work_dir, given)?;
            let lock = run_dir.lock()?;
            Ok::<_, io::Error>((run_dir, lock))
        };
        let mut taken = take();
        for _ in 1..TRIES {
            match &taken {
                Err(error) if error.kind() == io::ErrorKind::NotFound => taken = take(),
                _ => return taken,
            }
        }
        taken
    }

    fn create(work_dir: &Path, given: Option<&Path>) -> io::Result<RunDir> {
        let work_dir = work_dir.canonicalize()?;
        let link = work_dir.join(LINK);
        // Make the path absolute, because helper processes have other working directories.
        let given = given.map(std::path::absolute).transpose()?;
        let all = given
            .as_deref()
            .or(geteuid().is_root().then_some(Path::new(ROOT)));
        let shared = all.map(|all| {
            let own = all.join(name_of(&work_dir));
            fs::create_dir_all(all).and_then(|()| create(&own.join(CONTAINERS)))?;
            Ok::<PathBuf, io::Error>(own)
        });
        let root = match shared {
            Some(Ok(root)) => {
                // Remove what is at the link's path: a previous symlink, or the real run directory
                // of an agent that was not root.
                let _ = fs::remove_file(&link);
                RunDir::at(link.clone()).remove();
                symlink(&root, &link)?;
                root
            }
            Some(Err(error)) if given.is_some() => return Err(error),
            // There is no usable host-wide directory, so keep the run directory inside the work
            // directory.
            _ => {
                let _ = fs::remove_file(&link);
                create(&link.join(CONTAINERS))?;
                link
            }
        };
        fs::write(root.join(OWNER), work_dir.as_os_str().as_bytes())?;
        Ok(RunDir { root })
    }

    /// The agent's work directory.
    ///
    /// # Errors
    /// When it is not known.
    pub fn work_dir(&self) -> io::Result<PathBuf> {
        let bytes = fs::read(self.root.join(OWNER))?;
        Ok(PathBuf::from(OsString::from_vec(bytes)))
    }

    /// The directory at `root`, which exists.
    #[must_use]
    pub fn at(root: PathBuf) -> RunDir {
        RunDir { root }
    }

    /// The run directory that is inside `work_dir`, as that of an agent without root is. `None` if
    /// the agent keeps it elsewhere, or has none.
    pub(super) fn inside(work_dir: &Path) -> Option<RunDir> {
        let root = work_dir.join(LINK);
        let metadata = root.symlink_metadata().ok()?;
        metadata.is_dir().then(|| RunDir::at(root))
    }

    /// The directory's path.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Waits until no other process has locked the directory, and locks it.
    ///
    /// # Errors
    /// When the directory is gone.
    pub fn lock(&self) -> io::Result<File> {
        let path = self.root.join(LOCK);
        loop {
            let mut options = OpenOptions::new();
            let file = options
                .create(true)
                .truncate(false)
                .write(true)
                .open(&path)?;
            file.lock()?;
            // Check that the locked file is still at this path. The previous holder of the lock may
            // have deleted it.
            let found = fs::metadata(&path);
            if found.is_ok_and(|found| found.ino() == file.metadata().map_or(0, |own| own.ino())) {
                return Ok(file);
            }
        }
    }

    /// The path of a container's PID file, through which the agent finds the container's processes.
    #[must_use]
    pub fn pid_file(&self, id: &str) -> PathBuf {
        self.root.join(CONTAINERS).join(id)
    }

    /// The file that receives a container's exit status.
    #[must_use]
    pub fn status_file(&self, id: &str) -> PathBuf {
        self.pid_file(id).with_extension(STATUS)
    }

    /// The exit status of a container that has exited; `None` if it is unknown.
    #[must_use]
    pub fn status(&self, id: &str) -> Option<i32> {
        let text = fs::read_to_string(self.status_file(id)).ok()?;
        text.trim().parse().ok()
    }

    /// Whether the supervisor has marked a container's status above 128 as an exit code. The
    /// supervisors of release 0.3.0 mark none.
    #[must_use]
    pub fn has_high_exit_code(&self, id: &str) -> bool {
        fs::read(self.status_file(id)).is_ok_and(|bytes| bytes.starts_with(b"+"))
    }

    /// Records that the agent has asked a container to exit. Its exit status then does not prove
    /// that it completed its work.
    pub fn mark_killed(&self, id: &str) {
        if let Err(error) = fs::write(self.pid_file(id).with_extension(KILLED), "") {
            tracing::warn!(%id, "cannot record the kill for a restarted agent: {error}");
        }
    }

    /// Whether [`RunDir::mark_killed`] was called for a container.
    #[must_use]
    pub fn is_killed(&self, id: &str) -> bool {
        self.pid_file(id).with_extension(KILLED).exists()
    }

    /// Writes a placeholder file for a starting container, before its cgroup is created under
    /// `cgroups_root`. The container's supervisor replaces the placeholder. A task group executor
    /// has no supervisor, so its placeholder stays.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(crate) fn announce(&self, id: &str, cgroups_root: &str) -> Result<(), String> {
        let path = self.pid_file(id);
        fs::write(&path, format!("{ANNOUNCED}{cgroups_root}"))
            .map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    /// Locks a container's placeholder file. If the supervisor holds the lock, waits until it has
    /// replaced the file or exited.
    fn lock_announcement(&self, id: &str) -> io::Result<File> {
        let path = self.pid_file(id);
        let file = File::open(&path)?;
        let began = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::Error(error)) => return Err(error),
                Err(TryLockError::WouldBlock) if began.elapsed() > CLAIM_TIMEOUT => {
                    let why = "is locked by a container that does not start: kill its process";
                    return Err(io::Error::other(format!("{} {why}", path.display())));
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(CLAIM_POLL),
            }
        }
    }

    /// Cleans up a container that was starting when its agent stopped. The caller holds the lock on
    /// its placeholder.
    fn undo_start(&self, id: &str) -> io::Result<()> {
        let text = fs::read_to_string(self.pid_file(id))?;
        let Some(cgroups_root) = text.strip_prefix(ANNOUNCED) else {
            // The agent stopped while writing the placeholder, so nothing else was created.
            self.forget(id);
            return Ok(());
        };
        // Only top-level cgroups are removed here. A nested container's cgroup is inside its
        // parent's, and is removed with it.
        if let Some(group) = Groups::find(cgroups_root).all().get(id) {
            let ended = group.end(UNDO_TIMEOUT).and_then(|()| group.remove());
            if let Err(error) = ended {
                tracing::warn!("{error}");
            }
        }
        self.forget(id);
        Ok(())
    }

    /// Removes the cgroups of executors that have no containers any more.
    ///
    /// # Errors
    /// When the directory cannot be listed.
    pub fn remove_unused_groups(&self) -> io::Result<()> {
        self.all().map(drop)
    }

    /// The containers that are running, by container id. Unlike [`RunDir::all`], this changes
    /// nothing, and skips the files that cannot be read.
    pub(super) fn running(&self) -> Vec<(String, PidFile)> {
        let entries = fs::read_dir(self.root.join(CONTAINERS));
        let read = |entry: fs::DirEntry| {
            let id = entry.file_name().into_string().ok()?;
            // The other files of a container have an extension.
            if id.contains('.') {
                return None;
            }
            let file = PidFile::read(&entry.path()).ok()??;
            file.process().map(|_| (id, file))
        };
        entries
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(read)
            .collect()
    }

    /// The PID files of all containers of a previous agent, by container id. Also cleans up the
    /// containers that were still starting, and the task group executors that have no containers
    /// left.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn all(&self) -> io::Result<ContainerFiles> {
        let mut files = ContainerFiles::default();
        let mut others = BTreeSet::new();
        let entries = match fs::read_dir(self.root.join(CONTAINERS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
                continue;
            };
            match (name.split_once('.'), PidFile::read(&path)) {
                // A temporary file without a PID file for its container: the supervisor was killed
                // while writing it. Delete it.
                (Some((id, _)), _) if !self.pid_file(id).exists() => {
                    // Ignore a failure, because another process may have deleted the file already.
                    let _ = fs::remove_file(&path);
                }
                (Some(_), _) => {}
                (None, Ok(Some(file))) => files.found.push((name.to_owned(), file)),
                (None, _) => others.extend([name.to_owned()]),
            }
        }
        let mut unstarted = Vec::new();
        for id in others {
            let lock = match self.lock_announcement(&id) {
                // The container has exited since the directory was listed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                lock => lock?,
            };
            match PidFile::read(&self.pid_file(&id)) {
                Ok(Some(file)) => files.found.push((id, file)),
                Ok(None) => unstarted.push((id, lock)),
                Err(why) => files.unreadable.push(format!(
                    "{why}. The container {id} is kept and may still run. To discard it, kill \
                     its processes, which `grep -l {id} /proc/*/cgroup /proc/*/environ` lists, \
                     and delete the file"
                )),
            }
        }
        // Remove duplicates, because a file that was replaced while the directory was being read
        // may appear twice.
        files.found.sort_by(|(one, _), (other, _)| one.cmp(other));
        files.found.dedup_by(|(one, _), (other, _)| one == other);
        if !files.unreadable.is_empty() {
            // Skip the cleanup of executors that have only a placeholder file. An unreadable file
            // may belong to a task that runs inside such an executor's cgroup, so those cgroups
            // must stay.
            return Ok(files);
        }
        let around: BTreeSet<&String> = files
            .found
            .iter()
            .filter_map(|(_, file)| {
                let (outermost, nested) = file.fields.name.split_first()?;
                (!nested.is_empty()).then_some(outermost)
            })
            .collect();
        for (id, _lock) in unstarted.iter().filter(|(id, _)| !around.contains(id)) {
            self.undo_start(id)?;
        }
        Ok(files)
    }

    /// Deletes a container's files from the run directory.
    pub fn forget(&self, id: &str) {
        // The status file is missing if the container never started or was killed. A partially
        // written one may exist instead.
        if fs::remove_file(self.status_file(id)).is_err() {
            for ending in UNFINISHED {
                let _ = fs::remove_file(self.pid_file(id).with_extension(ending));
            }
        }
        let _ = fs::remove_file(self.pid_file(id).with_extension(KILLED));
        // Delete this file last: without it, no agent looks for the container.
        let _ = fs::remove_file(self.pid_file(id));
    }

    /// The run directories of other agents whose work directories have been deleted. The watchdogs
    /// of those agents normally remove them.
    #[must_use]
    pub fn orphans(&self) -> Vec<RunDir> {
        if self.root.ends_with(LINK) {
            return Vec::new();
        }
        let all = self.root.parent();
        let entries = all
            .map(fs::read_dir)
            .into_iter()
            .flatten()
            .flatten()
            .flatten();
        let directories = entries.map(|entry| RunDir::at(entry.path()));
        let others = directories.filter(|directory| directory.root != self.root);
        let is_gone = |directory: &RunDir| directory.work_dir().is_ok_and(|path| !path.exists());
        others.filter(is_gone).collect()
    }

    /// Whether no process has locked the directory.
    #[must_use]
    pub fn is_free(&self) -> bool {
        let lock = File::open(self.root.join(LOCK));
        lock.is_ok_and(|lock| lock.try_lock().is_ok())
    }

    /// Deletes the directory, if it has no containers. The caller has locked it, or no agent uses
    /// it.
    pub fn remove(&self) {
        match fs::remove_dir(self.root.join(CONTAINERS)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return,
            _ => {}
        }
        // Rename first, so that an agent starting now finds either the whole directory or nothing.
        let doomed = self.root.with_extension(std::process::id().to_string());
        if fs::rename(&self.root, &doomed).is_ok() {
            // Only the lock and the watchdog's own files are left in the directory.
            let _ = fs::remove_dir_all(doomed);
        }
    }
}

/// The name of an agent's directory: a hash (FNV-1a) of the path of its work directory. No other
/// agent of this host has the same.
#[must_use]
pub fn name_of(work_dir: &Path) -> String {
    let bytes = work_dir.as_os_str().as_bytes().iter();
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("agent-{hash:016x}")
}

/// Creates a private directory and its missing parents.
fn create(directory: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
}

#[cfg(test)]
mod tests {
    use super::super::pid_file::Fields;
    use super::*;
    use tepui_isolation::cgroup::Limits;

    #[test]
    fn a_start_is_only_undone_if_no_supervisor_goes_on_with_it() {
        let directory = tempfile::tempdir().unwrap();
        let run_dir = RunDir::at(directory.path().to_owned());
        create(&directory.path().join(CONTAINERS)).unwrap();
        for id in ["executor", "claimed", "unclaimed"] {
            // An empty `cgroups_root` is invalid, so this test touches no real cgroups.
            run_dir.announce(id, "").unwrap();
        }
        fs::write(run_dir.pid_file("half-announced"), "").unwrap();
        let claim = run_dir.lock_announcement("claimed").unwrap();
        let recovering = run_dir.clone();
        let recovery = std::thread::spawn(move || recovering.all().unwrap().found);
        let opened = || {
            let files = fs::read_dir("/proc/self/fd").unwrap().flatten();
            let paths = files.filter_map(|file| fs::read_link(file.path()).ok());
            paths.filter(|path| path.ends_with("claimed")).count()
        };
        while opened() < 2 && !recovery.is_finished() {
            std::thread::sleep(CLAIM_POLL);
        }
        let file = PidFile {
            pid: 0,
            start_ticks: 0,
            boot_id: String::new(),
            fields: Fields {
                name: ["executor", "claimed"].map(String::from).into(),
                ..Fields::default()
            },
        };
        file.write(&run_dir.pid_file("claimed")).unwrap();
        drop(claim);
        assert_eq!(recovery.join().unwrap(), [(String::from("claimed"), file)]);
        assert!(!run_dir.pid_file("unclaimed").exists());
        assert!(!run_dir.pid_file("half-announced").exists());
        assert!(run_dir.pid_file("executor").exists());
        fs::write(run_dir.pid_file("claimed"), "{").unwrap();
        assert_eq!(run_dir.all().unwrap().unreadable.len(), 1);
        assert!(run_dir.pid_file("executor").exists());
        run_dir.forget("claimed");
        assert_eq!(run_dir.all().unwrap().found, []);
        assert!(!run_dir.pid_file("executor").exists());
    }

    #[test]
    fn the_files_outlive_the_work_directory() {
        let directory = tempfile::tempdir().unwrap();
        let [work_dir, all] = ["work", "run"].map(|name| directory.path().join(name));
        fs::create_dir_all(work_dir.join("meta")).unwrap();
        let run_dir = RunDir::create(&work_dir, Some(&all)).unwrap();
        assert!(run_dir.root().starts_with(&all));
        let cgroups_root = format!("tepui-test-run-{}", std::process::id());
        run_dir.announce("c", &cgroups_root).unwrap();
        let groups = Groups::find(&cgroups_root);
        let limits = Limits::new(0.1, 0);
        if let Err(error) = groups.create("c", &limits) {
            println!("without a cgroup: {error}");
        }
        fs::write(run_dir.status_file("c"), "7\n").unwrap();
        assert_eq!(run_dir.status("c"), Some(7));
        assert!(work_dir.join("meta/run/containers/c").exists());
        let again = RunDir::create(&work_dir, Some(&all)).unwrap();
        assert_eq!(again.root(), run_dir.root());
        assert!(
            again.all().unwrap().found.is_empty(),
            "the container was not started"
        );
        assert!(groups.all().is_empty());
        groups.remove().unwrap();
        fs::remove_dir_all(&work_dir).unwrap();
        drop(run_dir.lock().unwrap());
        run_dir.remove();
        assert_eq!(fs::read_dir(&all).unwrap().count(), 0);
    }
}
