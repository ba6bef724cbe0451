//! The jobs that consist of one call and report its result as it is: [`BackupJob::Verify`] and
//! [`BackupJob::Place`].

use super::{AgentError, AgentErrorKind, AgentRequest, AgentResponse, NAME_BYTES_MAX, PlaceWork};
use crate::api::{BackupJob, BackupRequest, PlaceJob, PlaceRequest, StateFailure, Verification};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use tepui_workload::Agent;

const UNEXPECTED: &str = "the response does not match the request";

pub(super) fn agent(job: &BackupJob) -> &Arc<Agent> {
    match job {
        BackupJob::Verify { agent, .. }
        | BackupJob::Place(PlaceJob::List { agent, .. } | PlaceJob::Forget { agent, .. }) => agent,
        _ => unreachable!("this is no single call to an agent"),
    }
}

pub(super) fn request(job: &BackupJob) -> AgentRequest {
    match job {
        BackupJob::Verify { backup, .. } => {
            let id = Arc::clone(&backup.label.id);
            match &backup.repository {
                Some(repository) => {
                    AgentRequest::InPlace(repository.clone(), PlaceWork::Verify(id))
                }
                None => AgentRequest::VerifyBackup(id),
            }
        }
        BackupJob::Place(PlaceJob::List { repository, .. }) => {
            AgentRequest::InPlace(repository.clone(), PlaceWork::List)
        }
        BackupJob::Place(PlaceJob::Forget { backup, prunes, .. }) => {
            let repository = backup.repository.clone().expect("it is in the place");
            let id = Arc::clone(&backup.label.id);
            let prunes = *prunes;
            AgentRequest::InPlace(repository, PlaceWork::Forget { id, prunes })
        }
        _ => unreachable!("this is no single call to an agent"),
    }
}

pub(super) fn report(job: &BackupJob, result: Result<AgentResponse, AgentError>) -> BackupRequest {
    let blame = |error: AgentError| format!("on {}, {}", agent(job).hostname, error.why);
    let request = match job {
        BackupJob::Verify { serial, .. } => {
            let result = match result {
                Ok(AgentResponse::Stored(bytes)) => Verification::Good(bytes),
                Ok(_) => Verification::Failed(UNEXPECTED.into()),
                Err(error) if error.kind == AgentErrorKind::Damaged => {
                    Verification::Damaged(error.why)
                }
                Err(error) => Verification::Failed(blame(error)),
            };
            let serial = *serial;
            return BackupRequest::Verified { serial, result };
        }
        BackupJob::Place(PlaceJob::List { serial, .. }) => PlaceRequest::Listed {
            serial: *serial,
            result: match result {
                Ok(AgentResponse::Snapshots(mut snapshots)) => {
                    if let Some(all) = &mut snapshots {
                        all.retain(|one| {
                            one.label.id.len().max(one.label.volume.len()) <= NAME_BYTES_MAX
                        });
                    }
                    Ok(snapshots)
                }
                Ok(_) => Err(String::from(UNEXPECTED)),
                Err(error) => Err(blame(error)),
            },
        },
        BackupJob::Place(PlaceJob::Forget { serial, .. }) => PlaceRequest::Forgotten {
            serial: *serial,
            result: result.map(drop).map_err(blame),
        },
        BackupJob::Place(PlaceJob::SaveState { serial, .. }) => PlaceRequest::StateSaved {
            serial: *serial,
            result: match result {
                Ok(AgentResponse::States(states)) => Ok(states),
                Ok(_) => Err(StateFailure {
                    why: UNEXPECTED.into(),
                    is_superseded: false,
                }),
                Err(error) => Err(StateFailure {
                    is_superseded: error.kind == AgentErrorKind::Superseded,
                    why: error.why,
                }),
            },
        },
        _ => unreachable!("this job has several calls"),
    };
    BackupRequest::Place(request)
}
