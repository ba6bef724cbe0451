//! Describes apps for [predictions](crate::placement).

use super::Services;
use crate::api::{ActionKind, AppDifference, Changed, Deployment, Error};
use crate::definition::{App, Definition, PathId};
use crate::placement::{AppPlacement, Reliability};
use crate::service::{DataHold, Service};
use crate::{Change, Writes};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::time::{Now, Wall};

impl Services {
    /// An app with its latest version, as if its step of an open deployment had begun. If its
    /// upgrade waits for a person, this is [`Services::placement_until_approval`].
    pub fn placement(&self, id: &PathId) -> Option<AppPlacement> {
        if let Some(held) = self.placement_until_approval(id) {
            return Some(held);
        }
        let latest = Arc::clone(self.catalog.app(id)?);
        let service = self.services.get(id)?;
        let is_restart = self.deployments.is_restarting(id);
        let is_changing = is_restart || service.is_held() || service.active() != Some(&latest);
        let action = is_restart.then_some(ActionKind::Restart);
        Some(AppPlacement {
            is_changing,
            canaries: service.canaries(),
            paused_at: service.paused_at().filter(|_| !service.is_held()),
            ..self.placement_after(&latest, action)
        })
    }

    /// An app as it stays until a person promotes or resumes its upgrade: missing tasks start in
    /// the previous version. `None` without such an upgrade.
    pub fn placement_until_approval(&self, id: &PathId) -> Option<AppPlacement> {
        let service = self.services.get(id)?;
        let previous = Arc::clone(service.version_until_approval()?);
        Some(AppPlacement {
            wanted: service.wanted(),
            is_held: true,
            ..self.placement_after(&previous, None)
        })
    }

    /// The version that keeps the instances of an app until its canaries are promoted. `None` if
    /// the planned `deployment` of `change` has no canaries for that app.
    #[must_use]
    pub fn version_beside_canaries(
        &self,
        change: &Change,
        deployment: &Deployment,
        app: &AppDifference,
        now: Now,
    ) -> Option<Arc<Definition>> {
        let after = app.after.as_ref()?;
        if after.app.rollout.canaries == 0 {
            return None;
        }
        let brakes = self.initial_brakes(change, deployment);
        // An upgrade that is held now will count as not approved once it is superseded.
        let held = self.services.get(&app.id).filter(|one| one.is_held());
        let served = held
            .and_then(Service::fallback)
            .cloned()
            .or_else(|| self.served_before_upgrade(app, &brakes, now))?;
        let has_canaries = !after.adopts(&served) && self.needs_promotion(app, &served, &brakes);
        has_canaries.then_some(served)
    }

    /// Whether further tasks like those of `app` would work. `answers` tells whether an agent is
    /// connected.
    #[must_use]
    pub fn reliability(
        &self,
        app: &App,
        now: Wall,
        answers: &dyn Fn(&AgentId) -> bool,
    ) -> Reliability {
        match self.services.get(&app.id) {
            Some(service) => service.reliability(app, now, answers),
            None => Reliability::Works,
        }
    }

    /// The versions in which tasks of an app may be launched.
    #[must_use]
    pub fn launched_versions(&self, id: &PathId) -> Vec<Arc<Definition>> {
        let service = self.services.get(id);
        let active = service.and_then(Service::active);
        let previous = service.and_then(Service::fallback);
        let versions = self.catalog.app(id).into_iter().chain(active);
        let mut versions = Vec::from_iter(versions.chain(previous).cloned());
        versions.dedup_by_key(|definition| definition.version);
        versions
    }

    /// An app as if a deployment began `action` with this version now. For its canaries, see
    /// [`Services::version_beside_canaries`].
    pub fn placement_after(
        &self,
        definition: &Arc<Definition>,
        action: Option<ActionKind>,
    ) -> AppPlacement {
        let id = &definition.app.id;
        let hold = (definition.app.is_resident()).then(|| self.hold_of_volumes(id));
        let (why_no_data, is_searching) = match hold.flatten() {
            Some(DataHold::Searching(_)) => (None, true),
            Some(hold) => (hold.explain(id).map(|(_, why)| why), false),
            None => (None, false),
        };
        let service = self
            .services
            .get(id)
            .cloned()
            .unwrap_or_else(|| Service::new(id.clone()));
        AppPlacement {
            why_no_data,
            is_searching,
            may_reclaim: self.may_reclaim(),
            ..service.into_placement(definition, action, &self.shared.config)
        }
    }

    /// The deployment that a change would start. Nothing is changed.
    ///
    /// # Errors
    /// As the real request. Unlike a dry run, this includes the limit on deployments, and locks
    /// unless `force` is set.
    pub fn plan(&mut self, change: &Change, force: bool, now: Now) -> Result<Changed, Error> {
        let step = &mut Writes::default();
        let changed = self.change(change, force, true, &mut super::Turn { now, step })?;
        let apps = changed.deployment.apps.iter();
        let locks: BTreeSet<_> = apps
            .filter_map(|app| self.deployments.locking(&app.id))
            .map(|running| running.plan.id.clone())
            .collect();
        let is_forced = force || matches!(change, Change::Rollback(_) | Change::Return(_));
        if !locks.is_empty() && !is_forced {
            return Err(Error::Locked(locks.into_iter().collect()));
        }
        let most = self.shared.config.deployments_max;
        let adds_one = locks.is_empty() && !changed.deployment.apps.is_empty();
        if adds_one && self.deployments.len() >= most {
            return Err(Error::TooManyDeployments(most));
        }
        Ok(changed)
    }
}
