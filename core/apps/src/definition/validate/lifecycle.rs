//! The rules for `step`, `restartPolicy`, `dependsOn` and `optional`.

use super::{DEPENDENCIES_MAX, Rules};
use crate::definition::{Restart, SECRET_RESTART_LABEL, UnreachableStrategy};
use alloc::format;

impl Rules<'_> {
    pub(super) fn lifecycle(&mut self) {
        let app = self.app;
        let awaited = &app.lifecycle.depends_on;
        if self.at_most(awaited.len(), DEPENDENCIES_MAX, "/dependsOn") {
            for id in awaited.keys().filter(|id| id.team() != app.id.team()) {
                let message = format!("{id} is in another top-level group: use dependencies");
                self.require(false, "/dependsOn", &message);
            }
        }
        self.require(
            !app.lifecycle.is_optional || app.rollout.canaries == 0,
            "/optional",
            "cannot be used with canaries, whose failure must stop the deployment",
        );
        match app.lifecycle.restart {
            Restart::Always => {}
            Restart::OnFailure => self.may_complete("/restartPolicy"),
            Restart::Step => {
                self.may_complete("/step");
                self.step();
            }
        }
    }

    /// Refuses the settings with which an instance cannot stay stopped.
    fn may_complete(&mut self, path: &str) {
        let app = self.app;
        let settings = [
            ("a pod", app.pod.is_some()),
            ("an app on every agent", app.every_agent),
            ("autoscale", app.autoscale.is_some()),
            ("stableIdentity", app.naming.has_identity),
            ("persistent volumes: use named ones", app.is_resident()),
        ];
        for (name, is_used) in settings {
            self.require(!is_used, path, &format!("cannot be used with {name}"));
        }
    }

    fn step(&mut self) {
        let app = self.app;
        self.require(
            app.instances <= 1,
            "/instances",
            "must be 1 for a step, or 0 to skip it",
        );
        self.require(
            app.unreachable == UnreachableStrategy::Disabled,
            "/unreachableStrategy",
            "must be \"disabled\" for a step, which may still run on an unreachable host",
        );
        let settings = [
            ("/healthChecks", !app.health_checks.is_empty()),
            ("/readinessChecks", !app.readiness_checks.is_empty()),
            ("/publish", !app.routing.published.is_empty()),
            ("/rollout/canaries", app.rollout.canaries > 0),
        ];
        for (path, is_used) in settings {
            let message = "cannot be used in a step, which succeeds by its exit code";
            self.require(!is_used, path, message);
        }
        self.require(
            !app.labels.contains_key(SECRET_RESTART_LABEL),
            "/labels",
            &format!("must not have {SECRET_RESTART_LABEL}: a step never runs automatically"),
        );
    }
}
