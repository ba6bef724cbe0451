//! The handlers for tasks, their sandboxes and their terminals.

use super::sandboxes::search_first;
use super::{Body, Streamed};
use crate::answer::{Context, Entry, Given, Need, Part, Place, Refusal, Stop, Text};
use crate::model::TaskState;
use crate::terminal::{Size, TerminalRequest};
use crate::view::{self, List, TaskDetail, TaskRow};

/// The number of bytes of a file in one response, unless the client requests fewer.
pub const PART_BYTES: u64 = 64 * 1024;

/// Linux's limits for a path, and for each name in it.
const PATH_BYTES_MAX: usize = 4095;
const NAME_BYTES_MAX: usize = 255;

pub fn list(context: &Context<'_>) -> Result<List<TaskRow>, Stop> {
    let asked = context.asked().or_sorted_by("-changed");
    let found = view::tasks(context.cluster, asked, context.request.now);
    Ok(found.map_err(Refusal::Filter)?)
}

/// The task in the path. If the leader has no record of it, the agents are searched.
pub fn one(context: &Context<'_>) -> Result<TaskDetail, Stop> {
    search_first(context, context.name(0), context.name(1))?;
    known(context)
}

/// The task in the path, if the leader has a record of it.
pub fn known(context: &Context<'_>) -> Result<TaskDetail, Stop> {
    let framework_id = context.name(0);
    let task_id = context.name(1);
    let task = view::task(context.cluster, framework_id, task_id);
    Ok(task.ok_or_else(|| unknown(framework_id, task_id))?)
}

/// Builds the error for an unknown task.
pub(super) fn unknown(framework_id: &str, task_id: &str) -> Refusal {
    let text = format!("There is no task {task_id} of {framework_id}.");
    let next = "No reachable agent has its sandbox.".to_string();
    Refusal::NotFound(text, next)
}

/// Returns the task in the URL, and the requested path in its sandbox.
pub fn place(context: &Context<'_>) -> Result<(TaskDetail, Place), Stop> {
    let framework_id = context.name(0);
    let task_id = context.name(1);
    let task = one(context)?;
    let path = context.parameters.get("path").trim_matches('/').to_string();
    // Reject paths that could leave the sandbox. The agent checks this too, but its other files
    // must stay out of reach even if that check fails.
    if path.split('/').any(|part| part == "..") || path.contains('\0') {
        return Err(Refusal::Invalid("A path may not leave the sandbox.".to_string()).into());
    }
    if path.len() > PATH_BYTES_MAX || path.split('/').any(|part| part.len() > NAME_BYTES_MAX) {
        let text = format!(
            "A path can have at most {PATH_BYTES_MAX} bytes, and each name in it {NAME_BYTES_MAX}."
        );
        return Err(Refusal::Invalid(text).into());
    }
    if !task.agent_answers {
        let text = format!("{} cannot be reached.", task.row.hostname);
        return Err(Refusal::Failed(text).into());
    }
    let known = context.cluster.tasks().get(framework_id, task_id);
    let known = known.ok_or_else(|| unknown(framework_id, task_id))?;
    Ok((task, Place::of(known, path)))
}

/// Reads a part of a file: its end, or from `offset` on.
pub fn log(context: &Context<'_>) -> Result<Text, Stop> {
    let (_, mut file) = place(context)?;
    if file.path.is_empty() {
        file.path = "stdout".to_string();
    }
    let length = context.parameters.get("length").parse();
    let length = length.unwrap_or(PART_BYTES).min(PART_BYTES);
    let part = match context.parameters.get("offset").parse() {
        Ok(offset) => Part::From { offset, length },
        Err(_) => Part::End { length },
    };
    match context.request.given {
        Some(Given::Part(result)) => Ok(result.clone().map_err(Refusal::File)?),
        _ => Err(Need::Part { file, part }.into()),
    }
}

pub fn directory(context: &Context<'_>) -> Result<Vec<Entry>, Stop> {
    let (_, place) = place(context)?;
    match context.request.given {
        Some(Given::Directory(result)) => Ok(result.clone().map_err(Refusal::File)?),
        _ => Err(Need::Directory(place).into()),
    }
}

pub fn download(context: &Context<'_>) -> Result<Streamed, Stop> {
    let (_, place) = place(context)?;
    Err(Need::Download(place).into())
}

/// Why no shell can be started in the task now.
#[must_use]
pub fn terminal_obstacle(view: &TaskDetail) -> Option<String> {
    if !view.agent_answers {
        return Some(format!("{} cannot be reached.", view.row.shown_host()));
    }
    match view.row.state {
        TaskState::Starting | TaskState::Running | TaskState::Killing => None,
        state => Some(format!(
            "A terminal needs a running task. The state of this one is: {}.",
            state.word().to_lowercase()
        )),
    }
}

impl Body for Size {
    fn read(text: &str) -> Result<Size, Refusal> {
        serde_json::from_str(text).map_err(|_| {
            let text = r#"The body must be the terminal's size, as in {"rows":24,"columns":80}."#;
            Refusal::Invalid(text.to_string())
        })
    }
}

pub fn open_terminal(context: &Context<'_>, size: &Size) -> Result<Streamed, Stop> {
    let view = known(context)?;
    if let Some(text) = terminal_obstacle(&view) {
        return Err(Refusal::Rejected(text).into());
    }
    let request = TerminalRequest {
        framework_id: view.row.framework_id.to_string(),
        task_id: view.row.task_id.to_string(),
        agent_address: view.agent_address.to_string(),
        size: *size,
    };
    Err(Need::Terminal(request).into())
}
