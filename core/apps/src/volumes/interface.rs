//! Everything that enters or leaves [`Volumes`].

use super::named::named_volume_of;
use super::{Volumes, hosts::Hosts};
use crate::api::{
    Answer, BackupRequest, DeletionCause, Deployment, Event, Output, Reply, Task, VolumeSet,
};
use crate::catalog::Catalog;
use crate::definition::{App, BackupPolicy, Definition, PathId, Version};
use crate::service::{DataHold, Detached, NamedVolumes, Service};
use crate::{Config, Writes};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::ids::{AgentId, TaskId, UpdateId};
use tepui_core::model::{Offer, OperationStatus, TaskState, TaskStatus};
use tepui_core::resources::Role;
use tepui_core::time::{Now, Time};
use tepui_workload::{Agent, Kills, Pool};

/// What has happened in the scheduler.
#[derive(Clone, Copy)]
pub enum Input<'a> {
    /// A step begins.
    StepBegins,
    /// [`Volumes::deadline`] has passed. Each such input fires one timer.
    Timeout,
    /// This is a new leader's first step.
    Elected,
    /// The master has lost this agent.
    AgentLost(&'a AgentId),
    /// A procedure needs this agent, which may be lost.
    Probe(&'a AgentId),
    /// The scheduler has subscribed to a master.
    Subscribed,
    /// Offers have arrived, and no task was placed on them yet.
    Offers(&'a [Arc<Offer>]),
    /// The waiting apps are about to use the offers.
    Placing,
    /// These apps have used the offers. They may still lack disk space.
    Placed(&'a [PathId]),
    /// A period of requesting offers has ended.
    SweepEnded,
    /// The status of a task was handled. The task is as it was before.
    TaskStatus(&'a Task, &'a TaskStatus),
    /// The status of a task that no app has, or an answer to a [probe](Volumes::is_probe).
    OtherStatus(&'a TaskStatus),
    OperationStatus(&'a OperationStatus),
    /// An app is about to converge.
    Converging(&'a PathId),
    Converged(&'a PathId),
    /// No offer or task has confirmed the app's request for this volume in time.
    RequestLost(&'a PathId, &'a Arc<str>),
    /// A change that may remove apps is about to be committed.
    Removing(&'a Deployment),
    /// A change that may create apps is about to be committed. It is no rollback.
    Creating(&'a Deployment),
    /// The change with this version, which is about to be committed, removes this named volume, or
    /// replaces this app's own volumes by named ones.
    Leaving(&'a Definition, Version),
    /// A committed change has added this named volume.
    Defined(&'a PathId),
    /// The change with this version was rolled back, and its removed apps exist again.
    RolledBack(Version),
    /// A [`crate::Change::Attach`] was committed, or a procedure swaps a spare in.
    Attach {
        volumes: &'a BTreeSet<Arc<str>>,
        replace: &'a BTreeSet<Arc<str>>,
        /// Whether `volumes` are known to be exact copies of `replace`.
        has_same_data: bool,
    },
    /// A procedure no longer needs this volume. Ignored unless it is a spare.
    DeleteSpare(&'a Arc<str>),
    /// A caller with these permissions has made a change.
    Authored(&'a Deployment, &'a Rights),
    /// A user kills a task with `wipe`. Ignored unless the volume is attached.
    WipeAttached(&'a Arc<str>),
    /// A restore from the backup with this id has failed.
    RestoreFailed(&'a str),
    /// The same, because of the stored data.
    RestoreMetDamage(&'a str),
    /// The last task of a removed app has stopped.
    AppEnded(&'a PathId),
}

/// The variants of [`crate::Request`] that this machine answers.
pub enum Request {
    /// The spare is kept for this time, but at least for a day.
    Spare(PathId, AgentId, Duration),
    Wipe(Arc<str>),
    WipeRemoved(Version),
    SetAside(Arc<str>),
    /// With the ids of the backups that restores are about to read.
    Backups(BackupRequest, BTreeSet<Arc<str>>),
}

/// Timers with the same deadline fire in the order of these variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Timer {
    /// The retention period of the unattached volume with this key expires.
    Kept(Arc<str>),
    /// The next query to the master about agents whose volumes apps are waiting for.
    Hosts,
    /// The record of a deletion or of an abandoned reservation expires.
    Forget(Arc<str>),
    /// The search for volumes after a rescue of the masters is either stopped or extended.
    Search,
}

/// A change outside this machine. An order for an unknown app has no effect.
pub enum Order<'a> {
    /// Converge the app at the end of the step, because its hold may have changed.
    Converge(&'a PathId),
    ConvergeAll,
    /// Set or clear the reason for which the app must not launch tasks.
    Hold(&'a PathId, Option<DataHold>),
    /// Kill the app's task on this volume, if there is one. For a named volume, kill the tasks of
    /// all apps that mount it.
    KillTaskOn(&'a PathId, &'a Arc<str>),
    /// Give a volume to the app, for the instance with this number if that has no volume.
    Attach {
        app: &'a App,
        key: &'a Arc<str>,
        detached: Detached,
        number: Option<u32>,
    },
    /// Drop a removed app's record of this volume.
    Forget(&'a PathId, &'a Arc<str>),
    /// Set whether the app's record of this volume comes from a backup of the masters.
    SetUnverified(&'a PathId, &'a str, bool),
    /// Confirm the app's volume, which this agent offers.
    Confirm(&'a PathId, &'a Arc<str>, &'a AgentId),
    /// Keep this version of the app's definition in the archive.
    RetainVersion(&'a PathId, Version),
    ReleaseVersion(&'a PathId, Version),
    /// Request offers for a while, even if no app needs any.
    Sweep,
}

/// What this machine needs from the scheduler.
pub trait Host {
    fn apps(&self) -> Apps<'_>;

    /// Carries an order out immediately, so that [`Host::apps`] shows its result.
    fn apply(&mut self, order: Order<'_>, now: Now, step: &mut Writes);

    /// Takes a volume away from its app, which converges afterwards. `None` if it is not attached.
    fn detach(
        &mut self,
        app: &PathId,
        key: &Arc<str>,
        now: Now,
        step: &mut Writes,
    ) -> Option<Detached>;

    /// Returns which of the `kept` volumes must be deleted for a waiting task of `app` to fit on
    /// `agent`. `None` if no deletion is needed, or if none helps.
    fn volumes_to_reclaim(
        &mut self,
        app: &PathId,
        agent: &Agent,
        kept: &[Arc<str>],
        now: Now,
        step: &mut Writes,
    ) -> Option<Vec<Arc<str>>>;

    /// The offers, on which volumes are created, shrunk and destroyed.
    fn pool(&mut self) -> &mut Pool;

    fn random_id(&mut self) -> UpdateId;
}

/// What this machine can read of the apps.
#[derive(Clone, Copy)]
pub struct Apps<'a> {
    pub catalog: &'a Catalog,
    pub services: &'a BTreeMap<PathId, Service>,
    pub config: &'a Config,
    pub pool: &'a Pool,
    pub kills: &'a Kills,
    pub named: &'a NamedVolumes,
    pub term: u64,
    pub is_reconciled: bool,
}

impl<'a> Apps<'a> {
    pub(super) fn has_task(self, task_id: &TaskId) -> bool {
        let service = PathId::of_task(task_id).and_then(|id| self.services.get(&id));
        service.is_some_and(|service| service.tasks().all().contains_key(task_id))
    }

    /// The app that uses the volume `key`, or has used it.
    pub(super) fn user_of(self, key: &str) -> Option<&'a Service> {
        self.services.get(&PathId::of_volume(key)?)
    }

    /// Returns the agent of a volume that is attached to an app.
    pub fn attached_agent(self, key: &str) -> Option<&'a Arc<Agent>> {
        self.user_of(key)?.agent_of(key)
    }

    /// Identifies an attached volume to its agent.
    pub fn attached_set(self, key: &Arc<str>) -> Option<VolumeSet> {
        let app = &self.catalog.app(&PathId::of_volume(key)?)?.app;
        // An instance lacks the volumes that were added to the app until it has restarted.
        let count = match self.user_of(key)?.sizes_of(key).len() {
            0 => app.persistent_volumes().len(),
            count => count,
        };
        Some(VolumeSet {
            agent: Arc::clone(self.attached_agent(key)?),
            role: self.role_of(Some(app)),
            key: Arc::clone(key),
            count,
        })
    }

    pub fn has_task_on(self, key: &Arc<str>) -> bool {
        if let Some(id) = named_volume_of(key) {
            return self.is_mounted(&id, key);
        }
        let service = self.user_of(key);
        service.is_some_and(|service| service.task_on(key).is_some())
    }

    /// Returns the keys of the volumes that are attached to an app; none if the app was removed.
    pub(super) fn attached_keys(self, id: &PathId) -> BTreeSet<Arc<str>> {
        let service = self.catalog.app(id).and(self.services.get(id));
        let attached = service.iter().flat_map(|service| service.reservations());
        attached.map(|(key, _)| Arc::clone(key)).collect()
    }

    /// Returns the role of the app's group if the app uses it, and the scheduler's role otherwise.
    pub fn role_of(self, app: Option<&App>) -> Role {
        let own = app.and_then(App::group_role);
        own.unwrap_or(&self.config.role).clone()
    }

    pub(super) fn backup_policy(self, id: &PathId) -> Option<&'a BackupPolicy> {
        self.catalog.app(id)?.app.backup.as_ref()
    }

    pub(super) fn policy_of_volume(self, key: &str) -> Option<&'a BackupPolicy> {
        self.backup_policy(&PathId::of_volume(key)?)
    }

    pub(super) fn with_backup_policy(self) -> impl Iterator<Item = &'a PathId> {
        let all = self.services.keys();
        all.filter(move |id| self.backup_policy(id).is_some())
    }
}

/// The current step of the scheduler.
pub struct Turn<'a> {
    pub now: Now,
    /// The writes, calls and events of the whole step, which are committed together.
    pub step: &'a mut Writes,
    pub host: &'a mut dyn Host,
}

impl Turn<'_> {
    pub(super) fn apps(&self) -> Apps<'_> {
        self.host.apps()
    }

    pub(super) fn order(&mut self, order: Order<'_>) {
        self.host.apply(order, self.now, self.step);
    }

    pub(super) fn detach(&mut self, app: &PathId, key: &Arc<str>) -> Option<Detached> {
        self.host.detach(app, key, self.now, self.step)
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.step.emit(Output::Event(self.now.wall, event));
    }

    /// Schedules the app of the volume `key` to converge, because its hold may have changed.
    pub(super) fn converge_app_of(&mut self, key: &str) {
        if let Some(id) = PathId::of_volume(key) {
            self.order(Order::Converge(&id));
        }
    }

    /// Releases a reservation that has no volumes, and therefore no data.
    pub(super) fn unreserve(&mut self, key: &str, agent_id: &AgentId) {
        self.host.pool().unreserve(key, agent_id);
        // The operation may be lost, so request another offer to check the result.
        self.order(Order::Sweep);
    }
}

impl Volumes {
    pub fn handle(&mut self, input: Input<'_>, turn: &mut Turn<'_>) {
        match input {
            Input::StepBegins => self.notice_rescue(turn),
            Input::Timeout => match self.timers.pop_due(turn.now.mono) {
                Some(Timer::Kept(key)) => self.expire(&key, turn),
                Some(Timer::Hosts) => self.probe_hosts(turn),
                Some(Timer::Forget(key)) => self.forget_volume(&key, turn),
                Some(Timer::Search) => self.on_search_timer(turn),
                None => {}
            },
            Input::Elected => self.merge_records_of_earlier_release(turn),
            Input::AgentLost(agent_id) => self.probe_host_of_named_volumes(agent_id, turn),
            Input::Probe(agent_id) => self.probe_host(agent_id, turn),
            Input::Subscribed => self.forget_sent_deletions(),
            Input::Offers(offers) => self.review_reservations(offers, turn),
            Input::Placing => self.create_spares(turn),
            Input::Placed(waiting) => self.reclaim(waiting, turn),
            Input::SweepEnded => self.forget_unused_hosts(turn),
            Input::TaskStatus(task, status) => self.on_status_of_volume_task(task, status, turn),
            Input::OtherStatus(status) => self.on_other_status(status, turn),
            Input::OperationStatus(status) => self.on_operation_status(status, turn),
            Input::Converging(id) => self.update_data_hold(id, turn),
            Input::Converged(id) => self.watch_hosts_of(id, turn),
            Input::RequestLost(id, key) => self.abandon(id, key, turn),
            Input::Removing(plan) => {
                let removed = plan.apps.iter().filter(|app| app.after.is_none());
                for before in removed.filter_map(|app| app.before.as_ref()) {
                    self.keep_volumes_of_removed(before, plan.version, turn);
                }
            }
            // A removed app with the same id may still have stopping tasks, and attached volumes
            // that are due for deletion. Delete those now, so that the new app does not inherit
            // them. Kept volumes are not attached, and stay.
            Input::Creating(plan) => {
                for app in plan.apps.iter().filter(|app| app.before.is_none()) {
                    self.delete_attached_volumes(&app.id, turn);
                }
            }
            Input::Leaving(definition, since) => self.keep_without_expiry(definition, since, turn),
            Input::Defined(id) => self.return_unused(id, turn),
            Input::RolledBack(version) => {
                for key in self.kept_since(version) {
                    self.attach(&key, turn);
                }
            }
            Input::Attach {
                volumes,
                replace,
                has_same_data,
            } => self.swap_volumes(volumes, replace, has_same_data, turn),
            Input::DeleteSpare(key) => {
                if self.agent_id_of_spare(key).is_some() {
                    self.delete(key, DeletionCause::Wiped, turn);
                }
            }
            Input::Authored(plan, permissions) => self.record_author(plan, permissions, turn),
            // A task that is still stopping on a replaced volume must not delete it.
            Input::WipeAttached(key) => {
                if turn.apps().attached_agent(key).is_some() {
                    self.delete(key, DeletionCause::Wiped, turn);
                }
            }
            Input::RestoreFailed(id) => self.backups.doubt(id),
            Input::RestoreMetDamage(id) => self.backups.suspect(id, turn),
            Input::AppEnded(id) => {
                self.delete_attached_volumes(id, turn);
                self.forget_authors(id, turn);
            }
        }
    }

    /// Answers a request. A rejected one changes nothing.
    pub fn request(&mut self, request: Request, turn: &mut Turn<'_>) -> Answer {
        match request {
            Request::Spare(id, on, time) => {
                return self.add_spare(&id, on, time, turn).map(Reply::Spare);
            }
            Request::Wipe(key) => self.wipe_volume(&key, turn)?,
            Request::WipeRemoved(version) => {
                for key in self.kept_since(version) {
                    self.delete(&key, DeletionCause::Wiped, turn);
                }
            }
            Request::SetAside(key) => self.set_aside(&key, turn)?,
            Request::Backups(request, needed) => {
                return self.handle_backups(request, &needed, turn);
            }
        }
        Ok(Reply::Done)
    }

    /// When the next [`Input::Timeout`] is due.
    pub fn deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Whether this is the id of a made-up task, by which this machine learns an agent's state.
    pub fn is_probe(task_id: &TaskId) -> bool {
        Hosts::is_probe(task_id)
    }

    fn on_other_status(&mut self, status: &TaskStatus, turn: &mut Turn<'_>) {
        if Volumes::is_probe(&status.task_id) {
            return self.on_host_answer(status, turn);
        }
        // After the masters were rescued from a backup, this unknown task may be using a volume
        // that the backup does not list.
        self.extend_search(turn.now);
        let is_absent = matches!(status.state, TaskState::Unreachable | TaskState::Unknown);
        if !status.state.is_terminal() && !is_absent {
            self.dispute_volumes_of_unknown_task(status, turn);
        }
    }
}
