//! `/v2/backups`: the backups of volumes. Marathon has no such path.

use super::call::{Answer, Call, aside, existing, json};
use super::named::volume_id;
use super::rights::sees;
use super::volumes::Page;
use crate::marathon::error::Error;
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::storage::{Backup, BackupStatus, Backups, ListBackups};
use tepui_apps::{PathId, VolumeChange};
use tepui_core::access::Action;
use tepui_formats::marathon::read::Problems;
use tepui_http::excerpt;

/// The backups that the caller may see.
pub async fn listed(call: &Call, question: ListBackups) -> Result<Backups, Error> {
    let all = call.read(|all, _| (all.backups(), all.backup_statuses()));
    let (mut backups, mut statuses) = all.await?;
    let names = &question.names;
    let is_wanted = |owner: &PathId| {
        sees(&call.caller, owner) && (names.is_empty() || names.contains(&owner.shown()))
    };
    backups.retain(|view| is_wanted(view.backup.owner.id()));
    statuses.retain(|status| is_wanted(&status.app));
    aside((backups.len() + statuses.len()) * 400, move || {
        let mut all = Backups {
            backups: backups.iter().map(write::backup::view).collect(),
            volumes: statuses.iter().map(write::backup::status).collect(),
            next: None,
        };
        if let Some(after) = question.after {
            let owners = all.backups.iter().map(Backup::owner);
            let page = Page::of(
                owners.chain(all.volumes.iter().map(BackupStatus::owner)),
                after,
            );
            all.backups.retain(|one| page.has(one.owner()));
            all.volumes.retain(|one| page.has(one.owner()));
            all.next = page.last;
        }
        all
    })
    .await
}

pub async fn list(call: &Call) -> Answer {
    let names = call.query.all("name").map(String::from).collect();
    let all = listed(call, ListBackups { names, after: None }).await?;
    aside((all.backups.len() + all.volumes.len()) * 400, move || {
        json(write::object(|json| {
            for (is_named, backups_key, volumes_key) in [
                (false, "backups", "volumes"),
                (true, "namedBackups", "namedVolumes"),
            ] {
                let own = all.clone().of_kind(is_named);
                json.objects(backups_key, &own.backups, |json, one| one.write(json));
                json.objects(volumes_key, &own.volumes, |json, one| one.write(json));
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
    call.change_volumes(VolumeChange::BackUp(id)).await?;
    Ok((StatusCode::ACCEPTED, json(b"{}".to_vec())).into_response())
}

/// Names backups in the audit log's line about the permission that was checked last.
pub fn audit(call: &Call, ids: &BTreeSet<Arc<str>>, owner: &PathId) {
    let what = match ids.first() {
        Some(id) if ids.len() == 1 => format!("backup {}", excerpt(id)),
        _ => format!("{} backups", ids.len()),
    };
    call.caller.specify(&format!("{what} of {}", owner.shown()));
}

/// The owners of these backups, if the caller may manage their data.
pub async fn owners(call: &Call, ids: &BTreeSet<Arc<str>>) -> Result<Vec<PathId>, Error> {
    let wanted = ids.clone();
    let found = call.read(move |all, _| {
        let owner = |id: &Arc<str>| Some(all.backup(id)?.owner.id().clone());
        Vec::from_iter(wanted.iter().map(owner))
    });
    let mut by_owner: BTreeMap<PathId, BTreeSet<Arc<str>>> = BTreeMap::new();
    for (id, owner) in ids.iter().zip(found.await?) {
        let owner = owner.filter(|owner| sees(&call.caller, owner));
        let owner = owner.ok_or_else(|| Error::unknown("Backup", excerpt(id)))?;
        by_owner.entry(owner).or_default().insert(Arc::clone(id));
    }
    for (owner, ids) in &by_owner {
        call.require(Action::ManageData, owner)?;
        audit(call, ids, owner);
    }
    Ok(by_owner.into_keys().collect())
}

pub async fn verify(call: &Call, id: &str) -> Answer {
    call.refuse_dry_run()?;
    let ids = BTreeSet::from([id.into()]);
    owners(call, &ids).await?;
    call.change_volumes(VolumeChange::VerifyBackups(ids))
        .await?;
    Ok((StatusCode::ACCEPTED, json(b"{}".to_vec())).into_response())
}

pub async fn wipe(call: &Call, id: &str) -> Answer {
    call.refuse_dry_run()?;
    let backups = BTreeSet::from([id.into()]);
    let owner = owners(call, &backups).await?.remove(0);
    let change = VolumeChange::DeleteBackups { owner, backups };
    call.change_volumes(change).await?;
    Ok(json(b"{}".to_vec()))
}
