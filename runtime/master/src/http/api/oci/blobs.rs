//! Downloads and uploads of blobs.

use super::problem::Problem;
use super::streams::{self, Metered, STALL_TIMEOUT};
use super::{Asked, ROOT, content_headers};
use axum::body::{Body, to_bytes};
use axum::http::{HeaderName, HeaderValue, Method, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use std::time::Duration;
use tepui_api::oci::{self, Code};
use tepui_api::schedulers::images::{
    Blob, FindBlob, FoundBlob, ImageAction, ImageCause, ImageHost, PlaceUpload, UploadPlace,
};
use tepui_http::secure::Expect;
use tepui_process::http::images::{BLOBS, Failure, UPLOADS, Uploaded};
use tepui_security::bytes::{digest, hex, random, unhex};
use tokio::time::timeout;

const UPLOAD_ID: HeaderName = HeaderName::from_static("docker-upload-uuid");

/// How long an agent may take to begin a download, before the next one is asked.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of agents that are asked for one blob.
const SOURCES_MAX: usize = 5;

/// How long an agent may take to write a whole layer from its cache to its disk.
const FINISH_TIMEOUT: Duration = Duration::from_secs(300);

/// The maximum size of an agent's JSON.
const JSON_BYTES_MAX: usize = 64 << 10;

pub(super) async fn get(asked: &Asked<'_>, digest: &str) -> Result<Response, Problem> {
    oci::check_digest(digest)?;
    let headers = content_headers("application/octet-stream", digest);
    let ranges = [(header::ACCEPT_RANGES, "bytes")];
    if asked.head.method == Method::HEAD {
        let Some(blob) = available(asked, digest).await? else {
            let text = format!("{} has no blob {digest}.", asked.repository);
            return Err(Problem::new(StatusCode::NOT_FOUND, Code::BlobUnknown, text));
        };
        let length = [(header::CONTENT_LENGTH, blob.bytes)];
        return Ok((headers, ranges, length).into_response());
    }
    let found = asked.query(question(asked, digest)).await??;
    let range = asked.head.headers.get(header::RANGE);
    let (head, body) = download(asked, &found, range).await?.into_parts();
    if !head.status.is_success() {
        let bytes = found.blob.bytes;
        let text = format!("The range is outside the blob's {bytes} bytes.");
        let range = [(header::CONTENT_RANGE, format!("bytes */{bytes}"))];
        let problem = Problem::new(head.status, Code::SizeInvalid, text);
        return Ok((range, problem).into_response());
    }
    let mut response = (head.status, headers, ranges, body).into_response();
    for name in [header::CONTENT_LENGTH, header::CONTENT_RANGE] {
        if let Some(value) = head.headers.get(&name) {
            response.headers_mut().insert(name, value.clone());
        }
    }
    Ok(response)
}

fn question(asked: &Asked<'_>, digest: &str) -> FindBlob {
    FindBlob {
        repository: asked.repository.into(),
        digest: digest.into(),
    }
}

/// The blob, if it need not be uploaded. A blob whose agents are all gone counts as missing, so
/// that another push repairs the image.
pub(super) async fn available(asked: &Asked<'_>, digest: &str) -> Result<Option<Blob>, Problem> {
    match asked.query(question(asked, digest)).await? {
        Ok(found) if found.sources.is_empty() => Ok(None),
        Ok(found) => Ok(Some(found.blob)),
        Err(refusal) => match refusal.cause {
            ImageCause::UnknownRepository | ImageCause::UnknownBlob | ImageCause::Unavailable => {
                Ok(None)
            }
            _ => Err(refusal.into()),
        },
    }
}

/// The response of the first agent that has the blob. Its status is 200, 206 or 416.
pub(super) async fn download(
    asked: &Asked<'_>,
    found: &FoundBlob,
    range: Option<&HeaderValue>,
) -> Result<Response, Problem> {
    let digest = &found.blob.digest;
    oci::check_digest(digest)?;
    let mut text = format!("No host can deliver an intact copy of {digest}.");
    for host in found.sources.iter().take(SOURCES_MAX) {
        let mut request = request(
            Method::GET,
            &format!("{BLOBS}/{digest}"),
            Metered::default(),
        );
        let range = range.map(|range| (header::RANGE, range.clone()));
        request.headers_mut().extend(range);
        let why = match to_agent(asked, host, request, SOURCE_TIMEOUT).await {
            Ok(response) if matches!(response.status().as_u16(), 200 | 206 | 416) => {
                return Ok(response);
            }
            Ok(response) => format!("The agent returned {}.", response.status()),
            Err(problem) => problem.message,
        };
        text += &format!(" {}: {why}", host.hostname);
    }
    Err(Problem::unavailable(text + " See `tepui images`."))
}

fn request(method: Method, path: &str, body: Metered) -> Request<Metered> {
    let request = Request::builder().method(method).uri(path).body(body);
    request.expect("a path has only numbers, hexadecimal ids and checked digests")
}

async fn to_agent(
    asked: &Asked<'_>,
    host: &ImageHost,
    request: Request<Metered>,
    limit: Duration,
) -> Result<Response, Problem> {
    let address = asked.address_of(host).await?;
    let response = streams::send(&Expect::Agent, &address, request, limit).await?;
    Ok(response.map(Body::new))
}

/// An upload, which only its agent remembers.
pub(super) struct Upload<'a> {
    asked: &'a Asked<'a>,
    place: UploadPlace,
    nonce: String,
}

impl<'a> Upload<'a> {
    /// Chooses the agent. The first [`Upload::append`] creates the upload there.
    pub async fn begin(asked: &'a Asked<'a>) -> Result<Upload<'a>, Problem> {
        Upload::on(asked, None, hex(&random::<16>())).await
    }

    async fn on(
        asked: &'a Asked<'a>,
        agent_id: Option<String>,
        nonce: String,
    ) -> Result<Upload<'a>, Problem> {
        let question = PlaceUpload {
            repository: asked.repository.into(),
            agent_id,
        };
        let place = asked.query(question).await??;
        Ok(Upload {
            asked,
            place,
            nonce,
        })
    }

    /// Returns the upload's length afterwards.
    async fn send(&self, method: Method, query: &str, body: Metered) -> Result<u64, Problem> {
        // With the repository in the agent's id, an upload's URL is useless in any other one.
        let id = format!("{} {}", self.asked.repository, self.nonce);
        let path = format!("{UPLOADS}/{}{query}", hex(&digest(id.as_bytes())));
        let limit = match method {
            Method::PUT => FINISH_TIMEOUT,
            _ => STALL_TIMEOUT,
        };
        let host = &self.place.host;
        let response = to_agent(self.asked, host, request(method, &path, body), limit).await?;
        let status = response.status();
        let reading = to_bytes(response.into_body(), JSON_BYTES_MAX);
        let body = match timeout(SOURCE_TIMEOUT, reading).await {
            Ok(Ok(body)) => body,
            _ => axum::body::Bytes::new(),
        };
        if status.is_success()
            && let Ok(Uploaded { bytes }) = serde_json::from_slice(&body)
        {
            return Ok(bytes);
        }
        Err(match serde_json::from_slice::<Failure>(&body) {
            Ok(failure) => Problem::of_upload(&failure, &host.hostname),
            Err(_) => Problem::unavailable(format!(
                "The agent on {} returned {status} for an upload. See its log.",
                host.hostname
            )),
        })
    }

    /// Returns the upload's length afterwards.
    pub async fn append(&self, offset: u64, body: Metered) -> Result<u64, Problem> {
        let query = format!("?offset={offset}&limit={}", self.place.bytes_left);
        self.send(Method::PATCH, &query, body).await
    }

    /// Makes the upload a blob of the repository. `digest` must be valid.
    pub async fn finish(&self, digest: &str) -> Result<(), Problem> {
        let query = format!("?digest={digest}");
        let bytes = self.send(Method::PUT, &query, Metered::default()).await?;
        let digest = digest.to_owned();
        let action = ImageAction::RecordBlob {
            blob: Blob { digest, bytes },
            agent_id: self.place.host.agent_id.clone(),
        };
        Ok(self.asked.change(action).await??)
    }

    /// The headers that tell the client how to continue.
    fn headers(&self, length: u64) -> [(HeaderName, String); 3] {
        let agent = hex(self.place.host.agent_id.as_bytes());
        let id = format!("{}-{agent}", self.nonce);
        let location = format!("{ROOT}/{}/blobs/uploads/{id}", self.asked.repository);
        [
            (header::LOCATION, location),
            // Clients expect `0-0` for an empty upload.
            (header::RANGE, format!("0-{}", length.saturating_sub(1))),
            (UPLOAD_ID, id),
        ]
    }
}

/// Mounts a blob, receives a whole one, or begins an upload.
pub(super) async fn start(asked: &Asked<'_>, body: Metered) -> Result<Response, Problem> {
    if let Some(algorithm) = asked.parameters.get("digest-algorithm")
        && algorithm != "sha256"
    {
        return Err(oci::Invalid::Digest(algorithm.into()).into());
    }
    if let Some(digest) = asked.parameters.get("mount")
        && mount(asked, digest).await?
    {
        return Ok(asked.created("blobs", digest));
    }
    let digest = asked.parameters.get("digest");
    digest.map(oci::check_digest).transpose()?;
    let upload = Upload::begin(asked).await?;
    let length = upload.append(0, body).await?;
    let Some(digest) = digest else {
        return Ok((StatusCode::ACCEPTED, upload.headers(length)).into_response());
    };
    upload.finish(digest).await?;
    Ok(asked.created("blobs", digest))
}

/// Returns false whatever the obstacle is. The client then uploads the blob, and learns nothing
/// about the repositories of other teams.
async fn mount(asked: &Asked<'_>, digest: &str) -> Result<bool, Problem> {
    oci::check_digest(digest)?;
    let from = asked.parameters.get("from");
    if from.is_some_and(|from| oci::check_repository(from).is_err()) {
        return Ok(false);
    }
    let action = ImageAction::MountBlob {
        digest: digest.into(),
        from: from.map(String::from),
    };
    Ok(asked.change(action).await?.is_ok() && available(asked, digest).await?.is_some())
}

/// Shows, continues, finishes or cancels the upload `id`.
pub(super) async fn resume(
    asked: &Asked<'_>,
    id: &str,
    body: Metered,
) -> Result<Response, Problem> {
    let (nonce, agent_id) = parse_id(id).ok_or_else(Problem::unknown_upload)?;
    let method = &asked.head.method;
    let digest = asked.parameters.get("digest").unwrap_or_default();
    if method == Method::PUT {
        oci::check_digest(digest)?;
    }
    let upload = Upload::on(asked, Some(agent_id), nonce.into()).await?;
    if method == Method::DELETE {
        upload.send(Method::DELETE, "", Metered::default()).await?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let mut length = upload.send(Method::GET, "", Metered::default()).await?;
    if method == Method::GET {
        return Ok((StatusCode::NO_CONTENT, upload.headers(length)).into_response());
    }
    if !body.is_empty() {
        let size = asked.header(&header::CONTENT_LENGTH);
        let size = size.and_then(|text| text.parse().ok());
        if let Some(range) = asked.header(&header::CONTENT_RANGE)
            && !continues(range, length, size)
        {
            let text =
                format!("The chunk must start at byte {length}, and be as long as its range.");
            let status = StatusCode::RANGE_NOT_SATISFIABLE;
            let problem = Problem::new(status, Code::BlobUploadInvalid, text);
            return Ok((upload.headers(length), problem).into_response());
        }
        length = upload.append(length, body).await?;
    }
    if method == Method::PATCH {
        return Ok((StatusCode::ACCEPTED, upload.headers(length)).into_response());
    }
    upload.finish(digest).await?;
    Ok(asked.created("blobs", digest))
}

/// The nonce and the agent's id.
fn parse_id(id: &str) -> Option<(&str, String)> {
    let (nonce, agent) = id.split_once('-')?;
    if id.len() > 1024 || unhex(nonce).is_none() {
        return None;
    }
    Some((nonce, String::from_utf8(unhex(agent)?).ok()?))
}

/// Whether a chunk with this `Content-Range` and `size` continues an upload of `length` bytes.
fn continues(range: &str, length: u64, size: Option<u64>) -> bool {
    let Some((first, last)) = range.split_once('-') else {
        return false;
    };
    let (Ok(first), Ok(last)) = (first.parse::<u64>(), last.parse::<u64>()) else {
        return false;
    };
    first == length
        && first <= last
        && size.is_none_or(|size| size.checked_sub(1) == Some(last - first))
}

#[test]
fn ids_and_ranges_are_checked() {
    assert_eq!(parse_id("00ff-612d31"), Some(("00ff", "a-1".into())));
    for bad in ["", "00ff", "../x-61", "00-6", "00-ff"] {
        assert_eq!(parse_id(bad), None, "{bad}");
    }
    assert!(continues("0-9", 0, Some(10)) && continues("10-10", 10, None));
    for bad in ["0-9", "11-20", "10-9", "10-20", "10-", "bytes 10-19/20"] {
        assert!(!continues(bad, 10, Some(10)), "{bad}");
    }
}
