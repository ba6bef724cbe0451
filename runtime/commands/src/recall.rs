//! Finds finished tasks that the leader has no record of, because they ran under a previous leader.

use crate::list::{ListRequest, first, term};
use crate::session::{Session, encoded};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tepui_api::view::TaskRow;

/// Asks the leader to search the agents' sandboxes for task ids that contain `part`. Returns
/// whether it found new tasks.
pub fn tasks(session: &mut Session<'_, '_>, part: &str) -> bool {
    #[derive(Deserialize)]
    struct Recalled {
        added: usize,
    }
    // Ignore errors: the command can continue with the tasks that the masters list.
    let mut ask = || session.view::<Recalled>(&format!("sandboxes?name={}", encoded(part)));
    // A task id is used as the name of its sandbox directory, so it cannot contain a slash.
    !part.contains('/') && ask().is_ok_and(|answer| answer.added > 0)
}

/// Like [`tasks`], but searches for the sandboxes of the other instances of `task`'s app. It
/// searches only if the leading master has changed since the time `since`.
pub fn instances(session: &mut Session<'_, '_>, task: &TaskRow, since: &str) -> bool {
    let filter = format!("kind:master {}", term("since", ':', since));
    let elections = first::<IgnoredAny>(session, "timeline", &ListRequest::first(&filter, 1));
    let stem = task.task_id.rsplit_once('.').map(|(stem, _)| stem);
    elections.is_ok_and(|(_, count)| count > 0) && tasks(session, stem.unwrap_or(&task.app))
}
