//! `/v2/backups`: the backups of volumes. Marathon has no such path.

use super::call::{Answer, Call, aside, existing, json};
use super::named::volume_id;
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use std::sync::Arc;
use tepui_api::schedulers::Report;
use tepui_core::access::Action;
use tepui_formats::marathon::read::Problems;
use tepui_services::{Backup, BackupRequest, PathId, Request};

pub async fn list(call: &Call) -> Answer {
    let all = call.read(|all, _| (all.backups(), all.backup_statuses()));
    let (mut backups, mut statuses) = all.await?;
    let names = Vec::from_iter(call.query.all("name"));
    let is_wanted = |owner: &PathId| {
        sees(&call.caller, owner) && (names.is_empty() || names.contains(&&*owner.shown()))
    };
    backups.retain(|view| is_wanted(&view.backup.app));
    statuses.retain(|status| is_wanted(&status.app));
    aside((backups.len() + statuses.len()) * 400, move || {
        json(write::object(|json| {
            for (is_named, backups_key, volumes_key) in [
                (false, "backups", "volumes"),
                (true, "namedBackups", "namedVolumes"),
            ] {
                let is_listed = |owner: &PathId| owner.is_named_volume() == is_named;
                let own = backups.iter().filter(|one| is_listed(&one.backup.app));
                json.objects(backups_key, own, |json, one| {
                    write::backup::view(one).write(json);
                });
                let own = statuses.iter().filter(|one| is_listed(&one.app));
                json.objects(volumes_key, own, |json, one| {
                    write::backup::status(one).write(json);
                });
            }
        }))
    })
    .await
}

pub async fn make(call: &Call) -> Answer {
    call.refuse_dry_run()?;
    let owner = call.body(|body| {
        let problems = Problems::default();
        let root = problems.root(body);
        let is_named = !root.at("volume").is_missing();
        if is_named && !root.at("appId").is_missing() {
            root.at("volume").invalid("cannot be used with appId");
        }
        let field = root.at(if is_named { "volume" } else { "appId" });
        let name = field.required().string().unwrap_or_default();
        problems.or((name, is_named))
    });
    let id = match owner.await? {
        (name, true) => volume_id(&name)?,
        (app, false) => existing("App", &app)?,
    };
    call.require(Action::UpdateApps, &id)?;
    call.ask(Request::Backups(BackupRequest::Make(id))).await?;
    Ok((StatusCode::ACCEPTED, json(b"{}".to_vec())).into_response())
}

/// Finds a backup whose data the caller may manage.
async fn find(call: &Call, id: &str) -> Result<Arc<Backup>, Error> {
    call.refuse_dry_run()?;
    let wanted = id.to_owned();
    let found = call.read(move |all, _| all.backup(&wanted).cloned());
    let backup = match found.await? {
        Some(backup) if sees(&call.caller, &backup.app) => backup,
        _ => return Err(Error::unknown("Backup", tepui_http::excerpt(id))),
    };
    call.require(Action::ManageData, &backup.app)?;
    call.caller
        .specify(&format!("backup {id} of {}", backup.app.shown()));
    Ok(backup)
}

pub async fn verify(call: &Call, id: &str) -> Answer {
    let backup = find(call, id).await?;
    let request = BackupRequest::Verify(Arc::clone(&backup.label.id));
    call.ask(Request::Backups(request)).await?;
    Ok((StatusCode::ACCEPTED, json(b"{}".to_vec())).into_response())
}

pub async fn wipe(call: &Call, id: &str) -> Answer {
    let backup = find(call, id).await?;
    let request = BackupRequest::Wipe(Arc::clone(&backup.label.id));
    call.ask(Request::Backups(request)).await?;
    Ok(json(b"{}".to_vec()))
}
