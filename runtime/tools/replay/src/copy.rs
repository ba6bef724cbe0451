//! Saves the cluster at one moment of a recording, as `tepui rehearse --save` does for a live one.

use std::collections::BTreeMap;
use std::path::Path;
use tepui_core::ballot::Ballot;
use tepui_core::ids::FrameworkId;
use tepui_core::time::Wall;
use tepui_core::words::counted;
use tepui_export::Everything;
use tepui_snapshot::{Recorded, Source};

/// The state of a leading master or a leading scheduler instance, which becomes one part of a
/// cluster snapshot.
#[derive(Debug)]
pub enum Part {
    Master(Ballot, Box<Source>),
    /// A scheduler's framework, its term and its state.
    Scheduler(FrameworkId, u64, Recorded),
}

/// Writes the snapshot, and returns lines that describe what it contains and omits.
pub(crate) fn save(mut parts: Vec<Part>, at: i64, path: &Path) -> Result<Vec<String>, String> {
    // A crashed leader's recording stops while it still is the leader, so several nodes can appear
    // to lead. Use the most recent leader.
    parts.sort_by_key(|part| match part {
        Part::Master(ballot, _) => ballot.round,
        Part::Scheduler(_, term, _) => *term,
    });
    let mut master = None;
    let mut schedulers = BTreeMap::new();
    for part in parts {
        match part {
            Part::Master(_, source) => master = Some(source),
            Part::Scheduler(id, _, state) => drop(schedulers.insert(id, state)),
        }
    }
    let master = master.ok_or("no recorded master leads at that moment: choose another --at")?;
    let export = master
        .with_recorded(schedulers)
        .export(Wall(at), &Everything)
        .map_err(|why| format!("the state of a scheduler is invalid: {why}"))?;
    let name = path.display();
    let text = format!("{}\n", tepui_export::file::write(&export));
    std::fs::write(path, text).map_err(|error| format!("cannot write {name}: {error}"))?;
    let agents = counted(&export.agents.len(), "agent");
    let mut lines = vec![format!(
        "Saved {agents} in {name}. Try a change on it with `tepui rehearse --from`."
    )];
    lines.extend(export.gaps.iter().map(ToString::to_string));
    Ok(lines)
}
