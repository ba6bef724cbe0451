//! Describes apps for [predictions](crate::placement).

use super::Services;
use crate::api::{ActionKind, Changed, Error};
use crate::definition::{Definition, PathId};
use crate::placement::AppPlacement;
use crate::service::Service;
use crate::{Change, Writes};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use tepui_core::time::Now;

impl Services {
    /// An app with its latest version, as if its step of an open deployment had begun.
    pub fn placement(&mut self, id: &PathId) -> Option<AppPlacement> {
        let latest = Arc::clone(self.catalog.app(id)?);
        let service = self.services.get(id)?;
        let is_restart = self.deployments.is_restarting(id);
        let is_changing = is_restart || service.is_held() || service.active() != Some(&latest);
        let action = is_restart.then_some(ActionKind::Restart);
        Some(AppPlacement {
            is_changing,
            ..self.placement_after(&latest, action)
        })
    }

    /// An app as if a deployment began `action` with this version now.
    pub fn placement_after(
        &mut self,
        definition: &Arc<Definition>,
        action: Option<ActionKind>,
    ) -> AppPlacement {
        let id = &definition.app.id;
        self.update_data_hold(id);
        let service = self.services.get(id).cloned();
        let service = service.unwrap_or_else(|| Service::new(id.clone()));
        AppPlacement {
            may_reclaim: self.may_reclaim(),
            ..service.into_placement(definition, action, &self.shared.config)
        }
    }

    /// The deployment that a change would start. Nothing is changed.
    ///
    /// # Errors
    /// As the real request. Unlike a dry run, this includes locks unless `force` is set.
    pub fn plan(&mut self, change: &Change, force: bool, now: Now) -> Result<Changed, Error> {
        let step = &mut Writes::default();
        let changed = self.change(change, force, true, &mut super::Turn { now, step })?;
        let apps = changed.deployment.apps.iter();
        let locks = apps.filter_map(|app| self.deployments.locking(&app.id));
        let locks: BTreeSet<_> = locks.map(|running| running.plan.id.clone()).collect();
        let is_forced = force || matches!(change, Change::Rollback(_) | Change::Return(_));
        if !locks.is_empty() && !is_forced {
            return Err(Error::Locked(locks.into_iter().collect()));
        }
        Ok(changed)
    }
}
