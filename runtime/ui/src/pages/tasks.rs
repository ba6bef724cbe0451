use super::{Button, Frame, Listing, html, listed, page};
use crate::html as h;
use askama::Template;
use tepui_api::model::{Family, TaskState};
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::tasks;
use tepui_api::view::{self, List, TaskDetail, TaskRow};
use tepui_api::{Context, Response, Stop};

/// The task states that the list offers as quick filters.
const CHIPS: [TaskState; 5] = [
    TaskState::Staging,
    TaskState::Killing,
    TaskState::Unreachable,
    TaskState::Failed,
    TaskState::Error,
];

#[derive(Template)]
#[template(path = "tasks.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    view: &'a List<TaskRow>,
    list: Listing<'a>,
    live: u32,
    /// The number of tasks in each state that is offered as a quick filter.
    states: Vec<(TaskState, u32)>,
}

#[derive(Template)]
#[template(path = "task.html")]
struct Page<'a> {
    frame: Frame<'a>,
    view: &'a TaskDetail,
    buttons: Vec<Button>,
    info: String,
}

impl Page<'_> {
    /// The output file that most likely explains the task's state.
    fn file(&self) -> &'static str {
        if self.view.row.state.family() == Family::Bad {
            "stderr"
        } else {
            "stdout"
        }
    }
}

/// Shows the tasks that match the filter.
pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    // Scripts rely on the JSON's order, so only the page starts with the live tasks.
    let sort = "-live";
    let asked = context.asked().or_sorted_by(sort);
    let found = view::tasks(context.cluster, asked, context.request.now);
    let tally = context.cluster.tasks().tally();
    listed(context, found, "tasks", sort, |status, view, list| {
        let frame = Frame::new(context, "tasks", "Tasks");
        let states = CHIPS.map(|state| (state, tally.of(state))).into();
        html(
            status,
            &ListPage {
                frame,
                view,
                list,
                live: tally.live(),
                states,
            },
        )
    })
}

/// Shows the details of one task.
pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let framework_id = context.name(0);
    let task_id = context.name(1);
    let view = tasks::one(context)?;
    let object = Object::Task {
        framework_id: framework_id.into(),
        task_id: task_id.into(),
    };
    let name = format!("{framework_id}/{task_id}");
    let mut buttons = super::task_links::buttons(context, &view.row, &object);
    if view.row.is_live() {
        let parameters = [("do", "kill"), ("task", &*name)];
        buttons.push(Button::of_act(
            context,
            "Kill…",
            Verb::KillTasks,
            &object,
            &parameters,
        ));
    }
    let info = view
        .info
        .as_ref()
        .map(|info| format!("{info:#}"))
        .unwrap_or_default();
    page(&Page {
        frame: Frame::new(context, "tasks", &*view.row.task_id)
            .below("Tasks", h::link::to(&["tasks"]))
            .below(view.row.owner_name(), h::link::owner(&view.row)),
        view: &view,
        buttons,
        info,
    })
}
