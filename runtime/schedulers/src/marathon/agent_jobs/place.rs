//! The calls to the leading master about the place for backups, and the orders for agents there.

use super::calls::{Caller, filling_query, volumes_query};
use crate::instance::Status;
use axum::http::StatusCode;
use http_body_util::{BodyExt, Limited};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AgentError, AgentErrorKind, AgentResponse, BackupContents, BackupLabel, PlaceWork, Repository,
    SavedState, StoredSnapshot,
};
use tepui_core::time::Wall;
use tepui_http::secure::Expect;
use tepui_restic::api::{self, Label, Order, Save, Work};
use tepui_restic::state::Saved;
use tokio::sync::watch;

const ACCESS_TIMEOUT: Duration = Duration::from_secs(10);
const SAVE_TIMEOUT: Duration = Duration::from_secs(1800);
const ANSWER_BYTES_MAX: usize = 16 << 20;

fn other(why: impl std::fmt::Display) -> AgentError {
    AgentError {
        kind: AgentErrorKind::Other,
        why: why.to_string(),
    }
}

/// Posts `body` to the leading master. The words of an error can follow "because".
pub async fn call_master<T: DeserializeOwned>(
    master: Option<&str>,
    path: &str,
    body: &impl Serialize,
    limit: Duration,
) -> Result<T, AgentError> {
    let body = serde_json::to_vec(body).expect("plain data");
    let answer = tokio::time::timeout(limit, post(master, path, &body)).await;
    let answer = answer.map_err(|_| other("the master or the storage does not respond"))??;
    // The decoder's error could quote a credential.
    serde_json::from_slice(&answer).map_err(|_| other("the master's response is invalid"))
}

async fn post(master: Option<&str>, path: &str, body: &[u8]) -> Result<Vec<u8>, AgentError> {
    let url = format!(
        "http://{}{path}",
        master.ok_or_else(|| other("no master leads"))?
    );
    let response = Expect::Master
        .follow(&url, Some(body))
        .await
        .map_err(other)?;
    let status = response.status();
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect();
    let body = body.await.map_err(other)?.to_bytes();
    let why = || {
        String::from_utf8_lossy(&body)
            .trim()
            .trim_end_matches('.')
            .to_owned()
    };
    match status {
        StatusCode::OK => Ok(body.to_vec()),
        StatusCode::LOCKED => Err(AgentError {
            kind: AgentErrorKind::Superseded,
            why: why(),
        }),
        StatusCode::FORBIDDEN => Err(other(
            "this instance of `tepui service` does not run with the certificate of a master's host",
        )),
        _ => Err(other(why())),
    }
}

pub(super) async fn save_state(
    mut statuses: watch::Receiver<Status>,
    expired: &[Arc<str>],
    repositories: &[Repository],
) -> Result<AgentResponse, AgentError> {
    let names = repositories.iter().map(Repository::name);
    let save = Save {
        repositories: names.chain([api::IMAGES_REPOSITORY.into()]).collect(),
        expired: expired.iter().map(ToString::to_string).collect(),
    };
    let master = statuses.borrow().master.clone();
    let replaced = async { drop(statuses.wait_for(|now| now.master != master).await) };
    let states: Vec<Saved> = tokio::select! {
        saved = call_master(master.as_deref(), api::SAVE, &save, SAVE_TIMEOUT) => saved?,
        // A host that has lost power does not close its connections.
        () = replaced => return Err(other("the leading master has changed")),
    };
    let states = states.into_iter().map(|one| SavedState {
        id: one.id.into(),
        taken_at: Wall(one.taken_at),
    });
    Ok(AgentResponse::States(states.collect()))
}

/// The path and the body of the request that orders `work` from an agent.
pub(super) async fn order(
    scheduler: &Caller,
    master: Option<&str>,
    repository: &Repository,
    work: &PlaceWork,
) -> Result<(String, Order), AgentError> {
    let access = call_master(master, api::ACCESS, &repository.name(), ACCESS_TIMEOUT).await?;
    let command_of = |command| scheduler.command(command);
    let mut query = String::new();
    let work = match work {
        PlaceWork::List => Work::List,
        PlaceWork::Verify(id) => Work::Verify { id: id.to_string() },
        PlaceWork::Forget { id, prunes } => Work::Forget {
            id: id.to_string(),
            prunes: *prunes,
        },
        PlaceWork::Store(copy, volumes) => {
            query = volumes_query(volumes);
            Work::Store {
                label: Label {
                    id: copy.label.id.to_string(),
                    volume: copy.label.volume.to_string(),
                    serial: copy.label.serial,
                    taken_at: copy.label.taken_at.0,
                    is_manual: copy.is_manual,
                    is_dump: match copy.contents {
                        BackupContents::Unknown => None,
                        known => Some(known == BackupContents::Dump),
                    },
                },
                is_live: copy.is_live,
                command: copy.command.as_ref().map(command_of),
            }
        }
        PlaceWork::Fill(transfer, id) => {
            query = filling_query(&transfer.spare, transfer.is_unsized);
            Work::Fill {
                id: id.to_string(),
                command: transfer.step.command().map(command_of),
                keeps_set_id: transfer.keeps_set_id,
                operation: transfer.procedure.to_string(),
                author: transfer.author.clone(),
            }
        }
    };
    Ok((format!("{}?{query}", api::WORK), Order { access, work }))
}

pub(super) fn snapshot_of(label: Label) -> StoredSnapshot {
    StoredSnapshot {
        is_manual: label.is_manual,
        contents: match label.is_dump {
            None => BackupContents::Unknown,
            Some(false) => BackupContents::Files,
            Some(true) => BackupContents::Dump,
        },
        label: BackupLabel {
            id: label.id.into(),
            volume: label.volume.into(),
            serial: label.serial,
            taken_at: Wall(label.taken_at),
        },
    }
}
