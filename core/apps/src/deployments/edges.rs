//! Deployments in which each app waits only for its own dependencies.
//!
//! The plan of such a deployment has one step of scaling and restarting for each *stage*, which is
//! one change of its intent. An app of the current step is *pending* until its dependencies have
//! reached their awaited states, and keeps its previous version meanwhile. That is not stored: an
//! app is pending if its new version is not active.

use super::running::Running;
use super::{Apps, Deployments, Order, Turn};
use crate::api::{Action, ActionKind, AppDifference};
use crate::catalog::Catalog;
use crate::definition::{Awaited, Definition, PathId, Publication, Version};
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::time::Now;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Edges {
    /// For each pending app, the dependencies for which it still waits.
    pending: BTreeMap<PathId, BTreeMap<PathId, Awaited>>,
    /// For each dependency, the apps that have waited for it.
    dependents: BTreeMap<PathId, Vec<PathId>>,
}

impl Edges {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn is_pending(&self, app: &PathId) -> bool {
        self.pending.contains_key(app)
    }

    /// Records that `app` has reached `state`. Returns the apps that wait no longer.
    fn reach(&mut self, app: &PathId, state: Awaited) -> Vec<PathId> {
        let mut released = Vec::new();
        for dependent in self.dependents.get(app).into_iter().flatten() {
            let Some(awaited) = self.pending.get_mut(dependent) else {
                continue;
            };
            if awaited.get(app).is_some_and(|wanted| *wanted <= state) {
                awaited.remove(app);
            }
            if awaited.is_empty() {
                self.pending.remove(dependent);
                released.push(dependent.clone());
            }
        }
        released
    }

    /// Explains what a pending app waits for.
    pub(super) fn why_pending(&self, app: &PathId) -> Option<String> {
        let awaited = self.pending.get(app)?;
        let (first, state) = awaited.first_key_value()?;
        let state = match state {
            Awaited::Started => "has started",
            Awaited::Healthy => "is ready",
            Awaited::Completed => "has completed",
        };
        let others = match awaited.len() - 1 {
            0 => String::new(),
            more => format!(", and for {more} more"),
        };
        Some(format!("It waits until {first} {state}{others}."))
    }
}

/// Whether the deployment has activated the new version of `app`, or removes the app.
fn is_reached(app: &AppDifference, services: &BTreeMap<PathId, Service>) -> bool {
    let Some(after) = &app.after else { return true };
    let active = services.get(&app.id).and_then(Service::active);
    active.is_some_and(|active| active.version == after.version)
}

fn is_stage(step: &[Action]) -> bool {
    matches!(step[0].kind, ActionKind::Scale | ActionKind::Restart)
}

impl Running {
    /// Whether the current step scales or restarts apps, and does not remove or create them.
    pub(super) fn is_scaling(&self) -> bool {
        is_stage(self.actions())
    }

    /// Whether an address that moves between two of its apps does so only when it ends. A rollback
    /// must not wait, because the app that has the address may be broken.
    pub(super) fn hands_routes_over(&self) -> bool {
        self.follows_edges && !self.rollout_state.is_rollback
    }

    /// Makes the apps of the current step pending that have dependencies in it, and are not
    /// reached yet. With `holds_all`, that includes unreached apps without any.
    pub(super) fn hold_back(
        &mut self,
        catalog: &Catalog,
        services: &BTreeMap<PathId, Service>,
        holds_all: bool,
    ) {
        if !self.follows_edges || !self.is_scaling() {
            return;
        }
        let mut edges = Edges::default();
        let open = self.open.iter().filter_map(|id| self.difference(id));
        for app in open.filter(|app| !is_reached(app, services)) {
            let awaited = catalog.dependencies_among(&app.id, &self.open);
            for id in awaited.keys() {
                edges
                    .dependents
                    .entry(id.clone())
                    .or_default()
                    .push(app.id.clone());
            }
            if holds_all || !awaited.is_empty() {
                edges.pending.insert(app.id.clone(), awaited);
            }
        }
        self.open.retain(|app| !edges.is_pending(app));
        self.edges = edges;
    }

    /// The new definitions whose actions are not finished.
    fn unfinished(&self) -> impl Iterator<Item = &Arc<Definition>> {
        let later = self.plan.steps[self.step() + 1..].iter().flatten();
        let later: BTreeSet<&PathId> = later.map(|action| &action.app).collect();
        let afters = self.plan.apps.iter().filter_map(|app| app.after.as_ref());
        afters.filter(move |after| {
            let id = &after.app.id;
            later.contains(id) || self.open.contains(id) || self.edges.is_pending(id)
        })
    }

    /// A step that is not finished, if ending the deployment would start apps without it.
    pub(super) fn skipped_step(&self, apps: Apps<'_>) -> Option<&PathId> {
        let step = self.unfinished().find(|after| after.run_order.is_some())?;
        let mut others = self.plan.apps.iter().filter(|app| app.id != step.app.id);
        let has_unreached = others.any(|app| !is_reached(app, apps.services));
        has_unreached.then_some(&step.app.id)
    }

    /// Corrects the `targets` of a rollback, so that an unreached app keeps what it runs. After
    /// forced changes, its previous version may be one that was never activated.
    pub(super) fn keep_unreached(&self, targets: &mut [AppDifference], apps: Apps<'_>) {
        for target in targets {
            if self.follows_edges && !is_reached(target, apps.services) {
                target.before = apps
                    .services
                    .get(&target.id)
                    .and_then(Service::active)
                    .cloned();
            }
        }
    }

    /// What the rollback restores after this deployment has failed in the app `failed`.
    ///
    /// Unreached apps must not get their new versions, and unfinished ones must not stay half
    /// replaced. Finished apps return only with `reverts_all`, and most of an earlier stage stay.
    pub(super) fn targets_after_failure(
        &self,
        failed: &PathId,
        reverts_all: bool,
        now: Now,
        apps: Apps<'_>,
    ) -> Vec<AppDifference> {
        let mut targets = Vec::new();
        let mut staying = Vec::new();
        let stages = self.plan.steps[..self.step()].iter();
        let actions = stages.filter(|step| is_stage(step)).flatten();
        let earlier = BTreeSet::from_iter(actions.map(|action| &action.app));
        for app in &self.plan.apps {
            let (Some(after), Some(service)) = (&app.after, apps.services.get(&app.id)) else {
                continue;
            };
            let goes_back = if self.open.contains(&app.id) {
                reverts_all || app.id != *failed
            } else if earlier.contains(&app.id) && !trades_address(app, &self.plan.apps) {
                // The definitions of a file are independent, and this one has succeeded.
                false
            } else {
                // The previous version may be unable to read what a database has written since.
                reverts_all && !after.app.is_only_writer()
            };
            let before = if !is_reached(app, apps.services) {
                service.active().cloned()
            } else if service.is_step_due() && app.id != *failed {
                app.before.clone()
            } else if goes_back
                && !after.app.is_step()
                && let Some(last_good) = apps.last_good_version(app, now)
            {
                Some(last_good)
            } else {
                staying.push(after);
                continue;
            };
            targets.push(AppDifference {
                before,
                ..app.clone()
            });
        }
        for removed in self.plan.apps.iter().filter(|app| app.after.is_none()) {
            let is_succeeded =
                |before: &Arc<Definition>| staying.iter().any(|after| takes_over(after, before));
            if !removed.before.iter().any(is_succeeded) {
                targets.push(removed.clone());
            }
        }
        targets.sort_by(|one, other| one.id.cmp(&other.id));
        targets
    }
}

fn addresses<'a>(versions: impl IntoIterator<Item = &'a Arc<Definition>>) -> BTreeSet<String> {
    let published = versions
        .into_iter()
        .flat_map(|one| &one.app.routing.published);
    published.map(Publication::address).collect()
}

/// Whether an address moves between `app` and another one of `all`. If only one of them were rolled
/// back, both or neither would publish it.
fn trades_address(app: &AppDifference, all: &[AppDifference]) -> bool {
    let changed = &addresses(&app.before) ^ &addresses(&app.after);
    if changed.is_empty() {
        return false;
    }
    let others = all.iter().filter(|other| other.id != app.id);
    let versions = others.flat_map(|other| other.before.iter().chain(&other.after));
    !addresses(versions).is_disjoint(&changed)
}

/// Whether `next` has a volume or an address of `removed` that they cannot share.
fn takes_over(next: &Definition, removed: &Definition) -> bool {
    let (next, removed) = (&next.app, &removed.app);
    let has_volume = removed.mounted_names().into_iter().any(|name| {
        let accesses = next.access_to(name).zip(removed.access_to(name));
        accesses.is_some_and(|(one, other)| one.conflicts_with(other))
    });
    let taken = BTreeSet::from_iter(next.routing.published.iter().map(Publication::address));
    let mut published = removed.routing.published.iter();
    has_volume
        || published.any(|one| taken.contains(&one.address()))
        || (next.id.team() == removed.id.team() && next.name_shared_with(removed).is_some())
}

impl Deployments {
    /// Finds the pending apps of the restored deployments.
    pub fn restore_edges(&mut self, catalog: &Catalog, services: &BTreeMap<PathId, Service>) {
        for running in self.running.values_mut() {
            // Another change may have removed a dependency. Such an app starts when it converges.
            running.hold_back(catalog, services, true);
        }
    }

    /// The steps that a deployment has ordered to run, and has not seen finish, with their orders.
    pub fn open_run_orders(&self) -> Vec<(PathId, Version)> {
        let unfinished = self.running.values().flat_map(Running::unfinished);
        let orders = unfinished.filter_map(|after| Some((after.app.id.clone(), after.run_order?)));
        orders.collect()
    }

    /// The unfinished apps of the deployment that locks `app`, if that follows edges or
    /// `is_of_release`. A change that supersedes it must take them over, or they would start
    /// without waiting, or keep their outdated tasks.
    pub fn unfinished_beside(
        &self,
        app: &PathId,
        is_of_release: bool,
    ) -> impl Iterator<Item = &Arc<Definition>> {
        let running = self.locking(app);
        let running = running.filter(|running| running.follows_edges || is_of_release);
        running.into_iter().flat_map(Running::unfinished)
    }

    /// All apps of the deployment that locks `app`, if they may have to wait for each other.
    pub fn waiting_beside(&self, app: &PathId) -> &[AppDifference] {
        match self.locking(app) {
            Some(running) if running.hands_routes_over() => &running.plan.apps,
            _ => &[],
        }
    }

    /// For each app of [`Self::unfinished_beside`], the number of unfinished stages before its own.
    pub fn stages_ahead(&self, app: &PathId) -> BTreeMap<&PathId, u32> {
        let mut ahead = BTreeMap::new();
        if let Some(running) = self.locking(app).filter(|running| running.follows_edges) {
            let steps = running.plan.steps[running.step()..].iter();
            for (count, stage) in (0..).zip(steps.filter(|step| is_stage(step))) {
                ahead.extend(stage.iter().map(|action| (&action.app, count)));
            }
        }
        ahead
    }

    /// Starts a pending app that has nothing to wait for, and the apps that waited for `app` to
    /// start.
    pub(super) fn follow_edges(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        let Some(running) = self.locking_mut(app) else {
            return;
        };
        if running.edges.is_empty() {
            return;
        }
        if running
            .edges
            .pending
            .get(app)
            .is_some_and(BTreeMap::is_empty)
        {
            running.edges.pending.remove(app);
            return running.activate(app, turn);
        }
        let service = turn.apps().services.get(app);
        if running.open.contains(app)
            && !running.rollout_state.is_paused
            && service.is_some_and(Service::has_started)
        {
            self.release(app, Awaited::Started, turn);
        }
    }

    /// Activates the apps for which `app` has reached the last awaited state.
    pub(super) fn release(&mut self, app: &PathId, state: Awaited, turn: &mut Turn<'_>) {
        let Some(running) = self.locking_mut(app) else {
            return;
        };
        for released in running.edges.reach(app, state) {
            running.activate(&released, turn);
        }
    }
}

impl Running {
    fn activate(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        let actions = self.actions();
        let index = actions.binary_search_by(|action| action.app.cmp(app));
        let kind: ActionKind = actions[index.expect("a pending app has an action")].kind;
        self.open.insert(app.clone());
        let wanted = turn.apps().catalog.app(app).cloned();
        turn.order(app, Order::Activate(wanted, kind));
    }
}
