//! Files of a task's sandbox, read by the server from the task's agent.

use super::{Frame, page};
use crate::html as h;
use askama::Template;
use askama::filters::Safe;
use tepui_api::routes::tasks::{self, PART_BYTES};
use tepui_api::view::TaskDetail;
use tepui_api::{Context, Entry, Place, Response, Stop, Text};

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

pub(super) fn frame<'a>(context: &'a Context<'_>, task: &TaskDetail, title: &str) -> Frame<'a> {
    let row = &task.row;
    Frame::new(context, "tasks", title)
        .below("Tasks", h::link::to(&["tasks"]))
        .below(row.owner_name(), h::link::owner(row))
        .below(
            row.short_name(),
            h::link::task(&row.framework_id, &row.task_id),
        )
}

/// Shows part of a file: its end, or from `offset` on.
pub fn log(context: &Context<'_>) -> Result<Response, Stop> {
    let part = &tasks::log(context)?;
    let (task, file) = tasks::place(context)?;
    let path = match file.path.as_str() {
        "" => "stdout",
        path => path,
    };
    let earlier = (part.offset > 0).then(|| {
        let offset = part.offset.saturating_sub(PART_BYTES);
        let Safe(log) = address(&task, "log", path);
        let length = part.offset - offset;
        Safe(format!("{log}&amp;offset={offset}&amp;length={length}"))
    });
    let wanted = context.parameters.get("offset");
    page(&LogPage {
        frame: frame(context, &task, path),
        task: &task,
        path,
        part,
        earlier,
        follows: wanted.is_empty(),
        is_cut: wanted
            .parse::<u64>()
            .is_ok_and(|wanted| part.offset > wanted),
    })
}

/// Lists a directory of a sandbox.
pub fn directory(context: &Context<'_>) -> Result<Response, Stop> {
    let entries = &tasks::directory(context)?;
    let (task, Place { path, .. }) = tasks::place(context)?;
    let title = if path.is_empty() { "Files" } else { &path };
    page(&FilesPage {
        frame: frame(context, &task, title),
        task: &task,
        path: &path,
        entries,
    })
}
