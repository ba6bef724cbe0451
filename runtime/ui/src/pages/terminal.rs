//! A terminal in a task's container.

use super::Frame;
use super::tasks::unknown;
use crate::answer::{Answer, Context, Need, Refusal};
use crate::html as h;
use tepui_api::model::TaskState;
use tepui_api::terminal::TerminalRequest;
use tepui_api::view::{self, TaskDetail};
use askama::Template;

#[derive(Template)]
#[template(path = "terminal.html")]
struct Page<'a> {
    frame: Frame<'a>,
    view: &'a TaskDetail,
    /// Why no shell can be started now.
    obstacle: Option<String>,
}

fn task(context: &Context<'_>) -> Result<TaskDetail, Refusal> {
    let framework_id = context.name(0);
    let task_id = context.name(1);
    view::task(context.cluster, framework_id, task_id).ok_or_else(|| unknown(framework_id, task_id))
}

fn obstacle(view: &TaskDetail) -> Option<String> {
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

/// Shows the terminal's page. The shell starts only with a POST, which no other site can cause.
pub fn page(context: &Context<'_>) -> Result<Answer, Refusal> {
    let view = task(context)?;
    context.show(&view, || Page {
        frame: super::files::frame(context, &view, "Terminal"),
        view: &view,
        obstacle: obstacle(&view),
    })
}

/// Starts a shell. The request's body is the terminal's size.
pub fn open(context: &Context<'_>) -> Result<Answer, Refusal> {
    let view = task(context)?;
    if let Some(text) = obstacle(&view) {
        return Err(Refusal::Rejected(text));
    }
    let size = serde_json::from_str(context.request.body).map_err(|_| {
        let text = r#"The body must be the terminal's size, as in {"rows":24,"columns":80}."#;
        Refusal::Invalid(text.to_string())
    })?;
    Ok(Answer::Needs(Need::Terminal(TerminalRequest {
        framework_id: view.row.framework_id.to_string(),
        task_id: view.row.task_id.to_string(),
        agent_address: view.agent_address.to_string(),
        size,
    })))
}
