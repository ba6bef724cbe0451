//! Tracks acknowledged changes, to compare them with the state that leaders show.

use crate::operator::model::Verdict;
use crate::site::generator::deployers::apps::build_of;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::{
    ActionKind, App, AppChange, Change, Changed, Definition, Deployment, PathId, Services, Version,
};

const SURVIVES: &str = "services.acknowledged-changes-survive";
const PORTS: &str = "services.ports-are-exclusive";

#[derive(Debug, Default)]
pub(crate) struct Acknowledged {
    apps: BTreeMap<PathId, Arc<Definition>>,
    version: Version,
    /// Whether the scheduler may have stored a change that was never acknowledged.
    pub is_uncertain: bool,
}

/// The fields of an app that users set, excluding the fields that the scheduler fills in.
fn essence(app: &App) -> impl PartialEq {
    (
        app.instances,
        app.env.clone(),
        app.labels.clone(),
        app.upgrade,
    )
}

impl Acknowledged {
    pub fn on_changed(&mut self, change: &Change, changed: &Changed) -> Verdict {
        let deployment = &changed.deployment;
        if let Change::Apps { apps, .. } = change {
            for ((id, change), stored) in apps.iter().zip(&changed.apps) {
                if matches!(change, AppChange::Replace(app) if essence(app) != essence(&stored.app))
                {
                    return Err((SURVIVES, format!("{id} is not stored as it was sent")));
                }
            }
        }
        let may_restart = matches!(change, Change::Restart(_) | Change::Rollback(_));
        for app in &deployment.apps {
            // A restart or a rollback may replace tasks even if the build is the same.
            if may_restart {
                continue;
            }
            let Some((before, after)) = app.before.as_ref().zip(app.after.as_ref()) else {
                continue;
            };
            if !before.app.service_ports().eq(after.app.service_ports()) {
                return Err((PORTS, format!("{} loses its service port", app.id)));
            }
            let is_same = build_of(&before.app) == build_of(&after.app);
            let mut actions = deployment.steps.iter().flatten();
            let replaces = actions.any(|a| a.app == app.id && a.kind == ActionKind::Restart);
            if is_same && (before.last_config_change_at != after.last_config_change_at) {
                let found = format!("{} counts as changed", app.id);
                return Err(("services.no-needless-restart", found));
            }
            if !is_same && !replaces && after.app.instances > 0 {
                return Err((
                    SURVIVES,
                    format!("the tasks of {} are not replaced", app.id),
                ));
            }
        }
        self.on_stored(deployment);
        Ok(())
    }

    /// Records a stored deployment. This is needed for automatic rollbacks, which no response
    /// reports.
    pub fn on_stored(&mut self, deployment: &Deployment) {
        // Ignore a deployment that is already recorded. A later leader may have shown the change
        // before its response arrived.
        if deployment.version > self.version {
            self.version = deployment.version;
            for app in &deployment.apps {
                match &app.after {
                    Some(after) => self.apps.insert(app.id.clone(), Arc::clone(after)),
                    None => self.apps.remove(&app.id),
                };
            }
        }
    }

    /// Compares the acknowledged changes with the leader's state. Call this only while all of the
    /// leader's writes are stored.
    pub fn compare(&mut self, leader: &Services, is_request_open: bool) -> Verdict {
        let root = leader.group(&PathId::root()).expect("the root exists");
        let views = leader.apps(&PathId::root()).into_iter();
        let apps: BTreeMap<_, _> = views
            .map(|view| (view.definition.app.id.clone(), view.definition))
            .collect();
        let is_ahead = root.version > self.version && (self.is_uncertain || is_request_open);
        if !is_ahead && (root.version, &apps) != (self.version, &self.apps) {
            let shown = root.version;
            let expected = self.version;
            let found = format!("the apps of version {shown} are not those of {expected}");
            return Err((SURVIVES, found));
        }
        (self.apps, self.version, self.is_uncertain) = (apps, root.version, false);
        let mut owners = BTreeMap::new();
        for (id, definition) in &self.apps {
            let mut ports = definition.app.service_ports();
            if let Some(other) = ports.find_map(|port| owners.insert(port, id)) {
                return Err((PORTS, format!("{id} has the service port of {other}")));
            }
        }
        let mut locked = BTreeSet::new();
        for view in leader.deployments() {
            let mut apps = view.deployment.apps.iter();
            if let Some(app) = apps.find(|app| !locked.insert(app.id.clone())) {
                let found = format!("two deployments change {}", app.id);
                return Err(("services.deployments-are-not-at-war", found));
            }
        }
        Ok(())
    }
}
