//! Takes over from an agent of the release 1cf39c78. Its executors use wire version 1, and its
//! containers have no supervisor, so its tasks cannot continue.

use super::environment::mark;
use super::proc_fs;
use super::sandbox::WorkDir;
use super::tree::{Tree, adopters};
use serde::Deserialize;
use std::fs;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use tepui_core::agent::{Checkpoint, Write};
use tepui_core::resources::Resources;

/// The file of a container, in `meta/containers`. Its name is the container's id.
#[derive(Deserialize)]
struct ContainerFile {
    pid: u32,
    start_ticks: u64,
    boot_id: String,
}

/// The state after the old `writes`, for an agent that has these `resources` now. They may differ
/// with the same flags, because they are detected and shared out in another way. No task continues,
/// so the agent keeps its id all the same.
///
/// # Errors
/// When the resources do not contain the reservations and volumes.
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
        // An earlier start has got past this step.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for (framework_id, task_id, _) in checkpoint.tasks().filter(|(_, _, task)| task.is_live()) {
        tracing::warn!(
            %framework_id, %task_id,
            "the task is ended, because the release 1cf39c78 started it"
        );
    }
    let boot_id = proc_fs::boot_id()?;
    for entry in entries {
        let entry = entry?;
        let id = entry.file_name().to_string_lossy().into_owned();
        let file = serde_json::from_slice::<ContainerFile>(&fs::read(entry.path())?);
        // The files were not synced, so a power cut may have emptied one. No process survives that.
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
