//! What really happened to the tasks, and what the users have asked for.

use super::Context;
use super::apps::{Behaviour, WARM_UP, build_of};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_services::{App, Change, CheckId, PathId, Request, Selection};

/// How long the end of a process may take to reach the scheduler in a run without faults.
const REPORT_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Life {
    /// The definition that it was launched from.
    pub app: Arc<App>,
    pub needs_readiness: bool,
    pub has_started: bool,
    pub ended_at: Option<Duration>,
    pub was_healthy: bool,
    pub was_ready: bool,
    pub failed_probes: u32,
    /// Whether this one task has stopped answering.
    pub is_stuck: bool,
    /// When a leader first showed it as being killed.
    pub announced_at: Option<Duration>,
}

impl Life {
    /// Whether the task has ever been fit to serve.
    pub fn has_served(&self) -> bool {
        let is_healthy = self.was_healthy || self.app.health_checks.is_empty();
        self.has_started && is_healthy && (self.was_ready || !self.needs_readiness)
    }
}

#[derive(Debug, Default)]
pub(super) struct Truth {
    /// Whether the run has no faults.
    pub is_calm: bool,
    pub lives: BTreeMap<TaskId, Life>,
    /// The tasks that users have named in a request to kill.
    pub doomed: BTreeSet<TaskId>,
    /// The apps that users have asked to restart.
    pub restarted: BTreeSet<PathId>,
    /// The volumes that a process has used, and that no user has given up.
    pub precious: BTreeSet<String>,
    /// Whether a user has given volumes up since the last look at the leader.
    pub may_lose_volumes: bool,
}

impl Truth {
    pub fn on_request(&mut self, request: &Request) {
        match request {
            Request::Kill {
                tasks: Selection::Tasks(ids),
                ..
            }
            | Request::Change {
                change: Change::KillAndScale(Selection::Tasks(ids)),
                ..
            } => self.doomed.extend(ids.iter().cloned()),
            Request::Change {
                change: Change::Restart(id),
                ..
            } => self.restarted.extend([id.clone()]),
            _ => {}
        }
        self.may_lose_volumes = matches!(request, Request::Kill { wipe: true, .. });
    }

    /// Whether the scheduler may count the task as serving.
    pub fn may_serve(&self, task_id: &TaskId, now: Duration) -> bool {
        self.lives.get(task_id).is_some_and(|life| {
            let is_long_gone = life.ended_at.is_some_and(|at| at + REPORT_DELAY < now);
            life.has_served() && !(self.is_calm && is_long_gone)
        })
    }

    /// How many tasks of the app's build have ever been fit to serve.
    pub fn have_served(&self, app: &App) -> usize {
        let lives = self.lives.values().filter(|life| life.has_served());
        lives
            .filter(|life| build_of(&life.app) == build_of(app))
            .count()
    }

    /// Makes a check of a task. Returns whether it passes.
    pub fn probe(&mut self, cx: &Context<'_>, task_id: &TaskId, check: CheckId) -> bool {
        let Some(life) = self.lives.get_mut(task_id) else {
            return false;
        };
        let process = cx.processes().get(task_id);
        let is_warm = process.is_some_and(|process| process.started + WARM_UP <= cx.now());
        let passes = match (Behaviour::of(&life.app), check) {
            (Behaviour::Slow, _) => is_warm,
            (Behaviour::Sick, CheckId::Health(_)) | (Behaviour::Unready, CheckId::Readiness) => {
                false
            }
            _ => true,
        };
        let passes = passes && cx.reaches(task_id) && !life.is_stuck;
        match check {
            CheckId::Health(_) => {
                life.was_healthy |= passes;
                life.failed_probes += u32::from(!passes);
            }
            CheckId::Readiness => life.was_ready |= passes,
        }
        passes
    }
}
