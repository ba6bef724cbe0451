//! The plan of a restore test, and the checks for restores that need a scratch task.

use super::super::scratch::ScratchWork;
use super::capacity::Demand;
use super::{Planner, refusal};
use crate::api::{BackupContents, Error, PlannedCopy, Presence, RefusalReason, VolumePlan};
use crate::definition::App;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

impl<'a> Planner<'a> {
    /// The app that runs the commands for the volume of `owner`.
    fn runner(&self, owner: &App, work: &ScratchWork) -> Result<&'a App, Error> {
        let name = owner.id.shown();
        let found = self.view.apps.catalog.app(&work.app).map(|one| &*one.app);
        let has_volume = |app: &&App| app.id == owner.id || app.access_to(&name).is_some();
        let message = match found.filter(has_volume) {
            Some(app) => match app.obstacle_to_scratch() {
                Some(why) => format!("{} {why}", app.id),
                None => return Ok(app),
            },
            None => format!(
                "the backups of {name} are loaded by {}, which must mount it: run that app with \
                 `instances: 0` first",
                work.app
            ),
        };
        Err(refusal(RefusalReason::Unfit, message))
    }

    /// The app of the scratch task that a restore of `owner` may need.
    pub(super) fn loader(&self, owner: &App) -> Option<&'a App> {
        let has_command = owner.backup.iter().any(|one| one.restore_command.is_some());
        if !has_command || !self.order.work.reads_backup() {
            return None;
        }
        let id = owner.backup_app().unwrap_or(&owner.id);
        self.view.apps.catalog.app(id).map(|one| &*one.app)
    }

    /// Refuses a plan with a dump that no app can load.
    pub(super) fn check_runners(&self, plan: &VolumePlan) -> Result<(), Error> {
        for copy in &plan.copies {
            let (Some(backup), Some(owner)) = (&copy.backup, self.view.definition(&copy.app))
            else {
                continue;
            };
            let work = ScratchWork::of(&owner.app, backup, self.order.work.kind());
            if let Some(work) = &work {
                self.runner(&owner.app, work)?;
            }
            if backup.contents == BackupContents::Dump && work.is_none_or(|one| one.load.is_none())
            {
                let message = format!(
                    "the backup {} is a dump: give {} the `restoreCommand` that loads it",
                    backup.short_id(),
                    copy.app.shown()
                );
                return Err(refusal(RefusalReason::Unfit, message));
            }
        }
        Ok(())
    }

    /// Restores the newest available backup, on another host than the volume's if possible.
    pub(super) fn plan_test(&self) -> Result<VolumePlan, Error> {
        let id = &self.app.id;
        let name = id.shown();
        let Some(backup) = self.view.volumes.newest_available(id) else {
            let message = format!("{name} has no available backup: see `tepui volumes backups`");
            return Err(refusal(RefusalReason::Missing, message));
        };
        let work = ScratchWork::of(self.app, backup, self.order.work.kind());
        let Some(work) = work.filter(|work| work.check.is_some()) else {
            let message =
                format!("{name} has no test: add `test` with a `command` to its `backup`");
            return Err(refusal(RefusalReason::Unfit, message));
        };
        let runner = self.runner(self.app, &work)?;
        self.refuse_deployment(&runner.id)?;
        let demand = Demand {
            apps: vec![(runner, 1)],
            volumes: vec![self.app],
            disk_advice: "A test needs that space on any one agent",
        };
        let homes = self.view.current_volumes(id);
        let mut candidates = Vec::from_iter(&self.order.agents);
        candidates.retain(|report| {
            let is_drained = self.view.shared.evacuation_of(&report.agent.id).is_some();
            report.presence == Presence::InUse && !is_drained
        });
        candidates.sort_by_key(|report| homes.iter().any(|(_, home)| home.id == report.agent.id));
        let mut first_refusal = None;
        for report in candidates {
            if let Err(why) = self.refuse_lacking(report, &demand) {
                first_refusal = first_refusal.or(Some(why));
                continue;
            }
            let copy = PlannedCopy {
                app: id.clone(),
                backup: Some(Arc::clone(backup)),
                replaced: None,
                has_instance: false,
            };
            return Ok(VolumePlan {
                copies: vec![copy],
                backup: Some(Arc::clone(backup)),
                ..self.empty_plan(&report.agent.id)
            });
        }
        Err(first_refusal
            .unwrap_or_else(|| refusal(RefusalReason::Unavailable, "no agent is in use".into())))
    }
}
