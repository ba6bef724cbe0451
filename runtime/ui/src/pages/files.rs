//! Files of a task's sandbox, read by the server from the task's agent.

use super::Frame;
use super::sandboxes::search_first;
use super::tasks::unknown;
use crate::answer::{Answer, Context, Entry, Given, Need, Part, Place, Refusal, Text};
use crate::html as h;
use tepui_api::model::{Task, app_of};
use tepui_api::view::{self, TaskDetail};
use askama::Template;
use askama::filters::Safe;

/// The number of bytes of a file in one response, unless the client requests fewer.
const BYTES: u64 = 64 * 1024;

#[derive(Template)]
#[template(path = "log.html")]
struct LogPage<'a> {
    frame: Frame<'a>,
    task: &'a TaskDetail,
    path: &'a str,
    part: &'a Text,
    /// The URL of the previous part.
    earlier: Option<Safe<String>>,
    /// Whether the output before this part has already been deleted.
    is_cut: bool,
    /// Whether the page shows the end of the file and appends new output as it is written.
    follows: bool,
}

impl LogPage<'_> {
    fn shows(&self, file: &str) -> bool {
        self.path == file
    }
}

#[derive(Template)]
#[template(path = "files.html")]
struct FilesPage<'a> {
    frame: Frame<'a>,
    task: &'a TaskDetail,
    path: &'a str,
    entries: &'a [Entry],
}

/// Builds the URL of a file or directory in the task's sandbox.
pub fn address(task: &TaskDetail, page: &str, path: &str) -> Safe<String> {
    let Safe(task) = h::link::task(&task.row.framework_id, &task.row.task_id);
    Safe(format!("{task}/{page}?path={}", h::link::encoded(path)))
}

impl FilesPage<'_> {
    fn entry(&self, entry: &Entry) -> Safe<String> {
        let path = match self.path {
            "" => entry.name.clone(),
            directory => format!("{directory}/{}", entry.name),
        };
        address(
            self.task,
            if entry.is_directory { "files" } else { "log" },
            &path,
        )
    }
}

/// Returns the task in the URL, and the requested path in its sandbox.
fn place(context: &Context<'_>) -> Result<(TaskDetail, Place), Refusal> {
    let framework_id = context.name(0);
    let task_id = context.name(1);
    let task = view::task(context.cluster, framework_id, task_id)
        .ok_or_else(|| unknown(framework_id, task_id))?;
    let path = context.parameters.get("path").trim_matches('/').to_string();
    // Reject paths that could leave the sandbox. The agent checks this too, but its other files
    // must stay out of reach even if that check fails.
    if path.split('/').any(|part| part == "..") || path.contains('\0') {
        return Err(Refusal::Invalid(
            "A path may not leave the sandbox.".to_string(),
        ));
    }
    if !task.agent_answers {
        let text = format!("{} cannot be reached.", task.row.hostname);
        return Err(Refusal::Failed(text));
    }
    let known = context.cluster.tasks().get(framework_id, task_id);
    let known = known.ok_or_else(|| unknown(framework_id, task_id))?;
    Ok((task, Place::of(known, path)))
}

impl Place {
    /// The file or directory `path` in the sandbox of `task`.
    pub(crate) fn of(task: &Task, path: String) -> Place {
        let container = task.id.strip_prefix(task.executor());
        let is_member = container.is_some_and(|name| name.starts_with('_'));
        Place {
            former_agent_id: task.former_agent_id.as_deref().map(String::from),
            agent_id: task.agent_id.to_string(),
            framework_id: task.framework_id.to_string(),
            executor_id: task.executor().to_string(),
            member: (is_member && app_of(&task.id).is_some()).then(|| task.id.to_string()),
            path,
        }
    }
}

pub(super) fn frame<'a>(context: &'a Context<'_>, task: &TaskDetail, title: &str) -> Frame<'a> {
    let row = &task.row;
    context
        .frame("tasks", title)
        .below("Tasks", h::link::to(&["tasks"]))
        .below(row.owner_name(), row.owner_link())
        .below(
            row.short_name(),
            h::link::task(&row.framework_id, &row.task_id),
        )
}

/// Shows part of a file: its end, or from `offset` on.
pub fn log(context: &Context<'_>) -> Result<Answer, Refusal> {
    if let Some(search) = search_first(context) {
        return Ok(search);
    }
    let (task, mut file) = place(context)?;
    if file.path.is_empty() {
        file.path = "stdout".to_string();
    }
    let length = context
        .parameters
        .get("length")
        .parse()
        .unwrap_or(BYTES)
        .min(BYTES);
    let wanted = context.parameters.get("offset").parse::<u64>();
    let part = match wanted {
        Ok(offset) => Part::From { offset, length },
        Err(_) => Part::End { length },
    };
    let path = file.path.clone();
    let part = match context.request.given {
        Some(Given::Part(Ok(part))) => part,
        Some(Given::Part(Err(error))) => return Err(Refusal::Failed(error.clone())),
        _ => return Ok(Answer::Needs(Need::Part { file, part })),
    };
    let earlier = part.offset.checked_sub(1).map(|end| {
        let offset = (end + 1).saturating_sub(BYTES);
        let Safe(log) = address(&task, "log", &path);
        Safe(format!(
            "{log}&amp;offset={offset}&amp;length={}",
            part.offset - offset
        ))
    });
    context.show(part, || LogPage {
        frame: frame(context, &task, &path),
        task: &task,
        path: &path,
        part,
        earlier,
        follows: context.parameters.get("offset").is_empty(),
        is_cut: wanted.is_ok_and(|wanted| part.offset > wanted),
    })
}

/// Lists a directory of a sandbox.
pub fn directory(context: &Context<'_>) -> Result<Answer, Refusal> {
    if let Some(search) = search_first(context) {
        return Ok(search);
    }
    let (task, place) = place(context)?;
    let path = place.path.clone();
    let entries = match context.request.given {
        Some(Given::Directory(Ok(entries))) => entries,
        Some(Given::Directory(Err(error))) => return Err(Refusal::Failed(error.clone())),
        _ => return Ok(Answer::Needs(Need::Directory(place))),
    };
    let title = if path.is_empty() { "Files" } else { &path };
    context.show(entries, || FilesPage {
        frame: frame(context, &task, title),
        task: &task,
        path: &path,
        entries,
    })
}

/// Handles a request to download a whole file from a sandbox.
pub fn download(context: &Context<'_>) -> Result<Answer, Refusal> {
    if let Some(search) = search_first(context) {
        return Ok(search);
    }
    let (_, place) = place(context)?;
    Ok(Answer::Needs(Need::Download(place)))
}
