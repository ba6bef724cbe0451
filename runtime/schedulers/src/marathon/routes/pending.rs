//! A change that was parsed from an HTTP request, but not yet passed to the scheduler.
//!
//! Applying a partial update and checking permissions both depend on the current definitions. They
//! therefore run in the scheduler's loop, immediately before the scheduler handles the change, so
//! that concurrent updates of different fields do not overwrite each other. The scheduler and its
//! flight recording see only the resulting complete change.

use super::rights::Guard;
use crate::hints::Hints;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::access::Rights;
use tepui_core::time::Now;
use tepui_formats::marathon::read::AppUpdate;
use tepui_services::{AppChange, Change, Error, Intent, Mode, PathId, Request, Services};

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
}

impl From<Change> for PendingChange {
    fn from(change: Change) -> PendingChange {
        PendingChange::Complete(change)
    }
}

impl PendingChange {
    fn resolve(self, services: &Services, hints: &Hints) -> Change {
        let (updates, mode) = match self {
            PendingChange::Complete(change) => return change,
            PendingChange::Updates { apps, mode } => (apps, mode),
        };
        let mut apps = Vec::new();
        for (id, update) in updates {
            let change = match update {
                AppUpdate::Revert(version) => AppChange::Revert(version),
                AppUpdate::Patch(patch) => {
                    let current = services.stored_app(&id);
                    match hints.collect(|hints| patch.apply(current, hints)) {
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

/// A change with the parameters of its request.
pub struct PendingRequest {
    pub change: PendingChange,
    pub force: bool,
    pub dry_run: bool,
    /// The named volumes and apps that may start empty although the change leaves data behind.
    pub start_empty: BTreeSet<PathId>,
    /// Checks the caller's permissions for the change. `None` if permissions are not checked.
    pub guard: Option<Guard>,
}

impl PendingRequest {
    /// Builds the scheduler request from the current state of `services`.
    pub fn prepare(self, services: &Services, now: Now, hints: &Hints) -> Result<Request, Error> {
        let PendingRequest {
            change,
            force,
            dry_run,
            start_empty,
            guard,
        } = self;
        let change = change.resolve(services, hints);
        if let Some(guard) = &guard {
            for affected in services.affected(&Intent::of(change.clone(), force), now)? {
                guard.check(&affected).map_err(Error::Forbidden)?;
            }
        }
        let rights = guard.as_ref().map(Guard::rights);
        if !start_empty.is_empty() {
            return Ok(Request::StartingEmpty {
                change,
                force,
                dry_run,
                rights: rights.unwrap_or_else(|| Arc::new(Rights::all())),
                volumes: start_empty,
            });
        }
        Ok(match rights {
            Some(rights) => Request::Guarded {
                change,
                force,
                dry_run,
                rights,
            },
            None => Request::Change {
                change,
                force,
                dry_run,
            },
        })
    }
}
