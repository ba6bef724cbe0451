//! The handlers of the routes `/v2/deployments` and `/v2/queue`.

use super::call::{Answer, Call, aside, existing, json};
use super::rights::sees;
use super::snapshot::Deployments;
use crate::marathon::request::Embed;
use crate::marathon::write::{self, Object};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use tepui_api::schedulers::{Report, Step, StepApp};
use tepui_apps::{Change, Command, Control, DeploymentId, DeploymentView, Services};

/// All deployments that have not ended, or the one with this id.
pub async fn list(call: &Call, id: Option<&str>) -> Answer {
    let embed = Embed::default().with(&call.query);
    let id = id.map(DeploymentId::new);
    let only = id.clone();
    let caller = call.caller.clone();
    let read = move |services: &Services, now| {
        Deployments::read(services, now, &caller, embed, only.as_ref())
    };
    let deployments = call.read(read).await?;
    aside(deployments.size(), move || {
        let one = |json: &mut Object<'_>, (view, apps): (&DeploymentView, Vec<StepApp>)| {
            write::deployment::running(json, view, embed.tepui);
            if embed.tepui {
                let paused = view.is_paused;
                json.object("tepui", |json| Step { paused, apps }.write(json));
            }
        };
        let mut all = deployments.iter();
        let Some(id) = id else {
            return Ok(json(write::array(all, one)));
        };
        let found = all.next().ok_or(tepui_apps::Error::NoDeployment(id))?;
        Ok(json(write::object(|json| one(json, found))))
    })
    .await?
}

pub async fn cancel(call: &Call, id: &str) -> Answer {
    let id = DeploymentId::new(id);
    if !call.query.flag("force", false)? {
        return call.deploy(Change::Rollback(id)).await;
    }
    call.command(Command::Cancel(id)).await?;
    Ok(StatusCode::ACCEPTED.into_response())
}

pub async fn control(call: &Call, id: &str, verb: &str) -> Answer {
    let id = DeploymentId::new(id);
    let force = call.query.flag("force", false)?;
    let control = match verb {
        "pause" => Control::Pause,
        "resume" => Control::Resume,
        _ => Control::Promote { force },
    };
    call.command(Command::Control(id, control)).await?;
    Ok(json(b"{}".to_vec()))
}

pub async fn queue(call: &Call) -> Answer {
    let with_offers = call.embeds("lastUnusedOffers");
    let with_tepui = call.embeds("tepui");
    let mut entries = call.read(Services::queue).await?;
    entries.retain(|entry| sees(&call.caller, &entry.definition.app.id));
    aside(entries.len() * 4000, move || {
        json(write::object(|json| {
            json.objects("queue", &entries, |json, entry| {
                write::queue::entry(json, entry, with_offers, with_tepui);
            });
        }))
    })
    .await
}

pub async fn reset_delay(call: &Call, id: &str) -> Answer {
    let id = existing("App", id)?;
    call.command(Command::ResetDelay(id)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
