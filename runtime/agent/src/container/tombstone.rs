//! The file in a sandbox that tells a restarted agent not to start a task again.
//!
//! A task's program starts before the agent's journal says so, and until then only its PID file
//! shows that it has run. So code that deletes the PID file before the journal records the task's
//! end must first leave a tombstone. A tombstone is deleted with its sandbox. It is not synced,
//! because no task is started after a reboot.

use super::pid_file::PidFile;
use super::run_dir::RunDir;
use super::sandbox::WorkDir;
use rustix::fs::{AtFlags, Mode, OFlags, openat, statat, unlinkat};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::Path;

const NAME: &str = ".tepui-killed";

/// Leaves a tombstone in a sandbox, unless that sandbox is missing.
pub(super) fn leave(work_dir: &WorkDir, sandbox: &Path) {
    let create = || -> io::Result<()> {
        // `EXCL` also keeps this from following a link that the task has created.
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mode = Mode::from_raw_mode(0o644);
        openat(work_dir.enter(sandbox)?, NAME, flags, mode)?;
        Ok(())
    };
    if let Err(error) = create()
        && !matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::NotFound)
    {
        let sandbox = sandbox.display();
        tracing::warn!(%sandbox, "cannot record the kill for a restarted agent: {error}");
    }
}

/// Deletes the run files of a container whose end the journal may lack. Leaves a tombstone if its
/// program may have run, and a restarted agent would resume it.
pub(super) fn replace_run_files(work_dir: &WorkDir, run_dir: &RunDir, id: &str) {
    if let Ok(Some(file)) = PidFile::read(&run_dir.pid_file(id))
        && file.fields.outlives_agent
    {
        leave(work_dir, &file.fields.sandbox);
    }
    run_dir.forget(id);
}

/// Deletes the tombstone of an earlier task that had the same sandbox.
pub(super) fn clear(sandbox: &OwnedFd) {
    // Errors are ignored: usually the file does not exist. If it cannot be deleted, the only
    // effect is that a restarted agent does not start this task.
    let _ = unlinkat(sandbox, NAME, AtFlags::empty());
}

/// Whether a sandbox has a tombstone, or cannot be examined.
pub(crate) fn may_be_in(work_dir: &WorkDir, sandbox: &Path) -> bool {
    let find = || -> io::Result<()> {
        statat(work_dir.enter(sandbox)?, NAME, AtFlags::SYMLINK_NOFOLLOW)?;
        Ok(())
    };
    !find().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}
