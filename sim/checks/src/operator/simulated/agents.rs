//! Makes the calls of the scheduler's [`AgentJobs`] to simulated agents. A transfer takes time, and
//! any call can fail.

use super::observe::has_volume;
use super::rescuable::{Input, Rescuable};
use super::{Context, Phase, SimulatedOperator};
use std::time::Duration;
use tepui_core::time::Time;
use tepui_services::{
    AgentCall, AgentError, AgentErrorKind, AgentJobs, AgentRequest, AgentResponse, BackupJob,
    BackupRequest, JobEffect, Request, VolumeSet,
};
use tepui_workload::Agent;

/// The framework name that marks the scheduler's backups.
pub(super) const SCHEDULER: &str = "marathon";
const TRANSFER_TIME_MAX: Duration = Duration::from_millis(1500);

pub(super) type CallResult = Result<AgentResponse, AgentError>;

/// The driver of one leader.
#[derive(Debug)]
pub(super) struct Driver {
    term: u64,
    jobs: AgentJobs,
    /// The id of the last poll.
    poll: Option<u64>,
    /// The calls in progress, each with the time of its end.
    calls: Vec<(Duration, AgentCall)>,
}

pub(super) fn failure(kind: AgentErrorKind, why: &str) -> AgentError {
    let why = why.into();
    AgentError { kind, why }
}

impl SimulatedOperator {
    /// Polls the leader, and completes the calls that are due.
    pub(super) fn drive_agents(&mut self, cx: &mut Context<'_>) {
        let driver = self.driver.take();
        let Some((leader, term)) = cx.leader().and_then(Rescuable::services).zip(cx.term()) else {
            return;
        };
        let mut driver = driver.filter(|one| one.term == term).unwrap_or(Driver {
            term,
            jobs: AgentJobs::new(SCHEDULER),
            poll: None,
            calls: Vec::new(),
        });
        if cx.is_stored() {
            driver.jobs.set_transfers(leader.transfers());
        }
        if driver.jobs.take_poll(Time::ZERO + cx.now()) && leader.has_backup_work() {
            let poll = Input::Request(Request::Backups(BackupRequest::Poll));
            driver.poll = Some(cx.request_in(term, poll));
        }
        self.complete_calls(cx, &mut driver);
        self.driver = Some(driver);
    }

    /// Handles the answer to the poll `id`.
    pub(super) fn on_backup_jobs(&mut self, cx: &mut Context<'_>, id: u64, jobs: &[BackupJob]) {
        if let Some(mut driver) = self.driver.take_if(|driver| driver.poll == Some(id)) {
            if let Some(backups) = &mut self.backups {
                backups.on_jobs(jobs);
            }
            driver.jobs.set_backup_jobs(jobs.to_vec());
            self.complete_calls(cx, &mut driver);
            self.driver = Some(driver);
        }
    }

    fn complete_calls(&mut self, cx: &mut Context<'_>, driver: &mut Driver) {
        loop {
            for effect in driver.jobs.take_effects() {
                match effect {
                    JobEffect::Call(call) => {
                        let end = cx.now() + call.delay + self.duration_of(&call.request);
                        driver.calls.push((end, *call));
                    }
                    JobEffect::Abort(id) => driver.calls.retain(|(_, call)| call.id != id),
                    JobEffect::SaveState { .. } => unreachable!("this operator names no place"),
                    // Sometimes the work is done, and its result is lost.
                    JobEffect::Report(_) if self.rng.chance(1, 6) => {}
                    JobEffect::Report(request) => {
                        cx.request_in(driver.term, Input::Request(*request));
                    }
                }
            }
            let Some(index) = driver.calls.iter().position(|(end, _)| *end <= cx.now()) else {
                return;
            };
            let (_, call) = driver.calls.remove(index);
            let result = self.answer(cx, &call);
            driver
                .jobs
                .on_result(call.id, result, Time::ZERO + cx.now());
        }
    }

    fn duration_of(&mut self, request: &AgentRequest) -> Duration {
        match request {
            AgentRequest::StoreBackup { .. }
            | AgentRequest::Fill(..)
            | AgentRequest::Exchange { .. } => self.rng.between(Duration::ZERO, TRANSFER_TIME_MAX),
            _ => Duration::ZERO,
        }
    }

    pub(super) fn responds(&self, agent: &Agent) -> bool {
        self.hosts.iter().any(|host| {
            let has_id = host.agent_id.as_deref() == Some(agent.id.as_str());
            host.name == agent.hostname && host.is_running && has_id
        })
    }

    /// Whether a transfer breaks off. None does once all faults are healed.
    pub(super) fn is_truncated(&mut self) -> bool {
        self.phase == Phase::Random && self.rng.chance(1, 5)
    }

    /// Fails unless the agent has the volumes, with their data.
    pub(super) fn find(&self, cx: &Context<'_>, volumes: &VolumeSet) -> Result<(), AgentError> {
        if !self.responds(&volumes.agent) {
            return Err(AgentError::no_response());
        }
        if has_volume(cx, &volumes.agent.hostname, &volumes.key) != Some(true) {
            return Err(failure(AgentErrorKind::NotReady, "it has no such volume"));
        }
        if self.unmounted.contains_key(&*volumes.key) {
            return Err(failure(AgentErrorKind::Other, "the data is missing"));
        }
        Ok(())
    }

    fn answer(&mut self, cx: &mut Context<'_>, call: &AgentCall) -> CallResult {
        let ticket = || AgentResponse::Ticket(format!("ticket-{}", call.id));
        match &call.request {
            AgentRequest::ExportVolumes { volumes, .. } => {
                let found = self.find(cx, volumes);
                if let (Err(_), Some(backups)) = (&found, &mut self.backups) {
                    backups.on_export_failed(&volumes.key);
                }
                found.map(|()| ticket())
            }
            AgentRequest::ExportBackup(id) => {
                self.find_backup(&call.agent, id)?;
                Ok(ticket())
            }
            AgentRequest::VerifyBackup(id) => {
                self.find_backup(&call.agent, id)?;
                Ok(AgentResponse::Stored(4096))
            }
            AgentRequest::CheckData(..) => unreachable!("this operator tests no restore"),
            AgentRequest::InPlace(..) => unreachable!("this operator names no place"),
            AgentRequest::Inspect(volumes) => {
                self.find(cx, volumes)?;
                let is_filled = self.copies.is_filled(&volumes.key);
                Ok(AgentResponse::Inspected { is_filled })
            }
            AgentRequest::InspectAndReach(volumes, source) => {
                self.find(cx, volumes)?;
                if !self.responds(source) {
                    return Err(failure(AgentErrorKind::Other, "it cannot reach the source"));
                }
                let is_filled = self.copies.is_filled(&volumes.key);
                Ok(AgentResponse::Inspected { is_filled })
            }
            AgentRequest::Exchange {
                transfer,
                from,
                is_undone,
            } => self.exchange(cx, transfer, from, *is_undone),
            AgentRequest::Fill(transfer, _) => self.fill(cx, transfer),
            AgentRequest::ListBackups
            | AgentRequest::DeleteBackup(_)
            | AgentRequest::StoreBackup { .. } => self.answer_for_backups(cx, call),
        }
    }
}
