//! Ended tasks of which the leader has no record, because another master led at their time.

use crate::list::{Asked, first, term};
use crate::session::{Session, encoded};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tepui_page::view::TaskRow;

/// Lets the leader ask the agents for sandboxes of tasks with this in their ids. Returns whether
/// its list of tasks has grown.
pub fn tasks(session: &mut Session<'_, '_>, part: &str) -> bool {
    #[derive(Deserialize)]
    struct Recalled {
        added: usize,
    }
    // Masters of earlier releases cannot do that. The command goes on with what they have.
    let mut ask = || session.view::<Recalled>(&format!("sandboxes?name={}", encoded(part)));
    // A sandbox is a directory with the id as its name.
    !part.contains('/') && ask().is_ok_and(|answer| answer.added > 0)
}

/// The same for the other instances of a task's application, if the leader has changed since then.
pub fn instances(session: &mut Session<'_, '_>, task: &TaskRow, since: &str) -> bool {
    let filter = format!("kind:master {}", term("since", ':', since));
    let elections = first::<IgnoredAny>(session, "timeline", &Asked::first(&filter, 1));
    let stem = task.task_id.rsplit_once('.').map(|(stem, _)| stem);
    elections.is_ok_and(|(_, count)| count > 0) && tasks(session, stem.unwrap_or(&task.app))
}
