//! Asks the agents for finished tasks that the leader has no record of.

use crate::answer::{Context, Given, Need, SandboxSearch, Stop};
use serde::Serialize;

/// The maximum length of an id in bytes, the same limit as in Mesos.
pub const ID_BYTES_MAX: usize = 255;

/// The result of a search.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Recalled {
    /// The number of tasks that the search has added.
    pub added: usize,
}

/// Searches the agents for the task, if that is needed and has not happened yet.
pub(super) fn search_first(
    context: &Context<'_>,
    framework_id: &str,
    task_id: &str,
) -> Result<(), Stop> {
    let is_needed = context.request.given.is_none()
        && framework_id.len().max(task_id.len()) <= ID_BYTES_MAX
        && !context.cluster.has_sandbox(framework_id, task_id);
    if !is_needed {
        return Ok(());
    }
    let search = SandboxSearch {
        name: task_id.to_string(),
        framework_id: Some(framework_id.to_string()),
    };
    Err(Need::Sandboxes(search).into())
}

/// Searches the agents for finished tasks whose ids contain `name`, adds them to the cluster, and
/// responds with their number.
pub fn search(context: &Context<'_>) -> Result<Recalled, Stop> {
    let name = context.parameters.get("name");
    let added = match context.request.given {
        Some(Given::Recalled(added)) => *added,
        _ if name.is_empty() || name.len() > ID_BYTES_MAX => 0,
        _ => {
            let search = SandboxSearch {
                name: name.to_string(),
                framework_id: None,
            };
            return Err(Need::Sandboxes(search).into());
        }
    };
    Ok(Recalled { added })
}
