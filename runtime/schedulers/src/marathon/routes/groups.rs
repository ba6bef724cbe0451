//! `/v2/groups`.

use super::call::{Answer, Call, aside, existing, json, valid};
use crate::marathon::error::Error;
use crate::marathon::request::GroupEmbed;
use crate::marathon::write::status::Context;
use crate::marathon::write::{self, Object, Timestamp};
use axum::response::IntoResponse;
use std::collections::BTreeSet;
use tepui_apps::{Change, Definition, GroupUpdate, Mode, PathId, Version};
use tepui_core::access::Action;
use tepui_formats::marathon::read;

pub async fn show(call: &Call, id: &str) -> Answer {
    let id = existing("Group", id)?;
    let embed = GroupEmbed::of(&call.query);
    let read = call.read(move |services, now| {
        let group = services
            .group(&id)
            .ok_or_else(|| Error::unknown("Group", &id))?;
        let apps = services.apps(&id);
        Ok::<_, Error>((
            group,
            Context::read(services, now, embed.of_apps, &apps),
            apps,
        ))
    });
    let (mut group, context, apps) = read.await??;
    call.prune(&mut group)?;
    aside(context.size(&apps), move || {
        let app = |json: &mut Object<'_>, definition: &Definition| match apps
            .binary_search_by_key(&&definition.app.id, |view| &view.definition.app.id)
        {
            Ok(index) => context.app(json, &apps[index]),
            Err(_) => write::app::definition(json, definition),
        };
        json(write::object(|json| {
            write::group::group(json, &group, embed, &app);
        }))
    })
    .await
}

pub async fn change(call: &Call, id: &str, mode: Mode) -> Answer {
    let path = valid(id)?;
    let hints = call.hints.clone();
    let is_complete = mode != Mode::Update && !call.query.flag("partialUpdate", true)?;
    let existing = named_volumes(call).await?;
    let change = call
        .body(move |body| {
            let context = read::GroupContext {
                is_complete,
                existing: Some(&existing),
            };
            hints.collect(|hints| read::group_change(body, &path, mode, context, hints))
        })
        .await?;
    check_volumes(call, &change)?;
    let created = match &change {
        Change::Group { group, .. } if mode == Mode::Create => {
            Some(format!("/v2/groups{}", group.id))
        }
        _ => None,
    };
    call.deployed(&call.change(change).await?, created, None)
}

/// The ids of all named volumes, for [`read::GroupContext`].
pub async fn named_volumes(call: &Call) -> Result<BTreeSet<PathId>, Error> {
    let volumes = call.read(|services, _| services.named_volumes()).await?;
    Ok(volumes.into_iter().map(|view| view.id).collect())
}

/// Fails if the change defines a named volume, and this scheduler can have none.
pub fn check_volumes(call: &Call, change: &Change) -> Result<(), Error> {
    match change {
        Change::Group { group, .. } if defines_volumes(group) => call.require_named_volumes(),
        _ => Ok(()),
    }
}

fn defines_volumes(group: &GroupUpdate) -> bool {
    let has_own = group.volumes.as_ref().is_some_and(|all| !all.is_empty());
    has_own || group.groups.iter().flatten().any(defines_volumes)
}

pub async fn delete(call: &Call, id: &str) -> Answer {
    call.deploy(Change::DeleteGroup(existing("Group", id)?))
        .await
}

pub async fn versions(call: &Call, id: &str) -> Answer {
    let id = existing("Group", id)?;
    call.require_group(Action::ViewApps, &id)?;
    let read = call.read(move |services, _| services.group_versions(&id).ok_or(id));
    let versions = read.await?.map_err(|id| Error::unknown("Group", id))?;
    let versions: Vec<Timestamp> = versions.into_iter().map(Timestamp::from).collect();
    Ok(axum::Json(versions).into_response())
}

pub async fn version(call: &Call, id: &str, version: &str) -> Answer {
    let ((id, version), embed) = (versioned(id, version)?, GroupEmbed::of(&call.query));
    let mut group = call
        .read(move |services, _| services.group_at(&id, version))
        .await??;
    call.prune(&mut group)?;
    aside(usize::MAX, move || {
        json(write::object(|json| {
            write::group::group(json, &group, embed, &write::app::definition);
        }))
    })
    .await
}

/// Reverts a group to an earlier version. Marathon has no such endpoint, but marathon-python's
/// `rollback_group` sends this request.
pub async fn revert(call: &Call, id: &str, version: &str) -> Answer {
    let (id, version) = versioned(id, version)?;
    call.deploy(Change::RevertGroup(id, version)).await
}

fn versioned(id: &str, version: &str) -> Result<(PathId, Version), Error> {
    let id = existing("Group", id)?;
    let version =
        Version::parse(version).ok_or_else(|| Error::no_version("Group", &id, version))?;
    Ok((id, version))
}
