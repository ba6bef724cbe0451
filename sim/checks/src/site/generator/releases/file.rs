//! The file of the project that gets releases.

use crate::site::generator::apps::health_check;
use crate::site::generator::path;
use crate::site::hosts::registry::OUTSIDE;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{App, Awaited, GroupUpdate, Ratio, Restart, UnreachableStrategy, UpgradeStrategy};
use tepui_core::access::CLUSTER_REGISTRY;
use tepui_core::resources::Scalar;
use tepui_workload::{Container, ContainerKind};

pub(crate) const PROJECT: &str = "/shop";
pub(crate) const DATABASE: &str = "/shop/db";
pub(crate) const STEP: &str = "/shop/migrate";
pub(crate) const WEB: &str = "/shop/web";
/// It has the image of [`WEB`].
const WORKER: &str = "/shop/worker";
/// The apps with images of their own.
pub(super) const BUILT: [&str; 3] = [DATABASE, STEP, WEB];

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    /// The tag of each of [`BUILT`].
    pub tags: BTreeMap<&'static str, String>,
    pub has_worker: bool,
    pub has_step: bool,
    /// Whether the images are pushed to the cluster, except the database's.
    pub is_pushed: bool,
}

impl File {
    pub fn image_name(&self, app: &str) -> String {
        let is_pushed = self.is_pushed && app != DATABASE;
        let host = if is_pushed { CLUSTER_REGISTRY } else { OUTSIDE };
        format!("{host}{app}:{}", self.tags[app])
    }

    fn definition(&self, id: &str) -> App {
        let mut app = App::new(path(id));
        app.mem = Scalar::from_units(32);
        app.backoff.max = Duration::from_secs(2);
        app.container = Some(Container {
            kind: ContainerKind::Mesos,
            image: Some(self.image_name(if id == WORKER { WEB } else { id })),
            ..Container::default()
        });
        if id == STEP {
            app.cmd = Some("sleep 1".into());
            app.lifecycle.restart = Restart::Step;
            app.unreachable = UnreachableStrategy::Disabled;
            return app;
        }
        app.cmd = Some("sleep infinity".into());
        app.health_checks = vec![health_check()];
        app.rollout.deadline = Some(Duration::from_secs(10));
        app.rollout.auto_revert = true;
        if id == DATABASE {
            // It stops before its successor starts.
            app.upgrade = UpgradeStrategy {
                minimum_health_capacity: Ratio::ZERO,
                maximum_over_capacity: Ratio::ZERO,
            };
        } else if id == WEB {
            app.instances = 2;
            let awaited = &mut app.lifecycle.depends_on;
            awaited.insert(path(DATABASE), Awaited::Healthy);
            if self.has_step {
                awaited.insert(path(STEP), Awaited::Completed);
            }
        }
        app
    }

    pub fn group(&self) -> GroupUpdate {
        let mut ids = vec![DATABASE, WEB];
        ids.extend(self.has_step.then_some(STEP));
        ids.extend(self.has_worker.then_some(WORKER));
        GroupUpdate {
            id: path(PROJECT),
            apps: Some(ids.iter().map(|id| self.definition(id)).collect()),
            groups: None,
            dependencies: None,
            pods: None,
            enforce_role: None,
            volumes: None,
        }
    }
}
