//! Asks the guard of a caller with limited rights about all that a change would affect.

use super::Services;
use crate::api::{Change, Error, Guard};
use crate::definition::App;
use crate::service::outline;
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
        for app in self.propose(change, now)?.apps {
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
            let new = after
                .filter(is_new)
                .map(|after| outline(after, &self.shared.config));
            guard.0(&app.id, new).map_err(Error::Forbidden)?;
            // The deployment that is cancelled may have apps of other teams too.
            let locking = self.deployments.locking(&app.id).filter(|_| cancels);
            for other in locking.iter().flat_map(|running| &running.plan.apps) {
                guard.0(&other.id, None).map_err(Error::Forbidden)?;
            }
        }
        Ok(())
    }
}
