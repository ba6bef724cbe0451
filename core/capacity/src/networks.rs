//! Infers which named container networks exist from the networks that running tasks use, because
//! the cluster's export does not list them.

use crate::{Name, Uncertainty};
use alloc::collections::BTreeSet;
use alloc::string::String;
use tepui_services::{App, PathId, Services};
use tepui_workload::Network;

/// The named networks in which tasks of apps have started.
#[derive(Clone, Debug, Default)]
pub struct UsedNetworks(BTreeSet<String>);

fn names(app: &App) -> impl Iterator<Item = &String> {
    let named = match &app.network {
        Network::Named(all) => &all[..],
        Network::Host | Network::Bridge | Network::None => &[],
    };
    named.iter().map(|network| &network.name)
}

impl UsedNetworks {
    /// Adds the networks in which tasks of a scheduler's apps have started.
    pub fn add(&mut self, services: &Services) {
        for view in services.apps(&PathId::root()) {
            for task in view.tasks.values().filter(|one| one.started_at.is_some()) {
                for name in names(&task.definition.app) {
                    if !self.0.contains(name) {
                        self.0.insert(name.clone());
                    }
                }
            }
        }
    }

    /// Returns an uncertainty if the app needs a network that may not exist.
    #[must_use]
    pub fn uncertainty(&self, app: &App) -> Option<Uncertainty> {
        let network = names(app).find(|name| !self.0.contains(*name))?;
        let name = Name {
            id: app.id.as_str().into(),
            scheduler: String::new(),
        };
        Some(Uncertainty::UnusedNetwork(name, network.clone()))
    }
}
