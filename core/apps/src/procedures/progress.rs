//! Takes one procedure through its phases, and undoes it.

use super::record::{DataOrigin, Ending, Hold, Record, SourceVolume, VolumePair};
use super::{Host, Inheritance, Order, Running, Turn, View};
use crate::api::UPLOAD_LEASE;
use crate::definition::PathId;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::string::ToString;
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::procedure::{Outcome, Phase};
use tepui_core::time::Now;

/// How often new leaders start a copy again before the procedure fails.
const RESTARTS_MAX: u32 = 5;
/// How long a stopped instance waits for the new spares of a repeated copy.
const HELD_WAIT_MAX: Duration = Duration::from_secs(60);
/// How long the result of a conversion waits for its agent to undo the exchange.
const UNDOING_WAIT: Duration = Duration::from_secs(30);

impl Running {
    /// Enters each phase whose predecessor is complete. Returns why the procedure ends, if it does.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Option<Ending> {
        if let Some(inherited) = self.inherited.take()
            && let Some(ending) = self.resume(inherited, turn)
        {
            return Some(ending);
        }
        if self.record.common.phase == Phase::Undoing {
            return self.advance_undoing(turn);
        }
        if let Some(why) = self.record.obstacle(turn.view()) {
            return Some(Ending::failed(why));
        }
        loop {
            if let Err(why) = self.drive_scratch(turn) {
                return Some(Ending::failed(why));
            }
            if !self.complete_phase(turn) {
                break;
            }
            match self.record.next_phase() {
                None => {
                    let outcome = Outcome::Succeeded;
                    let why = String::new();
                    return Some(Ending { outcome, why });
                }
                Some(Phase::Starting) => {
                    if let Err(why) = self.swap(turn) {
                        return Some(Ending::failed(why));
                    }
                }
                Some(phase) => self.enter(phase, turn),
            }
        }
        self.expiry(turn)
    }

    /// Continues the procedure of an earlier leader, or returns why it ends.
    fn resume(&mut self, inherited: Inheritance, turn: &mut Turn<'_>) -> Option<Ending> {
        self.record.term = turn.view().apps.term;
        self.record.store(turn.step);
        self.start_waiting(turn.now);
        let is_filling = matches!(
            self.record.common.phase,
            Phase::Copying | Phase::Loading | Phase::Checking
        );
        let why = match inherited {
            Inheritance::Rescue => "the masters were restored from a backup",
            Inheritance::EarlierRelease => "a scheduler of an earlier release has led meanwhile",
            // An exchange can be repeated.
            Inheritance::Election if self.record.is_unsettled() => return None,
            Inheritance::Election if !is_filling => return None,
            Inheritance::Election => return self.restart_copy(turn).err().map(Ending::failed),
        };
        let ending = Ending::failed(why.into());
        if self.record.is_unsettled() {
            return self.resume_in_doubt(inherited, ending, turn);
        }
        Some(ending)
    }

    /// The earlier leader's copy may be complete, partial or still running.
    fn restart_copy(&mut self, turn: &mut Turn<'_>) -> Result<(), String> {
        let record = &mut self.record;
        if let Some(why) = record.obstacle(turn.view()) {
            return Err(why);
        }
        if record.restarts == RESTARTS_MAX {
            return Err("the scheduler's leader has changed too often during the copy".into());
        }
        record.restarts += 1;
        for pair in &mut record.pairs {
            turn.order(Order::DeleteSpare(&pair.spare));
            pair.spare = turn.add_spare(pair.owner.id(), &record.target, self.deadline);
        }
        let text = "The scheduler's leader has changed, so the copy starts again.";
        record.common.note(turn.now.wall, text);
        self.enter(Phase::Preparing, turn);
        Ok(())
    }

    pub(super) fn enter(&mut self, phase: Phase, turn: &mut Turn<'_>) {
        let record = &mut self.record;
        record.common.phase = phase;
        if phase == Phase::Stopping {
            record.hold = record.hold.max(Hold::Closed);
        }
        if let Some(conversion) = &mut record.conversion
            && phase == Phase::Copying
        {
            conversion.is_unsettled = true;
            for pair in &record.pairs {
                turn.order(Order::ProtectSpare(&pair.spare));
            }
        }
        if matches!(phase, Phase::Loading | Phase::Checking) {
            turn.order(Order::RequestOffers);
        }
        if let Some(text) = record.announcement(turn.view()) {
            record.common.note(turn.now.wall, &text);
        }
        record.store(turn.step);
        self.done.clear();
        self.start_waiting(turn.now);
    }

    pub(super) fn start_waiting(&mut self, now: Now) {
        let record = &self.record;
        let limit = match record.common.phase {
            _ if !record.common.is_running() => None,
            // The agents give up a transfer that stalls, and each call has a timeout.
            Phase::Copying => None,
            Phase::Uploading if record.is_uploaded => None,
            Phase::Uploading => Some(UPLOAD_LEASE),
            Phase::Undoing => Some(UNDOING_WAIT),
            Phase::Preparing if record.hold != Hold::Nothing => {
                Some(record.wait.min(HELD_WAIT_MAX))
            }
            _ => Some(record.wait),
        };
        self.wait_ends = limit.map(|limit| now.mono + limit);
    }

    /// Does what is due in the current phase, and returns whether that is complete.
    fn complete_phase(&mut self, turn: &mut Turn<'_>) -> bool {
        let record = &self.record;
        if record.hold == Hold::Closed && !record.sources().any(|one| one.awaits_jobs(turn.view()))
        {
            self.record.hold = Hold::Stopped;
            self.record.store(turn.step);
            self.start_waiting(turn.now);
        }
        let view = turn.view();
        let record = &self.record;
        match record.common.phase {
            Phase::Preparing if record.awaited_step(view).is_some() => false,
            Phase::Stopping => {
                record.hold == Hold::Stopped
                    && !record.sources().any(|one| one.is_used(view))
                    && !record.awaits_backup(view)
            }
            Phase::Starting => !record.awaits_stop(view) && record.late_app(view).is_none(),
            Phase::Loading if !record.is_test() && !self.scratch.is_empty() => false,
            _ => self.has_all_transfers(),
        }
    }

    pub(super) fn has_all_transfers(&self) -> bool {
        let phase = self.record.common.phase;
        let mut pairs = self.record.pairs.iter();
        pairs.all(|pair| !pair.has_work_in(phase) || self.done.contains(&pair.spare))
    }

    /// Attaches all spares, or none.
    fn swap(&mut self, turn: &mut Turn<'_>) -> Result<(), String> {
        if self.record.conversion.is_some() {
            return self.convert(turn);
        }
        let view = turn.view();
        for pair in &self.record.pairs {
            let spare = BTreeSet::from([Arc::clone(&pair.spare)]);
            let source = BTreeSet::from_iter(pair.source.iter().map(|one| Arc::clone(&one.key)));
            let checked = view.volumes.check_attach(&spare, &source, view.apps);
            if checked.is_err() && !self.record.is_unused {
                return Err(format!("the volumes of {} have changed", pair.owner));
            }
        }
        for pair in &self.record.pairs {
            turn.order(Order::Swap {
                spare: &pair.spare,
                source: pair.source.as_ref().map(|source| &source.key),
                has_same_data: pair.origin == DataOrigin::Source,
            });
        }
        self.enter(Phase::Starting, turn);
        Ok(())
    }

    fn expiry(&self, turn: &Turn<'_>) -> Option<Ending> {
        let now = turn.now;
        let has_wait_ended = self.wait_ends.is_some_and(|at| at <= now.mono);
        if has_wait_ended && self.record.common.phase == Phase::Uploading {
            return Some(Ending::failed("the upload has stopped".into()));
        }
        if !has_wait_ended && now.mono < self.deadline {
            return None;
        }
        Some(Ending {
            outcome: Outcome::TimedOut,
            why: format!("timed out: {}", self.waits_for(turn.host, now)),
        })
    }

    /// What the current phase is waiting for.
    pub(super) fn waits_for(&self, host: &dyn Host, now: Now) -> String {
        (self.scratch_wait()).unwrap_or_else(|| self.record.waits_for(host, now))
    }

    /// Sets the result. Before the swap, also deletes the spares.
    pub(super) fn finish(self, ending: &Ending, turn: &mut Turn<'_>) -> Record {
        self.kill_scratch(turn);
        let mut record = self.record;
        assert!(!record.is_unsettled(), "a spare may have the only copy");
        let text = record.result(ending, turn.view());
        if !record.has_swapped() {
            let is_doubtful = record
                .conversion
                .as_ref()
                .is_some_and(|one| one.is_doubtful);
            for pair in &record.pairs {
                turn.order(match is_doubtful {
                    true => Order::KeepSpare(&pair.spare),
                    false => Order::DeleteSpare(&pair.spare),
                });
            }
        }
        record.common.finish(turn.now.wall, ending.outcome, &text);
        record
    }
}

impl SourceVolume {
    /// Whether jobs or one-off commands may mount the volume. Tasks on an absent agent cannot reach
    /// its replacement.
    pub(super) fn awaits_jobs(&self, view: View<'_>) -> bool {
        if self.was_absent || self.owner.app().is_some() {
            return false;
        }
        let users = view.apps.named.foreign_users(&self.owner.to_string());
        users.is_none_or(|users| !users.is_complete || users.count > 0)
    }

    pub(super) fn is_used(&self, view: View<'_>) -> bool {
        if self.was_absent {
            false
        } else if self.owner.volume().is_some() {
            !view.apps.is_unmounted(self.owner.id())
        } else {
            view.apps.has_task_on(&self.key)
        }
    }
}

impl VolumePair {
    /// Whether the attached spare of an instance has a ready task, or needs none.
    fn is_ready(&self, view: View<'_>) -> bool {
        let Some(service) = view.apps.services.get(self.owner.id()) else {
            return true;
        };
        match service.task_on(&self.spare) {
            Some(task) => task.is_ready(),
            None => !service.needs_volume(&self.spare),
        }
    }
}

/// Whether an app that mounts named volumes has all its instances.
fn is_serving(id: &PathId, view: View<'_>) -> bool {
    let Some(service) = view.apps.services.get(id) else {
        return true;
    };
    let tasks = service.tasks().all().values();
    let ready = tasks.filter(|task| task.is_ready() && task.kill.is_none());
    ready.count() >= service.wanted()
}

impl Record {
    /// The phase after the current one. `None` after the last.
    fn next_phase(&self) -> Option<Phase> {
        let order: &[Phase] = match self.reads_sources() {
            true => &[
                Phase::Preparing,
                Phase::Stopping,
                Phase::Copying,
                Phase::Uploading,
                Phase::Starting,
            ],
            false => &[
                Phase::Preparing,
                Phase::Copying,
                Phase::Loading,
                Phase::Checking,
                Phase::Uploading,
                Phase::Stopping,
                Phase::Starting,
            ],
        };
        let later = order
            .iter()
            .copied()
            .skip_while(|phase| *phase != self.common.phase);
        later.skip(1).find(|phase| match phase {
            Phase::Stopping => self.reads_sources() || !self.closed.is_empty(),
            Phase::Starting => !self.is_test(),
            _ => self.pairs.iter().any(|pair| pair.has_work_in(*phase)),
        })
    }

    /// Whether a backup reads a source that an exchange would empty under it.
    pub(super) fn awaits_backup(&self, view: View<'_>) -> bool {
        self.conversion.is_some()
            && self
                .sources()
                .any(|one| view.volumes.is_backing_up(&one.key))
    }

    /// Whether the task on a replaced volume is still stopping.
    pub(super) fn awaits_stop(&self, view: View<'_>) -> bool {
        let mut own = self.sources().filter(|one| one.owner.app().is_some());
        own.any(|source| source.is_used(view))
    }

    /// An app that is not ready on its new volumes yet.
    pub(super) fn late_app(&self, view: View<'_>) -> Option<&PathId> {
        let mut own = self.pairs.iter().filter(|pair| pair.owner.app().is_some());
        match own.find(|pair| !pair.is_ready(view)) {
            Some(pair) => Some(pair.owner.id()),
            None => self.apps.iter().find(|id| !is_serving(id, view)),
        }
    }
}
