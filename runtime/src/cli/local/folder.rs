//! The folder of a local cluster. It shows how many masters the cluster has, and why a node has
//! ended.

use super::Failure;
use std::fs;
use std::io::{self, Write};
use std::path::Path;

/// When a node ends by itself, this many lines of its log are shown.
const TAIL_LINES: usize = 10;

/// If the disk has no room for this many bytes, it counts as full. A journal needs more.
const ROOM_LEAST: usize = 1 << 20;

/// Each node has a folder with its name. The names of masters begin like this.
const MASTER: &str = "master-";

/// Creates a folder for each master.
///
/// # Errors
/// If the folder contains a cluster with another number of masters. With fewer masters it might
/// never elect a leader, and starting more does not add them to the cluster.
pub(super) fn prepare(folder: &Path, masters: u16) -> Result<(), Failure> {
    let shown = folder.display();
    let failed = |error: io::Error| Failure::run(format!("cannot write to {shown}: {error}"));
    let mut found = 0;
    for entry in fs::read_dir(folder).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(MASTER));
        found += u16::from(number.is_some_and(|number| number.parse::<u16>().is_ok()));
    }
    if found != 0 && found != masters {
        return Err(Failure::usage(format!(
            "--masters={masters}: the cluster in {shown} has {found}; use --masters={found} or \
             another --work_dir"
        )));
    }
    // Create all folders before the first master starts. If this process is killed soon after, the
    // next one still finds the right number of masters.
    for number in 1..=masters {
        fs::create_dir_all(folder.join(format!("{MASTER}{number}"))).map_err(failed)?;
    }
    Ok(())
}

/// Whether the agent `name` had other resources when the cluster was last ready.
pub(super) fn has_other_resources(folder: &Path, name: &str, resources: &str) -> bool {
    let former = fs::read_to_string(folder.join(format!("{name}.resources")));
    former.is_ok_and(|former| former != resources)
}

/// Stores the resources with which the agent `name` has registered.
pub(super) fn note_resources(folder: &Path, name: &str, resources: &str) -> Result<(), Failure> {
    let path = folder.join(format!("{name}.resources"));
    let failed = |error| Failure::run(format!("cannot write {}: {error}", path.display()));
    fs::write(&path, resources).map_err(failed)
}

/// Explains why a node has ended: the end of its log, and whether the disk is full. The node itself
/// could not log the latter, because its log is on the same disk.
pub(super) fn why_ended(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let from = lines.len().saturating_sub(TAIL_LINES);
    let mut why = lines[from..].join("\n");
    if let Some(folder) = log.parent()
        && let Err(error) = write_there(folder)
    {
        why = format!("{why}\ncannot write to {}: {error}", folder.display());
    }
    match why.is_empty() {
        true => format!("it left no message in {}", log.display()),
        false => format!("\n{}", why.trim_start()),
    }
}

fn write_there(folder: &Path) -> io::Result<()> {
    let mut file = tempfile::tempfile_in(folder)?;
    file.write_all(&vec![0; ROOM_LEAST])?;
    file.sync_all()
}
