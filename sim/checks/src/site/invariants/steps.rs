//! Compares the processes of the step and of the app that awaits it with the orders to run it.

use crate::operator::model::{Verdict, Workload};
use crate::site::Context;
use crate::site::generator::apps::path;
use std::collections::{BTreeMap, BTreeSet};
use tepui_apps::{Services, Version};
use tepui_core::ids::TaskId;
use tepui_sim::replicated::Process;

#[derive(Debug, Default)]
pub(super) struct Steps {
    /// The order for which each of the step's tasks was launched.
    orders: BTreeMap<TaskId, Version>,
    /// The orders for which a process has started.
    started: BTreeSet<Version>,
    /// The newest order whose process has exited with 0.
    succeeded: Option<Version>,
}

impl Steps {
    pub fn check_launches(&mut self, leader: &Services) -> Verdict {
        let Some(step) = leader.app(&path(Workload::Migration)) else {
            return Ok(());
        };
        for task in step.tasks.values() {
            self.orders.extend(
                task.definition
                    .run_order
                    .map(|order| (task.id.clone(), order)),
            );
        }
        let Some(order) = step
            .definition
            .run_order
            .filter(|_| step.deployment.is_some())
        else {
            return Ok(());
        };
        let web = leader.app(&path(Workload::Web));
        let mut tasks = web.iter().flat_map(|view| view.tasks.values());
        let early = tasks.find(|task| {
            let own = &task.definition;
            own.last_config_change_at == order && own.app.awaited_steps().next().is_some()
        });
        // After a restored backup, no process of this order may be known.
        let is_known =
            self.started.contains(&order) || step.step_run.is_none_or(|run| run.order < order);
        match early {
            Some(task) if is_known && self.succeeded < Some(order) => {
                let found = format!(
                    "{} is launched before the step of {order} has succeeded",
                    task.id
                );
                Err(("operator.steps-come-first", found))
            }
            _ => Ok(()),
        }
    }

    pub fn on_start(&mut self, cx: &mut Context<'_>, process: &Process) -> Verdict {
        let id = &process.task.task_id;
        let Some(order) = self.orders.get(id) else {
            return Ok(());
        };
        cx.probe("operator.step-runs");
        match self.started.insert(*order) {
            true => Ok(()),
            false => Err((
                "operator.steps-run-once",
                format!("{id} repeats the step of {order}"),
            )),
        }
    }

    pub fn on_end(&mut self, process: &Process, status: Option<i32>) {
        if status == Some(0) {
            let order = self.orders.get(&process.task.task_id);
            self.succeeded = self.succeeded.max(order.copied());
        }
    }
}
