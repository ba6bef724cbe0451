//! The internal state that a new leader must restore, for comparisons in simulations.

use super::Services;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

impl Services {
    /// Describes the state that must survive a failover and that no other read method shows, keyed
    /// by the name of each part. The strings are only meant for comparison and display.
    #[must_use]
    pub fn lasting_state(&self) -> BTreeMap<String, String> {
        let mut parts = BTreeMap::new();
        parts.insert("the catalog".into(), self.catalog.lasting_state());
        parts.insert("the roles".into(), self.roles.lasting_state());
        parts.insert("the hosts".into(), self.shared.hosts.lasting_state());
        parts.insert("the kept volumes".into(), format!("{:?}", self.kept));
        parts.insert("the backups".into(), self.lasting_backups());
        parts.insert("the ingress".into(), self.ingress.lasting_state());
        parts.insert("the network".into(), format!("{:?}", self.network()));
        for running in self.deployments.iter() {
            let undo = (&running.groups_before, &running.enforced_before);
            let text = format!("{:?} {undo:?}", running.rollout_state);
            parts.insert(format!("the deployment {}", running.plan.id), text);
        }
        for (id, service) in &self.services {
            // Skip the empty services that a new leader creates for apps which a current deployment
            // step removes.
            if service.active().is_some() || self.catalog.app(id).is_some() {
                parts.insert(format!("the app {id}"), service.lasting_state());
            }
        }
        parts
    }
}
