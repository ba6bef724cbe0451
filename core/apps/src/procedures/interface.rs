//! Everything that enters or leaves [`Procedures`].

use super::record::{Ending, Record};
use super::{Procedures, Rewrite, Running, refusal};
use crate::Writes;
use crate::api::{
    Answer, CopyFailure, Error, Event, Output, ProcedureControl, ProcedureRequest, RefusalReason,
    Reply, UPLOAD_LEASE,
};
use crate::definition::{Definition, PathId};
use crate::deployments::Deployments;
use crate::service::Shared;
use crate::volumes::{Apps, Volumes};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::procedure::{Outcome, Phase, Procedure, ProcedureId};
use tepui_core::time::{Now, Time};

/// The interval at which the master is asked about the agents of running procedures. It reports a
/// lost agent only to the frameworks with a task there, and during a copy there may be none.
const PROBE_EVERY: Duration = Duration::from_secs(3);

/// A change outside this machine. An order for an unknown app or volume has no effect.
pub enum Order<'a> {
    /// Kill the app's task on this volume, and launch none there, for this procedure.
    Hold(&'a PathId, &'a Arc<str>, &'a ProcedureId),
    /// End the hold on this volume.
    Release(&'a PathId, &'a Arc<str>),
    /// Kill all tasks of this app and launch none, or close this named volume.
    HoldWhole(&'a PathId, &'a ProcedureId),
    ReleaseWhole(&'a PathId),
    /// Let this spare no longer expire, because it may get the only copy of some data.
    ProtectSpare(&'a Arc<str>),
    /// Keep this spare as an unused named volume.
    KeepSpare(&'a Arc<str>),
    /// Delete the emptied `source`, change the definitions, and attach the spares.
    /// [`Host::check_rewrite`] must have accepted that.
    Convert {
        rewrite: &'a Rewrite,
        source: &'a Arc<str>,
        spares: &'a [Arc<str>],
    },
    /// Ask the master whether this agent is lost.
    Probe(&'a AgentId),
    /// Read the backup with this id again, because a restore from it has failed.
    DoubtBackup(&'a str),
    /// The same, after the restore has found damage. The backup is not listed as available until
    /// it was read.
    SuspectBackup(&'a str),
    /// Kill the scratch task on this agent.
    KillScratch(&'a TaskId, &'a AgentId),
    /// Have the master repeat the offers that were declined.
    RequestOffers,
    /// Delete this volume if it is still a spare.
    DeleteSpare(&'a Arc<str>),
    /// Attach a spare in place of `source`. [`Volumes::check_attach`] must have accepted that,
    /// unless `source` is the data of an unused named volume.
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
    /// [`Volumes::check_spares`] must have accepted that. The catalog need not have `definition`.
    fn add_spare(
        &mut self,
        definition: &Definition,
        on: &AgentId,
        time: Duration,
        now: Now,
        step: &mut Writes,
    ) -> Arc<str>;

    /// Validates the change of a conversion, and returns the definitions of its new volumes, in
    /// their order.
    fn check_rewrite(&self, rewrite: &Rewrite, now: Now) -> Result<Vec<Arc<Definition>>, Error>;

    /// Launches a scratch task of `app` on a spare, if this step's offers allow it. It gets the
    /// number of the instance with the volume `original`.
    fn launch_scratch(
        &mut self,
        app: &Definition,
        spare: &str,
        original: &str,
        on: &AgentId,
        now: Now,
    ) -> Option<TaskId>;

    /// Releases the CPUs and memory of a spare's scratch task. Returns false unless this step's
    /// offers have the spare.
    fn shrink_spare(&mut self, spare: &str, on: &AgentId, now: Now) -> bool;

    fn random(&mut self) -> u32;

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
        let definition = self.view().definition(app).expect("it was checked");
        self.host
            .add_spare(&definition, on, time, self.now, self.step)
    }
}

impl Procedures {
    /// Answers a request. A rejected one changes nothing. Call [`Self::advance`] afterwards.
    pub fn request(&mut self, request: ProcedureRequest, turn: &mut Turn<'_>) -> Answer {
        match request {
            ProcedureRequest::Start(order) => return self.start(&order, turn),
            ProcedureRequest::StartDueTest(agents) => self.start_due_test(agents, turn),
            ProcedureRequest::Cancel(id) => self.cancel(&id, turn)?,
            ProcedureRequest::Abandon(id) => self.abandon(&id, turn)?,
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
            let is_over = match running.advance(turn) {
                Some(ending) => self.end(index, ending, turn),
                None => false,
            };
            if !is_over {
                index += 1;
            }
        }
        self.apply_holds(turn);
        self.probe_agents(turn);
        let transfers = self.current_transfers(turn.view());
        if transfers != self.transfers {
            self.transfers = transfers;
            let event = Output::Event(turn.now.wall, Event::TransfersChanged);
            turn.step.emit(event);
        }
    }

    fn probe_agents(&mut self, turn: &mut Turn<'_>) {
        let agents = self.needed_agents();
        if agents.is_empty() || !turn.view().shared.is_reconciled {
            self.next_probe = None;
            return;
        }
        let now = turn.now.mono;
        if now < *self.next_probe.get_or_insert(now + PROBE_EVERY) {
            return;
        }
        self.next_probe = Some(now + PROBE_EVERY);
        for agent_id in &agents {
            turn.order(Order::Probe(agent_id));
        }
    }

    /// When [`Self::advance`] must be called at the latest.
    pub fn deadline(&self) -> Option<Time> {
        let next = |running: &Running| match running.wait_ends {
            // The undoing continues after the deadline.
            at if running.record.common.phase == Phase::Undoing => at,
            Some(at) => Some(at.min(running.deadline)),
            None => Some(running.deadline),
        };
        let deadlines = self.running.iter().filter_map(next);
        deadlines.chain(self.next_probe).min()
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

    /// Refuses to wipe a spare that may have the only copy of the data.
    pub fn check_wipe(&self, key: &str) -> Result<(), Error> {
        for record in self.before_swap().filter(|record| record.is_unsettled()) {
            if record.pairs.iter().any(|one| *one.spare == *key) {
                return Err(conflict_with(
                    record,
                    "may have put the only copy of its data there",
                ));
            }
        }
        Ok(())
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

    /// Refuses an order that does not suit the phase of the procedure, which it returns otherwise.
    pub fn check_control(
        &self,
        id: &ProcedureId,
        control: ProcedureControl,
    ) -> Result<&Procedure, Error> {
        let record = self.existing(id)?;
        let is_uploading = self.position(id).is_some() && record.common.phase == Phase::Uploading;
        let message = match control {
            ProcedureControl::Abandon if !record.common.is_running() => return Ok(&record.common),
            ProcedureControl::Cancel | ProcedureControl::Abandon if record.has_swapped() => {
                format!(
                    "the operation {id} cannot be cancelled, because {} already has the new \
                 volume.{}",
                    record.subject(),
                    record.way_back()
                )
            }
            // A client may repeat the report of its upload.
            ProcedureControl::Renew | ProcedureControl::Uploaded
                if !record.is_uploaded && !is_uploading =>
            {
                format!("the operation {id} is not waiting for an upload")
            }
            _ => return Ok(&record.common),
        };
        Err(refusal(RefusalReason::Conflict, message))
    }

    fn cancel(&mut self, id: &ProcedureId, turn: &mut Turn<'_>) -> Result<(), Error> {
        self.check_control(id, ProcedureControl::Cancel)?;
        // A procedure that has ended before its swap has nothing left to undo.
        if let Some(index) = self.position(id) {
            let ending = Ending {
                outcome: Outcome::Cancelled,
                why: String::from("the operation was cancelled"),
            };
            self.end(index, ending, turn);
        }
        Ok(())
    }

    fn abandon(&mut self, id: &ProcedureId, turn: &mut Turn<'_>) -> Result<(), Error> {
        // The agent gets its time to respond first.
        if self.existing(id)?.common.is_running() {
            return self.cancel(id, turn);
        }
        if let Some(index) = self.position(id) {
            let ending = self.running[index].give_up();
            self.end(index, ending, turn);
        }
        Ok(())
    }

    /// The procedure that waits for its client. `None` if the client has reported its upload
    /// before, so that a repeated request is harmless.
    fn awaiting_upload(&mut self, id: &ProcedureId) -> Result<Option<&mut Running>, Error> {
        self.check_control(id, ProcedureControl::Renew)?;
        let running = self.position(id).map(|index| &mut self.running[index]);
        Ok(running.filter(|running| !running.record.is_uploaded))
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
        let is_of_source = matches!(result, Err(CopyFailure::Source(_)));
        match result {
            Ok(()) => {
                self.running[index].done.insert(spare);
            }
            Err(CopyFailure::Source(why) | CopyFailure::Target(why)) => {
                let mut why = crate::plain_text(&why);
                let mut pairs = self.running[index].record.pairs.iter();
                if let Some(pair) = pairs.find(|pair| pair.spare == spare)
                    && let Some(backup) = pair
                        .backup()
                        .filter(|_| matches!(phase, Phase::Copying | Phase::Loading))
                {
                    why = format!("{}. The backup is read again", why.trim_end_matches('.'));
                    // After a test, the app's own data is in order.
                    if !self.running[index].record.is_test()
                        && let Some(way) = turn.view().volumes.other_backup(backup, pair.owner.id())
                    {
                        why += &format!(". If it proves damaged, {way}");
                    }
                    turn.order(match is_of_source && backup.repository.is_some() {
                        true => Order::SuspectBackup(&backup.label.id),
                        false => Order::DoubtBackup(&backup.label.id),
                    });
                }
                self.end(index, Ending::failed(why), turn);
            }
        }
    }

    /// Ends a procedure. Returns false if it stays, because an agent must undo something first.
    pub(super) fn end(&mut self, index: usize, ending: Ending, turn: &mut Turn<'_>) -> bool {
        if self.running[index].record.is_unsettled() {
            self.running[index].begin_undoing(ending, turn);
            return false;
        }
        let record = self.running.remove(index).finish(&ending, turn);
        self.archive(record, turn);
        true
    }
}

pub(super) fn conflict_with(record: &Record, what: &str) -> Error {
    let id = &record.common.id;
    let remedy = match record.common.is_running() {
        true => format!(
            "Watch it with `tepui operations watch {id}`, or cancel it with `tepui operations \
             cancel {id}`"
        ),
        false => format!(
            "It waits for {}: see `tepui operations watch {id}`",
            record.target_name
        ),
    };
    refusal(
        RefusalReason::Conflict,
        format!("the operation {id} {what}. {remedy}"),
    )
}
