//! Makes the calls of the scheduler's [`AgentJobs`], as its real driver does.

use super::{CallResult, Fact, Hosts, responds};
use crate::site::driver::watched::Call;
use crate::site::{Context, services};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AgentCall, AgentError, AgentJobs, AgentRequest, AgentResponse, BackupCopy, BackupJob,
    BackupRequest, JobEffect, Request, Transfer,
};
use tepui_core::time::Time;

/// The token of the wake-ups at which [`Hosts::complete_call`] must be called.
pub(crate) const CALL_TOKEN: u64 = u64::MAX;

/// The framework name that marks the scheduler's backups.
pub(super) const SCHEDULER: &str = "marathon";
const TRANSFER_TIME_MAX: Duration = Duration::from_millis(1200);
const CALL_TIME_MAX: Duration = Duration::from_millis(20);

/// The driver of one leader.
#[derive(Debug)]
struct Driver {
    term: u64,
    jobs: AgentJobs,
    /// The id of the last poll.
    poll: Option<u64>,
}

/// A call in progress.
#[derive(Debug)]
struct Pending {
    term: u64,
    id: u64,
    ends_at: Duration,
    /// `None` if the masters save their state in the place.
    call: Option<Box<AgentCall>>,
}

impl Pending {
    /// An exchange that is on its way cannot be stopped, even if its leader is gone.
    fn is_unstoppable(&self) -> bool {
        let request = self.call.as_ref().map(|call| &call.request);
        matches!(request, Some(AgentRequest::Exchange { .. }))
    }
}

#[derive(Debug, Default)]
pub(super) struct Calls {
    driver: Option<Driver>,
    /// Whether the driver must read the leader's transfers.
    is_outdated: bool,
    pending: Vec<Pending>,
    /// The transfers that the leader has listed last.
    pub transfers: Vec<Arc<Transfer>>,
    /// The backups that the leader has ordered in its last answer to a poll.
    pub copies: Vec<Arc<BackupCopy>>,
}

impl Calls {
    /// The tickets of the exports that backups are reading.
    pub fn tickets_of_backups(&self) -> impl Iterator<Item = &String> {
        let calls = self.pending.iter().filter_map(|one| one.call.as_ref());
        calls.filter_map(|call| match &call.request {
            AgentRequest::StoreBackup { export, .. } => Some(&export.ticket),
            _ => None,
        })
    }

    pub fn is_backed_up(&self, key: &str) -> bool {
        self.copies.iter().any(|one| *one.label.volume == *key)
    }
}

fn describe(call: &AgentCall, result: &CallResult) -> String {
    let what = match &call.request {
        AgentRequest::ListBackups => String::from("lists backups"),
        AgentRequest::DeleteBackup(id) => format!("deletes the backup {id}"),
        AgentRequest::ExportBackup(id) => format!("exports the backup {id}"),
        AgentRequest::VerifyBackup(id) => format!("reads the backup {id}"),
        AgentRequest::CheckData(volumes, _) => format!("checks {}", volumes.key),
        AgentRequest::InPlace(repository, _) => format!("works on {}", repository.name()),
        AgentRequest::ExportVolumes { volumes, .. } => format!("exports {}", volumes.key),
        AgentRequest::StoreBackup { label, .. } => {
            format!("stores the backup {} of {}", label.id, label.volume)
        }
        AgentRequest::Inspect(volumes) | AgentRequest::InspectAndReach(volumes, _) => {
            format!("inspects {}", volumes.key)
        }
        AgentRequest::Fill(transfer, _) => format!("fills {}", transfer.spare.key),
        AgentRequest::Exchange { transfer, .. } => format!("exchanges {}", transfer.spare.key),
    };
    let outcome = result.as_ref().map_or_else(|error| &*error.why, |_| "done");
    format!("{} {what}: {outcome}", call.agent.hostname)
}

impl Hosts {
    pub fn on_transfers_changed(&mut self) {
        self.calls.is_outdated = true;
    }

    /// Passes the leader's new transfers to its driver. Call this after each of its steps.
    pub fn follow_transfers(&mut self, cx: &mut Context<'_>) {
        if self.calls.is_outdated {
            self.drive_agents(cx, false);
        }
    }

    /// Passes the leader's work to its driver. `may_poll` is set at regular intervals.
    pub fn drive_agents(&mut self, cx: &mut Context<'_>, may_poll: bool) {
        let Some((leader, term)) = services(cx).zip(cx.term()) else {
            return;
        };
        let calls = &mut self.calls;
        if calls.driver.as_ref().is_none_or(|one| one.term != term) {
            calls.pending.retain(Pending::is_unstoppable);
            calls.is_outdated = true;
            calls.driver = Some(Driver {
                term,
                jobs: AgentJobs::new(SCHEDULER),
                poll: None,
            });
        }
        let driver = calls.driver.as_mut().expect("it was set");
        if may_poll && driver.jobs.take_poll(Time::ZERO + cx.now()) {
            calls.is_outdated = true;
            if leader.has_backup_work() {
                let poll = Call::of(Request::Backups(BackupRequest::Poll));
                driver.poll = Some(cx.request_in(term, poll));
            }
        }
        if calls.is_outdated && cx.is_stored() {
            calls.is_outdated = false;
            calls.transfers = leader.transfers();
            driver.jobs.set_transfers(calls.transfers.clone());
            self.take_effects(cx);
        }
    }

    /// Handles the answer to the poll `id`.
    pub fn on_backup_jobs(&mut self, cx: &mut Context<'_>, id: u64, jobs: Vec<BackupJob>) {
        let calls = &mut self.calls;
        let Some(driver) = calls.driver.as_mut().filter(|one| one.poll == Some(id)) else {
            return;
        };
        calls.copies.clear();
        for job in &jobs {
            if let BackupJob::Copy(copy) = job {
                calls.copies.push(Arc::clone(copy));
            }
        }
        driver.jobs.set_backup_jobs(jobs);
        self.take_effects(cx);
    }

    fn take_effects(&mut self, cx: &mut Context<'_>) {
        let Some(driver) = &mut self.calls.driver else {
            return;
        };
        let term = driver.term;
        for effect in driver.jobs.take_effects() {
            match effect {
                JobEffect::Call(call) => self.begin_call(cx, term, call.id, Some(call)),
                JobEffect::SaveState { id, .. } => self.begin_call(cx, term, id, None),
                JobEffect::Abort(id) => (self.calls.pending)
                    .retain(|one| (one.term, one.id) != (term, id) || one.is_unstoppable()),
                JobEffect::Report(_) if self.faults.loses_results && self.rng.chance(1, 8) => {}
                JobEffect::Report(request) => {
                    cx.request_in(term, Call::of(*request));
                }
            }
        }
    }

    fn begin_call(
        &mut self,
        cx: &mut Context<'_>,
        term: u64,
        id: u64,
        call: Option<Box<AgentCall>>,
    ) {
        let takes = match &call {
            Some(call) => call.delay + self.duration_of(&call.request),
            None => self.rng.between(Duration::ZERO, TRANSFER_TIME_MAX),
        };
        cx.wake_after(takes, CALL_TOKEN);
        let ends_at = cx.now() + takes;
        self.calls.pending.push(Pending {
            term,
            id,
            ends_at,
            call,
        });
    }

    fn duration_of(&mut self, request: &AgentRequest) -> Duration {
        let longest = match request {
            AgentRequest::StoreBackup { export, wait, .. } if self.transfers.hangs(export) => {
                return *wait;
            }
            AgentRequest::StoreBackup { .. }
            | AgentRequest::Fill(..)
            | AgentRequest::Exchange { .. }
            | AgentRequest::InPlace(..)
            | AgentRequest::CheckData(..) => TRANSFER_TIME_MAX,
            _ => CALL_TIME_MAX,
        };
        self.rng.between(Duration::ZERO, longest)
    }

    /// Ends a call whose time is over. Each call has a wake-up of its own.
    pub fn complete_call(&mut self, cx: &mut Context<'_>) {
        let pending = &mut self.calls.pending;
        let Some(index) = pending.iter().position(|one| one.ends_at <= cx.now()) else {
            return;
        };
        let Pending { term, id, call, .. } = pending.remove(index);
        let result = match call {
            Some(call) => {
                let result = self.answer(cx, &call);
                if !matches!(call.request, AgentRequest::ListBackups) {
                    cx.note(|| describe(&call, &result));
                }
                let error = result.as_ref().err().map(|error| error.kind);
                if error.is_some() {
                    self.count_failure(cx, &call.request);
                }
                self.facts.push(Fact::Answered(call, error));
                result
            }
            None => self.save_state(),
        };
        if let Some(driver) = self.calls.driver.as_mut().filter(|one| one.term == term) {
            driver.jobs.on_result(id, result, Time::ZERO + cx.now());
            self.take_effects(cx);
        }
    }

    fn answer(&mut self, cx: &mut Context<'_>, call: &AgentCall) -> CallResult {
        let host = &call.agent.hostname;
        if !responds(cx, host) {
            return Err(AgentError::no_response());
        }
        match &call.request {
            AgentRequest::ListBackups => self.list_backups(cx, host),
            AgentRequest::DeleteBackup(id) => self.delete_backup(cx, host, id),
            AgentRequest::VerifyBackup(id) => Ok(AgentResponse::Stored(
                self.find_backup(host, id)?.stored.bytes,
            )),
            AgentRequest::ExportBackup(id) => self.export_backup(cx, call, id),
            AgentRequest::StoreBackup { label, export, .. } => self.store(cx, host, label, export),
            AgentRequest::ExportVolumes {
                volumes,
                is_live,
                command,
            } => self.export(cx, call, &volumes.key, *is_live, command.as_ref()),
            AgentRequest::Inspect(volumes) | AgentRequest::InspectAndReach(volumes, _) => {
                self.inspect(cx, call, &volumes.key)
            }
            AgentRequest::Fill(transfer, export) => self.fill(cx, transfer, export),
            AgentRequest::Exchange {
                transfer,
                from,
                is_undone,
            } => self.exchange(cx, transfer, &from.id, *is_undone),
            AgentRequest::CheckData(_, command) => {
                self.find_runner(Some(command))?;
                Ok(AgentResponse::Done)
            }
            AgentRequest::InPlace(repository, work) => self.work_in_place(cx, repository, work),
        }
    }
}
