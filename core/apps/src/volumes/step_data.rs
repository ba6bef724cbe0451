//! The steps that prepare the data of an app or a named volume.

use super::Apps;
use crate::definition::{Definition, PathId};
use crate::service::Service;
use alloc::vec::Vec;
use tepui_core::time::Wall;

impl Apps<'_> {
    /// The steps that `is_wanted` accepts and that prepare the data of one of `owners`, each after
    /// its dependencies. A step with 0 instances is left out.
    fn steps_of(
        self,
        owners: &[&PathId],
        is_wanted: impl Fn(&Definition, &Service) -> bool,
    ) -> Vec<PathId> {
        let catalog = self.catalog;
        let mut steps = Vec::new();
        for step in catalog.steps().filter(|step| step.app.instances > 0) {
            let service = self.services.get(&step.app.id);
            if service.is_some_and(|service| is_wanted(step, service))
                && owners.iter().any(|id| catalog.prepares(&step.app, id))
            {
                steps.push(&step.app);
            }
        }
        // A step has more dependencies than any step that it depends on.
        steps.sort_by_cached_key(|step| catalog.all_dependencies(step, &[]).len());
        steps.into_iter().map(|step| step.id.clone()).collect()
    }

    /// The steps that are at work on the data of `owners`. A step on a lost host does not count.
    pub fn running_steps(self, owners: &[&PathId]) -> Vec<PathId> {
        self.steps_of(owners, |_, service| {
            let task = service.step_task();
            task.is_some_and(|task| task.unreachable_since.is_none())
        })
    }

    /// The steps of `owners` whose latest work was after `since`, and not after `until`. Without
    /// `since`, the data is empty or its age is unknown.
    pub fn steps_between(
        self,
        owners: &[&PathId],
        since: Option<Wall>,
        until: Wall,
        now: Wall,
    ) -> Vec<PathId> {
        self.steps_of(owners, |_, service| {
            let worked_until = service.step_worked_until(now);
            worked_until.is_some_and(|at| Some(at) >= since && at <= until)
        })
    }

    /// Whether a step has yet to prepare the data of `owner`.
    pub(super) fn is_unprepared(self, owner: &PathId) -> bool {
        let steps = self.steps_of(&[owner], |step, service| service.has_work_left(step));
        !steps.is_empty()
    }

    /// Whether a step of `owner` has succeeded for the first time after `since`, and by `now`.
    pub fn was_prepared_after(self, owner: &PathId, since: Wall, now: Wall) -> bool {
        let steps = self.steps_of(&[owner], |_, service| {
            let first = service.first_step_success();
            first.is_some_and(|at| since < at && at <= now)
        });
        !steps.is_empty()
    }
}
