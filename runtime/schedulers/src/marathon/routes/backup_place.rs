//! `/v2/backup-place`: the place for backups outside the cluster, and the restore of all volumes
//! from it. Marathon has no such path.

use super::call::{Answer, Call, json};
use super::operations::agents;
use super::setup::{self, Pending};
use crate::instance::Instance;
use crate::marathon::agent_jobs::place::call_master;
use crate::marathon::error::Error;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::network::{BackupPlace, PendingRestore};
use tepui_apps::{PathId, ProcedureRequest, RecoveryRequest, Request, Services, SetupChange};
use tepui_restic::api::{CLOSE, OPEN, Open};
use tepui_restic::{Credentials, Place};

/// It is below the time for which a master and a follower wait.
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);
const ADVANCE_EVERY: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Enable {
    url: String,
    #[serde(default)]
    credentials: Credentials,
    recovery_key: Option<String>,
    #[serde(default)]
    take_over: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Recover {
    url: String,
    hosts: u32,
}

fn refused(why: impl Into<String>) -> Error {
    Error::new(StatusCode::UNPROCESSABLE_ENTITY, why.into())
}

/// The decoder's own error could quote a credential, so the message only lists the `fields`.
async fn body<T: DeserializeOwned + Send + 'static>(call: &Call, fields: &str) -> Result<T, Error> {
    let parsed = call.body(|json| Ok(T::deserialize(json).ok())).await?;
    parsed.ok_or_else(|| Error::invalid_at("/", format!("must have the fields {fields}")))
}

/// The masters keep the credentials of one place, so only one scheduler can have one.
pub fn require_default_scheduler(call: &Call) -> Result<(), Error> {
    if call.is_default_scheduler() {
        return Ok(());
    }
    Err(refused(
        "Only the app scheduler with the default --framework_name can store backups outside the \
         cluster.",
    ))
}

fn unusable(why: &str) -> Error {
    refused(format!("Cannot use this place, because {why}."))
}

/// Checks a place, whose URL may be shown afterwards.
pub fn checked_place(url: &str, credentials: Credentials) -> Result<Place, Error> {
    Place::new(url, credentials).map_err(|why| unusable(&why.to_string()))
}

/// Has the masters check the storage, and store its credentials.
pub async fn open(call: &Call, open: &Open) -> Result<(), Error> {
    let master = call.api.instance.status().master;
    let opened = call_master::<()>(master.as_deref(), OPEN, open, OPEN_TIMEOUT).await;
    opened.map_err(|error| unusable(&error.why))
}

/// Has the masters delete the credentials.
pub async fn close(call: &Call) -> Result<(), Error> {
    let master = call.api.instance.status().master;
    let closed = call_master::<()>(master.as_deref(), CLOSE, &(), OPEN_TIMEOUT).await;
    closed.map_err(|error| {
        refused(format!(
            "The masters still have the credentials, because {}.",
            error.why
        ))
    })
}

pub async fn place(call: &Call) -> Result<BackupPlace, Error> {
    let read = call.read(|all, _| all.backup_place().map(|place| (place, all.recovery())));
    let Some((place, recovery)) = read.await? else {
        return Ok(BackupPlace::default());
    };
    let missing_hosts = recovery.as_ref().map_or(0, |one| one.missing_hosts);
    let pending = recovery.into_iter().flat_map(|recovery| recovery.pending);
    let pending = pending.map(|one| PendingRestore {
        name: one.owner.shown(),
        failure: one.failure,
    });
    Ok(BackupPlace {
        url: Some(place.url.to_string()),
        state_saved_at: place.state_saved_at.map(Into::into),
        saving: place.is_saving,
        read_only: place.is_read_only,
        failure: place.failure.map(|failure| failure.why),
        unscheduled: place.unscheduled.iter().map(PathId::shown).collect(),
        missing_hosts,
        restoring: pending.collect(),
    })
}

pub async fn show(call: &Call) -> Answer {
    Ok(json(place(call).await?.to_json()))
}

pub async fn enable(call: &Call) -> Answer {
    let given: Enable = body(call, "url, credentials, recoveryKey and takeOver").await?;
    let open = Open {
        place: checked_place(&given.url, given.credentials)?,
        recovery_key: given.recovery_key,
        takes_over: given.take_over,
    };
    setup::apply_now(call, Pending::Place(open)).await?;
    show(call).await
}

pub async fn disable(call: &Call) -> Answer {
    setup::apply_now(call, SetupChange::SetBackupPlace(None)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn save(call: &Call) -> Answer {
    setup::apply_now(call, SetupChange::SaveState).await?;
    Ok((StatusCode::ACCEPTED, json(b"{}".to_vec())).into_response())
}

pub async fn begin_recovery(call: &Call) -> Answer {
    call.require_cluster_change("restore all volumes")?;
    let Recover { url, hosts } = body(call, "url and hosts").await?;
    let url = url.into();
    call.ask(Request::Recovery(RecoveryRequest::Begin { url, hosts }))
        .await?;
    show(call).await
}

pub async fn continue_recovery(call: &Call) -> Answer {
    setup::apply_now(call, SetupChange::ContinueRecovery).await?;
    show(call).await
}

/// Starts a tokio task that reports the agents to the scheduler when that has restores to start by
/// itself: those of all volumes, or a test.
pub fn start_due_restores(instance: &Instance<Services>) {
    let instance = instance.clone();
    tepui_spawn::spawn(async move {
        let mut activity = instance.activity(Duration::from_secs(2));
        while instance.statuses().has_changed().is_ok() {
            let read = |all: &Services, now| (all.recovery().is_some(), all.has_due_test(now));
            let (is_recovering, has_due_test) = match instance.leads() {
                true => instance.read(read).await.unwrap_or((true, false)),
                false => (false, false),
            };
            if !is_recovering && !has_due_test {
                activity.wait().await;
                continue;
            }
            let master = instance.status().master;
            if let Ok(reports) = agents::read(master.as_deref(), &BTreeSet::new(), true).await {
                let advance = match is_recovering {
                    true => Request::Recovery(RecoveryRequest::Advance(reports.agents)),
                    false => Request::Procedures(ProcedureRequest::StartDueTest(reports.agents)),
                };
                // After a failure, the next round repeats it.
                let _ = instance.ask(advance).await;
            }
            tokio::time::sleep(ADVANCE_EVERY).await;
        }
    });
}
