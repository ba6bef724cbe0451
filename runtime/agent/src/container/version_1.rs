//! Takes over from an agent that used journal version 1, from a release before 0.2.0. Its executors
//! use wire version 1 and its containers have no supervisor, so its tasks cannot keep running.

use super::environment::mark;
use super::proc_fs;
use super::sandbox::WorkDir;
use super::tree::{Tree, adopters};
use serde::Deserialize;
use std::fs;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_core::agent::{Checkpoint, Write};
use tepui_core::resources::Resources;

static HAS_ENDED_TASKS: AtomicBool = AtomicBool::new(false);

/// Whether this process has killed the containers of such an agent when it started.
pub(crate) fn has_ended_tasks() -> bool {
    HAS_ENDED_TASKS.load(Ordering::Relaxed)
}

/// The file of a container, in `meta/containers`. Its name is the container's id.
#[derive(Deserialize)]
struct ContainerFile {
    pid: u32,
    start_ticks: u64,
    boot_id: String,
}

/// Converts the old `writes` to a checkpoint for an agent that now has these `resources`. The
/// resources can differ even with the same flags, because detection has changed. No task survives,
/// so the agent can still keep its ID.
///
/// # Errors
/// If the resources do not contain the reservations and volumes.
pub(crate) fn checkpoint(
    writes: &[Write],
    resources: Option<&Resources>,
) -> Result<Checkpoint, String> {
    let mut checkpoint = Checkpoint::replay(writes);
    if let Some((info, resources)) = checkpoint.info.as_mut().zip(resources) {
        let fits = resources
            .unallocated()
            .with_stored_changes(&checkpoint.kept);
        fits.map_err(|error| {
            format!(
                "the agent's resources no longer contain its reservations and volumes: {error}. \
                 Nothing was converted; start it with --resources='{}'",
                info.resources.unallocated()
            )
        })?;
        Arc::make_mut(info).resources = resources.clone();
    }
    Ok(checkpoint)
}

/// Kills all processes of the old containers. The agent then finds their executors gone, and sends
/// a terminal status for each task.
///
/// # Errors
/// When a file cannot be read or removed, or a process does not end.
pub fn end_tasks(work_dir: &WorkDir, checkpoint: &Checkpoint) -> io::Result<()> {
    let directory = work_dir.root().join("meta/containers");
    let entries = match fs::read_dir(&directory) {
        // The directory is gone, so an earlier start of the agent has already cleaned up the old
        // containers.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    HAS_ENDED_TASKS.store(true, Ordering::Relaxed);
    for (framework_id, task_id, _) in checkpoint.tasks().filter(|(_, _, task)| task.is_live()) {
        tracing::warn!(
            %framework_id, %task_id,
            "killing the task, because a release before 0.2.0 started it with an incompatible \
             executor"
        );
    }
    let boot_id = proc_fs::boot_id()?;
    for entry in entries {
        let entry = entry?;
        let id = entry.file_name().to_string_lossy().into_owned();
        let file = serde_json::from_slice::<ContainerFile>(&fs::read(entry.path())?);
        // Skip files that are unreadable or from an earlier boot. The files were not synced, so a
        // power failure may have emptied one, but then the container's processes are gone too.
        let Some(file) = file.ok().filter(|file| file.boot_id == boot_id) else {
            continue;
        };
        let tree = Tree {
            root: file.pid,
            root_start_ticks: file.start_ticks,
            marker: mark(&id),
            group: None,
        };
        let killed = tree.kill(&adopters(std::process::id()));
        killed.map_err(|why| io::Error::other(format!("container {id}: {why}")))?;
    }
    fs::remove_dir_all(directory)
}
