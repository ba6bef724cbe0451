//! The invariants of [`Deployments`].

use super::{Apps, Deployments};
use crate::api::ActionKind;
use crate::definition::PathId;
use alloc::format;
use alloc::string::String;

impl Deployments {
    /// Checks that each deployment holds the locks of its apps and deploys their latest versions,
    /// and that there are no other locks. Also checks that each app for which a deployment waits
    /// has an action in progress. This invariant lets the simulator detect conflicting or stuck
    /// deployments.
    pub(crate) fn check_locks(&self, apps: Apps<'_>) -> Result<(), String> {
        let mut locked = 0;
        for running in self.iter() {
            let id = &running.plan.id;
            for app in &running.plan.apps {
                locked += 1;
                if self.locking(&app.id).map(|running| &running.plan.id) != Some(id) {
                    return Err(format!("{id} changes {} without its lock", app.id));
                }
                if apps.catalog.app(&app.id) != app.after.as_ref() {
                    return Err(format!("{id} deploys an earlier version of {}", app.id));
                }
            }
            let is_idle =
                |app: &&PathId| apps.services.get(*app).is_none_or(|s| s.action().is_none());
            if let Some(app) = running.open().find(is_idle) {
                return Err(format!("{id} waits for {app}, which does nothing"));
            }
        }
        match self.locks.len() {
            locks if locks == locked => Ok(()),
            locks => Err(format!("there are {locks} locks for {locked} apps")),
        }
    }

    /// Checks that each app has a service, and that an unlocked app launches its latest version.
    /// Also checks that an app with an action has no active version exactly if that action is
    /// `Stop`. This invariant lets the simulator detect an accepted change that would never take
    /// effect.
    pub(crate) fn check_active_versions(&self, apps: Apps<'_>) -> Result<(), String> {
        for wanted in apps.catalog.apps(&PathId::root()) {
            if !apps.services.contains_key(&wanted.app.id) {
                return Err(format!("{} has no service", wanted.app.id));
            }
        }
        for (id, service) in apps.services {
            let is_settled = service.active() == apps.catalog.app(id) && service.action().is_none();
            if !is_settled && self.locking(id).is_none() {
                return Err(format!(
                    "{id} is not locked, and does not launch its latest version"
                ));
            }
            let is_stop = service.action() == Some(ActionKind::Stop);
            if service.action().is_some() && is_stop != service.active().is_none() {
                let action = service.action().map_or("", ActionKind::name);
                return Err(format!("{id} has the action {action}"));
            }
        }
        Ok(())
    }
}
