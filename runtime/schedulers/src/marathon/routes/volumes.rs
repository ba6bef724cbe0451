//! `/v2/volumes`: the persistent volumes of apps, including detached volumes that the scheduler
//! retains, such as those of destroyed apps. Marathon has no such path.

use super::call::{Answer, Call, aside, existing, json};
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::volumes::{Measurements, Status};
use crate::marathon::write::{self, Object, Timestamp};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use std::sync::Arc;
use tepui_core::access::Action;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::resources::Role;
use tepui_formats::marathon::read::Problems;
use tepui_services::{
    Change, Reclaim, Reply, Request, Retention, StrayView, VolumeState, VolumeView,
};

pub async fn list(call: &Call) -> Answer {
    let all = call.read(|all, _| (all.volumes(), all.strays(), all.pending_deletions()));
    let (mut views, mut strays, mut deletions) = all.await?;
    views.retain(|view| sees(&call.caller, &view.definition.app.id));
    strays.retain(|view| sees(&call.caller, &view.app));
    deletions.retain(|deletion| sees(&call.caller, &deletion.app));
    let config = call.api.settings.config.clone();
    let measured = call.api.volumes.latest();
    aside((views.len() + strays.len()) * 500, move || {
        let rows = (views.iter().map(Row::Recorded)).chain(strays.iter().map(Row::Stray));
        json(write::object(|json| {
            json.put("keepSeconds", config.keep_volumes.as_secs());
            json.put("reclaimsEarly", config.reclaim != Reclaim::Never);
            json.objects("volumes", rows, |json, row| match row {
                Row::Recorded(view) => volume(json, view, &config.role, &measured),
                Row::Stray(view) => write::volume::stray(json, view),
            });
            json.objects("deleting", &deletions, |json, deletion| {
                write::volume::deletion(json, deletion);
            });
        }))
    })
    .await
}

enum Row<'a> {
    Recorded(&'a VolumeView),
    Stray(&'a StrayView),
}

fn volume(json: &mut Object<'_>, view: &VolumeView, role: &Role, measured: &Measurements) {
    let app = &view.definition.app;
    let agent = view.agent.as_deref();
    let state = match view.state {
        VolumeState::Attached if view.task_id.is_some() => "used",
        VolumeState::Attached => "idle",
        _ if view.retention == Retention::Disputed => "unknown",
        _ if matches!(view.retention, Retention::Lost | Retention::Returned(_)) => "lost",
        VolumeState::Kept => "kept",
        VolumeState::Replaced => "replaced",
        VolumeState::Spare if agent.is_none() => "creating",
        VolumeState::Spare => "spare",
    };
    json.put("id", &*view.key);
    json.put("appId", app.id.as_str());
    json.put_some("number", view.number.filter(|_| app.naming.has_identity));
    json.put("state", state);
    json.put("agentId", view.agent_id.as_str());
    json.put("host", agent.map(|agent| &agent.hostname));
    json.put("agentPort", agent.map(|agent| agent.port));
    json.put("role", app.role.as_ref().unwrap_or(role).as_str());
    json.put("taskId", view.task_id.as_ref().map(TaskId::as_str));
    json.put("keptSince", view.kept.map(|(since, _)| Timestamp(since)));
    let until = match (view.kept, view.retention) {
        (Some((_, until)), Retention::Timed) | (_, Retention::Unverified(Some(until))) => {
            Some(Timestamp(until))
        }
        _ => None,
    };
    json.put("keptUntil", until);
    let paths = app.persistent_volumes().into_iter().enumerate();
    json.objects("paths", paths, |json, (index, (path, space))| {
        json.put("containerPath", path);
        let granted = view.sizes.get(index).map(|size| size.to_f64() as u64);
        json.put("sizeMiB", granted.unwrap_or(space.size_mib));
        json.put("persistenceId", format!("{}.{index}", view.key));
        let status = measured.status(view, index);
        json.put("usedMiB", status.and_then(Status::used_mib));
        json.put("missing", status.and_then(|status| status.missing.as_ref()));
    });
}

pub async fn create(call: &Call) -> Answer {
    call.refuse_dry_run()?;
    let names = call.body(|body| {
        let problems = Problems::default();
        let text = |key| problems.root(body).at(key).required().string();
        problems.or(["appId", "agentId"].map(|key| text(key).unwrap_or_default()))
    });
    let [app, agent] = names.await?;
    let id = existing("App", &app)?;
    call.require(Action::ManageData, &id)?;
    call.require_release_0_2()?;
    let agent =
        AgentId::new(&agent).map_err(|why| Error::invalid_at("/agentId", why.to_string()))?;
    let Reply::Spare(key) = call.ask(Request::Spare(id, agent)).await? else {
        unreachable!("the answer to Request::Spare is Reply::Spare");
    };
    let body = json(write::object(|json| json.put("id", &*key)));
    Ok((StatusCode::CREATED, body).into_response())
}

pub async fn attach(call: &Call) -> Answer {
    let change = call.body(|body| {
        let problems = Problems::default();
        let root = problems.root(body);
        let [volumes, replace] = [root.at("volumes").required(), root.at("replace")]
            .map(|list| list.strings().into_iter().map(Arc::from).collect());
        problems.or(Change::Attach { volumes, replace })
    });
    call.require_release_0_2()?;
    call.deploy(change.await?).await
}

pub async fn wipe(call: &Call, key: &str) -> Answer {
    call.refuse_dry_run()?;
    call.require_volume(key)?;
    call.ask(Request::Wipe(key.into())).await?;
    Ok(json(b"{}".to_vec()))
}

pub async fn set_aside(call: &Call, key: &str) -> Answer {
    call.refuse_dry_run()?;
    call.require_volume(key)?;
    // A scheduler of the previous release would delete the detached volume when its retention
    // period expires.
    call.require_release_0_3()?;
    call.ask(Request::SetAside(key.into())).await?;
    Ok(json(b"{}".to_vec()))
}
