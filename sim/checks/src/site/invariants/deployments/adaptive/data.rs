//! Tracks each volume, and requires a cause for every change of its state.

use super::super::scene::Scene;
use super::super::timeouts::not_late;
use super::super::truth::Truth;
use crate::operator::model::Verdict;
use crate::site::Context;
use crate::site::generator::deployers::apps::{Behaviour, build_of};
use crate::site::generator::deployers::pods;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    App, AppView, Change, KillCause, PathId, Request, Retention, Selection, Services, Task,
    VolumeState, VolumeView,
};
use tepui_core::model::{OfferOperation, ResourceOperation, TaskState};
use tepui_core::resources::{Resource, Resources, Scalar};
use tepui_core::time::Wall;

pub const KEEP_VOLUMES: Duration = Duration::from_secs(50);

const KEPT: &str = "services.volumes-are-kept";
const RESIZES: &str = "services.resizes-reserve-first";
/// The scheduler reclaims the retained volumes of removed apps when another app has waited 30 s for
/// disk space. This is slightly less, because the leader's clock may drift.
const WAITED: Duration = Duration::from_millis(29_500);
/// The disk space of each agent in the scenarios.
const DISK: Scalar = Scalar::from_units(420);

type Key = Arc<str>;

#[derive(Debug, Default)]
pub struct Data {
    /// The volumes that the leader showed after its last step.
    seen: BTreeMap<Key, VolumeView>,
    /// The volumes that must not be lost: volumes that a ready process has used, and spare volumes
    /// that were created successfully.
    precious: BTreeSet<Key>,
    /// The volumes that a leader has dropped for a valid reason.
    given_up: BTreeSet<Key>,
    /// For each volume that belongs to no app, when it was detached.
    left_at: BTreeMap<Key, Duration>,
    /// The volumes that an earlier leader detached from their app. A new leader keeps them for an
    /// hour.
    inherited: BTreeSet<Key>,
    /// For each app, since when too few tasks of its current build have been ready.
    waiting: BTreeMap<PathId, Duration>,
    /// The volumes that the last request wipes. `replacing` and `attaching` list the volumes that
    /// this request replaces and attaches.
    wiping: BTreeSet<Key>,
    replacing: BTreeSet<Key>,
    attaching: BTreeSet<Key>,
}

fn listed(leader: &Services) -> BTreeMap<Key, VolumeView> {
    let all = leader.volumes().into_iter();
    all.map(|view| (Arc::clone(&view.key), view)).collect()
}

fn key_of(item: &Resource) -> Option<&Key> {
    let mut labels = item.kind.reservations.last()?.labels.iter();
    labels.find_map(|(name, key)| (**name == *"instance").then_some(key))
}

/// Whether this is a spare volume that the master has offered although its agent never created it.
/// The real `tepui volumes` commands detect that when they copy data into the volume. Simulated
/// users attach a volume without copying data, so they must wipe such a volume instead.
pub fn was_never_made(cx: &Context<'_>, volume: &VolumeView) -> bool {
    let has_had_task = !volume.sizes.is_empty();
    if has_had_task {
        return false;
    }
    let agent = volume.agent.as_ref();
    let reserved = agent.and_then(|agent| cx.reserved_on(&agent.hostname));
    reserved.is_some_and(|all| all.iter().all(|item| key_of(item) != Some(&volume.key)))
}

/// The disk space that one instance of the app needs.
fn size(app: &App) -> Scalar {
    let volumes = app.persistent_volumes();
    Scalar::from_units(volumes.iter().map(|(_, one)| one.size_mib as u32).sum())
        .saturating_add(app.disk)
}

impl Data {
    pub fn on_request(&mut self, request: &Request) {
        (self.wiping, self.replacing, self.attaching) = Default::default();
        let keys = |wanted: &dyn Fn(&VolumeView) -> bool| {
            let views = self.seen.values().filter(|view| wanted(view));
            views.map(|view| Arc::clone(&view.key)).collect()
        };
        match request {
            Request::Wipe(key) => self.wiping = [Arc::clone(key)].into(),
            Request::Kill {
                tasks: Selection::Tasks(ids),
                wipe: true,
            } => self.wiping = keys(&|view| view.task_id.iter().any(|id| ids.contains(id))),
            Request::Apply { intent, .. } if let [change] = &intent.changes[..] => match change {
                Change::Attach { volumes, replace } => {
                    (self.attaching, self.replacing) = (volumes.clone(), replace.clone());
                }
                Change::Rollback(_) => self.attaching = keys(&|v| v.state == VolumeState::Kept),
                _ => {}
            },
            _ => {}
        }
    }

    /// Adds the tasks whose volumes the last request replaces to `truth.doomed`, so that their
    /// kills count as requested by the user.
    pub fn doom_replaced(&self, truth: &mut Truth) {
        let replaced = self.replacing.iter().filter_map(|key| self.seen.get(key));
        (truth.doomed).extend(replaced.filter_map(|view| view.task_id.clone()));
    }

    pub fn on_leader(&mut self, leader: &Services) -> Verdict {
        self.seen = listed(leader);
        let kept = self.seen.values().filter(|view| view.kept.is_some());
        self.inherited = kept.map(|view| Arc::clone(&view.key)).collect();
        self.given_up.retain(|key| !self.seen.contains_key(key));
        let mut wanted = self.precious.difference(&self.given_up);
        match wanted.find(|key| !self.seen.contains_key(*key)) {
            Some(key) => Err((KEPT, format!("a new leader has no volume {key}"))),
            None => Ok(()),
        }
    }

    pub fn on_step(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        apps: &BTreeMap<PathId, AppView>,
        has_returned: bool,
    ) -> Verdict {
        let earlier = std::mem::replace(&mut self.seen, listed(leader));
        for (key, before) in &earlier {
            let was_attached = before.state == VolumeState::Attached;
            let Some(view) = self.seen.get(key) else {
                let is_named = self.wiping.contains(key) || !self.precious.contains(key);
                if !is_named && !self.may_go(cx, before, apps) {
                    let state = before.state;
                    return Err((KEPT, format!("{key} is given up, and was {state:?}")));
                }
                self.given_up.insert(Arc::clone(key));
                continue;
            };
            let is_attached = view.state == VolumeState::Attached;
            let is_removed = !apps.contains_key(&view.definition.app.id);
            if was_attached && !is_attached && !is_removed && !self.replacing.contains(key) {
                return Err((KEPT, format!("{key} is taken from its app")));
            }
            if is_attached && !was_attached && !has_returned && !self.attaching.contains(key) {
                return Err((KEPT, format!("{key} is given to an app without a request")));
            }
            if is_attached && !was_attached {
                cx.probe("services.volume-taken-back");
            }
        }
        self.note_waiting(apps, cx.now());
        self.note_use(cx, leader)
    }

    /// Checks that every volume whose retention time has expired was deleted. Call this only when
    /// the leader is idle, and its wall clock has not jumped during its term.
    pub fn none_is_late(&self, now: Wall) -> Verdict {
        for volume in self.seen.values() {
            if volume.state == VolumeState::Kept
                && volume.retention == Retention::Timed
                && !self.inherited.contains(&volume.key)
                && let Some((since, _)) = volume.kept
            {
                let kept_for = Duration::from_millis((now.0 - since.0).max(0).unsigned_abs());
                not_late(|| format!("{} is kept", volume.key), kept_for, KEEP_VOLUMES)?;
            }
        }
        Ok(())
    }

    /// Whether the scheduler may delete a retained volume: either it has expired, or it occupies
    /// disk space for which an app has waited long enough.
    fn may_go(
        &self,
        cx: &mut Context<'_>,
        volume: &VolumeView,
        apps: &BTreeMap<PathId, AppView>,
    ) -> bool {
        let left_at = self.left_at.get(&volume.key);
        let has_expired = left_at.is_some_and(|at| *at + KEEP_VOLUMES.mul_f64(0.99) <= cx.now());
        if volume.state == VolumeState::Kept && has_expired {
            cx.probe("services.volume-expired");
            return true;
        }
        let host = volume.agent.as_ref().map(|agent| &agent.hostname);
        let reserved = host.and_then(|host| cx.reserved_on(host));
        let free = reserved.map_or(Scalar::ZERO, |all| DISK.saturating_sub(all.scalar("disk")));
        let lacks_space = |(id, since): (&PathId, &Duration)| {
            let app = apps.get(id).map(|view| &view.definition.app);
            *since + WAITED <= cx.now() && app.is_some_and(|app| size(app) > free)
        };
        let gives_way = matches!(volume.state, VolumeState::Kept | VolumeState::Replaced)
            && self.waiting.iter().any(lacks_space);
        if gives_way {
            cx.probe("services.volume-gave-way");
        }
        gives_way
    }

    fn note_waiting(&mut self, apps: &BTreeMap<PathId, AppView>, now: Duration) {
        let waits = |view: &AppView| {
            let serving = view.tasks.values().filter(|task| task.is_ready());
            let short = serving.count() < view.instances as usize || view.deployment.is_some();
            view.definition.app.is_resident() && short
        };
        self.waiting.retain(|id, _| apps.get(id).is_some_and(waits));
        for (id, _) in apps.iter().filter(|(_, view)| waits(view)) {
            self.waiting.entry(id.clone()).or_insert(now);
        }
    }

    /// Marks a volume as one that must not be lost, once the scheduler has stored that it was used
    /// or created.
    fn note_use(&mut self, cx: &mut Context<'_>, leader: &Services) -> Verdict {
        for (key, view) in &self.seen {
            if view.state != VolumeState::Attached {
                self.left_at.entry(Arc::clone(key)).or_insert(cx.now());
            } else if cx.is_stored() {
                self.left_at.remove(key);
            }
            let task = view.task_id.as_ref().and_then(|id| leader.task(id));
            let task = task.filter(|task| task.is_ready());
            let given = task.and_then(|task| pods::resources(cx, task));
            let is_made = view.state == VolumeState::Spare && view.agent.is_some();
            if cx.is_stored() && (given.is_some() || is_made) {
                self.precious.insert(Arc::clone(key));
            }
            if let Some((task, given)) = task.zip(given) {
                let app = &task.definition.app;
                if given.scalar("mem") != app.mem || given.scalar("disk") < size(app) {
                    return Err((RESIZES, format!("{} runs with {given}", task.id)));
                }
            }
        }
        Ok(())
    }

    pub fn launch(&self, cx: &mut Context<'_>, scene: &Scene<'_>, task: &Task) -> Verdict {
        let Some(key) = task.reservation.as_ref() else {
            return Ok(());
        };
        let attached = self
            .seen
            .values()
            .filter(|v| v.state == VolumeState::Attached);
        if attached.clone().all(|view| view.key != *key) {
            return Err((
                KEPT,
                format!("{} uses {key}, which is not its own", task.id),
            ));
        }
        let is_idle = |v: &&VolumeView| v.task_id.is_none() && self.precious.contains(&v.key);
        let count = attached.clone().count();
        let instances = scene.wanted.instances as usize;
        if let Some(idle) = attached.into_iter().find(is_idle)
            && **key == *task.id.as_str()
            && count > instances
            && !scene.is_held
        {
            let found = format!("{} gets a new volume in place of {}", task.id, idle.key);
            return Err((KEPT, found));
        }
        if self.precious.contains(key) {
            cx.probe("services.volume-reused");
        }
        Ok(())
    }

    pub fn on_operation(&self, operation: &OfferOperation) -> Verdict {
        let OfferOperation::Resources {
            operation: ResourceOperation::Destroy { volumes },
            ..
        } = operation
        else {
            return Ok(());
        };
        let mut keys = volumes.iter().filter_map(key_of);
        match keys.find(|key| self.precious.contains(*key) && !self.given_up.contains(*key)) {
            Some(key) => Err((KEPT, format!("{key} is destroyed"))),
            None => Ok(()),
        }
    }
}

/// Checks that a task with a volume is not killed if its replacement cannot fit on the same agent.
pub fn kill(scene: &Scene<'_>, task: &Task, before: &Task) -> Verdict {
    let is_replaced = task.kill == Some(KillCause::Replaced) && task.reservation.is_some();
    let is_running = [task, before]
        .iter()
        .all(|one| one.reported == TaskState::Running);
    if is_replaced && is_running && Behaviour::of(scene.wanted) == Behaviour::Huge {
        let id = &task.id;
        let build = build_of(scene.wanted);
        return Err((
            RESIZES,
            format!("{id} is killed for build {build}, which does not fit"),
        ));
    }
    Ok(())
}

/// Describes a reservation that is unused, or larger than needed.
pub fn difference(cx: &Context<'_>, leader: &Services) -> Option<String> {
    let volumes = listed(leader);
    for host in cx.connected_agents() {
        let all = cx.reserved_on(host)?;
        for key in all.iter().filter_map(key_of) {
            let reserved = all.filter(|item| key_of(item) == Some(key));
            let needed: Resources = match volumes.get(key) {
                None => Resources::EMPTY,
                Some(view) if view.state != VolumeState::Attached => reserved.volumes(),
                Some(view) => match view.task_id.as_ref().and_then(|id| leader.task(id)) {
                    Some(task) => pods::resources(cx, task).unwrap_or_default(),
                    // Skip an attached volume without a task: an instance that was removed by
                    // scaling down keeps its reservation.
                    None => continue,
                },
            };
            if reserved != needed {
                return Some(format!("{host} reserves {reserved}, and needs {needed}"));
            }
        }
    }
    None
}
