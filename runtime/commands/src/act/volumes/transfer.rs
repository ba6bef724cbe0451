//! Copies archives of volumes from and to agents.

use super::Volume;
use crate::act::steps::{advised, failed};
use crate::agents::find_agent;
use crate::credentials;
use crate::exec::signals::EndSignals;
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use crate::text::{bytes, command, cut};
use clap::Args;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::{Request, Response};
use std::convert::Infallible;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_api::error::ErrorCode;
use tepui_api::schedulers::named_volumes::NamedVolume;
use tepui_api::schedulers::operations::Upload;
use tepui_core::ids::AgentId;
use tepui_http::Link;
use tepui_process::http::client::Expect;
use tepui_process::http::records::Records;
use tepui_process::net::find::Masters;
use tepui_process::net::socket::TcpTimeouts;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 4;

/// The maximum size of an error message read from an agent.
const REASON_BYTES_MAX: usize = 64 << 10;
const REASON_COLUMNS_MAX: usize = 1000;

/// How long to retry while the agent is not ready. The scheduler reports a new volume or a stopped
/// task slightly before the agent has finished.
const SETTLING: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);

/// How long a request is repeated while the scheduler or the masters elect a leader.
pub const ELECTION: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The idle timeout while downloading an archive.
const STALL: Duration = Duration::from_secs(120);

/// Magic bytes of compression formats, each with the program that unpacks it.
const COMPRESSIONS: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "gunzip"),
    (b"\x28\xb5\x2f\xfd", "unzstd"),
    (b"\xfd7zXZ", "unxz"),
    (b"BZh", "bunzip2"),
    (b"PK\x03\x04", "unzip"),
];

/// The size of a tar header.
const HEADER_BYTES: u64 = 512;
/// The position of the magic string `ustar` in a tar header.
const USTAR: Range<usize> = 257..262;

/// Flags of `tepui volumes save`.
#[derive(Clone, Debug, Args)]
pub struct Save {
    /// A named volume, a volume ID, or an app that has one volume.
    #[arg(value_name = "VOLUME|APP|ID")]
    pub name: String,
    file: PathBuf,
    /// Save the volume even if a task is using it. Files that change during the copy may be
    /// inconsistent.
    #[arg(long)]
    live: bool,
    /// Overwrite the file if it exists.
    #[arg(short, long)]
    force: bool,
}

/// The agent's address and the URL path at which that agent provides a volume.
pub struct Endpoint {
    address: String,
    path: String,
}

impl Endpoint {
    fn of(session: &Session<'_, '_>, volume: &Volume) -> Result<Endpoint, Failure> {
        let ids = Vec::from_iter(volume.paths.iter().map(|one| encoded(&one.persistence_id)));
        let role = encoded(&volume.role);
        let path = format!("/volumes/archive?role={role}&ids={}", ids.join(","));
        Endpoint::at(session, &volume.agent_id, &volume.place(), path)
    }

    /// An archive at this URL path of an agent. `place` names the agent in messages.
    pub fn at(
        session: &Session<'_, '_>,
        agent_id: &str,
        place: &str,
        path: String,
    ) -> Result<Endpoint, Failure> {
        let masters = session.target.masters.parse().map_err(Failure::usage)?;
        runtime()?.block_on(Endpoint::find(&masters, agent_id, place, path))
    }

    async fn find(
        masters: &Masters,
        agent_id: &str,
        place: &str,
        path: String,
    ) -> Result<Endpoint, Failure> {
        let agent_id = AgentId::new(agent_id).map_err(|why| failed(why.to_string()))?;
        match find_agent(masters, &agent_id).await {
            Ok(address) => Ok(Endpoint { address, path }),
            Err(why) => Err(unavailable(format!("cannot reach {place}: {why}"))),
        }
    }

    fn broken(&self, why: impl Display) -> Failure {
        unavailable(format!("the transfer with {} failed: {why}", self.address))
    }

    fn refusal(&self, status: u16, body: &[u8]) -> Failure {
        let address = &self.address;
        if let Some(refused) = credentials::refusal(address, status, body) {
            return Failure::new(code::REFUSED, refused.message);
        }
        let text = String::from_utf8_lossy(body);
        let text = cut(text.trim(), REASON_COLUMNS_MAX);
        Failure {
            code: if status == 404 {
                code::MISSING
            } else {
                code::FAILED
            },
            cause: Some(ErrorCode::of_message(status, &text)),
            ..failed(format!("{address} returned {status}: {text}"))
        }
    }

    async fn send<B>(&self, method: &str, body: B) -> Result<Response<Incoming>, Failure>
    where
        B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        let sending = async {
            let wire = tepui_http::secure::connect(&self.address, &Expect::Agent).await?;
            // The agent responds only after all data is on disk, which can take very long. Rely on
            // TCP timeouts, not a response timeout, to detect a lost host.
            let _ = TcpTimeouts::HTTP.apply(wire.tcp());
            let request = Request::builder().method(method).uri(&self.path);
            let request = request.body(body).map_err(io::Error::other)?;
            let link = Link::over(wire, &self.address).await?;
            link.send(request).await.map_err(io::Error::other)
        };
        sending.await.map_err(|error| self.broken(error))
    }

    /// Retries a request while the agent is not ready. Returns the body of the successful response.
    async fn settled(
        &self,
        send: impl AsyncFn() -> Result<Response<Incoming>, Failure>,
    ) -> Result<Incoming, Failure> {
        let end = Instant::now() + SETTLING;
        loop {
            let answer = send().await?;
            let status = answer.status().as_u16();
            if status == 200 {
                return Ok(answer.into_body());
            }
            let why = Limited::new(answer.into_body(), REASON_BYTES_MAX)
                .collect()
                .await;
            if ![404, 409, 503].contains(&status) || Instant::now() > end {
                return Err(self.refusal(status, &why.unwrap_or_default().to_bytes()));
            }
            sleep(PAUSE).await;
        }
    }

    /// Passes the volume's archive to `write`, and returns its size if it is complete.
    async fn download(
        &self,
        mut write: impl AsyncFnMut(Bytes) -> Result<(), Failure>,
    ) -> Result<u64, Failure> {
        let get = async || self.send("GET", Empty::new()).await;
        let mut body = self.settled(get).await?;
        let mut size = 0;
        // A complete archive ends with zero bytes. If the agent fails midway, it sends a zero byte
        // followed by an error message, so collect whatever follows the last zero.
        let mut reason = Vec::new();
        let stalled = |_| self.broken("the agent stopped sending data");
        while let Some(frame) = timeout(STALL, body.frame()).await.map_err(stalled)? {
            let chunk = frame
                .map_err(|error| self.broken(error))?
                .into_data()
                .unwrap_or_default();
            let zero = chunk.iter().rposition(|byte| *byte == 0);
            if zero.is_some() {
                reason.clear();
            }
            reason.extend_from_slice(&chunk[zero.map_or(0, |at| at + 1)..]);
            reason.truncate(REASON_BYTES_MAX);
            size += chunk.len() as u64;
            write(chunk).await?;
        }
        if reason.is_empty() && size > 0 {
            Ok(size)
        } else {
            Err(self.broken(String::from_utf8_lossy(&reason)))
        }
    }

    /// Fills the volume, which must be empty. Returns when the data is on its disk.
    async fn fill(&self, file: &Path) -> Result<(), Failure> {
        let put = async || {
            let (chunks, body) = mpsc::channel(CHUNKS_MAX);
            let read = async move {
                // If the agent stops reading, its response contains the reason.
                let pass = async |chunk| match chunks.send(chunk).await {
                    Ok(()) => Ok(()),
                    Err(_) => std::future::pending().await,
                };
                read_file(file, pass).await
            };
            tokio::select! {
                // Prefer the local error: the agent only sees a truncated archive, not its cause.
                biased;
                Err(failure) = read => Err(failure),
                answer = self.send("PUT", Records::new(body)) => answer,
            }
        };
        self.settled(put).await.map(drop)
    }
}

/// A failure that another attempt may not have.
fn unavailable(message: String) -> Failure {
    Failure {
        cause: Some(ErrorCode::Unavailable),
        ..failed(message)
    }
}

/// A runtime for one transfer.
pub fn runtime() -> Result<Runtime, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| failed(error.to_string()))
}

/// Finds the agent and sends it the file. Both need a leading master, which checks the caller's
/// token, so this starts again for as long as an election may take.
pub async fn send_file(to: &Upload, masters: &Masters, file: &Path) -> Result<(), Failure> {
    let attempt = async || {
        let target = Endpoint::find(masters, &to.agent_id, &to.host, to.path.clone()).await?;
        target.fill(file).await
    };
    let mut end = None;
    loop {
        let Err(why) = attempt().await else {
            return Ok(());
        };
        let is_transient = matches!(
            why.cause,
            Some(ErrorCode::Unavailable | ErrorCode::NoLeader)
        );
        if !is_transient || Instant::now() > *end.get_or_insert(Instant::now() + ELECTION) {
            return Err(why);
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Rejects a file that is obviously not a saved volume. The agent validates the rest.
pub fn check_archive(path: &Path) -> Result<(), Failure> {
    const ADVICE: &str = "Use `tepui volumes import` for a file that `tepui volumes save` or \
                          `save-backup` has not written";
    let header = read_header(path)?;
    if header.starts_with(b"./") && is_tar(&header) {
        let why = failed(format!("{} is an ordinary tar file", path.display()));
        return Err(advised(&why, ADVICE));
    }
    check_compression(path, &header, &COMPRESSIONS, "restore").map_err(|why| advised(&why, ADVICE))
}

/// Rejects a file in a format that agents cannot import. They unpack gzip and zstd.
pub fn check_import(path: &Path) -> Result<(), Failure> {
    check_compression(path, &read_header(path)?, &COMPRESSIONS[2..], "import")
}

/// Copies standard input to a temporary file, because an upload may have to start again.
pub fn spool() -> Result<tempfile::NamedTempFile, Failure> {
    let copy = || {
        let mut file = tempfile::NamedTempFile::new()?;
        io::copy(&mut io::stdin().lock(), &mut file)?;
        Ok(file)
    };
    copy().map_err(|error: io::Error| {
        let directory = std::env::temp_dir();
        failed(format!(
            "cannot copy standard input to {}: {error}",
            directory.display()
        ))
    })
}

fn read_header(path: &Path) -> Result<Vec<u8>, Failure> {
    let shown = path.display();
    let cannot_read = |error| unreadable(path, &error);
    // Require a regular file, not a pipe, because the upload rereads it if the agent is not ready
    // yet.
    if !path.metadata().map_err(cannot_read)?.is_file() {
        return Err(failed(format!("{shown} is not a regular file")));
    }
    let mut header = Vec::new();
    let mut file = File::open(path).map_err(cannot_read)?.take(HEADER_BYTES);
    file.read_to_end(&mut header).map_err(cannot_read)?;
    Ok(header)
}

fn is_tar(header: &[u8]) -> bool {
    header.get(USTAR) == Some(b"ustar")
}

fn check_compression(
    path: &Path,
    header: &[u8],
    refused: &[(&[u8], &str)],
    verb: &str,
) -> Result<(), Failure> {
    let shown = path.display();
    // Check for tar first: it starts with a file name, which could look like any magic bytes.
    if is_tar(header) {
        return Ok(());
    }
    match refused.iter().find(|(start, _)| header.starts_with(start)) {
        Some((_, program)) => Err(failed(format!(
            "{shown} is compressed: unpack it with {program}, and {verb} the tar file"
        ))),
        None => Ok(()),
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    failed(format!("cannot read {}: {error}", path.display()))
}

async fn read_file(
    path: &Path,
    pass: impl AsyncFn(Bytes) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let file = File::open(path).map_err(|error| unreadable(path, &error))?;
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        match (&file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk) {
            Ok(0) => return Ok(()),
            Ok(_) => pass(chunk.into()).await?,
            Err(error) => return Err(unreadable(path, &error)),
        }
    }
}

pub fn save(session: &mut Session<'_, '_>, volume: &Volume, flags: &Save) -> Result<(), Failure> {
    if volume.task_id.is_some() && !flags.live {
        if let Some(name) = &volume.name {
            let users = NamedVolume::from(volume).users();
            return Err(failed(format!(
                "a task uses the volume {name}: stop what mounts it ({users}), or add --live"
            )));
        }
        return Err(failed(format!(
            "a task of {} uses the volume: stop it first with `{}`, or add --live",
            volume.app_id,
            command(&["scale", &volume.app_id, "0"])
        )));
    }
    let mut source = Endpoint::of(session, volume)?;
    source.path += &format!("&live={}", flags.live);
    save_to_file(session, &source, &flags.file, flags.force)
}

/// Downloads an archive. The file appears only when it is complete.
pub fn save_to_file(
    session: &mut Session<'_, '_>,
    source: &Endpoint,
    path: &Path,
    overwrites: bool,
) -> Result<(), Failure> {
    let unwritable = |error: io::Error| failed(format!("cannot write {}: {error}", path.display()));
    match path.symlink_metadata() {
        // The final rename would replace a device or a link, so refuse those.
        Ok(found) if !found.is_file() => {
            return Err(unwritable(io::Error::other("it is not a regular file")));
        }
        Ok(_) if !overwrites => {
            let text = format!("{} exists: add --force to replace it", path.display());
            return Err(Failure::new(code::REFUSED, text));
        }
        _ => {}
    }
    let directory = path
        .parent()
        .filter(|directory| *directory != Path::new(""))
        .unwrap_or(Path::new("."));
    // Catch signals, so that Ctrl-C does not leave an incomplete file behind.
    let runtime = runtime()?;
    let mut signals = runtime
        .block_on(async { EndSignals::listen() })
        .map_err(|why| failed(why.message))?;
    let mut name = tempfile::Builder::new();
    let mut part = name
        .prefix("tepui-")
        .suffix(".part")
        .tempfile_in(directory)
        .map_err(unwritable)?;
    let write = async |chunk: Bytes| part.write_all(&chunk).map_err(unwritable);
    let size = runtime.block_on(async {
        tokio::select! {
            size = source.download(write) => size,
            number = signals.next() => Err(Failure::new(128 + number as u8, "")),
        }
    })?;
    let finish = || {
        part.as_file().sync_all()?;
        part.persist(path)?;
        File::open(directory)?.sync_all()
    };
    finish().map_err(unwritable)?;
    session.say(format_args!("{}: {}", path.display(), bytes(size)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::sync::{Arc, Mutex};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// Plays a master and its agent `S1`. The first requests that start with `failing` get
    /// `statuses`, of which 0 closes the connection. Returns the address and all requests.
    async fn cluster(failing: &'static str, statuses: &[u16]) -> (Masters, Arc<Mutex<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(String::new()));
        let (seen, mut statuses) = (requests.clone(), statuses.to_vec());
        let agent = json!({"id": "S1", "hostname": "127.0.0.1", "port": address.port()});
        let body = json!({"id": "S1", "slaves": [agent]}).to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = String::new();
                while !request.ends_with("\r\n\r\n")
                    || request.starts_with("PUT") && !request.ends_with("\r\n0\r\n\r\n")
                {
                    request.push(char::from(stream.read_u8().await.unwrap()));
                }
                seen.lock().unwrap().push_str(&request);
                let fails = request.starts_with(failing);
                let (status, body) = match statuses.pop_if(|_| fails) {
                    Some(0) => continue,
                    Some(status) => (status, "no"),
                    None => (200, &*body),
                };
                let head = format!("HTTP/1.1 {status} X\r\nConnection: close\r\n\r\n");
                let _ = stream.write_all((head + body).as_bytes()).await;
            }
        });
        (address.to_string().parse().unwrap(), requests)
    }

    /// Returns the result of an upload, and how often the file has arrived.
    async fn upload(failing: &'static str, statuses: &[u16]) -> (Result<(), String>, usize) {
        let (masters, requests) = cluster(failing, statuses).await;
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(b"the archive").unwrap();
        let upload = Upload {
            agent_id: String::from("S1"),
            host: String::from("host1"),
            agent_port: 0,
            path: String::from("/volumes/import"),
        };
        let result = send_file(&upload, &masters, file.path()).await;
        let count = requests.lock().unwrap().matches("the archive").count();
        (result.map_err(|why| why.message), count)
    }

    #[tokio::test]
    async fn an_upload_outlasts_an_election() {
        assert_eq!(upload("GET /slaves", &[503]).await, (Ok(()), 1));
        assert_eq!(upload("GET /state", &[503]).await, (Ok(()), 1));
        assert_eq!(upload("PUT", &[0]).await, (Ok(()), 2));
    }

    #[test]
    fn a_restore_from_an_ordinary_tar_file_suggests_an_import() {
        let mut ordinary = [0; 512];
        ordinary[..2].copy_from_slice(b"./");
        ordinary[USTAR].copy_from_slice(b"ustar");
        for start in [&ordinary[..], b"\x1f\x8b"] {
            let mut file = tempfile::NamedTempFile::new().unwrap();
            file.write_all(start).unwrap();
            let why = check_archive(file.path()).unwrap_err().message;
            assert!(why.contains("`tepui volumes import`"), "{why}");
            assert!(check_import(file.path()).is_ok());
        }
    }

    #[tokio::test]
    async fn a_refused_upload_is_not_repeated() {
        let (result, count) = upload("PUT", &[400]).await;
        assert!(result.unwrap_err().contains("returned 400"));
        assert_eq!(count, 1);
    }
}
