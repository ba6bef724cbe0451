//! Sandbox files. The master reads them from agents, because browsers often cannot reach agents.
//!
//! The master forwards the caller's identity to the agent. If it used its own permissions instead,
//! a task could create a symlink that exposes any other sandbox on its agent.

use super::mirror::Mirror;
use axum::body::Body;
use axum::http::{HeaderValue, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use http_body_util::Full;
use serde::Deserialize;
use std::time::Duration;
use tepui_api::time::Moment;
use tepui_api::{Entry, FileError, Part, Place, Text, encoded};
use tepui_process::access::Caller;
use tepui_process::http::client;
use tepui_process::http::file_query::READ_BYTES_MAX;
use tokio::sync::Semaphore;

/// The maximum number of concurrent requests that the web UI sends to agents for sandbox files.
const REQUESTS_MAX: usize = 64;

/// How long an agent may take to return a directory listing or a part of a file.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The size limit for an agent's response. It is enough for the longest directory listing.
const ANSWER_BYTES_MAX: usize = 64 << 20;

static REQUESTS: Semaphore = Semaphore::const_new(REQUESTS_MAX);

/// An entry of `/files/browse`.
#[derive(Deserialize)]
struct Browsed {
    path: String,
    mode: String,
    size: u64,
    mtime: f64,
}

/// An agent's response to `/files/read`, which contains a piece of a file.
#[derive(Deserialize)]
struct Read {
    data: String,
    offset: u64,
    /// The file's size. Set only if the output at the requested offset is no longer stored.
    size: Option<u64>,
    /// When each line was written, in milliseconds since 1970. Only for `stdout` and `stderr`.
    #[serde(default)]
    times: Vec<Option<u64>>,
}

/// Returns the agent's address, and the path of `place` on that agent.
fn locate(mirror: &Mirror, place: &Place) -> Result<(String, String), String> {
    let agent = mirror.read(|cluster| {
        let agent = cluster.agent(&place.agent_id)?;
        Some((agent.address.to_string(), agent.state))
    });
    let (address, state) = agent
        .flatten()
        .ok_or("This agent is not known any more, and its files are gone with it.")?;
    if state.is_away() {
        return Err(format!(
            "The agent at {address} cannot be reached. The files are still in its --work_dir."
        ));
    }
    let Place {
        framework_id,
        executor_id,
        path,
        ..
    } = place;
    let sandbox = format!("/frameworks/{framework_id}/executors/{executor_id}/runs/latest");
    let former = place.former_agent_id.as_ref();
    let agent = former.map(|id| format!("/slaves/{id}")).unwrap_or_default();
    let member = place
        .member
        .as_ref()
        .map(|id| format!("/tasks/{id}"))
        .unwrap_or_default();
    Ok((address, format!("{agent}{sandbox}{member}/{path}")))
}

async fn get(address: &str, caller: &Caller, url: &str) -> Result<Response, String> {
    let mut request = Request::get(url)
        .header(header::HOST, address)
        .header(header::CONNECTION, "close")
        .body(Full::default())
        .map_err(|error| format!("cannot query {address}: {error}"))?;
    caller.pass_on(request.headers_mut());
    let answer = client::Expect::Agent
        .send(address, request)
        .await
        .map_err(|error| error.to_string())?;
    Ok(answer.map(Body::new))
}

async fn ask(
    address: &str,
    caller: &Caller,
    what: &str,
    path: &str,
    more: &str,
) -> Result<Vec<u8>, FileError> {
    let _turn = REQUESTS
        .acquire()
        .await
        .map_err(|error| error.to_string())?;
    let url = format!("/files/{what}?path={}{more}", encoded(path));
    let asked = async {
        let (head, body) = get(address, caller, &url).await?.into_parts();
        let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await;
        let body = body.map_err(|error| format!("cannot query {address}: {error}"))?;
        Ok((head.status, body))
    };
    let answer = tokio::time::timeout(TIMEOUT, asked).await;
    let (status, body) = answer.unwrap_or_else(|_| Err(format!("{address} does not answer")))?;
    match status {
        StatusCode::OK => Ok(body.to_vec()),
        StatusCode::NOT_FOUND => Err(FileError::NotFound),
        status => {
            let text = String::from_utf8_lossy(&body);
            let text = format!("The agent returned {status}: {}", text.trim());
            Err(match status {
                StatusCode::BAD_REQUEST => FileError::Invalid(text),
                StatusCode::FORBIDDEN => FileError::Forbidden(text),
                _ => FileError::Failed(text),
            })
        }
    }
}

/// Asks the agent for the entries of the sandbox directory at `place`.
pub(crate) async fn list(
    mirror: &Mirror,
    caller: &Caller,
    place: &Place,
) -> Result<Vec<Entry>, FileError> {
    let (address, path) = locate(mirror, place)?;
    let body = ask(&address, caller, "browse", &path, "").await?;
    let entries: Vec<Browsed> = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
    let entries = entries.into_iter().map(|entry| Entry {
        name: entry.path.rsplit('/').next().unwrap_or_default().to_owned(),
        is_directory: entry.mode.starts_with('d'),
        size: entry.size,
        changed_at: Moment((entry.mtime * 1e3) as u64),
    });
    Ok(entries.collect())
}

/// Reads `part` of the sandbox file at `place` from the agent that stores it.
pub(crate) async fn read(
    mirror: &Mirror,
    caller: &Caller,
    place: &Place,
    part: Part,
) -> Result<Text, FileError> {
    let (address, path) = locate(mirror, place)?;
    let read = async |more: String| {
        let body = ask(&address, caller, "read", &path, &more).await?;
        serde_json::from_slice::<Read>(&body).map_err(|error| FileError::Failed(error.to_string()))
    };
    let size = read(String::from("&offset=-1")).await?.offset;
    let (offset, length) = match part {
        Part::End { length } => (size.saturating_sub(length.min(READ_BYTES_MAX)), length),
        Part::From { offset, length } => (offset.min(size), length),
    };
    let length = length.min(READ_BYTES_MAX).min(size - offset);
    let mut times = Vec::new();
    let (text, offset, size) = match length {
        0 => (String::new(), offset, size),
        _ => {
            let more = format!("&offset={offset}&length={length}&exact=true&times=true");
            let read = read(more).await?;
            // The agent omits a character that is cut off, which may have begun the last line.
            let lines = read.data.split_inclusive('\n').count();
            times.extend(read.times.iter().take(lines).map(|time| time.map(Moment)));
            (read.data, read.offset, read.size.unwrap_or(size))
        }
    };
    let length = length.min(size.saturating_sub(offset));
    // If the requested range ends in the middle of a UTF-8 character, the agent omits that
    // character. Report the length of the received text, so that the next read starts at that
    // character. Text with replacement characters has a different length than the file's bytes, so
    // the requested length is used for it.
    let is_exact = !text.contains(char::REPLACEMENT_CHARACTER);
    Ok(Text {
        offset,
        length: if is_exact { text.len() as u64 } else { length },
        size,
        text,
        times,
    })
}

/// Serves a whole file as a download, so that browsers save it and never render it.
///
/// With `from`, serves the bytes from that offset on with the status 206. If that output is no
/// longer kept, the status is 410, and the body has the first offset that is.
pub async fn download(
    mirror: &Mirror,
    caller: &Caller,
    place: &Place,
    from: Option<u64>,
) -> Response {
    let (address, path) = match locate(mirror, place) {
        Ok(located) => located,
        Err(why) => return (StatusCode::NOT_FOUND, format!("{why}\n")).into_response(),
    };
    let mut url = format!("/files/download?path={}", encoded(&path));
    if let Some(from) = from {
        url += &format!("&offset={from}&exact=true");
    }
    let answer = tokio::time::timeout(TIMEOUT, get(&address, caller, &url)).await;
    match answer.unwrap_or_else(|_| Err(format!("{address} does not answer"))) {
        Err(why) => (StatusCode::BAD_GATEWAY, format!("{why}\n")).into_response(),
        Ok(answer) => {
            let (head, body) = answer.into_parts();
            let mut response = Response::new(body);
            *response.status_mut() = match head.status {
                StatusCode::OK if from.is_some() => StatusCode::PARTIAL_CONTENT,
                status => status,
            };
            let kept = [header::CONTENT_LENGTH, header::CONTENT_DISPOSITION];
            for name in kept {
                if let Some(value) = head.headers.get(&name) {
                    response.headers_mut().insert(name, value.clone());
                }
            }
            let content_type = match head.status.is_success() {
                true => "application/octet-stream",
                false => "text/plain; charset=utf-8",
            };
            let fixed = [
                (header::CONTENT_TYPE, content_type),
                (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
                (
                    header::CONTENT_SECURITY_POLICY,
                    "default-src 'none'; sandbox",
                ),
            ];
            for (name, value) in fixed {
                response
                    .headers_mut()
                    .insert(name, HeaderValue::from_static(value));
            }
            response
        }
    }
}
