//! The buttons that lead from a task's page to its log, its graphs and its terminal.

use super::Button;
use crate::html::link;
use askama::filters::Safe;
use tepui_api::Context;
use tepui_api::model::TaskState;
use tepui_api::rights::{Object, Verb};
use tepui_api::schedulers::{Api, with_query};
use tepui_api::view::TaskRow;

pub fn buttons(context: &Context<'_>, task: &TaskRow, object: &Object) -> Vec<Button> {
    let mut buttons = Vec::new();
    if let Some(app) = &task.app_id {
        let is_default = *task.framework == *Api::Marathon.name();
        let framework = if is_default { "" } else { &*task.framework_id };
        let may_view = context.may(Verb::ViewApps, &Object::App(app.to_string()));
        let address = |path: &[&str], app: &str| {
            let query = [
                ("app", app),
                ("task", &*task.task_id),
                ("framework", framework),
            ];
            with_query(&link::to(path).0, &query).replace('&', "&amp;")
        };
        buttons.push(Button {
            label: "Log",
            address: Safe(address(&["log"], app)),
            is_allowed: may_view && context.may(Verb::AccessSandboxes, object),
        });
        buttons.push(Button {
            label: "Graphs",
            address: Safe(address(&["apps", app.trim_start_matches('/')], "") + "#usage"),
            is_allowed: may_view,
        });
    }
    if task.state == TaskState::Running {
        buttons.push(Button {
            label: "Terminal",
            address: link::to(&["tasks", &task.framework_id, &task.task_id, "terminal"]),
            is_allowed: context.may(Verb::OpenTerminals, object),
        });
    }
    buttons
}
