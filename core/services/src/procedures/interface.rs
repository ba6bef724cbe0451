//! Everything that enters or leaves [`Procedures`].

use super::progress::Ending;
use super::record::{DataOrigin, Record, SourceVolume, VolumePair};
use super::{Procedures, Running, plan, refusal};
use crate::Writes;
use crate::api::{
    Answer, CopyFailure, Error, Event, Output, ProcedureOrder, ProcedureRequest, RefusalReason,
    Reply, RestoreSource, UPLOAD_LEASE, VolumePlan, VolumeWork,
};
use crate::definition::PathId;
use crate::deployments::Deployments;
use crate::service::{Shared, VolumeHosts};
use crate::volumes::{Apps, Volumes};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::procedure::{Outcome, Phase, Procedure, ProcedureId, RUNNING_MAX, TIMEOUT_MAX};
use tepui_core::time::{Now, Time};

/// A change outside this machine. An order for an unknown app or volume has no effect.
pub enum Order<'a> {
    /// Kill the app's task on this volume, and launch none there, for this procedure.
    Hold(&'a PathId, &'a Arc<str>, &'a ProcedureId),
    /// End the hold on this volume.
    Release(&'a PathId, &'a Arc<str>),
    /// Delete this volume if it is still a spare.
    DeleteSpare(&'a Arc<str>),
    /// Attach a spare in place of `source`. [`Volumes::check_attach`] must have accepted that.
    Swap {
        spare: &'a Arc<str>,
        source: Option<&'a Arc<str>>,
        /// Whether the spare is an exact copy of the source.
        has_same_data: bool,
    },
}

/// What this machine needs from the scheduler.
pub trait Host {
    fn view(&self) -> View<'_>;

    /// Carries an order out immediately, so that [`Host::view`] shows its result.
    fn apply(&mut self, order: Order<'_>, now: Now, step: &mut Writes);

    /// Requests a spare that is kept for at least `time`, and returns its key.
    /// [`Volumes::check_spares`] must have accepted that.
    fn add_spare(
        &mut self,
        app: &PathId,
        on: &AgentId,
        time: Duration,
        now: Now,
        step: &mut Writes,
    ) -> Arc<str>;

    /// What the app's tasks are waiting for.
    fn why_not_ready(&self, app: &PathId, now: Now) -> Option<String>;
}

/// What this machine can read.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub apps: Apps<'a>,
    pub volumes: &'a Volumes,
    pub deployments: &'a Deployments,
    pub shared: &'a Shared,
}

/// The current step of the scheduler.
pub struct Turn<'a> {
    pub now: Now,
    /// The writes, calls and events of the whole step, which are committed together.
    pub step: &'a mut Writes,
    pub host: &'a mut dyn Host,
}

impl Turn<'_> {
    pub(super) fn view(&self) -> View<'_> {
        self.host.view()
    }

    pub(super) fn order(&mut self, order: Order<'_>) {
        self.host.apply(order, self.now, self.step);
    }

    /// Requests a spare that does not expire before `deadline`.
    pub(super) fn add_spare(&mut self, app: &PathId, on: &AgentId, deadline: Time) -> Arc<str> {
        let time = deadline.since(self.now.mono);
        self.host.add_spare(app, on, time, self.now, self.step)
    }
}

impl Procedures {
    /// Answers a request. A rejected one changes nothing. Call [`Self::advance`] afterwards.
    pub fn request(&mut self, request: ProcedureRequest, turn: &mut Turn<'_>) -> Answer {
        match request {
            ProcedureRequest::Start(order) => return self.start(&order, turn),
            ProcedureRequest::Cancel(id) => self.cancel(&id, turn)?,
            ProcedureRequest::Renew(id) => {
                if let Some(running) = self.awaiting_upload(&id)? {
                    running.wait_ends = Some(turn.now.mono + UPLOAD_LEASE);
                }
            }
            ProcedureRequest::Uploaded(id) => {
                if let Some(running) = self.awaiting_upload(&id)? {
                    running.record.is_uploaded = true;
                    running.wait_ends = None;
                    running.record.store(turn.step);
                }
            }
            ProcedureRequest::Transferred {
                spare,
                phase,
                result,
            } => self.on_transferred(spare, phase, result, turn),
        }
        Ok(Reply::Done)
    }

    /// Takes each procedure as far as the state of the apps and volumes allows. Call this in each
    /// step before the apps converge, and again after offers were used.
    pub fn advance(&mut self, turn: &mut Turn<'_>) {
        let mut index = 0;
        while let Some(running) = self.running.get_mut(index) {
            match running.advance(turn) {
                Some(ending) => self.end(index, &ending, turn),
                None => index += 1,
            }
        }
        let transfers = self.current_transfers(turn.view());
        if transfers != self.transfers {
            self.transfers = transfers;
            let event = Output::Event(turn.now.wall, Event::TransfersChanged);
            turn.step.emit(event);
        }
    }

    /// When [`Self::advance`] must be called at the latest.
    pub fn deadline(&self) -> Option<Time> {
        let next = |running: &Running| match running.wait_ends {
            Some(at) => at.min(running.deadline),
            None => running.deadline,
        };
        self.running.iter().map(next).min()
    }

    /// Refuses to attach a spare that a procedure is filling, because the app would start on a part
    /// of its data, or on none.
    pub fn check_attach(&self, volumes: &BTreeSet<Arc<str>>) -> Result<(), Error> {
        for record in self.before_swap() {
            if record.pairs.iter().any(|one| volumes.contains(&one.spare)) {
                return Err(conflict_with(record, "is filling this volume"));
            }
        }
        Ok(())
    }

    fn start(&mut self, order: &ProcedureOrder, turn: &mut Turn<'_>) -> Answer {
        let id = &order.start.id;
        let subjects = Vec::from_iter(order.work.app().map(|app| app.to_string()));
        if let Some(earlier) = self.record(id).filter(|_| !order.dry_run) {
            if earlier.common.kind == order.work.kind() && earlier.common.subjects == subjects {
                return Ok(Reply::Done);
            }
            let message = format!("another operation has the ID {id}: choose a new one");
            return Err(refusal(RefusalReason::Conflict, message));
        }
        let is_involved = |record: &Record| {
            let mut own = record.common.subjects.iter();
            own.any(|app| subjects.contains(app))
        };
        if let Some(other) = self.before_swap().find(|record| is_involved(record)) {
            let what = format!("is changing a volume of {}", other.subject());
            return Err(conflict_with(other, &what));
        }
        if self.running.len() >= RUNNING_MAX {
            let message = format!("{RUNNING_MAX} operations are running: wait for one to end");
            return Err(refusal(RefusalReason::Conflict, message));
        }
        let plan = plan::plan(order, turn.view())?;
        if order.dry_run {
            return Ok(Reply::Plan(Arc::new(plan)));
        }
        // An earlier procedure that only waits for its instance cannot be cancelled, and must not
        // prevent the restore that repairs the app.
        if !plan.copies.is_empty()
            && let Some(index) = self.running.iter().position(|one| is_involved(&one.record))
        {
            let why = format!("the operation {id} started before the instance was ready");
            self.end(index, &Ending::failed(why), turn);
        }
        self.begin(order, plan, subjects, turn);
        Ok(Reply::Done)
    }

    fn begin(
        &mut self,
        order: &ProcedureOrder,
        plan: VolumePlan,
        subjects: Vec<String>,
        turn: &mut Turn<'_>,
    ) {
        let now = turn.now;
        let kind = order.work.kind();
        let start = order.start.clone();
        let common = Procedure::new(start, kind, subjects, Phase::Preparing, now.wall);
        let deadline = now.mono + common.time_left(now.wall);
        let origin = match (&order.work, plan.backup) {
            (VolumeWork::Move { .. }, _) => DataOrigin::Sources,
            (_, Some(backup)) => DataOrigin::Backup(backup),
            (VolumeWork::Restore { from, .. }, None) => {
                assert_eq!(*from, RestoreSource::Upload, "a plan names its backup");
                DataOrigin::Upload
            }
        };
        let mut record = Record {
            common,
            term: turn.view().apps.term,
            end_serial: 0,
            wait: order.wait.min(TIMEOUT_MAX),
            keeps_set_id: order.keeps_set_id,
            origin,
            target: plan.target,
            target_name: plan.target_name,
            apps: Vec::new(),
            pairs: Vec::new(),
            is_holding: false,
            restarts: 0,
            is_uploaded: false,
        };
        if plan.copies.is_empty() {
            let app = record.subject();
            let text = format!("The volume of {app} is already on {}.", record.target_name);
            record.common.finish(now.wall, Outcome::Succeeded, &text);
            return self.archive(record, turn);
        }
        for copy in plan.copies {
            let definition = turn.view().apps.catalog.app(&copy.app);
            let config = definition.expect("it was planned").last_config_change_at;
            if record.apps.iter().all(|(app, _)| *app != copy.app) {
                record.apps.push((copy.app.clone(), config));
            }
            record.pairs.push(VolumePair {
                spare: turn.add_spare(&copy.app, &record.target, deadline),
                source: copy.replaced.map(|replaced| SourceVolume {
                    earlier_absence: turn.view().volumes.absence(&replaced.agent.id),
                    key: replaced.key,
                    agent: replaced.agent,
                    was_absent: replaced.absence.is_some(),
                }),
                app: copy.app,
            });
        }
        let mut running = Running {
            record,
            deadline,
            wait_ends: None,
            done: BTreeSet::new(),
            inherited: None,
        };
        running.enter(Phase::Preparing, turn);
        self.running.push(running);
    }

    fn position(&self, id: &ProcedureId) -> Option<usize> {
        let mut all = self.running.iter();
        all.position(|running| running.record.common.id == *id)
    }

    fn existing(&self, id: &ProcedureId) -> Result<&Record, Error> {
        let missing = || {
            refusal(
                RefusalReason::Missing,
                format!("there is no operation {id}"),
            )
        };
        self.record(id).ok_or_else(missing)
    }

    fn cancel(&mut self, id: &ProcedureId, turn: &mut Turn<'_>) -> Result<(), Error> {
        let record = self.existing(id)?;
        if record.has_swapped() {
            let message = format!(
                "the operation {id} cannot be cancelled, because {} already has the new volume. \
                 `tepui volumes undelete` switches back to the previous one",
                record.subject()
            );
            return Err(refusal(RefusalReason::Conflict, message));
        }
        // A procedure that has ended before its swap has nothing left to undo.
        if let Some(index) = self.position(id) {
            let ending = Ending {
                outcome: Outcome::Cancelled,
                why: String::from("the operation was cancelled"),
            };
            self.end(index, &ending, turn);
        }
        Ok(())
    }

    /// The procedure that waits for its client. `None` if the client has reported its upload
    /// before, so that a repeated request is harmless.
    fn awaiting_upload(&mut self, id: &ProcedureId) -> Result<Option<&mut Running>, Error> {
        let record = self.existing(id)?;
        if record.is_uploaded {
            return Ok(None);
        }
        match self.position(id) {
            Some(index) if record.common.phase == Phase::Uploading => {
                Ok(Some(&mut self.running[index]))
            }
            _ => {
                let message = format!("the operation {id} is not waiting for an upload");
                Err(refusal(RefusalReason::Conflict, message))
            }
        }
    }

    fn on_transferred(
        &mut self,
        spare: Arc<str>,
        phase: Phase,
        result: Result<(), CopyFailure>,
        turn: &mut Turn<'_>,
    ) {
        // Only this leader's list counts. It never has a copy that an earlier leader ordered.
        let mut ordered = self.transfers.iter();
        let ordered = ordered.find(|one| one.spare.key == spare && one.step.phase() == phase);
        let Some(index) = ordered.and_then(|transfer| self.position(&transfer.procedure)) else {
            return;
        };
        match result {
            Ok(()) => {
                self.running[index].done.insert(spare);
            }
            Err(CopyFailure::Source(why) | CopyFailure::Target(why)) => {
                self.end(index, &Ending::failed(crate::plain_text(&why)), turn);
            }
        }
    }

    fn end(&mut self, index: usize, ending: &Ending, turn: &mut Turn<'_>) {
        let record = self.running.remove(index).finish(ending, turn);
        self.archive(record, turn);
    }
}

fn conflict_with(record: &Record, what: &str) -> Error {
    let id = &record.common.id;
    let message = format!(
        "the operation {id} {what}. Watch it with `tepui operations watch {id}`, or cancel it with \
         `tepui operations cancel {id}`"
    );
    refusal(RefusalReason::Conflict, message)
}
