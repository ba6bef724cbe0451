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
        let directory = format!("{:?}", self.shared.named.directory());
        parts.insert("the directory of named volumes".into(), directory);
        self.deployments.lasting_state(&mut parts);
        self.releases.lasting_state(&mut parts);
        self.volumes.lasting_state(&mut parts);
        self.procedures.lasting_state(&mut parts);
        self.routing.lasting_state(&mut parts);
        self.images.lasting_state(&mut parts);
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
