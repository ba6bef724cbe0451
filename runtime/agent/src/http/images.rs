//! The routes of [`tepui_process::http::images`].

use super::AgentHttp;
use super::volumes::backups::{read_json, refuse_agents};
use super::volumes::place::{MAINTAINING, Runner, STORING, limited};
use crate::container::volumes::snapshot::images as snapshot;
use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use http_body_util::BodyExt;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::ops::Range;
use std::str::FromStr;
use std::time::Duration;
use tepui_core::access::{Action, CLUSTER_REGISTRY, Object};
use tepui_http::excerpt;
use tepui_http::server::Routes;
use tepui_images::{Appender, Digest, Images};
use tepui_process::access::{Caller, Need};
use tepui_process::http::body::discard;
use tepui_process::http::download;
use tepui_process::http::images::{
    Append, BLOBS, Cause, Failure, KEPT, Keep, PLACE, PlaceOrder, PlaceWork, RESOLVE, Resolve,
    UPLOADS, Uploaded, failure,
};
use tepui_process::http::reply::{Answered, Parameters};
use tepui_restic::Restic;

/// An upload is written and hashed in parts of this size.
const PART_BYTES: usize = 1 << 20;
/// An upload's request fails if no byte arrives for this long.
const STALL: Duration = Duration::from_secs(60);

pub(super) fn routes() -> Routes<AgentHttp> {
    let upload = get(upload).patch(upload).put(upload).delete(upload);
    Routes::new()
        .route(RESOLVE, post(resolve))
        .route(KEPT, put(keep))
        .route(PLACE, post(place))
        .route(&format!("{BLOBS}/{{digest}}"), get(blob))
        .route(&format!("{UPLOADS}/{{id}}"), upload)
}

/// What the gate requires for these routes. Agents may only read blobs, which the handlers check.
pub(super) fn need(head: &Parts) -> Option<Need> {
    let is_ours = head.uri.path().starts_with("/images/");
    is_ours.then_some(Need::Node)
}

fn refusal(failure: impl Into<Failure>) -> Response {
    let failure = failure.into();
    (failure.cause.status(), Json(failure)).into_response()
}

fn respond(result: Result<impl Serialize, Failure>) -> Answered {
    result.map(|it| Json(it).into_response()).map_err(refusal)
}

fn store(agent: &AgentHttp) -> Result<&Images, Response> {
    let images = agent.executors.settings().roots.images();
    images.map_err(|why| refusal(failure(Cause::NotMine, format!("it runs no images: {why}"))))
}

/// The store, for a master or a scheduler. These routes reach the images of all teams.
fn admit<'a>(agent: &'a AgentHttp, caller: &Caller) -> Result<&'a Images, Response> {
    refuse_agents(caller)?;
    caller.require(Action::Administer, &Object::CLUSTER)?;
    // The master and the scheduler record what their users do.
    caller.audit_only_refusals();
    store(agent)
}

async fn read<T: DeserializeOwned>(agent: &AgentHttp, body: Body) -> Result<T, Response> {
    // The parser's message could quote a password.
    let invalid = failure(Cause::BadRequest, "the body is not the JSON of this route");
    read_json(agent, body).await.map_err(|_| refusal(invalid))
}

fn parameter<T: FromStr>(asked: &Parameters, name: &str) -> Result<T, Failure> {
    let value = asked.get(name).and_then(|value| value.parse().ok());
    value.ok_or_else(|| failure(Cause::BadRequest, format!("?{name}= is missing or invalid")))
}

async fn resolve(State(agent): State<AgentHttp>, caller: Caller, body: Body) -> Answered {
    let images = admit(&agent, &caller)?;
    let asked: Resolve = read(&agent, body).await?;
    if asked.prefers_engine && agent.executors.engine_takes_tasks().is_ok() {
        let why = "it runs this image with Docker Engine";
        return Err(refusal(failure(Cause::NotMine, why)));
    }
    let reference = agent.executors.settings().roots.reference(&asked.name);
    let reference = reference.map_err(|why| refusal(failure(Cause::Invalid, why)))?;
    respond(images.resolve(&reference, &asked).await)
}

async fn keep(State(agent): State<AgentHttp>, caller: Caller, body: Body) -> Answered {
    let images = admit(&agent, &caller)?;
    let list: Keep = read(&agent, body).await?;
    let own = agent.history.lock().agent_id.clone();
    if own.is_none_or(|own| own.as_str() != list.agent_id) {
        let why = format!("this is not the agent {}", excerpt(&list.agent_id));
        return Err(refusal(failure(Cause::OtherAgent, why)));
    }
    let roots = &agent.executors.settings().roots;
    respond(images.keep(list, &|name| roots.reference(name)).await)
}

/// Parses a `Range` header. The range is empty if it starts after the blob's end. Returns `None`
/// if the header must be ignored.
fn range_of(header: &str, size: u64) -> Option<Range<u64>> {
    let (first, last) = header.strip_prefix("bytes=")?.split_once('-')?;
    if first.is_empty() {
        return Some(size.saturating_sub(last.parse().ok()?)..size);
    }
    let first: u64 = first.parse().ok()?;
    let last = match last {
        "" => u64::MAX,
        last => last.parse().ok()?,
    };
    (first <= last).then(|| first..size.min(last.saturating_add(1)))
}

async fn blob(
    State(agent): State<AgentHttp>,
    Path(digest): Path<String>,
    caller: Caller,
    asked: Parameters,
    headers: HeaderMap,
) -> Answered {
    let images = match caller.host() {
        Some(_) => store(&agent)?,
        None => admit(&agent, &caller)?,
    };
    let digest: Digest = digest.parse().map_err(refusal)?;
    let host = asked.get("registry").unwrap_or(CLUSTER_REGISTRY).to_owned();
    let images = images.clone();
    let opened = tepui_spawn::spawn_blocking(move || images.blob(&host, &digest)).await;
    let Some(mut reader) = opened.ok().flatten() else {
        let why = format!("the agent does not have the blob {digest}");
        return Err(refusal(failure(Cause::Unknown, why)));
    };
    let size = reader.size();
    let header = headers.get(header::RANGE).and_then(|it| it.to_str().ok());
    let part = header.and_then(|header| range_of(header, size));
    if part.as_ref().is_some_and(Range::is_empty) {
        let why = format!("the blob has only {size} bytes");
        return Err(refusal(failure(Cause::WrongOffset, why)));
    }
    let Range { start, end } = part.clone().unwrap_or(0..size);
    let moved = reader.start_at(start);
    moved.map_err(|error| refusal(failure(Cause::Storage, error)))?;
    let mut response = download::stream(Box::new(reader), end - start, &digest.hex());
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_LENGTH, (end - start).into());
    if part.is_some() {
        let range = HeaderValue::from_str(&format!("bytes {start}-{}/{size}", end - 1));
        headers.insert(header::CONTENT_RANGE, range.expect("digits are valid"));
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    Ok(response)
}

async fn upload(
    State(agent): State<AgentHttp>,
    Path(id): Path<String>,
    method: Method,
    caller: Caller,
    asked: Parameters,
    mut body: Body,
) -> Answered {
    let uploads = admit(&agent, &caller)?.uploads();
    let bytes = async {
        match method {
            Method::PATCH => {
                let append = Append {
                    offset: parameter(&asked, "offset")?,
                    limit: parameter(&asked, "limit")?,
                };
                receive(uploads.append(&id, append).await?, &mut body).await
            }
            Method::PUT => uploads.finish(&id, parameter(&asked, "digest")?).await,
            Method::DELETE => uploads.cancel(&id).await.map(|()| 0),
            _ => uploads.length(&id).await,
        }
    };
    let bytes = bytes.await;
    if bytes.is_err() {
        discard(body);
    }
    respond(bytes.map(|bytes| Uploaded { bytes }))
}

/// Appends a body to an upload, and returns the upload's length.
async fn receive(mut upload: Appender, body: &mut Body) -> Result<u64, Failure> {
    let mut parts = Vec::new();
    let mut gathered = 0;
    let cut = loop {
        match tokio::time::timeout(STALL, body.frame()).await {
            Ok(Some(Ok(frame))) => {
                let part = frame.into_data().unwrap_or_default();
                gathered += part.len();
                parts.push(part);
            }
            Ok(None) => break None,
            Ok(Some(Err(error))) => break Some(error.to_string()),
            Err(_) => break Some(format!("no byte arrived for {STALL:?}")),
        }
        // A small part can keep a large buffer of the connection alive.
        if gathered >= PART_BYTES || parts.len() >= 256 {
            upload = upload.write(std::mem::take(&mut parts)).await?;
            gathered = 0;
        }
    };
    let bytes = upload.write(parts).await?.length();
    match cut {
        None => Ok(bytes),
        Some(why) => {
            let why = format!("the upload was cut off after {bytes} bytes: {why}");
            Err(failure(Cause::Cut, why))
        }
    }
}

fn digests(written: &[String]) -> Result<Vec<Digest>, Failure> {
    written.iter().map(|text| Ok(text.parse()?)).collect()
}

fn work_on(restic: &Restic<'_>, images: &Images, work: &PlaceWork) -> Result<(), Failure> {
    match work {
        PlaceWork::Save { digest, blobs } => {
            snapshot::save(restic, images, digest.parse()?, digests(blobs)?)
        }
        PlaceWork::Restore { digest } => snapshot::restore(restic, images, digest.parse()?),
        PlaceWork::Retain { digests: kept } => snapshot::retain(restic, &digests(kept)?),
    }
}

async fn place(State(agent): State<AgentHttp>, caller: Caller, body: Body) -> Answered {
    let images = admit(&agent, &caller)?.clone();
    let PlaceOrder { access, work } = read(&agent, body).await?;
    let (limit, verb) = match &work {
        PlaceWork::Save { digest, .. } => (&STORING, format!("saved image {digest} in")),
        PlaceWork::Restore { digest } => (&MAINTAINING, format!("restored image {digest} from")),
        PlaceWork::Retain { .. } => (&MAINTAINING, String::from("deleted old images in")),
    };
    if tepui_http::secure::is_trial() && !matches!(work, PlaceWork::Restore { .. }) {
        let why = "a trial cluster only reads backups";
        return Err(refusal(failure(Cause::Denied, why)));
    }
    caller.record(&excerpt(&format!("{verb} {}", access.repository)));
    let runner = Runner::new(&agent, access);
    let (runner, _connected) = runner.map_err(|why| refusal(failure(Cause::BadRequest, why)))?;
    let job = move || runner.run(&|| Ok(()), |restic| work_on(restic, &images, &work));
    let done = limited(limit, job).await?;
    respond(done.map(|()| serde_json::Map::new()))
}

#[test]
fn a_range_is_cut_to_the_blob_or_ignored() {
    for (header, range) in [
        ("bytes=2-", Some(2..10)),
        ("bytes=2-4", Some(2..5)),
        ("bytes=2-99", Some(2..10)),
        ("bytes=-3", Some(7..10)),
        ("bytes=10-", Some(10..10)),
        ("bytes=4-2", None),
        ("bytes=1-2,4-5", None),
        ("lines=1-", None),
    ] {
        assert_eq!(range_of(header, 10), range, "{header}");
    }
}
