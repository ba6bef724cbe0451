//! Asks the guard of a caller with limited rights about all that a change would affect.

use super::Services;
use crate::api::{Change, Error, Guard};
use crate::definition::{App, PathId};
use crate::service::outlines;
use alloc::format;
use tepui_core::time::Now;

impl Services {
    pub(super) fn ask_guard(
        &self,
        guard: &Guard,
        change: &Change,
        force: bool,
        now: Now,
    ) -> Result<(), Error> {
        let cancels = force || matches!(change, Change::Rollback(_));
        let proposal = self.propose(change, now)?;
        if proposal.chooses_roles {
            // A role has quotas and reservations, which a team must not be able to pick or leave.
            let why = |why| format!("Choosing roles needs the right to change all apps: {why}");
            guard.0(&PathId::root(), None).map_err(|text| Error::Forbidden(why(text)))?;
        }
        for app in proposal.apps {
            let before = app.before.as_ref().map(|definition| &*definition.app);
            let is_new = |after: &&App| {
                let instances = after.instances;
                before.is_none_or(|before| {
                    App {
                        instances,
                        ..before.clone()
                    } != **after
                })
            };
            let after = app.after.as_ref().map(|definition| &*definition.app);
            match after.filter(is_new) {
                Some(after) => (outlines(after, &self.shared.config).into_iter())
                    .try_for_each(|outline| guard.0(&app.id, Some(outline))),
                None => guard.0(&app.id, None),
            }
            .map_err(Error::Forbidden)?;
            // The deployment that is cancelled may have apps of other teams too.
            let locking = self.deployments.locking(&app.id).filter(|_| cancels);
            for other in locking.iter().flat_map(|running| &running.plan.apps) {
                guard.0(&other.id, None).map_err(Error::Forbidden)?;
            }
        }
        Ok(())
    }
}
