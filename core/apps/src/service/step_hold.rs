//! One app's part in keeping a step and a service off their common volume at the same time.

use super::tasks::{Class, Condition};
use super::{Context, Service, Shared};
use crate::api::{KillCause, Task};
use crate::definition::{App, KillSelection, PathId};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// Why an app launches no task. If several reasons apply, the last one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StepHold {
    /// The app is a step, and a service that stops for it still has a task.
    ServiceRuns,
    /// A step has run, and the deployment has yet to activate the service's new version. The
    /// previous version may be unable to read what the step has written.
    VersionDue,
    /// A step waits for the service to stop.
    StepDue,
    /// A step has a task.
    StepRuns,
}

/// The apps that take part in holds. Not stored: each app enters when it converges.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StepHolds {
    /// The steps with a [`Service::writing_run`].
    pub steps: BTreeSet<PathId>,
    /// The apps with a [`StepHold`].
    pub held: BTreeSet<PathId>,
}

impl Service {
    /// The tasks that may write to current data. One on an earlier copy of its volumes may stay
    /// unreachable for good.
    pub fn tasks_on_current_data<'a>(
        &'a self,
        shared: &'a Shared,
    ) -> impl Iterator<Item = &'a Arc<Task>> {
        self.tasks.all().values().filter(|task| {
            !task.definition.app.has_mounts() || shared.named.current_access(task).is_some()
        })
    }

    /// The definition of a step that writes to shared data, while it has a task or could launch
    /// one. No service stops for a step that lacks a secret or is paused.
    pub fn writing_run<'a>(&'a self, shared: &'a Shared) -> Option<&'a App> {
        let run = self.step_run().and_then(|run| self.tasks.get(&run.task_id));
        let app = match run {
            Some(task) => {
                self.tasks_on_current_data(shared).next()?;
                &task.definition.app
            }
            None if self.is_step_due() && !self.is_paused() && self.has_prerequisites(shared) => {
                let app = &self.active.as_ref()?.app;
                shared.named.check_volumes(app).ok()?;
                app
            }
            None => return None,
        };
        app.writes_shared_data().then_some(&**app)
    }

    /// The definitions of the tasks that exist or may be launched. Some may occur several times.
    pub fn versions_in_use(&self) -> impl Iterator<Item = &App> {
        let outdated = self.tasks.members(|class| class.is_outdated);
        let all = outdated.map(|task| &task.definition);
        let all = all.chain(&self.active).chain(self.fallback());
        all.map(|definition| &*definition.app)
    }

    pub fn step_hold(&self) -> Option<StepHold> {
        self.mounting.step_hold
    }

    /// The app must converge afterwards.
    pub fn set_step_hold(&mut self, hold: Option<StepHold>, cx: &mut Context<'_>) {
        self.mounting.step_hold = hold;
        self.is_woken = true;
        match hold {
            Some(StepHold::StepRuns) => self.set_follows_step(true, cx),
            Some(StepHold::StepDue | StepHold::VersionDue) => {}
            Some(StepHold::ServiceRuns) | None => self.set_follows_step(false, cx),
        }
    }

    pub fn is_stopped_for_step(&self) -> bool {
        self.step_hold() > Some(StepHold::ServiceRuns)
    }

    pub(super) fn stop_for_step(&mut self, cx: &mut Context<'_>) {
        if self.is_stopped_for_step() {
            let is_alive = |class: Class| class.condition != Condition::Ending;
            let order = KillSelection::default();
            self.kill_some(usize::MAX, is_alive, order, KillCause::Replaced, cx);
        }
    }

    /// Names no other app, because the reader may not be allowed to see it.
    pub(super) fn why_step_hold(&self) -> Option<&'static str> {
        Some(match self.step_hold()? {
            StepHold::ServiceRuns => {
                "It waits until the app that writes to its volume has stopped."
            }
            StepHold::VersionDue => {
                "It was stopped for a step, and stays so until its new version can start."
            }
            StepHold::StepDue | StepHold::StepRuns => {
                "It is stopped until a step has ended, which writes to its volume."
            }
        })
    }
}
