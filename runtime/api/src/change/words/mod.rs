//! Puts the schedulers' plans into words, for the command line and the web UI alike.

pub mod apps;
pub mod jobs;
pub mod routing;
pub mod volumes;

use super::Planned;
use crate::query::start;
use crate::schedulers::Connection;
use crate::schedulers::protocol::{Order, Plan};
use tepui_apps::PathId;

/// The preview of `order`. Its `expect` is the plan's basis.
pub(crate) fn preview(order: &Order, plan: &Plan, to: &Connection<'_>) -> Planned {
    match plan {
        Plan::Apps(plan) => apps::describe(order, plan, to.scheduler(), to.now()),
        Plan::Jobs(plan) => jobs::preview(order, plan, to),
        Plan::Routing(plan) => routing::preview(order, plan),
        Plan::Volumes(plan) => volumes::preview(order, plan, to),
    }
}

/// The name of an app or a named volume in a sentence.
fn shown(id: &PathId) -> String {
    start(&id.shown(), 300).to_string()
}
