//! Describes the scheduler's apps in the form that [placement predictions](crate::placement) need.

use super::Services;
use crate::api::{ActionKind, AppDifference, Change, Deployment};
use crate::definition::{App, Definition, PathId};
use crate::placement::{AppPlacement, Reliability};
use crate::service::{DataHold, Service};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::time::{Now, Wall};

impl Services {
    /// Returns the input from which tools predict where an app's tasks go. It describes the app in
    /// its latest version, as if its step in a running deployment had started. If its rolling
    /// update waits for a user, returns [`Services::placement_until_approval`] instead.
    pub fn placement(&self, id: &PathId) -> Option<AppPlacement> {
        if let Some(until_approval) = self.placement_until_approval(id) {
            return Some(until_approval);
        }
        self.stored_app(id)?;
        let latest = Arc::clone(self.catalog.app(id)?);
        let service = self.services.get(id)?;
        let is_restart = self.deployments.is_restarting(id);
        let is_changing =
            is_restart || service.awaits_approval() || service.active() != Some(&latest);
        let action = if is_restart {
            Some(ActionKind::Restart)
        } else {
            None
        };
        // A paused deployment launches no task beyond the number of instances that the app had
        // before it. That limit does not apply to a rolling update that waits for approval.
        let instance_limit = if service.awaits_approval() {
            None
        } else {
            service.instance_limit_while_paused()
        };
        Some(AppPlacement {
            is_changing,
            canaries: service.canaries(),
            paused_at: instance_limit,
            ..self.placement_after(&latest, action)
        })
    }

    /// Returns an app's placement data for the time while its rolling update waits for a user to
    /// promote or resume it. During that time, missing tasks start in the previous version. Returns
    /// `None` if no rolling update is waiting.
    pub fn placement_until_approval(&self, id: &PathId) -> Option<AppPlacement> {
        let service = self.services.get(id)?;
        let previous = Arc::clone(service.version_until_approval()?);
        Some(AppPlacement {
            wanted: service.wanted(),
            // This tells the tools that the placement describes the previous version.
            is_held: true,
            ..self.placement_after(&previous, None)
        })
    }

    /// Returns the version that keeps running beside an app's canaries until they are promoted, or
    /// `None` if the planned `deployment` of `change` has no canaries for that app. Capacity
    /// predictions use this, because both versions need resources until the promotion.
    #[must_use]
    pub fn version_beside_canaries(
        &self,
        change: &Change,
        deployment: &Deployment,
        app: &AppDifference,
        now: Now,
    ) -> Option<Arc<Definition>> {
        let apps = self.apps_for_deployments();
        self.deployments
            .version_beside_canaries(change, deployment, app, now, apps)
    }

    /// Estimates whether new tasks of `app` would work. `is_connected` returns whether an agent is
    /// connected. The estimate is based on the app's tasks so far. Prediction tools use it so that
    /// they do not assume that a crashing version becomes ready.
    #[must_use]
    pub fn reliability(
        &self,
        app: &App,
        now: Wall,
        is_connected: &dyn Fn(&AgentId) -> bool,
    ) -> Reliability {
        match self.services.get(&app.id) {
            Some(service) => service.reliability(app, now, is_connected),
            None => Reliability::Works,
        }
    }

    /// Whether the scheduler would claim no capacity for tasks of `definition` for now, because the
    /// app has kept crashing. That can last much longer than [`Services::reliability`] shows it.
    #[must_use]
    pub fn is_claim_paused(&self, definition: &Definition, now: Wall) -> bool {
        let service = self.services.get(&definition.app.id);
        service.is_some_and(|service| service.is_claim_paused(definition, now))
    }

    /// Returns the versions from which tasks of an app may be launched: the latest one, the active
    /// one, and the last working one, which is used while a rolling update waits for approval.
    /// Prediction tools check the reliability of each, to model versions whose tasks crash.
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

    /// Returns the data that tools need to predict where an app's tasks would be placed if a
    /// deployment started `action` with `definition` now. Does not change the scheduler's state.
    /// For the canaries of such a deployment, see [`Services::version_beside_canaries`].
    pub fn placement_after(
        &self,
        definition: &Arc<Definition>,
        action: Option<ActionKind>,
    ) -> AppPlacement {
        let id = &definition.app.id;
        // A hold is a reason for which an app with persistent volumes must not launch tasks: a
        // search for volumes after the masters were restored from a backup, or a choice between
        // copies of its data that a user must make.
        let mut owners = definition.app.mounted_volumes();
        if definition.app.is_resident() {
            owners.insert(id.clone());
        }
        let mut owners = owners.iter();
        let hold = owners.find_map(|owner| Some((owner, self.volumes.hold_of_volumes(owner)?)));
        let (why_no_data, is_searching) = match hold {
            Some((_, DataHold::Searching(_))) => (None, true),
            Some((owner, hold)) => (hold.explain(owner).map(|(_, why)| why), false),
            None => (None, false),
        };
        let service = self
            .services
            .get(id)
            .cloned()
            .unwrap_or_else(|| Service::new(id.clone()));
        let mut placement = AppPlacement {
            why_no_data,
            is_searching,
            may_reclaim: self.volumes.may_reclaim(self.apps_for_volumes()),
            ..service.into_placement(definition, action, &self.shared.config)
        };
        let host = self.shared.named.host_of(&definition.app);
        placement.census.pin(host.map(|agent| agent.id.clone()));
        placement
    }
}
