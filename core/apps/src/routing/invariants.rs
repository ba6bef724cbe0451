//! The invariants of [`Routing`].

use super::{Apps, Routing, latest_apps};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

impl Routing {
    /// Checks the incrementally published view of the cluster network against the tasks.
    /// Call this only if all apps have converged.
    pub(crate) fn check_network(&self, apps: Apps<'_>) -> Result<(), String> {
        let network = &self.network;
        let view = network.view();
        if view.settings().is_none() {
            return Ok(());
        }
        let mut newest = BTreeMap::new();
        let services = apps.services.values();
        for task in services.flat_map(|service| service.tasks().all().values()) {
            if let Some(address) = network.address_of(task) {
                let known = newest.entry(address).or_insert(task);
                if (task.staged_at, &task.id) > (known.staged_at, &known.id) {
                    *known = task;
                }
            }
        }
        for (address, instance) in view.instances() {
            let task = newest.remove(&address);
            let actual =
                task.map(|task| (task.app_id().as_str(), task.accepts_traffic(), task.number));
            if actual != Some((&*instance.app, instance.is_ready, instance.number)) {
                return Err(format!(
                    "{address} is published as {instance:?}, but is {actual:?}"
                ));
            }
        }
        if let Some((address, task)) = newest.first_key_value() {
            return Err(format!("{} has {address}, and is not published", task.id));
        }
        let addresses: BTreeSet<u32> = view.apps().values().map(|app| app.address).collect();
        if addresses.len() != view.apps().len() {
            return Err("two apps have the same virtual address".into());
        }
        Ok(())
    }

    pub(crate) fn check_indices(&self, apps: Apps<'_>) -> Result<(), String> {
        if self.ingress.has_exact_indices(latest_apps(apps.catalog)) {
            Ok(())
        } else {
            Err("the indices of domains and labels differ from the apps".into())
        }
    }
}
