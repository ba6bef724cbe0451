//! Pushes an image through the masters' OCI distribution API.

use super::archive::{LocalImage, Part};
use crate::act::steps::failed;
use crate::act::volumes::transfer::{ELECTION, runtime};
use crate::failure::{Failure, code};
use crate::session::{Session, TIMEOUT};
use crate::text::{bytes, counted, plain};
use crate::{answering, credentials};
use flate2::Compression;
use flate2::read::GzEncoder;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Bytes, Frame};
use hyper::header;
use hyper::http::request::Builder;
use hyper::http::response::Parts;
use hyper::{Request, StatusCode};
use std::io::{self, Read};
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;
use tepui_api::oci::{self, Errors};
use tepui_http::Link;
use tepui_process::http::client::{self, Expect};
use tepui_process::net::find::Masters;
use tepui_process::net::socket::TcpTimeouts;
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// How many blobs are sent at once.
const UPLOADS_MAX: usize = 4;

const CHUNK_BYTES: usize = 256 << 10;
const ERROR_BYTES_MAX: usize = 64 << 10;

/// The time between two lines of progress.
const REPORT_PERIOD: Duration = Duration::from_secs(3);

/// How long a push may make no progress. A master waits ten minutes for an image's copies.
const STALL_TIMEOUT: Duration = Duration::from_secs(12 * 60);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Progress {
    /// The size of the blobs that were found to be missing, and how much of it has been sent.
    missing: AtomicU64,
    sent: AtomicU64,
    uploads: AtomicUsize,
    awaits_copies: AtomicBool,
}

impl Progress {
    fn text(&self) -> String {
        if self.awaits_copies.load(Relaxed) {
            return "Waiting for the image's copies.".into();
        }
        let sent = bytes(self.sent.load(Relaxed));
        format!("Sent {sent} of {}.", bytes(self.missing.load(Relaxed)))
    }
}

/// Returns the image's digest once the cluster has all its copies. A push that fails because of an
/// election or a broken connection is repeated, and then sends only what is still missing.
pub fn push(
    session: &mut Session<'_, '_>,
    image: &LocalImage,
    repository: &str,
    tag: Option<&str>,
) -> Result<String, Failure> {
    let masters: Masters = session.target.masters.parse().map_err(Failure::usage)?;
    let runtime = runtime()?;
    let mut end = None;
    loop {
        let progress = Arc::new(Progress::default());
        let attempt = async {
            let registry = Registry::find(&masters, repository, Arc::clone(&progress)).await?;
            registry.push(image, tag).await
        };
        let failure = match runtime.block_on(reported(session, &progress, attempt)) {
            Ok(digest) => {
                session.hint(format_args!(
                    "Pushed {repository}: sent {} in {}, of {} in all.",
                    bytes(progress.sent.load(Relaxed)),
                    counted(progress.uploads.load(Relaxed), "blobs"),
                    bytes(image.blobs.values().map(|part| part.bytes).sum())
                ));
                return Ok(digest);
            }
            Err(failure) => failure,
        };
        let is_first = end.is_none();
        let end = *end.get_or_insert(Instant::now() + ELECTION);
        if failure.code != code::NO_MASTER || Instant::now() >= end {
            let message = format!("cannot push {repository}: {}", failure.message);
            return Err(Failure { message, ..failure });
        }
        if is_first {
            session.hint(format_args!("Retrying: {}", failure.message));
        }
        session.around.world.sleep(RETRY_PAUSE);
    }
}

/// Prints the progress of `attempt`, and aborts it if it stalls.
async fn reported(
    session: &mut Session<'_, '_>,
    progress: &Progress,
    attempt: impl Future<Output = Result<String, Failure>>,
) -> Result<String, Failure> {
    let mut attempt = pin!(attempt);
    let mut shown = String::new();
    let mut sent = 0;
    let mut moved_at = Instant::now();
    loop {
        tokio::select! {
            result = &mut attempt => return result,
            () = sleep(REPORT_PERIOD) => {}
        }
        if progress.sent.load(Relaxed) != sent {
            sent = progress.sent.load(Relaxed);
            moved_at = Instant::now();
        } else if moved_at.elapsed() >= STALL_TIMEOUT {
            return Err(failed("the master has stopped responding. Push again"));
        }
        if progress.text() != shown {
            shown = progress.text();
            session.hint(format_args!("  {shown}"));
        }
    }
}

/// One repository at one master.
#[derive(Clone)]
struct Registry {
    address: String,
    /// The path of the repository in the API.
    path: String,
    progress: Arc<Progress>,
}

struct Connection {
    link: Link,
    /// Whether the master is probably beyond the local network.
    is_distant: bool,
}

fn unreachable(why: impl std::fmt::Display) -> Failure {
    Failure::new(code::NO_MASTER, why.to_string())
}

impl Registry {
    async fn find(
        masters: &Masters,
        repository: &str,
        progress: Arc<Progress>,
    ) -> Result<Registry, Failure> {
        let masters = answering::probed(masters, TIMEOUT)
            .await
            .map_err(unreachable)?;
        let first = masters.addresses().first();
        let first = first.ok_or_else(|| Failure::usage("no master is named"))?;
        let address = masters
            .target(first.clone())
            .find()
            .await
            .map_err(unreachable)?;
        Ok(Registry {
            address,
            path: format!("{}/{repository}", oci::ROOT),
            progress,
        })
    }

    async fn push(&self, image: &LocalImage, tag: Option<&str>) -> Result<String, Failure> {
        let mut blobs = image.blobs.clone().into_iter();
        let mut uploads = JoinSet::new();
        loop {
            for (digest, part) in blobs.by_ref().take(UPLOADS_MAX - uploads.len()) {
                let registry = self.clone();
                uploads.spawn_boxed(async move { registry.push_blob(&digest, part).await });
            }
            match uploads.join_next().await {
                Some(result) => result.expect("an upload does not panic")?,
                None => break,
            }
        }
        self.progress.awaits_copies.store(true, Relaxed);
        let mut digest = String::new();
        for (index, document) in image.documents.iter().enumerate() {
            digest = oci::blob_of(&document.bytes).digest;
            let is_last = index + 1 == image.documents.len();
            let name = tag.filter(|_| is_last).unwrap_or(&digest);
            let request = Request::put(format!("{}/manifests/{name}", self.path));
            let request = request.header(header::CONTENT_TYPE, document.media_type);
            let body = Full::new(Bytes::from(document.bytes.clone()));
            self.send(&mut self.connect().await?, request, body).await?;
        }
        Ok(digest)
    }

    async fn push_blob(&self, digest: &str, part: Part) -> Result<(), Failure> {
        let mut connection = self.connect().await?;
        let request = Request::head(format!("{}/blobs/{digest}", self.path));
        // A refusal of `HEAD` has no message, so leave it to the next request.
        if self
            .send(&mut connection, request, Full::default())
            .await
            .is_ok()
        {
            return Ok(());
        }
        let request = Request::post(format!("{}/blobs/uploads/?mount={digest}", self.path));
        let started = self.send(&mut connection, request, Full::default()).await?;
        if started.status == StatusCode::CREATED {
            return Ok(());
        }
        let location = started.headers.get(header::LOCATION);
        let location = location.and_then(|value| value.to_str().ok());
        let location = location.ok_or_else(|| failed("the master has named no upload"))?;
        let mut request = Request::put(format!("{location}?digest={digest}"));
        self.progress.missing.fetch_add(part.bytes, Relaxed);
        self.progress.uploads.fetch_add(1, Relaxed);
        // A local network is faster than gzip. The master decompresses, so the digest is the same.
        let compresses = connection.is_distant && part.compression().is_ok_and(str::is_empty);
        let length = part.bytes;
        let counted = Counted {
            part,
            progress: Arc::clone(&self.progress),
        };
        let body: Box<dyn Read + Send> = if compresses {
            request = request.header(header::CONTENT_ENCODING, "gzip");
            Box::new(GzEncoder::new(counted, Compression::fast()))
        } else {
            request = request.header(header::CONTENT_LENGTH, length);
            Box::new(counted)
        };
        self.send(&mut connection, request, Chunks(body)).await?;
        Ok(())
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let opening = async {
            let wire = tepui_http::secure::connect(&self.address, &Expect::Master).await?;
            // Without these timeouts, a lost host is only noticed later.
            let _ = TcpTimeouts::HTTP.apply(wire.tcp());
            let is_distant = is_distant(wire.tcp().peer_addr()?.ip());
            let link = Link::over(wire, &self.address).await?;
            io::Result::Ok(Connection { link, is_distant })
        };
        let opened = timeout(TIMEOUT, opening).await;
        opened
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|error| {
                let text = format!("cannot connect to {}: {error}", self.address);
                match error.kind() {
                    io::ErrorKind::PermissionDenied => Failure::new(code::REFUSED, text),
                    _ => unreachable(text),
                }
            })
    }

    /// Returns the head of a successful response.
    async fn send<B>(
        &self,
        connection: &mut Connection,
        request: Builder,
        body: B,
    ) -> Result<Parts, Failure>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: std::error::Error + Send + Sync + 'static,
    {
        if !connection.link.is_ready().await {
            *connection = self.connect().await?;
        }
        let mut request = request.body(body).map_err(|why| failed(why.to_string()))?;
        let user = client::user().map(|user| (client::USER, user));
        request.headers_mut().extend(user);
        // The master passes these credentials on to a scheduler that requires them.
        if let Ok(login) = std::env::var("TEPUI_HTTP_CREDENTIALS") {
            let login = connection.link.basic_login(&login);
            let login = login.map(|login| (header::AUTHORIZATION, login));
            request.headers_mut().extend(login);
        }
        let sent = connection.link.send_and_keep(request).await;
        let broken = |why| unreachable(format!("the connection to {} broke: {why}", self.address));
        let (head, body) = sent.map_err(broken)?.into_parts();
        let body = Limited::new(body, ERROR_BYTES_MAX).collect().await;
        if head.status.is_success() {
            return Ok(head);
        }
        let body = body.unwrap_or_default().to_bytes();
        Err(refusal(&self.address, head.status.as_u16(), &body))
    }
}

fn refusal(address: &str, status: u16, body: &[u8]) -> Failure {
    let errors = serde_json::from_slice::<Errors>(body).ok();
    let Some(error) = errors.and_then(|mut all| all.errors.pop()) else {
        return match status {
            // Masters of earlier releases have no such route.
            404 => failed(format!("{address} stores no images. Upgrade its cluster")),
            _ => crate::session::refused(status, body, address),
        };
    };
    if let Some(refused) = credentials::refusal(address, status, error.message.as_bytes()) {
        return Failure::new(code::REFUSED, refused.message);
    }
    match error.code {
        oci::Code::Unavailable | oci::Code::TooManyRequests | oci::Code::BlobUploadUnknown => {
            unreachable(plain(&error.message))
        }
        oci::Code::DigestInvalid => failed(format!(
            "{}. The archive is damaged: save the image again",
            error.message.trim_end_matches('.')
        )),
        _ => failed(error.message),
    }
}

fn is_distant(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => !(address.is_loopback() || address.is_private()),
        IpAddr::V6(address) => !(address.is_loopback() || address.is_unique_local()),
    }
}

struct Counted {
    part: Part,
    progress: Arc<Progress>,
}

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.part.read(buffer)?;
        self.progress.sent.fetch_add(count as u64, Relaxed);
        Ok(count)
    }
}

/// A body that is read as the connection takes it. The reads block, but the process has nothing to
/// do except other such reads.
struct Chunks(Box<dyn Read + Send>);

impl Body for Chunks {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let mut chunk = vec![0; CHUNK_BYTES];
        let count = self.0.read(&mut chunk)?;
        chunk.truncate(count);
        Poll::Ready((count > 0).then(|| Ok(Frame::data(chunk.into()))))
    }
}
