//! [`AgentJobs`] turns the scheduler's backup jobs and transfers into calls to agents, and their
//! results into requests. The real driver and the simulator only make these calls.

mod calls;
mod single;

pub use calls::{
    AgentCall, AgentError, AgentErrorKind, AgentRequest, AgentResponse, Export, JobEffect,
    PlaceWork,
};

use crate::api::{
    BackupCopy, BackupJob, BackupListing, BackupRequest, CopyFailure, PlaceJob, ProcedureRequest,
    Request, Transfer, TransferStep, VolumeSet,
};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::procedure::{Phase, TIMEOUT_MAX};
use tepui_core::time::{Time, doubled};
use tepui_workload::Agent;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after the result of a backup job, in which further ones arrive before the next poll.
const RESULT_PAUSE: Duration = Duration::from_millis(100);
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// restic retries a failing request for a while before the agent gives up.
const PLACE_LIST_TIMEOUT: Duration = Duration::from_secs(600);
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for a whole backup. Agents give up a transfer that stalls much earlier.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(48 * 3600);
/// How long a transfer waits for an agent that is not ready. The scheduler learns of a new volume
/// or a stopped task slightly before the agent has finished.
const SETTLING: Duration = Duration::from_secs(15);
/// The first pause is short, because an instance may be down meanwhile.
const RETRY_FIRST: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_millis(200);
/// The longest pause between two attempts to undo an exchange.
const UNDO_RETRY_MAX: Duration = Duration::from_secs(3);
/// The maximum length of a backup's id or of a volume's key in a listing.
const NAME_BYTES_MAX: usize = 512;

/// The jobs of one leader. Create a new value for each term, and abort the calls of the last one.
///
/// The scheduler lists a job until it has the result, and bounds their number. A job runs once
/// while it is listed, and is aborted when it no longer is.
#[derive(Debug)]
pub struct AgentJobs {
    /// The framework's name, which marks this scheduler's backups on the agents.
    scheduler: String,
    jobs: Vec<Job>,
    calls: u64,
    poll_at: Time,
    effects: Vec<JobEffect>,
}

#[derive(Clone, Debug, PartialEq)]
enum Work {
    Backup(BackupJob),
    Transfer(Arc<Transfer>),
}

#[derive(Debug)]
struct Job {
    work: Work,
    state: JobState,
    retries: u32,
    /// The sum of the pauses before those retries.
    waited: Duration,
}

#[derive(Debug)]
enum JobState {
    Calling(Box<AgentCall>),
    /// The id of the [`JobEffect::SaveState`].
    Saving(u64),
    /// The result. It is reported again while the job is listed, in case it was lost.
    Finished(Box<Request>),
}

impl JobState {
    fn call_id(&self) -> Option<u64> {
        match self {
            JobState::Calling(call) => Some(call.id),
            JobState::Saving(id) => Some(*id),
            JobState::Finished(_) => None,
        }
    }
}

/// What follows the result of a call.
enum Next {
    Call(AgentRequest),
    Finish(Result<u64, CopyFailure>),
}

impl AgentJobs {
    /// The jobs of a new leader of the scheduler with this framework name.
    #[must_use]
    pub fn new(scheduler: &str) -> AgentJobs {
        AgentJobs {
            scheduler: scheduler.into(),
            jobs: Vec::new(),
            calls: 0,
            poll_at: Time::ZERO,
            effects: Vec::new(),
        }
    }

    /// When [`Self::take_poll`] is true next.
    #[must_use]
    pub const fn poll_at(&self) -> Time {
        self.poll_at
    }

    /// Whether it is time to send [`BackupRequest::Poll`], if the scheduler has
    /// [work](crate::Services::has_backup_work) for it. If so, the next interval begins.
    pub fn take_poll(&mut self, now: Time) -> bool {
        let is_due = self.poll_at <= now;
        if is_due {
            self.poll_at = now + POLL_INTERVAL;
        }
        is_due
    }

    /// Whether there is no job.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// What the driver must do since the last call, in order.
    pub fn take_effects(&mut self) -> Vec<JobEffect> {
        core::mem::take(&mut self.effects)
    }

    /// Passes the answer to [`BackupRequest::Poll`].
    pub fn set_backup_jobs(&mut self, jobs: Vec<BackupJob>) {
        let listed = jobs.into_iter().map(Work::Backup).collect();
        self.set_listed(listed, |work| matches!(work, Work::Backup(_)));
    }

    /// Passes [`crate::Services::transfers`]. Call this after each
    /// [`TransfersChanged`](crate::Event::TransfersChanged), and with each poll.
    pub fn set_transfers(&mut self, transfers: Vec<Arc<Transfer>>) {
        let listed = transfers.into_iter().map(Work::Transfer).collect();
        self.set_listed(listed, |work| matches!(work, Work::Transfer(_)));
    }

    fn set_listed(&mut self, mut listed: Vec<Work>, is_of_list: fn(&Work) -> bool) {
        let effects = &mut self.effects;
        self.jobs.retain(|job| {
            if !is_of_list(&job.work) {
                return true;
            }
            let position = listed.iter().position(|work| work.is_same(&job.work));
            match (&job.state, position) {
                (state, None) => effects.extend(state.call_id().map(JobEffect::Abort)),
                (JobState::Finished(result), Some(_)) => {
                    effects.push(JobEffect::Report(result.clone()));
                }
                _ => {}
            }
            position.map(|index| listed.remove(index)).is_some()
        });
        for work in listed {
            let state = match &work {
                Work::Backup(BackupJob::Place(PlaceJob::SaveState {
                    expired,
                    repositories,
                    ..
                })) => {
                    self.calls += 1;
                    self.effects.push(JobEffect::SaveState {
                        id: self.calls,
                        expired: expired.clone(),
                        repositories: repositories.clone(),
                    });
                    JobState::Saving(self.calls)
                }
                _ => self.call(&work, work.first_request(), Duration::ZERO),
            };
            self.jobs.push(Job {
                work,
                state,
                retries: 0,
                waited: Duration::ZERO,
            });
        }
    }

    fn call(&mut self, work: &Work, request: AgentRequest, delay: Duration) -> JobState {
        self.calls += 1;
        let timeout = match request {
            AgentRequest::ListBackups => LIST_TIMEOUT,
            AgentRequest::InPlace(_, PlaceWork::List) => PLACE_LIST_TIMEOUT,
            // The procedure's deadline ends it.
            AgentRequest::Fill(..)
            | AgentRequest::CheckData(..)
            | AgentRequest::InPlace(_, PlaceWork::Fill(..)) => TIMEOUT_MAX,
            AgentRequest::StoreBackup { .. }
            | AgentRequest::VerifyBackup(_)
            | AgentRequest::InPlace(..) => BACKUP_TIMEOUT,
            _ => CALL_TIMEOUT,
        };
        let call = Box::new(AgentCall {
            id: self.calls,
            agent: Arc::clone(work.agent_for(&request)),
            delay,
            timeout,
            request,
        });
        self.effects.push(JobEffect::Call(call.clone()));
        JobState::Calling(call)
    }

    /// Passes the result of the call with this id. That of an aborted call is ignored.
    pub fn on_result(&mut self, id: u64, result: Result<AgentResponse, AgentError>, now: Time) {
        let is_its = |job: &Job| job.state.call_id() == Some(id);
        let Some(index) = self.jobs.iter().position(is_its) else {
            return;
        };
        let mut job = self.jobs.remove(index);
        if let Work::Backup(single @ (BackupJob::Verify { .. } | BackupJob::Place(_))) = &job.work {
            job.state = self.finish(Request::Backups(single::report(single, result)), now);
            return self.jobs.push(job);
        }
        let JobState::Calling(call) = &job.state else {
            unreachable!("the job has a call");
        };
        let is_not_ready = matches!(&result, Err(error) if error.kind == AgentErrorKind::NotReady);
        let is_undone = matches!(result, Ok(AgentResponse::Exchanged { is_in_spare: false }));
        job.state = match &job.work {
            // Until the agent confirms this, no task may start on either volume.
            Work::Transfer(transfer) if transfer.step.phase() == Phase::Undoing && !is_undone => {
                let delay = doubled(RETRY_FIRST, job.retries, UNDO_RETRY_MAX);
                job.retries = job.retries.saturating_add(1);
                self.call(&job.work, job.work.first_request(), delay)
            }
            Work::Transfer(_) if is_not_ready && job.waited < SETTLING => {
                let delay = doubled(RETRY_FIRST, job.retries, RETRY_MAX);
                job.retries += 1;
                job.waited += delay;
                // A ticket is valid once, so start from the beginning.
                self.call(&job.work, job.work.first_request(), delay)
            }
            Work::Backup(BackupJob::List { agent, serial }) => {
                let listed = BackupRequest::Listed {
                    agent_id: agent.id.clone(),
                    serial: *serial,
                    listing: result.ok().and_then(|all| self.own_listing(agent, all)),
                };
                self.finish(Request::Backups(listed), now)
            }
            work => match work.next(call, result) {
                Next::Call(request) => self.call(work, request, Duration::ZERO),
                Next::Finish(result) => self.finish(work.report(result), now),
            },
        };
        self.jobs.push(job);
    }

    fn finish(&mut self, result: Request, now: Time) -> JobState {
        if matches!(result, Request::Backups(_)) {
            self.poll_at = self.poll_at.min(now + RESULT_PAUSE);
        }
        let result = Box::new(result);
        self.effects.push(JobEffect::Report(result.clone()));
        JobState::Finished(result)
    }

    fn own_listing(&self, agent: &Agent, response: AgentResponse) -> Option<BackupListing> {
        let AgentResponse::Listing {
            agent_id,
            mut backups,
            free_bytes,
        } = response
        else {
            return None;
        };
        // Another agent may have taken over the address.
        if agent_id != agent.id.as_str() {
            return None;
        }
        backups.retain(|(scheduler, stored)| {
            let longest = stored.label.id.len().max(stored.label.volume.len());
            *scheduler == self.scheduler && longest <= NAME_BYTES_MAX
        });
        Some(BackupListing {
            backups: backups.into_iter().map(|(_, stored)| stored).collect(),
            free_bytes,
        })
    }
}

fn volumes_of(copy: &BackupCopy) -> VolumeSet {
    VolumeSet {
        agent: Arc::clone(&copy.source),
        role: copy.role.clone(),
        key: Arc::clone(&copy.label.volume),
        count: copy.volumes,
    }
}

impl Work {
    /// Whether both are the same job. The description of its agent may have changed.
    fn is_same(&self, other: &Work) -> bool {
        match (self, other) {
            (Work::Transfer(one), Work::Transfer(other)) => {
                one.spare.key == other.spare.key && one.step.phase() == other.step.phase()
            }
            _ => self == other,
        }
    }

    fn first_request(&self) -> AgentRequest {
        match self {
            Work::Backup(BackupJob::List { .. }) => AgentRequest::ListBackups,
            Work::Backup(BackupJob::Delete(backup)) => {
                AgentRequest::DeleteBackup(Arc::clone(&backup.label.id))
            }
            Work::Backup(BackupJob::Copy(copy)) => match &copy.repository {
                Some(repository) => {
                    let work = PlaceWork::Store(Arc::clone(copy), volumes_of(copy));
                    AgentRequest::InPlace(repository.clone(), work)
                }
                None => AgentRequest::ExportVolumes {
                    volumes: volumes_of(copy),
                    is_live: copy.is_live,
                    command: copy.command.clone(),
                },
            },
            Work::Backup(job @ (BackupJob::Verify { .. } | BackupJob::Place(_))) => {
                single::request(job)
            }
            Work::Transfer(transfer) => match &transfer.step {
                TransferStep::Check(Some(source)) if source.agent.id != transfer.spare.agent.id => {
                    AgentRequest::InspectAndReach(transfer.spare.clone(), Arc::clone(&source.agent))
                }
                TransferStep::Check(_) | TransferStep::ConfirmUpload => {
                    AgentRequest::Inspect(transfer.spare.clone())
                }
                TransferStep::Exchange(from) | TransferStep::ExchangeBack(from) => {
                    AgentRequest::Exchange {
                        transfer: Arc::clone(transfer),
                        from: from.clone(),
                        is_undone: transfer.step.phase() == Phase::Undoing,
                    }
                }
                TransferStep::CopyVolumes(volumes) => AgentRequest::ExportVolumes {
                    volumes: volumes.clone(),
                    is_live: false,
                    command: None,
                },
                TransferStep::CheckData(command) => {
                    AgentRequest::CheckData(transfer.spare.clone(), command.clone())
                }
                TransferStep::CopyBackup(backup) | TransferStep::LoadBackup(backup, _) => {
                    let id = Arc::clone(&backup.label.id);
                    match &backup.repository {
                        Some(repository) => {
                            let work = PlaceWork::Fill(Arc::clone(transfer), id);
                            AgentRequest::InPlace(repository.clone(), work)
                        }
                        None => AgentRequest::ExportBackup(id),
                    }
                }
            },
        }
    }

    /// The agent that receives the data, or the only one of the job.
    fn target(&self) -> &Arc<Agent> {
        match self {
            Work::Backup(BackupJob::List { agent, .. }) => agent,
            Work::Backup(BackupJob::Delete(backup)) => &backup.agent,
            Work::Backup(BackupJob::Copy(copy)) => &copy.target,
            Work::Backup(job @ (BackupJob::Verify { .. } | BackupJob::Place(_))) => {
                single::agent(job)
            }
            Work::Transfer(transfer) => &transfer.spare.agent,
        }
    }

    fn agent_for<'a>(&'a self, request: &'a AgentRequest) -> &'a Arc<Agent> {
        match (request, self) {
            (AgentRequest::ExportVolumes { volumes, .. } | AgentRequest::Inspect(volumes), _) => {
                &volumes.agent
            }
            (AgentRequest::ExportBackup(_), Work::Transfer(transfer)) => match &transfer.step {
                TransferStep::CopyBackup(backup) | TransferStep::LoadBackup(backup, _) => {
                    &backup.agent
                }
                _ => unreachable!("only these steps export a backup"),
            },
            _ => self.target(),
        }
    }

    fn next(&self, call: &AgentCall, result: Result<AgentResponse, AgentError>) -> Next {
        let response = match result {
            Ok(response) => response,
            Err(error) => return Next::Finish(Err(self.blame(call, &error))),
        };
        let export = |ticket| Export {
            source: Arc::clone(&call.agent),
            ticket,
        };
        match (self, response) {
            (Work::Backup(BackupJob::Copy(copy)), AgentResponse::Ticket(ticket)) => {
                let command_time = copy.command.as_ref().map(|command| command.timeout);
                Next::Call(AgentRequest::StoreBackup {
                    label: copy.label.clone(),
                    export: export(ticket),
                    wait: command_time.unwrap_or_default() + CALL_TIMEOUT,
                    has_command: copy.command.is_some(),
                })
            }
            (Work::Transfer(transfer), AgentResponse::Ticket(ticket)) => {
                Next::Call(AgentRequest::Fill(Arc::clone(transfer), export(ticket)))
            }
            (Work::Transfer(transfer), AgentResponse::Inspected { is_filled }) => {
                let is_of_spare = matches!(&call.request,
                    AgentRequest::Inspect(volumes) | AgentRequest::InspectAndReach(volumes, _)
                    if volumes.key == transfer.spare.key);
                match &transfer.step {
                    TransferStep::Check(Some(source)) if is_of_spare => {
                        Next::Call(AgentRequest::Inspect(source.clone()))
                    }
                    TransferStep::ConfirmUpload if !is_filled => {
                        let why = format!("{} has not received the file", call.agent.hostname);
                        Next::Finish(Err(CopyFailure::Target(why)))
                    }
                    _ => Next::Finish(Ok(0)),
                }
            }
            (Work::Transfer(transfer), AgentResponse::Exchanged { is_in_spare: false })
                if transfer.step.phase() != Phase::Undoing =>
            {
                let why = format!("{} has not handed the data over", call.agent.hostname);
                Next::Finish(Err(CopyFailure::Target(why)))
            }
            (_, AgentResponse::Stored(bytes)) => Next::Finish(Ok(bytes)),
            _ => Next::Finish(Ok(0)),
        }
    }

    /// Decides which agent is at fault. After a target's fault, the next backup prefers another.
    fn blame(&self, call: &AgentCall, error: &AgentError) -> CopyFailure {
        let on = |agent: &Agent| format!("on {}, {}", agent.hostname, error.why);
        match &call.request {
            AgentRequest::StoreBackup { export, .. } | AgentRequest::Fill(_, export)
                if error.kind == AgentErrorKind::OfSource =>
            {
                CopyFailure::Source(on(&export.source))
            }
            // The repository takes the role of the target.
            AgentRequest::InPlace(_, PlaceWork::Store(..))
                if error.kind != AgentErrorKind::Damaged =>
            {
                CopyFailure::Source(on(&call.agent))
            }
            // In a restore, it is the source. Only damage is its fault, and withdraws the backup.
            AgentRequest::InPlace(_, PlaceWork::Fill(..))
                if error.kind == AgentErrorKind::Damaged =>
            {
                CopyFailure::Source(on(&call.agent))
            }
            _ if call.agent.id == self.target().id => CopyFailure::Target(on(&call.agent)),
            _ => CopyFailure::Source(on(&call.agent)),
        }
    }

    /// The request that reports the result of a copy, a deletion or a transfer.
    fn report(&self, result: Result<u64, CopyFailure>) -> Request {
        match self {
            Work::Backup(
                BackupJob::List { .. } | BackupJob::Verify { .. } | BackupJob::Place(_),
            ) => {
                unreachable!("this job has another result")
            }
            Work::Backup(BackupJob::Copy(copy)) => Request::Backups(BackupRequest::Copied {
                id: Arc::clone(&copy.label.id),
                result,
            }),
            Work::Backup(BackupJob::Delete(backup)) => Request::Backups(BackupRequest::Deleted {
                id: Arc::clone(&backup.label.id),
                is_done: result.is_ok(),
            }),
            Work::Transfer(transfer) => Request::Procedures(ProcedureRequest::Transferred {
                spare: Arc::clone(&transfer.spare.key),
                phase: transfer.step.phase(),
                result: result.map(drop),
            }),
        }
    }
}
