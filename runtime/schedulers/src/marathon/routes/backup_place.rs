//! `/v2/backup-place`: the place for backups outside the cluster, and the restore of all volumes
//! from it. Marathon has no such path.

use super::call::{Answer, Call, json};
use super::operations::agents;
use crate::instance::Instance;
use crate::marathon::agent_jobs::place::call_master;
use crate::marathon::error::Error;
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::storage::BackupPlace;
use tepui_core::model::HostServices;
use tepui_restic::api::{CLOSE, OPEN, Open};
use tepui_restic::{Credentials, Place};
use tepui_services::{
    BackupRequest, PlaceRequest, ProcedureRequest, RecoveryRequest, Request, Services,
};

/// It is below the time for which a client and a follower wait.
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

async fn ask(call: &Call, request: PlaceRequest) -> Result<(), Error> {
    let request = Request::Backups(BackupRequest::Place(request));
    call.ask(request).await.map(drop)
}

/// The masters keep the credentials of one place, so only one scheduler can have one.
fn require_default_scheduler(call: &Call) -> Result<(), Error> {
    let name = format!("service/{}", call.api.settings.framework_name);
    if name == HostServices::SCHEDULER {
        return Ok(());
    }
    Err(refused(
        "Only the app scheduler with the default --framework_name can store backups outside the \
         cluster.",
    ))
}

pub async fn show(call: &Call) -> Answer {
    let read = call.read(|all, _| all.backup_place().map(|place| (place, all.recovery())));
    let place = match read.await? {
        Some((place, recovery)) => write::backup::place(place, recovery),
        None => BackupPlace::default(),
    };
    Ok(json(place.to_json()))
}

pub async fn enable(call: &Call) -> Answer {
    call.require_cluster_change("set the place for backups")?;
    require_default_scheduler(call)?;
    let status = call.api.instance.status();
    let given: Enable = body(call, "url, credentials, recoveryKey and takeOver").await?;
    let failed = |why: &str| refused(format!("Cannot use this place, because {why}."));
    let place =
        Place::new(&given.url, given.credentials).map_err(|why| failed(&why.to_string()))?;
    let url = place.url.clone();
    let open = Open {
        place,
        recovery_key: given.recovery_key,
        takes_over: given.take_over,
    };
    let opened = call_master::<()>(status.master.as_deref(), OPEN, &open, OPEN_TIMEOUT).await;
    opened.map_err(|error| failed(&error.why))?;
    (call.caller).specify(&format!("set the place for backups to {url}"));
    ask(call, PlaceRequest::Set(Some(url.into()))).await?;
    show(call).await
}

pub async fn disable(call: &Call) -> Answer {
    call.require_cluster_change("stop storing backups outside the cluster")?;
    require_default_scheduler(call)?;
    if call.read(|all, _| all.recovery().is_some()).await? {
        return Err(refused(
            "Volumes are still being restored from the place: see `tepui backups`.",
        ));
    }
    ask(call, PlaceRequest::Set(None)).await?;
    let master = call.api.instance.status().master;
    let closed = call_master::<()>(master.as_deref(), CLOSE, &(), OPEN_TIMEOUT).await;
    closed.map_err(|error| {
        refused(format!(
            "The masters still have the credentials, because {}.",
            error.why
        ))
    })?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn save(call: &Call) -> Answer {
    call.require_cluster_change("save the cluster's state")?;
    ask(call, PlaceRequest::SaveState).await?;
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
    call.require_cluster_change("restore all volumes onto the present hosts")?;
    call.ask(Request::Recovery(RecoveryRequest::Continue))
        .await?;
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
