//! An app that mounts named volumes: when and where its tasks may start, and why they wait.
//!
//! A task that writes keeps its record until it has ended, even if it is unreachable and its app
//! was removed. So the records alone show whether the next writer may start.

use super::directory::{Gate, MountWait};
use super::held::is_new;
use super::tasks::{Class, Condition};
use super::{Context, Service, Shared};
use crate::api::{KillCause, Task};
use crate::definition::{App, Definition, KillSelection};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::procedure::ProcedureId;
use tepui_core::time::Time;
use tepui_workload::Agent;

/// Not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Mounting {
    hold: Option<ProcedureId>,
    pub step_hold: Option<super::StepHold>,
    /// The agent with the volumes of the version that is launched next.
    pub host: Option<Arc<Agent>>,
    /// Whether the last offer of that agent did not fit.
    pub is_cramped: bool,
    /// For a new named volume: since when the offers of its agent have lacked it.
    pub missed_since: Option<Time>,
    /// For a new named volume: when this leader first saw it offered after the latest request.
    pub offered_since: Option<Time>,
}

/// Whether a kill cannot reach this task, which keeps its record because it may still write.
pub(super) fn is_absent_writer(task: &Task) -> bool {
    task.kill.is_some()
        && task.unreachable_since.is_some()
        && task.definition.app.writes_named_volume()
}

impl Service {
    /// Stops all tasks of an app and starts none, or closes a named volume, until
    /// [`Self::release_hold`]. It must converge afterwards. The procedure's record stores this.
    pub fn hold(&mut self, procedure: &ProcedureId) {
        self.mounting.hold = Some(procedure.clone());
    }

    pub fn release_hold(&mut self) {
        self.mounting.hold = None;
        self.is_woken = true;
    }

    pub fn held_by(&self) -> Option<&ProcedureId> {
        self.mounting.hold.as_ref()
    }

    /// The version from which the missing tasks are launched.
    pub fn launch_version(&self) -> Option<&Arc<Definition>> {
        self.refill_version().or(self.active.as_ref())
    }

    pub(super) fn has_mounts(&self) -> bool {
        self.active.as_ref().is_some_and(|one| one.app.has_mounts())
    }

    /// Whether `app` is an earlier version whose own volumes were replaced by named ones. Its tasks
    /// would get new, empty volumes.
    fn has_lost_own_volumes(&self, app: &App) -> bool {
        self.has_mounts() && app.is_resident()
    }

    /// Whether the named volumes allow one more task of the version that is launched next.
    pub(super) fn may_mount(&self, shared: &Shared) -> bool {
        self.launch_version().is_none_or(|definition| {
            let app = &definition.app;
            !self.has_lost_own_volumes(app)
                && shared.named.check_launch(app, shared.is_reconciled).is_ok()
        })
    }

    /// Whether a rolling update must start its canaries first, because the previous version cannot
    /// run beside them or has lost its volumes.
    pub(super) fn cannot_refill(&self, app: &App, shared: &Shared) -> bool {
        self.fallback().is_some_and(|previous| {
            previous.app.must_stop_before(app)
                || app.takes_data_from_step()
                || self.has_lost_own_volumes(&previous.app)
                || shared.named.check_volumes(&previous.app).is_err()
        })
    }

    /// Records the launch of a task of `definition`.
    pub(super) fn record_writer(&mut self, definition: &Definition, cx: &mut Context<'_>) {
        let config = Some(definition.last_config_change_at);
        if definition.app.writes_named_volume() && self.last_writer != config {
            self.last_writer = config;
            self.store(cx);
        }
    }

    /// Whether the next task must run the unapproved version `app`, because such a version has
    /// taken over the data. The previous version may be unable to read it, or would use older data.
    pub(super) fn needs_new_writer(&self, app: &App) -> bool {
        let Some(previous) = self.fallback() else {
            return false;
        };
        let takes_over = app.is_only_writer()
            || app.takes_data_from_step()
            || previous.app.must_stop_before(app)
            || self.has_lost_own_volumes(&previous.app);
        takes_over && self.last_writer > Some(previous.version) && self.tasks.count(is_new) == 0
    }

    /// Whether the app waits for an operation on its named volumes, or for the choice of their
    /// data.
    pub(super) fn awaits_named_data(&self, shared: &Shared) -> bool {
        let mut mounts = self.active.iter().flat_map(|active| active.app.mounts());
        self.held_by().is_some()
            || self.is_stopped_for_step()
            || mounts.any(|mount| {
                let status = shared.named.statuses().get(&mount.volume);
                status.is_some_and(|one| matches!(one.gate, Gate::Held(_) | Gate::Undecided))
            })
    }

    pub(super) fn stop_if_held(&mut self, cx: &mut Context<'_>) {
        if self.held_by().is_some() {
            let is_alive = |class: Class| class.condition != Condition::Ending;
            let order = KillSelection::default();
            self.kill_some(usize::MAX, is_alive, order, KillCause::Requested, cx);
        }
    }

    /// In a rolling update to `app`: kills the outdated tasks beside which no new task may write,
    /// whatever the upgrade strategy says.
    pub(super) fn stop_previous_writers(&mut self, app: &App, cx: &mut Context<'_>) {
        let outdated = self.tasks.members(|class| class.is_outdated);
        let writers = outdated.filter(|task| task.kill.is_none());
        let writers = writers.filter(|task| task.definition.app.must_stop_before(app));
        let task_ids: Vec<TaskId> = writers.map(|task| task.id.clone()).collect();
        for task_id in task_ids.iter().take(*cx.budget) {
            self.kill(task_id, KillCause::Replaced, cx);
        }
    }

    /// Binds the next tasks, which run `app`, to the agent of their volumes, and makes the app
    /// converge when those change.
    pub(super) fn follow_volumes(&mut self, app: &App, shared: &mut Shared) {
        let host = shared.named.host_of(app);
        if host != self.mounting.host.as_ref() {
            self.mounting.host = host.cloned();
            self.mounting.is_cramped = false;
            self.is_woken = true;
        }
        if self.missing > 0 || self.action.is_some() {
            shared.named.watch(app);
            if let Some(active) = &self.active {
                shared.named.watch(&active.app);
            }
        }
    }

    /// Decides again what becomes of an unreachable task, after one of its volumes has changed its
    /// agent.
    pub fn review_absent_task(&mut self, task_id: &TaskId, cx: &mut Context<'_>) {
        if let Some(task) = self.tasks.get(task_id)
            && task.unreachable_since.is_some()
        {
            self.set_deadline(task, cx.now, cx.shared);
        }
    }

    /// What keeps the next task from starting, if the app lacks an up-to-date instance.
    pub fn mount_wait<'a>(&'a self, shared: &'a Shared) -> Option<MountWait<'a>> {
        let app = &self.launch_version()?.app;
        if !app.has_mounts() {
            return None;
        }
        let is_old = self.old_task_filter();
        let kept = self
            .tasks
            .count(|class| class.is_instance() && !is_old(class));
        if self.missing == 0 && kept >= self.wanted() {
            return None;
        }
        shared.named.check_launch(app, shared.is_reconciled).err()
    }

    /// Explains a hold, or the [`Self::mount_wait`].
    pub fn why_not_mounting(&self, shared: &Shared) -> Option<String> {
        if let Some(procedure) = self.held_by() {
            return Some(format!(
                "It is stopped while the operation {procedure} works on its volumes."
            ));
        }
        if let Some(why) = self.why_step_hold() {
            return Some(why.into());
        }
        if self.has_lost_own_volumes(&self.launch_version()?.app) {
            return Some(
                "Its previous version cannot start, because named volumes have replaced its own: \
                 continue or roll back its deployment."
                    .into(),
            );
        }
        let host = |name: &str| {
            shared
                .named
                .site(name)
                .map_or("", |one| &one.agent.hostname)
        };
        Some(match self.mount_wait(shared)? {
            MountWait::Closed(name) => {
                format!(
                    "It waits for the volume {name}, {}.",
                    why_closed(name, shared)
                )
            }
            MountWait::Split(one, other) => format!(
                "Its volume {one} is on {}, but {other} is on {}: bring them together with `tepui \
                 volumes move`.",
                host(one),
                host(other)
            ),
            MountWait::Unenforced => {
                "It waits for the leading master to confirm the named volumes.".into()
            }
            MountWait::Writer(name, task_id, task) if task.app == self.id => format!(
                "It waits until its task {task_id} has stopped, which writes to the volume {name}."
            ),
            // The reader may not be allowed to see the other app.
            MountWait::Writer(name, ..) => format!(
                "It waits until a task of another app has stopped, which writes to the volume \
                 {name}. `tepui volumes` shows that task."
            ),
            MountWait::UnknownTask => {
                "It waits until an unknown task has stopped, which may write to its volumes.".into()
            }
            MountWait::Unlisted(name) => format!(
                "It waits until {} has reported which tasks use the volume {name}. That agent must \
                 be connected.",
                host(name)
            ),
            MountWait::Reconciliation => {
                "It waits for the master to report which tasks may write to its volumes.".into()
            }
        })
    }
}

/// Completes a sentence about a volume that is not open.
fn why_closed(name: &str, shared: &Shared) -> String {
    let status = shared.named.statuses().get(name);
    match (status.map(|one| &one.gate), shared.named.site(name)) {
        (None | Some(Gate::Unused), _) => "which has left its group's definition".into(),
        (Some(Gate::Held(procedure)), _) => format!("on which the operation {procedure} works"),
        (Some(Gate::Undecided), _) => "of which there may be a newer copy".into(),
        (Some(Gate::Wiped(_)), _) => "whose wiped data a task may still use".into(),
        (Some(Gate::Open | Gate::Creating), None) => "which has no host yet".into(),
        (Some(Gate::Open | Gate::Creating), Some(site)) => {
            format!("which is being created on {}", site.agent.hostname)
        }
    }
}
