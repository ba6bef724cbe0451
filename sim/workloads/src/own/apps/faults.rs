//! Applies the faults `fail_tasks` and `fail_checks` to the programs of apps.

use super::{AppUsers, Context, Due};
use crate::own::bad_hosts::BadHosts;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{PathId, Task};
use tepui_sim::replicated::{Process, Program};

#[derive(Debug, Default)]
pub(super) struct Faults {
    pub bad_hosts: BadHosts,
    /// For each app, the time until which its checks fail.
    failing_checks: BTreeMap<PathId, Duration>,
}

impl Faults {
    /// Applies the active faults to the program of a process that is starting.
    pub fn apply(&self, app: &PathId, process: &Process, program: &mut Program) {
        self.bad_hosts.apply(process, program);
        if let Some(until) = self.failing_checks.get(app) {
            program.healthy.start = program.healthy.start.max(*until);
        }
    }
}

impl AppUsers {
    pub(super) fn fail_checks(&mut self, cx: &mut Context<'_>, app: &str, until: Duration) {
        let app = PathId::parse(app).expect("the scenario was checked");
        for (task_id, process) in cx.processes() {
            let instance = Task::instance_of(task_id);
            if PathId::of_task(&instance).as_ref() != Some(&app) {
                continue;
            }
            cx.fail_checks_until(process, until);
            self.serving.postpone_health(&instance, until);
            self.recount(cx, &instance, "fails its checks");
            if until < Duration::MAX {
                self.plan(cx, until.saturating_sub(cx.now()), Due::Health(instance));
            }
        }
        let end = self.faults.failing_checks.entry(app).or_default();
        *end = until.max(*end);
    }
}
