//! The agents' side of backups. Every command hangs until its timeout.

use super::Context;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::time::Time;
use tepui_services::{
    AgentCall, AgentError, AgentErrorKind, AgentJobs, AgentRequest, AgentResponse, BackupJob,
    BackupRequest, JobEffect, Request, Services, StoredBackup,
};

const SCHEDULER: &str = "marathon";
const COPY_TAKES: Duration = Duration::from_secs(1);
const BYTES: u64 = 4096;

#[derive(Debug, Default)]
pub(super) struct Backups {
    /// The driver of the leader with this term.
    jobs: Option<(u64, AgentJobs)>,
    poll: Option<u64>,
    /// The calls in progress, each with the time of its end.
    calls: Vec<(Duration, AgentCall)>,
    /// The backups on the disks, each with its host.
    files: BTreeMap<Arc<str>, (String, StoredBackup)>,
}

impl Backups {
    pub fn on_jobs(&mut self, id: u64, list: &[BackupJob]) {
        if let Some((_, jobs)) = &mut self.jobs
            && self.poll == Some(id)
        {
            jobs.set_backup_jobs(list.to_vec());
        }
    }

    pub fn drive(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let Some(term) = cx.term() else { return };
        let mut jobs = match self.jobs.take() {
            Some((own, jobs)) if own == term => jobs,
            _ => {
                self.calls.clear();
                AgentJobs::new(SCHEDULER)
            }
        };
        let now = cx.now();
        if jobs.take_poll(Time::ZERO + now) && leader.has_backup_work() {
            self.poll = Some(cx.request_in(term, Request::Backups(BackupRequest::Poll)));
        }
        loop {
            for effect in jobs.take_effects() {
                match effect {
                    JobEffect::Call(call) => {
                        let takes = match &call.request {
                            AgentRequest::StoreBackup {
                                has_command: true,
                                wait,
                                ..
                            } => *wait,
                            AgentRequest::StoreBackup { .. } => COPY_TAKES,
                            _ => Duration::ZERO,
                        };
                        self.calls.push((now + call.delay + takes, *call));
                    }
                    JobEffect::Abort(id) => self.calls.retain(|(_, call)| call.id != id),
                    JobEffect::Report(request) => drop(cx.request_in(term, *request)),
                    JobEffect::SaveState { .. } => unreachable!("the teams name no place"),
                }
            }
            let Some(index) = self.calls.iter().position(|(end, _)| *end <= now) else {
                break;
            };
            let (_, call) = self.calls.remove(index);
            jobs.on_result(call.id, self.answer(&call), Time::ZERO + now);
        }
        self.jobs = Some((term, jobs));
    }

    fn answer(&mut self, call: &AgentCall) -> Result<AgentResponse, AgentError> {
        let host = &call.agent.hostname;
        Ok(match &call.request {
            AgentRequest::ExportVolumes { .. } => {
                AgentResponse::Ticket(format!("ticket-{}", call.id))
            }
            AgentRequest::StoreBackup {
                has_command: true, ..
            } => {
                return Err(AgentError {
                    kind: AgentErrorKind::OfSource,
                    why: "its command has timed out".into(),
                });
            }
            AgentRequest::StoreBackup { label, .. } => {
                let stored = StoredBackup {
                    label: label.clone(),
                    bytes: BYTES,
                };
                self.files
                    .insert(Arc::clone(&label.id), (host.clone(), stored));
                AgentResponse::Stored(BYTES)
            }
            AgentRequest::VerifyBackup(_) => AgentResponse::Stored(BYTES),
            AgentRequest::DeleteBackup(id) => {
                self.files.remove(id);
                AgentResponse::Done
            }
            AgentRequest::ListBackups => {
                let own = self.files.values().filter(|(other, _)| other == host);
                AgentResponse::Listing {
                    agent_id: call.agent.id.to_string(),
                    free_bytes: 1 << 30,
                    backups: own
                        .map(|(_, stored)| (SCHEDULER.into(), stored.clone()))
                        .collect(),
                }
            }
            other => unreachable!("the teams cause no {other:?}"),
        })
    }
}
