//! Takes one procedure through its phases, and undoes it.

use super::record::{DataOrigin, Record, SourceVolume, VolumePair};
use super::{Host, Inheritance, Order, Running, Turn, View, place};
use crate::api::UPLOAD_LEASE;
use crate::definition::{PathId, Version};
use crate::service::VolumeHosts;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::procedure::{Outcome, Phase};
use tepui_core::time::Now;

/// How often new leaders start a copy again before the procedure fails.
const RESTARTS_MAX: u32 = 5;
/// How long a stopped instance waits for the new spares of a repeated copy.
const HELD_WAIT_MAX: Duration = Duration::from_secs(60);

/// Why a procedure ends.
pub(super) struct Ending {
    pub outcome: Outcome,
    /// The start of the result's text. Empty after a success.
    pub why: String,
}

impl Ending {
    pub fn failed(why: String) -> Ending {
        Ending {
            outcome: Outcome::Failed,
            why,
        }
    }
}

impl Running {
    /// Enters each phase whose predecessor is complete. Returns why the procedure ends, if it does.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) -> Option<Ending> {
        let obstacle = match self.inherited {
            Some(Inheritance::Rescue) => Some("the masters were restored from a backup".into()),
            Some(Inheritance::EarlierRelease) => {
                Some("a scheduler of an earlier release has led meanwhile".into())
            }
            Some(Inheritance::Election) | None => self.record.obstacle(turn.view()),
        };
        if let Some(why) = obstacle {
            return Some(Ending::failed(why));
        }
        if self.inherited.take().is_some()
            && let Err(why) = self.resume(turn)
        {
            return Some(Ending::failed(why));
        }
        while self.is_phase_complete(turn.view()) {
            match (self.record.common.phase, &self.record.origin) {
                (Phase::Preparing, DataOrigin::Sources) => self.enter(Phase::Stopping, turn),
                (Phase::Preparing, DataOrigin::Upload) => self.enter(Phase::Uploading, turn),
                (Phase::Preparing | Phase::Stopping, _) => self.enter(Phase::Copying, turn),
                (Phase::Copying | Phase::Uploading, _) => {
                    if let Err(why) = self.swap(turn) {
                        return Some(Ending::failed(why));
                    }
                }
                _ => {
                    let outcome = Outcome::Succeeded;
                    let why = String::new();
                    return Some(Ending { outcome, why });
                }
            }
        }
        self.expiry(turn)
    }

    /// Continues the procedure of an earlier leader.
    fn resume(&mut self, turn: &mut Turn<'_>) -> Result<(), String> {
        let record = &mut self.record;
        record.term = turn.view().apps.term;
        if record.common.phase != Phase::Copying {
            self.start_waiting(turn.now);
            self.hold(turn);
            self.record.store(turn.step);
            return Ok(());
        }
        // The earlier leader's copy may be complete, partial or still running.
        if record.restarts == RESTARTS_MAX {
            return Err("the scheduler's leader has changed too often during the copy".into());
        }
        record.restarts += 1;
        for pair in &mut record.pairs {
            turn.order(Order::DeleteSpare(&pair.spare));
            pair.spare = turn.add_spare(&pair.app, &record.target, self.deadline);
        }
        let text = "The scheduler's leader has changed, so the copy starts again.";
        record.common.note(turn.now.wall, text);
        self.enter(Phase::Preparing, turn);
        Ok(())
    }

    pub(super) fn enter(&mut self, phase: Phase, turn: &mut Turn<'_>) {
        let record = &mut self.record;
        record.common.phase = phase;
        record.is_holding |= phase == Phase::Stopping;
        if let Some(text) = record.announcement() {
            record.common.note(turn.now.wall, &text);
        }
        record.store(turn.step);
        self.done.clear();
        self.start_waiting(turn.now);
        self.hold(turn);
    }

    fn start_waiting(&mut self, now: Now) {
        let record = &self.record;
        let limit = match record.common.phase {
            // The agents give up a transfer that stalls, and each call has a timeout.
            Phase::Copying => None,
            Phase::Uploading if record.is_uploaded => None,
            Phase::Uploading => Some(UPLOAD_LEASE),
            Phase::Preparing if record.is_holding => Some(record.wait.min(HELD_WAIT_MAX)),
            _ => Some(record.wait),
        };
        self.wait_ends = limit.map(|limit| now.mono + limit);
    }

    fn hold(&self, turn: &mut Turn<'_>) {
        if self.record.is_holding {
            for (app, source) in self.record.sources() {
                turn.order(Order::Hold(app, &source.key, &self.record.common.id));
            }
        }
    }

    fn release(&mut self, turn: &mut Turn<'_>) {
        if core::mem::take(&mut self.record.is_holding) {
            for (app, source) in self.record.sources() {
                turn.order(Order::Release(app, &source.key));
            }
        }
    }

    fn is_phase_complete(&self, view: View<'_>) -> bool {
        let record = &self.record;
        let mut pairs = record.pairs.iter();
        match record.common.phase {
            Phase::Stopping => (record.sources()).all(|(_, one)| !view.apps.has_task_on(&one.key)),
            Phase::Starting => pairs.all(|pair| !pair.awaits_stop(view) && pair.is_ready(view)),
            _ => pairs.all(|pair| self.done.contains(&pair.spare)),
        }
    }

    /// Attaches all spares, or none.
    fn swap(&mut self, turn: &mut Turn<'_>) -> Result<(), String> {
        let view = turn.view();
        for pair in &self.record.pairs {
            let spare = BTreeSet::from([Arc::clone(&pair.spare)]);
            let source = BTreeSet::from_iter(pair.source.iter().map(|one| Arc::clone(&one.key)));
            let checked = view.volumes.check_attach(&spare, &source, view.apps);
            if checked.is_err() {
                return Err(format!("the volumes of {} have changed", pair.app));
            }
        }
        self.release(turn);
        for pair in &self.record.pairs {
            turn.order(Order::Swap {
                spare: &pair.spare,
                source: pair.source.as_ref().map(|source| &source.key),
                has_same_data: self.record.origin == DataOrigin::Sources,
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
            why: format!("timed out: {}", self.record.waits_for(turn.host, now)),
        })
    }

    /// Sets the result. Before the swap, also undoes the procedure.
    pub(super) fn finish(mut self, ending: &Ending, turn: &mut Turn<'_>) -> Record {
        let text = match ending.outcome {
            Outcome::Succeeded => self.record.success(turn.view()),
            _ => {
                let why = ending.why.trim_end_matches('.');
                format!("{why}. {}", self.record.aftermath(turn.view()))
            }
        };
        self.release(turn);
        if !self.record.has_swapped() {
            for pair in &self.record.pairs {
                turn.order(Order::DeleteSpare(&pair.spare));
            }
        }
        let mut record = self.record;
        record.common.finish(turn.now.wall, ending.outcome, &text);
        record
    }
}

impl VolumePair {
    /// Whether the task on the replaced volume is still stopping.
    fn awaits_stop(&self, view: View<'_>) -> bool {
        let source = self.source.as_ref();
        source.is_some_and(|source| !source.was_absent && view.apps.has_task_on(&source.key))
    }

    /// Whether the attached spare has a ready task, or needs none.
    fn is_ready(&self, view: View<'_>) -> bool {
        let Some(service) = view.apps.services.get(&self.app) else {
            return true;
        };
        match service.task_on(&self.spare) {
            Some(task) => task.is_ready(),
            None => !service.needs_volume(&self.spare),
        }
    }
}

impl Record {
    /// Why the procedure cannot continue.
    fn obstacle(&self, view: View<'_>) -> Option<String> {
        if self.has_swapped() {
            let mut pairs = self.pairs.iter();
            let detached = pairs.find(|pair| view.apps.attached_agent(&pair.spare).is_none())?;
            return Some(format!("{} has lost the new volume", detached.app));
        }
        for (app, config) in &self.apps {
            match view.apps.catalog.app(app) {
                None => return Some(format!("{app} was destroyed meanwhile")),
                Some(current) if current.last_config_change_at != *config => {
                    return Some(format!("{app} was changed meanwhile"));
                }
                Some(_) => {}
            }
        }
        for (app, source) in self.sources() {
            if let Some(why) = self.obstacle_at_source(app, source, view) {
                return Some(why);
            }
        }
        let target = &self.target_name;
        for pair in &self.pairs {
            match view.volumes.agent_id_of_spare(&pair.spare) {
                None => return Some(format!("the volume {} was destroyed meanwhile", pair.spare)),
                Some(id) if *id != self.target => {
                    return Some(format!("{target} has joined under a new ID"));
                }
                Some(_) => {}
            }
        }
        // The record of an absence may be older than the masters' report at the start. An offer of
        // the spare ends it.
        if self.common.phase != Phase::Preparing && view.volumes.absence(&self.target).is_some() {
            return Some(format!("{target} has left the cluster"));
        }
        let drain = view.shared.evacuation_of(&self.target)?;
        Some(format!("the operation {drain} is draining {target}"))
    }

    fn obstacle_at_source(
        &self,
        app: &PathId,
        source: &SourceVolume,
        view: View<'_>,
    ) -> Option<String> {
        let key = &source.key;
        let Some(agent) = view.apps.attached_agent(key) else {
            return Some(format!("the volume {key} no longer belongs to {app}"));
        };
        // A restore does not read the volume that it replaces.
        if self.origin != DataOrigin::Sources {
            return None;
        }
        // An absence from before the start is outdated: a drained agent that has returned sends no
        // offer that would end it.
        let absence = view.volumes.absence(&agent.id);
        let has_left = absence.is_some_and(|absence| Some(absence) != source.earlier_absence);
        if has_left || agent.id != source.agent.id {
            return Some(format!("{} has left the cluster", place(&source.agent)));
        }
        let has_started = self.common.phase == Phase::Copying && view.apps.has_task_on(key);
        has_started.then(|| format!("a task has started on the volume {key}"))
    }

    /// The host that the data comes from. `None` for an upload.
    fn origin_name(&self) -> Option<String> {
        match &self.origin {
            DataOrigin::Sources => self.sources().next().map(|(_, one)| place(&one.agent)),
            DataOrigin::Backup(backup) => Some(place(&backup.agent)),
            DataOrigin::Upload => None,
        }
    }

    /// The note at the start of the current phase.
    fn announcement(&self) -> Option<String> {
        let to = &self.target_name;
        match self.common.phase {
            Phase::Copying => Some(format!("Copying from {} to {to}.", self.origin_name()?)),
            Phase::Uploading => Some(format!(
                "Copying to {to}. {} keeps its current data until that is done.",
                self.subject()
            )),
            _ => None,
        }
    }

    /// What the current phase is waiting for.
    pub(super) fn waits_for(&self, host: &dyn Host, now: Now) -> String {
        let view = host.view();
        let mut pairs = self.pairs.iter();
        let is_created = |pair: &VolumePair| view.volumes.spare(&pair.spare, view.apps).is_some();
        let text = match self.common.phase {
            Phase::Preparing if pairs.all(is_created) => {
                "the agents have not confirmed the volumes"
            }
            Phase::Preparing => {
                "the agent has not offered the space for a new volume: see `tepui agents` and \
                 `tepui volumes`"
            }
            Phase::Stopping => "the task on the volume has not stopped yet",
            Phase::Copying => "the copy is not complete yet",
            Phase::Uploading => "the upload is not complete yet",
            _ if self.pairs.iter().any(|pair| pair.awaits_stop(view)) => {
                "the task on the replaced volume has not stopped yet"
            }
            _ => {
                let late = self.pairs.iter().find(|pair| !pair.is_ready(view));
                let why = late.and_then(|pair| host.why_not_ready(&pair.app, now));
                return why.unwrap_or_else(|| "the instance is not ready yet".into());
            }
        };
        text.into()
    }

    fn success(&self, view: View<'_>) -> String {
        let app = self.subject();
        let to = &self.target_name;
        let has_task = |pair: &VolumePair| view.apps.has_task_on(&pair.spare);
        let idle = match self.pairs.iter().any(has_task) {
            true => "",
            false => " It has no instance: `tepui scale` starts one.",
        };
        match &self.origin {
            DataOrigin::Sources => format!("Moved the volume of {app} to {to}.{idle}"),
            DataOrigin::Backup(backup) => {
                let taken_at = Version(backup.label.taken_at);
                format!("Restored {app} on {to} from the backup of {taken_at}.{idle}")
            }
            DataOrigin::Upload => format!("Restored {app} on {to}."),
        }
    }

    /// In what state a procedure that has not succeeded leaves the data.
    fn aftermath(&self, view: View<'_>) -> String {
        let is_attached = |key: &Arc<str>| view.apps.attached_agent(key).is_some();
        if self.has_swapped() {
            if !self.pairs.iter().all(|pair| is_attached(&pair.spare)) {
                return "`tepui volumes` shows which volume the app has.".into();
            }
            return format!(
                "{} has the volume, and the scheduler continues with the deployment. `tepui \
                 volumes undelete` switches back to the previous volume.",
                self.subject()
            );
        }
        if self.origin != DataOrigin::Sources {
            return "The app's data was not changed.".into();
        }
        let has_its_data = self.sources().all(|(_, source)| is_attached(&source.key));
        let is_needed = |(app, source): (&PathId, &SourceVolume)| {
            let service = view.apps.services.get(app);
            service.is_some_and(|service| service.needs_volume(&source.key))
        };
        match self.origin_name().filter(|_| has_its_data) {
            Some(from) if self.is_holding && self.sources().any(is_needed) => {
                format!("The data stays on {from}, where its instance starts again.")
            }
            Some(from) => format!("The data stays on {from}."),
            None => "Nothing was moved.".into(),
        }
    }
}
