//! Manifests and tags.

use super::blobs::{self, Upload};
use super::problem::Problem;
use super::streams::{Metered, STALL_TIMEOUT};
use super::{Asked, ROOT, content_headers};
use axum::body::{Body, Bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use std::time::Duration;
use tepui_api::oci::{self, Code, Invalid, MANIFEST_BYTES_MAX, Manifest};
use tepui_api::schedulers::images::{
    FindManifest, FoundBlob, ImageAction, LISTED_MAX, ListTags, PushedManifest, Reference,
    ShowCopies,
};
use tepui_process::http::body::aside;
use tokio::time::{Instant, sleep};

/// How long a push waits for the image's copies.
pub(super) const COPY_TIMEOUT: Duration = Duration::from_secs(600);

/// How long copying may keep failing. In this time the scheduler can try another host.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(15);

/// The pause between two questions about copies is a tenth of the wait so far, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A name under which no manifest can have been pushed is simply unknown.
fn existing(name: &str) -> Result<Reference, Problem> {
    oci::reference(name).map_err(|invalid| match invalid {
        Invalid::Tag(_) => Problem::new(
            StatusCode::NOT_FOUND,
            Code::ManifestUnknown,
            invalid.to_string(),
        ),
        _ => invalid.into(),
    })
}

pub(super) async fn get(asked: &Asked<'_>, name: &str) -> Result<Response, Problem> {
    let question = FindManifest {
        repository: asked.repository.into(),
        reference: existing(name)?,
    };
    let mut found = asked.query(question).await??;
    // Even `HEAD` needs the bytes, because they hold the media type.
    let bytes = loop {
        if let Some(bytes) = intact(asked, &found).await? {
            break bytes;
        }
        found.sources.remove(0);
    };
    let manifest = parse(&bytes).await?;
    let headers = content_headers(manifest.media_type, &found.blob.digest);
    let length = [(header::CONTENT_LENGTH, bytes.len())];
    Ok((headers, length, bytes).into_response())
}

/// Downloads a manifest. `None` if the copy is damaged. Fails if there are no sources.
async fn intact(asked: &Asked<'_>, found: &FoundBlob) -> Result<Option<Bytes>, Problem> {
    let body = blobs::download(asked, found, None).await?.into_body();
    let bytes = read(asked, body).await.ok();
    Ok(bytes.filter(|bytes| oci::blob_of(bytes) == found.blob))
}

async fn read(asked: &Asked<'_>, body: Body) -> Result<Bytes, Problem> {
    let bodies = &asked.master.bodies;
    match bodies
        .read_within(body, MANIFEST_BYTES_MAX, STALL_TIMEOUT)
        .await
    {
        Ok(bytes) => Ok(bytes),
        Err(refusal) => Err(Problem::of_response(refusal).await),
    }
}

async fn parse(bytes: &Bytes) -> Result<Manifest, Problem> {
    let bytes = bytes.clone();
    let parsed = aside(bytes.len(), move || Manifest::parse(&bytes)).await;
    Ok(parsed.map_err(|_| Problem::no_leader())??)
}

pub(super) async fn put(asked: &Asked<'_>, name: &str, body: Metered) -> Result<Response, Problem> {
    let reference = oci::reference(name)?;
    let bytes = read(asked, Body::new(body)).await?;
    let blob = oci::blob_of(&bytes);
    let digest = blob.digest.clone();
    if matches!(&reference, Reference::Digest(stated) if *stated != digest) {
        let text = format!("The manifest has the digest {digest}, not {name}. Push again.");
        return Err(Problem::new(
            StatusCode::BAD_REQUEST,
            Code::DigestInvalid,
            text,
        ));
    }
    let manifest = parse(&bytes).await?;
    if blobs::available(asked, &digest).await?.is_none() {
        let upload = Upload::begin(asked).await?;
        upload.append(0, Metered::of(bytes.into())).await?;
        upload.finish(&digest).await?;
    }
    let mut pushed = PushedManifest {
        manifest: blob,
        tag: None,
        blobs: manifest.blobs,
        children: manifest.children,
    };
    let untagged = ImageAction::PushManifest(pushed.clone());
    asked.change(untagged).await??;
    await_copies(asked, &digest).await?;
    match reference {
        Reference::Tag(tag) => {
            pushed.tag = Some(tag);
            asked.change(ImageAction::PushManifest(pushed)).await??;
        }
        Reference::Digest(_) => {
            asked.record(&format!("Pushed {}.", reference.name_in(asked.repository)));
        }
    }
    Ok(asked.created("manifests", &digest))
}

/// Waits until the image would survive the loss of a host.
async fn await_copies(asked: &Asked<'_>, digest: &str) -> Result<(), Problem> {
    let began = Instant::now();
    let mut failing_since = None;
    loop {
        let question = ShowCopies {
            repository: asked.repository.into(),
            digest: digest.into(),
        };
        let copies = asked.query(question).await??;
        let wanted = copies.wanted.max(1);
        if copies.hosts.len() >= wanted {
            return Ok(());
        }
        if copies.failure.is_none() {
            failing_since = None;
        } else if failing_since.is_none() {
            failing_since = Some(Instant::now());
        }
        let has_failed = failing_since.is_some_and(|since| since.elapsed() >= FAILURE_TIMEOUT);
        if has_failed || began.elapsed() >= COPY_TIMEOUT {
            let why = copies
                .failure
                .as_deref()
                .unwrap_or("copying takes too long");
            return Err(Problem::conflict(format!(
                "The image is on {} of {wanted} hosts: {}. No tag was changed. See `tepui \
                 images`, and push again.",
                copies.hosts.len(),
                why.trim_end_matches('.')
            )));
        }
        sleep((began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

pub(super) async fn delete(asked: &Asked<'_>, name: &str) -> Result<Response, Problem> {
    let action = ImageAction::Remove(existing(name)?);
    asked.change(action).await??;
    Ok(StatusCode::ACCEPTED.into_response())
}

pub(super) async fn tags(asked: &Asked<'_>) -> Result<Response, Problem> {
    let count = match asked.parameters.get("n").map(str::parse::<usize>) {
        None => LISTED_MAX,
        Some(Ok(count)) => count.min(LISTED_MAX),
        Some(Err(_)) => {
            let text = "The parameter n must be a number of tags.";
            return Err(Problem::of_status(StatusCode::BAD_REQUEST, text));
        }
    };
    let question = ListTags {
        repository: asked.repository.into(),
        after: asked.parameters.get("last").map(String::from),
        // One more shows whether there is another page.
        limit: count + 1,
    };
    let mut tags = asked.query(question).await??;
    let has_more = tags.len() > count;
    tags.truncate(count);
    let mut link = None;
    if has_more && let Some(last) = tags.last() {
        let last = tepui_api::encoded(last);
        let next = format!(
            "{ROOT}/{}/tags/list?n={count}&last={last}",
            asked.repository
        );
        link = Some([(header::LINK, format!("<{next}>; rel=\"next\""))]);
    }
    let body = json!({ "name": asked.repository, "tags": tags });
    Ok((link, axum::Json(body)).into_response())
}
