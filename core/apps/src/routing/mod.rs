//! The routing machine decides how traffic reaches apps: by addresses and names on the cluster
//! network, and by domains and ports on load balancers.
//!
//! **State.** [`Routing`] has the hosts and addresses of the cluster network, the owners of
//! domains, the certificates, the latest reports of hosts and load balancers, and a timer for each
//! kill that waits for the hosts. The published instances are derived from the apps' tasks.
//!
//! **Inputs** are [`Input`] and [`crate::RoutingRequest`]. It reads the apps through [`Apps`].
//! [`Routing::check`] decides whether a change of apps is accepted.
//!
//! **Outputs** are [`Order`]s, the events `RoutesChanged` and `NetworkChanged`, and writes under
//! the keys `network`, `network-host:`, `address:`, `host-services`, `domain:`, `acme`,
//! `acme-directory` and `certificate:`.
//!
//! | module | contents |
//! |---|---|
//! | [`interface`] | inputs, outputs and the view of the apps |
//! | [`network`] | subnets, virtual addresses, and the view that hosts poll |
//! | [`ingress`] | load balancer hosts, domains and certificates |
//! | [`changes`] | what each input does to these two |
//! | [`checks`], [`naming`] | which changes of apps are rejected |
//! | [`handover`] | addresses that a deployment moves between its apps |
//! | [`views`] | routes, alerts and hints |

mod changes;
mod checks;
mod handover;
mod ingress;
mod interface;
mod invariants;
mod naming;
mod network;
mod views;

pub use ingress::{InvalidPortList, PortList};
pub use interface::{Apps, Input, Order, Turn};
use network::ClusterNetwork;
pub use network::POLLING as NETWORK_POLLING;

use crate::Writes;
use crate::catalog::Catalog;
use crate::definition::{App, PathId};
use crate::service::NetworkAccess;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use ingress::Ingress;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Now;
use tepui_core::timers::Timers;
use tepui_core::wire::DecodeError;
use tepui_network::Join;
use tepui_workload::Network;

/// The cluster network and the ingress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Routing {
    network: ClusterNetwork,
    /// When the kill of each task stops waiting for the hosts of the cluster network.
    drain_timers: Timers<TaskId>,
    ingress: Ingress,
    /// How many changes of the cluster network the driver has been told about.
    announced_changes: u64,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    network::trace(tracer);
    ingress::trace(tracer);
}

#[cfg(test)]
pub use ingress::trace_released;

/// The latest definitions of all apps.
fn latest_apps(catalog: &Catalog) -> impl Iterator<Item = &App> {
    catalog.apps(&PathId::root()).map(|one| &*one.app)
}

impl Routing {
    /// Loads the stored state under a new leader, and publishes all apps and tasks before any host
    /// can read the view.
    ///
    /// Stored addresses that must be assigned or released are left for the first step, which can
    /// write. So the [apps with an address](Self::apps_with_address) must converge in it.
    pub fn restore(
        now: Now,
        term: u64,
        entries: &Entries,
        apps: Apps<'_>,
    ) -> Result<Routing, DecodeError> {
        let mut network = ClusterNetwork::restore(now, term, entries)?;
        if network.settings().is_some() {
            for service in apps.services.values() {
                for task in service.tasks().all().values() {
                    network.publish_task(&task.id, Some(task));
                }
            }
            for id in Vec::from_iter(network.apps().cloned()) {
                let latest = apps.catalog.app(&id).map(|definition| &*definition.app);
                if network.needs_address(&id, latest) {
                    network.publish_app(&id, latest, &mut Writes::default());
                }
            }
        }
        Ok(Routing {
            network,
            drain_timers: Timers::default(),
            ingress: Ingress::restore(now.mono, entries, latest_apps(apps.catalog))?,
            announced_changes: 0,
        })
    }

    pub fn apps_with_address(&self) -> impl Iterator<Item = &PathId> {
        self.network.apps()
    }

    /// Writes the entries that an export needs.
    pub fn store_all(&self, writes: &mut Writes) {
        self.network.store_all(writes);
        self.ingress.domains.store_all(writes);
    }

    /// Adds the stored state to the `parts` of [`crate::Services::lasting_state`].
    pub fn lasting_state(&self, parts: &mut BTreeMap<String, String>) {
        parts.insert("the ingress".into(), self.ingress.lasting_state());
        parts.insert("the network".into(), format!("{:?}", self.network.view()));
    }

    /// Completes a deserialised machine with its indices, which are not serialised.
    pub fn rebuild_indices(&mut self, catalog: &Catalog) {
        self.ingress.rebuild_indices(latest_apps(catalog));
    }
}

impl NetworkAccess for Routing {
    fn excluded_agents(&self, app: &App) -> BTreeSet<AgentId> {
        if app.network.is_cluster() {
            self.network.unusable_agents()
        } else {
            BTreeSet::new()
        }
    }

    fn joining_network(&self, app: &App) -> Network {
        Network::joining(&Join {
            group: app.id.ancestors().next().unwrap_or("/").into(),
            segments: app.naming.segments.clone(),
            version: Some(self.network.feed().version()),
        })
    }
}
