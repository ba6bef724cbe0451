//! The invariants about hosts' views, virtual addresses and domains.
//!
//! | invariant | checked |
//! |---|---|
//! | `kills-wait-for-hosts` | at each kill: no host that keeps up still routes to the instance |
//! | `only-ready-instances-get-connections` | at each update of a host's view |
//! | `zones-are-separate` | at each update of a host's view, against `allowFrom` |
//! | `views-converge` | at each update, against the kernel at each confirmation, and at the end |
//! | `addresses-are-stable` | after each change, and for each new leader |
//! | `domains-have-one-owner` | after each change, and for each new leader |
//!
//! `hosts/machines/invariants.rs` lists those about a single host.

use super::Check;
use crate::operator::model::Verdict;
use crate::site::generator::publishers::requests::GROUPS;
use crate::site::hosts::Fact;
use crate::site::hosts::machines::{Host, Snapshot};
use crate::site::{Context, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{App, AppView, KillCause, PathId, Services, Task};
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::TaskState;
use tepui_core::scheduler::replicated::Replicated;
use tepui_network::host::Translation;
use tepui_network::{Lookup, View, Zone};

/// A kill stops waiting for the hosts after five seconds of the leader's clock, which may be fast.
const KILL_WAITS: Duration = Duration::from_millis(4_900);

fn allows(sent: &Snapshot, group: &str, id: &str) -> bool {
    let app = sent.apps.iter().find(|app| app.id.as_str() == id);
    let is_listed = |app: &Arc<App>| {
        app.routing.is_open || app.routing.allowed.iter().any(|one| one.as_str() == group)
    };
    Zone::of_app(id).as_str() == group || app.is_some_and(is_listed)
}

/// A kill that the current leader has decided on, or has taken over.
#[derive(Debug)]
struct Kill {
    since: Duration,
    /// The hosts that kept up then, and have been on the network ever since.
    awaited: BTreeSet<String>,
}

/// Checks what the hosts' machines receive, and that kills wait for them.
#[derive(Debug, Default)]
pub(super) struct Views {
    /// The address and the app of each instance that has passed its readiness check.
    passed: BTreeSet<(Ipv4Addr, String)>,
    kills: BTreeMap<TaskId, Kill>,
}

fn hosts_of(site: &Site) -> &[Host] {
    match site.hosts.network.machines() {
        Some(machines) => &machines.hosts,
        None => &[],
    }
}

fn address_of(site: &Site, task_id: &TaskId) -> Option<Ipv4Addr> {
    site.hosts.network.machines()?.addresses.of(task_id)
}

fn must_drain(task: &Task) -> bool {
    task.reported == TaskState::Running && task.kill != Some(KillCause::Removed)
}

impl Views {
    /// Checks a host's view after an update. The host compares its kernel with the same snapshot.
    fn on_update(&self, cx: &mut Context<'_>, name: &str, view: &View, expected: &Snapshot) {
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
                if is_admitted && !allows(expected, group, app) {
                    let found = format!("{name} lets {group} connect to {app} at {address}");
                    cx.violate("network.zones-are-separate", found);
                }
            }
        }
    }

    /// Checks that the hosts no longer route to a task at `address` for which a kill is sent.
    fn on_kill(&self, cx: &mut Context<'_>, task: &Task, address: Ipv4Addr, hosts: &[Host]) {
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
        let apps = services(cx).map(|leader| leader.network().apps());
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
}

impl Check for Views {
    fn on_leader(&mut self, _: &mut Site, _: &mut Context<'_>) -> Verdict {
        self.kills.clear();
        Ok(())
    }

    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        if let Some(leader) = services(cx) {
            self.watch_kills(cx.now(), leader, hosts_of(site));
        }
        Ok(())
    }

    fn on_call(&mut self, site: &mut Site, cx: &mut Context<'_>, call: &Call) -> Verdict {
        if let Call::Kill { task_id, .. } = call
            && let Some(task) = services(cx).and_then(|leader| leader.task(task_id))
            && let Some(address) = address_of(site, task_id)
        {
            self.on_kill(cx, task, address, hosts_of(site));
        }
        Ok(())
    }

    fn on_fact(&mut self, _: &mut Site, cx: &mut Context<'_>, fact: &Fact) -> Verdict {
        match fact {
            Fact::Passed(task_id, address) => {
                let app = PathId::of_task(task_id).expect("the scheduler has made the id");
                self.passed.insert((*address, app.to_string()));
            }
            Fact::Updated { host, view, sent } => self.on_update(cx, host, view, sent),
            _ => {}
        }
        Ok(())
    }

    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        let view = services(cx)?.network();
        let host = hosts_of(site).iter().find(|one| !one.has_view(view))?;
        Some(format!("{} does not have the leader's view", host.name))
    }
}

/// Checks the virtual addresses and the domains of all apps.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// The leader's count of writes at the last check, and whether it had stored them by then.
    checked: Option<(u64, bool)>,
    /// The stored virtual address of each app that is on the network.
    addresses: BTreeMap<PathId, Ipv4Addr>,
    /// For each domain, the group that was its only publisher, and has published it ever since.
    owners: BTreeMap<String, Zone>,
}

impl Check for Routes {
    fn on_leader(&mut self, _: &mut Site, cx: &mut Context<'_>) -> Verdict {
        self.checked = None;
        if cx.leader().is_some_and(|one| one.is_rescued) {
            // The backup has the addresses and the owners of an earlier time.
            *self = Routes::default();
        }
        Ok(())
    }

    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some((leader, watched)) = services(cx).zip(cx.leader()) else {
            return Ok(());
        };
        // Only a new definition may change them. The other users write too much for more checks.
        let writes = match site.features.publishers {
            true => watched.writes,
            false => watched.definition_writes,
        };
        let is_current = (self.checked)
            .is_some_and(|(own, was_stored)| own == writes && (was_stored || !cx.is_stored()));
        if !is_current {
            self.checked = Some((writes, cx.is_stored()));
            let views = leader.apps(&PathId::root());
            self.check_addresses(cx, leader, &views);
            self.check_domains(cx, leader, &views);
        }
        Ok(())
    }
}

impl Routes {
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
                // A rollback has restored the app after the network was disabled.
                (None, None) if leader.network().settings().is_none() => {}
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
        let mut published: BTreeMap<&String, Vec<(Zone, &tepui_apps::Site)>> = BTreeMap::new();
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

/// Waits until each of the publishers' apps is routed to exactly its running instances, and each
/// automatic domain has a certificate of the current CA.
#[derive(Debug)]
pub(super) struct Convergence;

impl Check for Convergence {
    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        let leader = services(cx)?;
        let uncertified = site.acme.as_ref().and_then(|acme| acme.missing(cx, leader));
        uncertified.or_else(|| misrouted(site, cx, leader))
    }
}

/// Describes an app that is not complete, or is not routed to exactly its processes.
fn misrouted(site: &Site, cx: &Context<'_>, leader: &Services) -> Option<String> {
    for view in leader.apps(&PathId::root()) {
        let id = &view.definition.app.id;
        let is_own = |task_id: &&TaskId| PathId::of_task(task_id).as_ref() == Some(id);
        let running = Vec::from_iter(cx.processes().keys().filter(is_own));
        if view.deployment.is_some() || running.len() != view.instances as usize {
            return Some(format!("{id} has {} processes", running.len()));
        }
        let addresses = running.iter().filter_map(|one| address_of(site, one));
        let addresses = BTreeSet::from_iter(addresses);
        let backends = leader.network().backends(id.as_str(), &BTreeSet::new());
        if !backends.iter().eq(&addresses) {
            return Some(format!("{id} leads to {backends:?}, not to {addresses:?}"));
        }
        if view.definition.app.naming.has_identity
            && let Some(found) = misnamed(site, cx, leader, &view)
        {
            return Some(found);
        }
    }
    None
}

/// Describes a number that no process has in its variables, or whose name leads elsewhere.
fn misnamed(site: &Site, cx: &Context<'_>, leader: &Services, view: &AppView) -> Option<String> {
    let app = &view.definition.app;
    for number in 0..view.instances {
        let variable = ("TEPUI_INSTANCE_NUMBER".to_owned(), number.to_string());
        let task = view.tasks.values().find(|task| {
            let process = cx.processes().get(&task.id);
            let command = process.and_then(|process| process.task.command.as_ref());
            command.is_some_and(|command| command.environment.contains(&variable))
        });
        let Some(task) = task else {
            return Some(format!("no process of {} has the number {number}", app.id));
        };
        if let Some(name) = app.instance_dns_name(number) {
            let found = leader.network().lookup(app.id.as_str(), &name);
            if found != Lookup::Addresses(Vec::from_iter(address_of(site, &task.id))) {
                return Some(format!("{name} leads to {found:?}, not to {}", task.id));
            }
        }
    }
    None
}
