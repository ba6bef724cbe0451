//! Runs the commands that load a dump and that test a restore, each in a scratch task on its spare.
//!
//! Only the leader that has launched such a task knows it. The next leader kills it, and starts
//! again with a new spare, because a command may have done a part of its work.

use super::record::{Record, VolumePair};
use super::{Order, Procedures, Running, Turn};
use crate::api::{Backup, BackupCommand, BackupContents};
use crate::definition::{App, PathId};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core::procedure::{Kind, Phase};

/// The commands for one spare, as they were at the start.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ScratchWork {
    /// The app in whose scratch task they run.
    pub app: PathId,
    /// Loads the backup, which is a dump.
    pub load: Option<String>,
    pub check: Option<String>,
    pub timeout: Duration,
}

impl ScratchWork {
    /// `None` if `backup` only has to be copied into the volume of `owner`.
    pub fn of(owner: &App, backup: &Backup, kind: Kind) -> Option<ScratchWork> {
        let policy = owner.backup.as_ref()?;
        let may_be_dump = backup.contents != BackupContents::Files;
        let load = policy.restore_command.clone().filter(|_| may_be_dump);
        let test = policy.test.as_ref().filter(|_| kind == Kind::TestRestore);
        (load.is_some() || test.is_some()).then(|| ScratchWork {
            app: owner.backup_app().unwrap_or(&owner.id).clone(),
            load,
            check: test.map(|test| test.command.clone()),
            timeout: policy.timeout,
        })
    }

    pub fn text_in(&self, phase: Phase) -> Option<&String> {
        match phase {
            Phase::Loading => self.load.as_ref(),
            Phase::Checking => self.check.as_ref(),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ScratchTask {
    id: TaskId,
    has_health_check: bool,
    state: ScratchState,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum ScratchState {
    Starting,
    Ready,
    Stopping,
    Stopped,
    /// It has ended in another way, with the master's words.
    Ended {
        why: String,
    },
}

impl ScratchTask {
    const fn has_ended(&self) -> bool {
        matches!(
            self.state,
            ScratchState::Stopped | ScratchState::Ended { .. }
        )
    }
}

impl Record {
    pub(super) fn is_test(&self) -> bool {
        self.common.kind == Kind::TestRestore
    }

    const fn runs_commands(&self) -> bool {
        matches!(self.common.phase, Phase::Loading | Phase::Checking)
    }
}

impl Running {
    fn awaits_command(&self, pair: &VolumePair) -> bool {
        pair.has_work_in(self.record.common.phase) && !self.done.contains(&pair.spare)
    }

    fn needs_task(&self, pair: &VolumePair) -> bool {
        // A test keeps its task from the loading to the check.
        self.record.runs_commands() && (self.record.is_test() || self.awaits_command(pair))
    }

    /// The command of the current phase, once its task is ready.
    pub(super) fn command_for(&self, pair: &VolumePair) -> Option<BackupCommand> {
        let task = self.scratch.get(&pair.spare)?;
        let work = pair.scratch.as_ref()?;
        let text = work.text_in(self.record.common.phase)?;
        (task.state == ScratchState::Ready).then(|| BackupCommand {
            task_id: task.id.clone(),
            text: text.clone(),
            timeout: work.timeout,
        })
    }

    /// Launches the scratch tasks that are needed, and stops the others. Fails if one has ended
    /// by itself.
    pub(super) fn drive_scratch(&mut self, turn: &mut Turn<'_>) -> Result<(), String> {
        if !self.record.runs_commands() {
            return Ok(());
        }
        for pair in self.record.pairs.clone() {
            // The program may not have saved what the command has loaded.
            if let Some(ScratchState::Ended { why }) =
                self.scratch.get(&pair.spare).map(|one| &one.state)
                && let Some(work) = &pair.scratch
            {
                return Err(format!("{} has ended on the new volume ({why})", work.app));
            }
            if self.needs_task(&pair) {
                self.provide_task(&pair, turn)?;
            } else {
                self.remove_task(&pair.spare, turn);
            }
        }
        // A command has a time limit of its own.
        let mut pairs = self.record.pairs.iter();
        if pairs.any(|pair| self.awaits_command(pair) && self.command_for(pair).is_some()) {
            self.wait_ends = None;
        } else if self.wait_ends.is_none() {
            self.start_waiting(turn.now);
        }
        Ok(())
    }

    fn provide_task(&mut self, pair: &VolumePair, turn: &mut Turn<'_>) -> Result<(), String> {
        let app = &pair.scratch.as_ref().expect("it has a command").app;
        if self.scratch.contains_key(&pair.spare) {
            return Ok(());
        }
        let Some(definition) = turn.view().apps.catalog.app(app).cloned() else {
            return Err(format!("{app} was destroyed meanwhile"));
        };
        let host = &mut *turn.host;
        let target = &self.record.target;
        let replaced = pair.source.as_ref().map(|source| &source.key);
        let original = replaced.or(pair.backup().map(|backup| &backup.label.volume));
        let original = original.unwrap_or(&pair.spare);
        if let Some(id) = host.launch_scratch(&definition, &pair.spare, original, target, turn.now)
        {
            let task = ScratchTask {
                id,
                has_health_check: !definition.app.health_checks.is_empty(),
                state: ScratchState::Starting,
            };
            self.scratch.insert(Arc::clone(&pair.spare), task);
        }
        Ok(())
    }

    /// The task counts until an offer shows that it no longer uses the spare.
    fn remove_task(&mut self, spare: &Arc<str>, turn: &mut Turn<'_>) {
        let target = &self.record.target;
        let Some(task) = self.scratch.get_mut(spare) else {
            return;
        };
        match task.state {
            ScratchState::Starting | ScratchState::Ready => {
                turn.order(Order::KillScratch(&task.id, target));
                task.state = ScratchState::Stopping;
            }
            ScratchState::Stopped if turn.host.shrink_spare(spare, target, turn.now) => {
                self.scratch.remove(spare);
            }
            ScratchState::Stopping | ScratchState::Stopped | ScratchState::Ended { .. } => {}
        }
    }

    pub(super) fn kill_scratch(&self, turn: &mut Turn<'_>) {
        for task in self.scratch.values().filter(|task| !task.has_ended()) {
            turn.order(Order::KillScratch(&task.id, &self.record.target));
        }
    }

    /// What the phase waits for, if it runs commands.
    pub(super) fn scratch_wait(&self) -> Option<String> {
        if !self.record.runs_commands() {
            return None;
        }
        let mut pairs = self.record.pairs.iter();
        let Some(pair) = pairs.find(|pair| self.awaits_command(pair)) else {
            return Some("the task on the new volume has not stopped yet".into());
        };
        let app = &pair.scratch.as_ref()?.app;
        Some(match self.scratch.get(&pair.spare) {
            None => format!(
                "{} has not offered the CPUs and memory for a further instance of {app}",
                self.record.target_name
            ),
            Some(task) if task.state == ScratchState::Ready => {
                String::from("the command has not ended yet")
            }
            Some(task) => format!(
                "{app} is still starting on the new volume, where it has no network: see `tepui \
                 logs {}`",
                task.id
            ),
        })
    }
}

impl Procedures {
    /// Handles the status of a scratch task. Returns false if no procedure needs that task.
    pub fn on_scratch_status(&mut self, status: &TaskStatus) -> bool {
        let Some(task) = self.scratch_task(&status.task_id) else {
            return false;
        };
        let is_healthy = !task.has_health_check || status.healthy == Some(true);
        let is_orderly = matches!(status.state, TaskState::Killed | TaskState::Finished);
        if task.state == ScratchState::Stopping && is_orderly {
            task.state = ScratchState::Stopped;
        } else if status.state.is_over() || status.state == TaskState::Unreachable {
            let why = crate::plain_text(&status.message);
            let why = why.trim_end_matches('.');
            let why = format!("{why}: see `tepui logs {}`", task.id);
            task.state = ScratchState::Ended { why };
        } else if task.state == ScratchState::Starting
            && status.state == TaskState::Running
            && is_healthy
        {
            task.state = ScratchState::Ready;
        }
        task.state != ScratchState::Stopping
    }

    /// The launch of this scratch task was not sent, so it is repeated.
    pub fn on_scratch_dropped(&mut self, task_id: &TaskId) {
        for running in &mut self.running {
            running.scratch.retain(|_, task| task.id != *task_id);
        }
    }

    fn scratch_task(&mut self, id: &TaskId) -> Option<&mut ScratchTask> {
        let mut all = (self.running.iter_mut()).flat_map(|one| one.scratch.values_mut());
        all.find(|task| task.id == *id && !task.has_ended())
    }

    /// The scratch tasks that may run, for reconciliation.
    pub fn scratch_tasks(&self) -> impl Iterator<Item = (TaskId, Option<AgentId>)> {
        self.running.iter().flat_map(|running| {
            let alive = running.scratch.values().filter(|task| !task.has_ended());
            alive.map(|task| (task.id.clone(), Some(running.record.target.clone())))
        })
    }

    /// Whether a procedure waits for an offer of its spare.
    pub fn wants_offers(&self) -> bool {
        self.running.iter().any(|running| {
            let mut pairs = running.record.pairs.iter();
            pairs.any(|pair| match running.scratch.get(&pair.spare) {
                None => running.needs_task(pair),
                Some(task) => task.has_ended(),
            })
        })
    }
}
