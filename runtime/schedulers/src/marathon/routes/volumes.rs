//! `/v2/volumes`: the persistent volumes of apps, including detached volumes that the scheduler
//! retains, such as those of destroyed apps. Marathon has no such path.

use super::call::{Answer, Call, aside, existing, json};
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::volumes::{Measurements, Status};
use crate::marathon::write;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use std::sync::Arc;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::storage::{Listed, Mounted, Volume};
use tepui_core::access::Action;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::resources::Role;
use tepui_formats::marathon::read::Problems;
use tepui_services::{Change, Reclaim, Reply, Request, Retention, VolumeState, VolumeView};

pub async fn list(call: &Call) -> Answer {
    let all = call.read(|all, _| (all.volumes(), all.strays(), all.pending_deletions()));
    let (mut views, mut strays, mut deletions) = all.await?;
    views.retain(|view| sees(&call.caller, &view.definition.app.id));
    strays.retain(|view| sees(&call.caller, &view.app));
    deletions.retain(|deletion| sees(&call.caller, &deletion.app));
    let config = call.api.settings.config.clone();
    let measured = call.api.volumes.latest();
    aside((views.len() + strays.len()) * 500, move || {
        let recorded = views
            .iter()
            .map(|view| volume(view, &config.role, &measured));
        let listed = Listed {
            keep_seconds: config.keep_volumes.as_secs(),
            reclaims_early: Some(config.reclaim != Reclaim::Never),
            keeps_replaced: true,
            volumes: recorded
                .chain(strays.iter().map(write::volume::stray))
                .collect(),
            deleting: deletions
                .iter()
                .map(|one| write::volume::deletion(one))
                .collect(),
        };
        json(listed.to_json())
    })
    .await
}

fn volume(view: &VolumeView, role: &Role, measured: &Measurements) -> Volume {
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
    let until = match (view.kept, view.retention) {
        (Some((_, until)), Retention::Timed) | (_, Retention::Unverified(Some(until))) => {
            Some(until.into())
        }
        _ => None,
    };
    let mut paths = Vec::new();
    for (index, (container_path, space)) in app.persistent_volumes().into_iter().enumerate() {
        let granted = view.sizes.get(index).map(|size| size.to_f64() as u32);
        let status = measured.status(view, index);
        paths.push(Mounted {
            container_path,
            size_mib: granted.unwrap_or(u32::try_from(space.size_mib).unwrap_or(u32::MAX)),
            persistence_id: format!("{}.{index}", view.key),
            used_mib: status.and_then(Status::used_mib),
            missing: status.and_then(|status| status.missing.clone()),
        });
    }
    Volume {
        id: view.key.to_string(),
        app_id: app.id.to_string(),
        number: view.number.filter(|_| app.naming.has_identity),
        state: state.into(),
        agent_id: view.agent_id.to_string(),
        host: agent.map(|agent| agent.hostname.clone()),
        agent_port: agent.map(|agent| agent.port),
        role: app.role.as_ref().unwrap_or(role).as_str().into(),
        task_id: view.task_id.as_ref().map(TaskId::to_string),
        kept_since: view.kept.map(|(since, _)| since.into()),
        kept_until: until,
        paths,
    }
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
