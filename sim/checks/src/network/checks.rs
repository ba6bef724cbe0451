//! The invariants about hosts' views, virtual addresses and domains.

use super::Context;
use super::hosts::Host;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{App, AppView, KillCause, PathId, Services, Site, Task};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::scheduler::replicated::Replicated;
use tepui_network::host::Translation;
use tepui_network::{Subnet, Update, Version, View, Zone};

/// A kill stops waiting for the hosts after five seconds of the leader's clock, which may be fast.
const KILL_WAITS: Duration = Duration::from_millis(4_900);

/// The groups from which connections are tried.
pub(super) const GROUPS: [&str; 3] = ["/", "/shop", "/blog"];

/// The leader's view and definitions when it sent an update.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub view: View,
    pub version: Version,
    /// The subnet of the host that has polled.
    pub subnet: Option<Subnet>,
    apps: Vec<Arc<App>>,
}

impl Snapshot {
    pub fn of(leader: &Services, update: &Update) -> Snapshot {
        let views = leader.apps(&PathId::root()).into_iter();
        Snapshot {
            view: leader.network().clone(),
            version: update.version,
            subnet: update.subnet,
            apps: views.map(|one| Arc::clone(&one.definition.app)).collect(),
        }
    }

    fn allows(&self, group: &str, id: &str) -> bool {
        let app = self.apps.iter().find(|app| app.id.as_str() == id);
        let is_listed = |app: &Arc<App>| {
            app.routing.is_open || app.routing.allowed.iter().any(|one| one.as_str() == group)
        };
        Zone::of_app(id).as_str() == group || app.is_some_and(is_listed)
    }
}

/// A kill that the current leader has decided on, or has taken over.
#[derive(Debug)]
struct Kill {
    since: Duration,
    /// The hosts that kept up then, and have been on the network ever since.
    awaited: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// The address and the app of each instance that has passed its readiness check.
    passed: BTreeSet<(Ipv4Addr, String)>,
    kills: BTreeMap<TaskId, Kill>,
    /// The stored virtual address of each app that is on the network.
    addresses: BTreeMap<PathId, Ipv4Addr>,
    /// For each domain, the group that was its only publisher, and has published it ever since.
    owners: BTreeMap<String, Zone>,
}

fn must_drain(task: &Task) -> bool {
    task.reported == TaskState::Running && task.kill != Some(KillCause::Removed)
}

impl Checks {
    pub fn on_ready(&mut self, address: Ipv4Addr, app: &PathId) {
        self.passed.insert((address, app.to_string()));
    }

    pub fn on_leader(&mut self) {
        self.kills.clear();
    }

    /// Checks a host's view after an update. The host compares its kernel with the same snapshot.
    pub fn on_update(&self, cx: &mut Context<'_>, name: &str, view: &View, expected: &Snapshot) {
        if *view != expected.view {
            let found = format!("{name} has {view:?} instead of {:?}", expected.view);
            cx.violate("network.views-converge", found);
        }
        for app in view.apps().keys() {
            for address in view.backends(app, &BTreeSet::new()) {
                if !self.passed.contains(&(address, app.to_string())) {
                    let found = format!("{name} routes {app} to {address}, which is not ready");
                    cx.violate("network.only-ready-instances-get-connections", found);
                }
            }
        }
        for (address, instance) in view.instances() {
            for group in GROUPS {
                let app = &instance.app;
                let is_admitted = view.admits(&Zone::of_group(group), address);
                if is_admitted && !expected.allows(group, app) {
                    let found = format!("{name} lets {group} connect to {app} at {address}");
                    cx.violate("network.zones-are-separate", found);
                }
            }
        }
    }

    /// Checks that the hosts no longer route to a task at `address` for which a kill is sent.
    pub fn on_kill(&self, cx: &mut Context<'_>, task: &Task, address: Ipv4Addr, hosts: &[Host]) {
        let Some(kill) = self.kills.get(&task.id) else {
            return;
        };
        if !must_drain(task) || kill.awaited.is_empty() {
            return;
        }
        if cx.now() - kill.since >= KILL_WAITS {
            return cx.probe("network.kill-timed-out");
        }
        cx.probe("network.kill-confirmed");
        let apps = cx.leader().map(|leader| leader.network().apps());
        let Some(app) = apps.and_then(|apps| apps.get(task.app_id().as_str())) else {
            return;
        };
        let translation = Translation {
            service: app.address(),
            backend: address,
        };
        for host in hosts.iter().filter(|one| kill.awaited.contains(&one.name)) {
            if host.translates(translation) {
                let found = format!("{} is signalled while {} routes to it", task.id, host.name);
                cx.violate("network.kills-wait-for-hosts", found);
            }
        }
    }

    pub fn on_step(&mut self, cx: &mut Context<'_>, leader: &Services, hosts: &[Host]) {
        let views = leader.apps(&PathId::root());
        if !hosts.is_empty() {
            self.watch_kills(cx.now(), leader, hosts);
        }
        self.check_addresses(cx, leader, &views);
        self.check_domains(cx, leader, &views);
    }

    fn watch_kills(&mut self, now: Duration, leader: &Services, hosts: &[Host]) {
        // This includes the tasks of a deleted app, which no view lists.
        let ids = leader.tasks();
        let tasks = ids.iter().filter_map(|(id, _)| leader.task(id));
        for task in tasks.filter(|task| task.kill.is_some()) {
            self.kills.entry(task.id.clone()).or_insert_with(|| {
                let awaited = hosts
                    .iter()
                    .filter(|host| must_drain(task) && host.keeps_up(now));
                Kill {
                    since: now,
                    awaited: awaited.map(|host| host.name.clone()).collect(),
                }
            });
        }
        self.kills.retain(|id, _| leader.task(id).is_some());
        let members = leader.network().hosts();
        for kill in self.kills.values_mut() {
            kill.awaited
                .retain(|name| members.values().any(|member| member.hostname == *name));
        }
    }

    fn check_addresses(&mut self, cx: &mut Context<'_>, leader: &Services, views: &[AppView]) {
        let apps = views.iter().map(|view| &view.definition.app);
        let joined = apps.filter(|app| app.network.is_cluster());
        let joined: BTreeSet<&PathId> = joined.map(|app| &app.id).collect();
        self.addresses.retain(|id, _| joined.contains(id));
        for id in joined {
            let entry = leader.network().apps().get(id.as_str());
            let address = entry.map(tepui_network::AppEntry::address);
            match (self.addresses.get(id).copied(), address) {
                (None, Some(address)) if cx.is_stored() => {
                    self.addresses.insert(id.clone(), address);
                }
                (None, Some(_)) => {}
                (Some(before), Some(address)) if before == address => {}
                (before, _) => {
                    let found = format!("{id} had the address {before:?}, and now {address:?}");
                    cx.violate("network.addresses-are-stable", found);
                }
            }
        }
    }

    fn check_domains(&mut self, cx: &mut Context<'_>, leader: &Services, views: &[AppView]) {
        const INVARIANT: &str = "network.domains-have-one-owner";
        let mut published: BTreeMap<&String, Vec<(Zone, &Site)>> = BTreeMap::new();
        let mut served: BTreeMap<String, BTreeSet<Zone>> = BTreeMap::new();
        let mut addresses = BTreeSet::new();
        for app in views.iter().map(|view| &view.definition.app) {
            let zone = Zone::of_app(app.id.as_str());
            for site in app.routing.sites() {
                let sites = published.entry(&site.domain).or_default();
                sites.push((zone.clone(), site));
            }
            let routes = leader.routes(&app.id);
            if routes.len() < app.routing.published.len() {
                cx.probe("network.route-not-served");
            }
            for route in routes {
                let address = route.publication.address();
                if let Some(address) = addresses.replace(address) {
                    cx.violate(INVARIANT, format!("{address} leads to two apps"));
                }
                let zones = served.entry(route.publication.name()).or_default();
                zones.insert(zone.clone());
            }
        }
        self.owners.retain(|domain, owner| {
            let mut sites = published.get(domain).into_iter().flatten();
            sites.any(|(zone, _)| zone == owner)
        });
        for (domain, sites) in &published {
            let (first, _) = &sites[0];
            if cx.is_stored() && sites.iter().all(|(zone, _)| zone == first) {
                self.owners.insert((*domain).clone(), first.clone());
            }
            let served = served.remove(*domain).unwrap_or_default();
            let could_own = |owner: &Zone| {
                let own = sites.iter().filter(|(zone, _)| zone == owner);
                let shared = own.flat_map(|(_, site)| &site.shared_with);
                let mut admitted: BTreeSet<&str> = shared.map(PathId::as_str).collect();
                admitted.insert(owner.as_str());
                served.contains(owner) && served.iter().all(|one| admitted.contains(one.as_str()))
            };
            let owner = self.owners.get(*domain);
            let is_right = match owner {
                Some(owner) => could_own(owner),
                None => served.iter().any(could_own),
            };
            if !is_right {
                let found = format!("{domain} of {owner:?} is served for {served:?}");
                cx.violate(INVARIANT, found);
            }
            if served.len() > 1 {
                cx.probe("network.domain-shared");
            }
        }
    }
}
