//! Handles the requests to `/v2/pods`, Marathon's API for pods.

use super::call::{Answer, Call, aside, existing, json, valid};
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::request::PodPart;
use crate::marathon::write::{self, Object, Timestamp, pod, pod_status};
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use serde_json::Value;
use tepui_apps::{AppView, Change, Changed, Mode, PathId, Reply, Request, Selection, Version};
use tepui_core::access::Action;
use tepui_core::ids::TaskId;
use tepui_formats::marathon::{self, read};

pub async fn list(call: &Call, with_status: bool) -> Answer {
    let mut pods = call
        .read(|services, _| services.apps(&PathId::root()))
        .await?;
    pods.retain(|view| {
        view.definition.app.pod.is_some() && sees(&call.caller, &view.definition.app.id)
    });
    let size = pods.iter().map(|view| 2000 * (1 + view.tasks.len())).sum();
    let with_tepui = call.embeds("tepui");
    let role = call.api.settings.config.role.clone();
    aside(size, move || {
        json(write::array(&pods, |json, view| match with_status {
            true => pod_status::status(json, view, None, &role),
            false => pod::shown(json, &view.definition, with_tepui),
        }))
    })
    .await
}

/// The body of `DELETE /v2/pods/ID::instances`.
fn instance_ids(body: &Value) -> Result<Vec<String>, marathon::Error> {
    let problems = read::Problems::default();
    problems.or(problems.root(body).required().strings())
}

/// Creates a pod, or creates or replaces the one with this id.
pub async fn put(call: &Call, id: Option<&str>) -> Answer {
    let path = id.map(valid).transpose()?;
    let hints = call.hints.clone();
    let pod = call
        .body(move |body| hints.collect(|hints| read::new_pod(body, path, hints)))
        .await?;
    let location = format!("/v2/pods{}", pod.0);
    let apps = vec![pod];
    let mode = id.map_or(Mode::Create, |_| Mode::Put);
    let changed = call.change(Change::Apps { apps, mode }).await?;
    let body = |json: &mut Object<'_>, changed: &Changed| {
        changed
            .apps
            .iter()
            .for_each(|one| pod::definition(json, one));
    };
    call.deployed(&changed, changed.created.then_some(location), Some(body))
}

/// Handles the requests for one pod. The caller has already checked that the route allows the
/// request's method.
pub async fn of_one(call: &Call, id: &str, part: &PodPart) -> Answer {
    if call.head.method == Method::PUT {
        return put(call, Some(id)).await;
    }
    let id = existing("Pod", id)?;
    let deletes = call.head.method == Method::DELETE;
    // Check this first, so that the response does not reveal whether another team's pod exists.
    if !sees(&call.caller, &id) {
        call.require(Action::ViewApps, &id)?;
    }
    let wants_why = *part == PodPart::Status;
    let read = call.read(move |services, now| {
        let view = services
            .app(&id)
            .filter(|view| view.definition.app.pod.is_some())
            .ok_or_else(|| Error::unknown("Pod", &id))?;
        let why = wants_why.then(|| services.why(now, &id)).flatten();
        Ok::<_, Error>((view, why, services.app_versions(&id), id))
    });
    let (view, why, versions, id) = read.await??;
    match part {
        PodPart::Definition if deletes => {
            let mut response = call.deploy(Change::DeleteApp(id)).await?;
            if !call.is_dry_run()? {
                *response.status_mut() = StatusCode::ACCEPTED;
            }
            Ok(response)
        }
        PodPart::Definition => Ok(json(write::object(|json| {
            pod::shown(json, &view.definition, call.embeds("tepui"));
        }))),
        PodPart::Status => {
            let size = 2000 * view.tasks.len();
            let role = call.api.settings.config.role.clone();
            let write = move || {
                write::object(|json| pod_status::status(json, &view, why.as_deref(), &role))
            };
            aside(size, write).await.map(json)
        }
        PodPart::Versions => {
            let versions = versions.into_iter().flatten().map(Timestamp::from);
            Ok(axum::Json(versions.collect::<Vec<_>>()).into_response())
        }
        PodPart::Version(text) => {
            let missing = Error::no_version("Pod", &id, text);
            let version = Version::parse(text).ok_or_else(|| missing.clone())?;
            let found = call.read(move |services, _| services.app_at(&id, version));
            let found = found.await?.map_err(|_| missing)?;
            Ok(json(write::object(|json| pod::definition(json, &found))))
        }
        PodPart::Instances => kill(call, &view, &call.body(instance_ids).await?, false).await,
        PodPart::Instance(one) => kill(call, &view, std::slice::from_ref(one), true).await,
    }
}

async fn kill(call: &Call, view: &AppView, ids: &[String], is_one: bool) -> Answer {
    call.refuse_dry_run()?;
    let wipe = call.query.flag("wipe", false)?;
    // Wiping destroys the pod's data, so it requires more than the permission to kill tasks.
    let action = if wipe {
        Action::ManageData
    } else {
        Action::KillTasks
    };
    call.require(action, &view.definition.app.id)?;
    let own = |text: &String| {
        let id = TaskId::new(text)
            .ok()
            .filter(|id| view.tasks.contains_key(id));
        id.ok_or_else(|| Error::unknown("Instance", tepui_http::excerpt(text)))
    };
    let tasks = Selection::Tasks(ids.iter().map(own).collect::<Result<_, _>>()?);
    let Reply::Killed(killed) = call.ask(Request::Kill { tasks, wipe }).await? else {
        unreachable!("the answer to a kill is Reply::Killed");
    };
    Ok(json(match killed.first() {
        Some(one) if is_one => write::object(|json| pod_status::instance(json, one)),
        // The instance has stopped since the snapshot was taken.
        None if is_one => return Err(Error::unknown("Instance", &ids[0])),
        _ => write::array(&killed, |json, one| pod_status::instance(json, one)),
    }))
}
