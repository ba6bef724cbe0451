//! The scheduler's side of [`tepui_api::schedulers::images`].

use super::serve;
use crate::marathon::error::Error;
use crate::marathon::images::{first_able, list_agents};
use crate::marathon::routes::call::{Answer, Call};
use axum::Json;
use axum::response::{IntoResponse, Response};
use std::sync::Arc;
use tepui_api::schedulers::images::{
    Copies, FindBlob, FindManifest, FoundBlob, Image, ImageHost, ImageResult, LISTED_MAX,
    ListImages, ListTags, ListedImages, PlaceUpload, REFERENCES_MAX, ShowCopies, UploadPlace,
};
use tepui_api::schedulers::protocol::Question;
use tepui_apps::{
    CopiesView, ImageAction, ImageCause, ImageChange, ImageRefusal, ImageRequest, ImageView,
    LocatedBlob, PathId, Request, Services,
};
use tepui_core::access::{Action, Object, Rights};
use tepui_workload::Agent;

/// Answers the question with this name, if it belongs here.
pub async fn answer(call: &Call, name: &str) -> Result<Option<Response>, Error> {
    let answer = match name {
        PlaceUpload::NAME => serve(call, place_upload).await,
        FindBlob::NAME => serve(call, find_blob).await,
        FindManifest::NAME => serve(call, find_manifest).await,
        ShowCopies::NAME => serve(call, show_copies).await,
        ListTags::NAME => serve(call, list_tags).await,
        ListImages::NAME => serve(call, list_images).await,
        _ => return Ok(None),
    };
    answer.map(Some)
}

/// Writes the line for the audit log, if the scheduler has refused the permission.
fn audit_denial<T>(call: &Call, repository: &str, result: &ImageResult<T>) {
    if has_cause(result, ImageCause::Denied) {
        let path = format!("/{repository}");
        let _ = (call.caller).forbid(Action::UpdateApps, &Object::app(&path), "use these images");
    }
}

fn has_cause<T>(result: &ImageResult<T>, cause: ImageCause) -> bool {
    result.as_ref().is_err_and(|refusal| refusal.cause == cause)
}

/// Reads a repository with the caller's permissions.
async fn read<T: Send + 'static>(
    call: &Call,
    repository: &str,
    read: impl FnOnce(&Services, &str, &Rights) -> ImageResult<T> + Send + 'static,
) -> Result<ImageResult<T>, Error> {
    let caller = call.caller.clone();
    let name = repository.to_owned();
    let result = call.read(move |services, _| read(services, &name, caller.rights()));
    let result = result.await?;
    audit_denial(call, repository, &result);
    Ok(result)
}

fn host_of(agent: &Agent) -> ImageHost {
    ImageHost {
        agent_id: agent.id.to_string(),
        hostname: agent.hostname.clone(),
        port: agent.port,
    }
}

fn found(located: LocatedBlob) -> FoundBlob {
    FoundBlob {
        blob: located.blob,
        sources: located.sources.iter().map(|one| host_of(one)).collect(),
    }
}

fn copies(view: CopiesView) -> Copies {
    Copies {
        hosts: view.hosts,
        wanted: view.wanted,
        failure: view.failure,
    }
}

async fn place_upload(call: &Call, asked: PlaceUpload) -> Result<ImageResult<UploadPlace>, Error> {
    let place = place_on_known_agent(call, &asked).await?;
    if has_cause(&place, ImageCause::Unavailable) {
        list_agents(&call.api.instance).await;
        return place_on_known_agent(call, &asked).await;
    }
    Ok(place)
}

async fn place_on_known_agent(
    call: &Call,
    asked: &PlaceUpload,
) -> Result<ImageResult<UploadPlace>, Error> {
    let agent_id = asked.agent_id.clone();
    let targets = read(call, &asked.repository, move |services, name, rights| {
        services.upload_targets(name, agent_id.as_deref(), rights)
    });
    let targets = match targets.await? {
        Ok(targets) => targets,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let agent = match asked.agent_id {
        Some(_) => targets.agents.first(),
        None => first_able(&targets.agents).await,
    };
    let Some(agent) = agent else {
        let message = "No agent that can run images responds. Check them with `tepui status`.";
        return Ok(Err(ImageCause::Unavailable.refusal(message)));
    };
    Ok(Ok(UploadPlace {
        host: host_of(agent),
        bytes_left: targets.bytes_left,
    }))
}

async fn find_blob(call: &Call, asked: FindBlob) -> Result<ImageResult<FoundBlob>, Error> {
    let FindBlob { repository, digest } = asked;
    let located = read(call, &repository, move |services, name, rights| {
        services.find_blob(name, &digest, rights)
    });
    Ok(located.await?.map(found))
}

async fn find_manifest(call: &Call, asked: FindManifest) -> Result<ImageResult<FoundBlob>, Error> {
    let reference = asked.reference;
    let located = read(call, &asked.repository, move |services, name, rights| {
        services.find_manifest(name, &reference, rights)
    });
    Ok(located.await?.map(found))
}

async fn show_copies(call: &Call, asked: ShowCopies) -> Result<ImageResult<Copies>, Error> {
    let ShowCopies { repository, digest } = asked;
    let view = read(call, &repository, move |services, name, rights| {
        services.image_copies(name, &digest, rights)
    });
    Ok(view.await?.map(copies))
}

async fn list_tags(call: &Call, asked: ListTags) -> Result<ImageResult<Vec<String>>, Error> {
    let after = asked.after;
    let limit = asked.limit.min(LISTED_MAX + 1);
    let tags = read(call, &asked.repository, move |services, name, rights| {
        services.image_tags(name, after.as_deref(), limit, rights)
    });
    tags.await
}

fn image(view: ImageView) -> Image {
    Image {
        name: view.id.repository,
        tags: view.tags,
        digest: view.id.digest,
        bytes: view.bytes,
        created_at: view.created_at.into(),
        copies: copies(view.copies),
        backed_up: view.is_saved,
        used_by: view.used_by,
    }
}

async fn list_images(call: &Call, asked: ListImages) -> Result<ListedImages, Error> {
    let Ok(group) = PathId::parse(&asked.group) else {
        return Ok(ListedImages::default());
    };
    let page = asked.offset..asked.offset.saturating_add(asked.limit.min(LISTED_MAX));
    let caller = call.caller.clone();
    let listed = call.read(move |services, _| services.list_images(&group, page, caller.rights()));
    let (views, total) = listed.await?;
    let images = views.into_iter().map(image).collect();
    Ok(ListedImages { images, total })
}

/// Applies the change in the request's body.
pub async fn change(call: &Call) -> Answer {
    let change = serde_json::from_slice(call.raw_body());
    let change: ImageChange = change.map_err(|error| Error::malformed(error.to_string()))?;
    let mut result = apply(call, &change).await?;
    if has_cause(&result, ImageCause::Unavailable) {
        // The leader may have changed during the upload.
        list_agents(&call.api.instance).await;
        result = apply(call, &change).await?;
    }
    audit_denial(call, &change.repository, &result);
    match change.done() {
        Some(done) if result.is_ok() => call.caller.record_as(Action::UpdateApps, &done),
        _ => call.caller.audit_only_refusals(),
    }
    Ok(Json(result).into_response())
}

async fn apply(call: &Call, change: &ImageChange) -> Result<Result<(), ImageRefusal>, Error> {
    if let ImageAction::PushManifest(pushed) = &change.action
        && pushed.blobs.len() + pushed.children.len() > REFERENCES_MAX
    {
        let message = format!("A manifest may name at most {REFERENCES_MAX} blobs or manifests.");
        return Ok(Err(ImageCause::InvalidManifest.refusal(message)));
    }
    let request = Request::Images(ImageRequest::Change {
        change: change.clone(),
        rights: Arc::new(call.caller.rights().clone()),
    });
    match call.api.instance.ask(request).await? {
        Ok(_) => Ok(Ok(())),
        Err(tepui_apps::Error::Image(refusal)) => Ok(Err(refusal)),
        Err(other) => Err(other.into()),
    }
}
