//! A change that was parsed from an HTTP request, but not yet passed to the scheduler.
//!
//! A partial update depends on the current definition. It is therefore resolved in the scheduler's
//! loop, immediately before the scheduler handles the change, so that concurrent updates of
//! different fields do not overwrite each other. The scheduler and its flight recording see only
//! the resulting complete change.

use crate::hints::Hints;
use std::sync::Arc;
use tepui_apps::{AppChange, Change, Mode, PathId, Services};
use tepui_formats::marathon::read::AppUpdate;

/// A change that a client has requested: either a complete `Change`, or the app updates from a
/// `PUT` or `PATCH` request.
#[derive(Clone)]
pub enum PendingChange {
    Complete(Change),
    /// The updates from a `PUT` or `PATCH` request, each with the id of the app that it applies to.
    Updates {
        apps: Vec<(PathId, AppUpdate)>,
        mode: Mode,
    },
    /// An update that has only the key `instances`. It overrides the number that autoscaling has
    /// chosen.
    Instances {
        app: (PathId, AppUpdate),
        mode: Mode,
    },
}

impl From<Change> for PendingChange {
    fn from(change: Change) -> PendingChange {
        PendingChange::Complete(change)
    }
}

impl PendingChange {
    pub fn resolve(self, services: &Services, hints: &Hints) -> Change {
        let (updates, mode, only_scales) = match self {
            PendingChange::Complete(change) => return change,
            PendingChange::Updates { apps, mode } => (apps, mode, false),
            PendingChange::Instances { app, mode } => (vec![app], mode, true),
        };
        let mut apps = Vec::new();
        for (id, update) in updates {
            let change = match update {
                AppUpdate::Revert(version) => AppChange::Revert(version),
                AppUpdate::Patch(patch) => {
                    let current = services.stored_app(&id);
                    let scaled = current.filter(|_| only_scales);
                    match hints.collect(|hints| patch.apply(current, hints)) {
                        // Without `partialUpdate`, the same body resets all other settings.
                        Ok(app)
                            if scaled.is_some_and(|old| old.differs_only_in_instances(&app)) =>
                        {
                            AppChange::Scale(app.instances)
                        }
                        Ok(app) => AppChange::Replace(Arc::new(app)),
                        Err(problems) => AppChange::Invalid(problems),
                    }
                }
            };
            apps.push((id, change));
        }
        Change::Apps { apps, mode }
    }
}
