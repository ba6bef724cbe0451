//! Asks the agents for finished tasks that the leader has no record of.

use crate::answer::{Answer, Context, Given, Need, Refusal, SandboxSearch, json};

/// The maximum length of an id in bytes, the same limit as in Mesos.
pub const ID_BYTES_MAX: usize = 255;

/// Returns a sandbox search for the task in the path, if one is needed and has not run yet.
pub fn search_first(context: &Context<'_>) -> Option<Answer> {
    let framework_id = context.name(0);
    let task_id = context.name(1);
    let is_needed = context.request.given.is_none()
        && framework_id.len().max(task_id.len()) <= ID_BYTES_MAX
        && !context.cluster.has_sandbox(framework_id, task_id);
    is_needed.then(|| {
        Answer::Needs(Need::Sandboxes(SandboxSearch {
            name: task_id.to_string(),
            framework_id: Some(framework_id.to_string()),
        }))
    })
}

/// Searches the agents for finished tasks whose ids contain `name`, adds them to the cluster, and
/// responds with their number.
pub fn search(context: &Context<'_>) -> Result<Answer, Refusal> {
    let name = context.parameters.get("name");
    let added = match context.request.given {
        Some(Given::Recalled(added)) => *added,
        _ if name.is_empty() || name.len() > ID_BYTES_MAX => 0,
        _ => {
            return Ok(Answer::Needs(Need::Sandboxes(SandboxSearch {
                name: name.to_string(),
                framework_id: None,
            })));
        }
    };
    Ok(json(200, &serde_json::json!({ "added": added })).into())
}
