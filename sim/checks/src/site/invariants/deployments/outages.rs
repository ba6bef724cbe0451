//! Checks that the scheduler follows each app's unreachable strategy, measured in true simulated
//! time. The check requires a leader that suffers no faults.

use super::truth::Truth;
use crate::operator::model::Verdict;
use crate::site::Context;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{App, AppView, Task, Tasks, UnreachableStrategy};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;

const PROMISE: &str = "services.unreachable-tasks-get-their-time";
/// The tolerance for the drift of the leader's clock, and for its tick interval.
const TOLERANCE: Duration = Duration::from_millis(200);

/// For each unreachable task, since when it has been reported as unreachable continuously.
#[derive(Debug, Default)]
pub(crate) struct Outages(BTreeMap<TaskId, Duration>);

/// How long a task of the app may be unreachable before it is replaced, and before it is expunged.
pub(crate) fn limits(app: &App) -> (Duration, Duration) {
    match app.unreachable {
        UnreachableStrategy::Disabled => (Duration::MAX, Duration::MAX),
        UnreachableStrategy::Enabled {
            inactive_after,
            expunge_after,
        } => (inactive_after, expunge_after),
    }
}

impl Outages {
    fn length(&self, task_id: &TaskId, now: Duration) -> Duration {
        self.0.get(task_id).map_or(Duration::ZERO, |at| now - *at)
    }

    /// Records which tasks are unreachable. Call this whenever an app's tasks change, before
    /// [`Self::none_is_early`].
    pub fn record(&mut self, cx: &mut Context<'_>, tasks: &Tasks) {
        for task in tasks.values() {
            if task.reported == TaskState::Unreachable {
                self.0.entry(task.id.clone()).or_insert(cx.now());
            } else if self.0.remove(&task.id).is_some() {
                cx.probe("services.task-returned");
            }
        }
    }

    /// Checks that no task is replaced or expunged before its time.
    pub fn none_is_early(
        &self,
        cx: &mut Context<'_>,
        view: &AppView,
        earlier: &Tasks,
        truth: &Truth,
    ) -> Verdict {
        let (inactive_after, expunge_after) = limits(&view.definition.app);
        let is_wanted = |task: &Task| task.kill.is_none() && !truth.is_doomed(task);
        for before in earlier.values().filter(|task| is_wanted(task)) {
            let id = &before.id;
            let length = self.length(&before.id, cx.now());
            let (what, limit) = match view.tasks.get(id) {
                Some(task) if task.is_inactive && !before.is_inactive => {
                    ("replaced", inactive_after)
                }
                None if cx.processes().contains_key(id) => ("forgotten", expunge_after),
                _ => continue,
            };
            cx.probe("services.unreachable-task-replaced");
            if length + TOLERANCE < limit {
                return Err((
                    PROMISE,
                    format!("{id} is {what} after {length:?}, not {limit:?}"),
                ));
            }
        }
        Ok(())
    }

    /// Checks that no task still counts as an instance after it has been unreachable for long
    /// enough to be replaced.
    pub fn none_is_late(&self, view: &AppView, now: Duration) -> Verdict {
        let (inactive_after, expunge_after) = limits(&view.definition.app);
        let is_late = |task: &Task| {
            let limit = if task.is_inactive {
                expunge_after
            } else {
                inactive_after
            };
            task.kill.is_none() && self.length(&task.id, now).saturating_sub(TOLERANCE) > limit
        };
        // Report a late task only if the app has no deployment. An app that waits for its step in a
        // deployment still follows its previous unreachable strategy.
        match view.tasks.values().find(|task| is_late(task)) {
            Some(task) if view.deployment.is_none() => {
                Err((PROMISE, format!("{} is awaited for too long", task.id)))
            }
            _ => Ok(()),
        }
    }
}
