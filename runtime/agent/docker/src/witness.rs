//! Distinguishes a real exit status from one that the engine has fabricated.
//!
//! An engine that is killed while cleaning up a container loses the exit status. The next engine
//! finds no process at startup, and records status 0 or 255 with the current time as the exit time.
//! It does this before it responds to any request, and emits no event for it.
//!
//! Such a status is therefore real if any of these holds:
//!
//! - The container exited after the running engine had responded to a request. See
//!   [`IdleConnection`].
//! - The running engine is older than the container. See [`is_older`].
//! - The container's process was still running shortly before its recorded exit. See [`last_seen`].
//! - The engine has an event for the exit. It keeps its latest 256 events until it restarts.

use crate::engine::Engine;
use crate::error::Error;
use crate::health::Health;
use crate::output::millis;
use crate::process::Process;
use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptions;
use futures_util::StreamExt;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The exit statuses that engines make up for a container whose real status they have lost.
pub(crate) const SUBSTITUTES: [i32; 2] = [0, 255];

/// The pause before a broken [`IdleConnection`] is replaced.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

/// How often a container's process is checked while there is no [`IdleConnection`].
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The minimum time in which an engine can clean up after a container, be killed, and start again,
/// in milliseconds.
const RESTART_MILLIS_MIN: i64 = 300;

/// An idle connection to the engine. As long as it is open, the engine was not restarted.
#[derive(Debug)]
pub(crate) struct IdleConnection {
    stream: UnixStream,
    /// When the engine responded on this connection, in milliseconds since 1970.
    since: i64,
    /// When the engine's process began, if this agent can see that process.
    engine_began: Option<i64>,
}

/// The current [`IdleConnection`], if there is one.
pub(crate) type PresentConnection = watch::Receiver<Option<Arc<IdleConnection>>>;

impl IdleConnection {
    async fn open(socket: &Path) -> io::Result<IdleConnection> {
        let mut stream = UnixStream::connect(socket).await?;
        let request = b"GET /_ping HTTP/1.1\r\nHost: engine\r\n\r\n";
        stream.write_all(request).await?;
        stream.read_u8().await?;
        let since = millis(SystemTime::now());
        // The peer may be systemd, which owns the socket and passes it to each new engine. So use
        // the peer's start time only if the peer is `dockerd`.
        let pid = stream.peer_cred()?.pid();
        let engine_began = pid.and_then(|pid| began(pid, "dockerd"));
        Ok(IdleConnection {
            stream,
            since,
            engine_began,
        })
    }

    /// Whether the connection is still open. Asks the kernel directly, because
    /// [`IdleConnection::broken`] may resolve late.
    fn is_open(&self) -> bool {
        let mut waiting = [PollFd::new(&self.stream, PollFlags::RDHUP)];
        poll(&mut waiting, Some(&Timespec::default())) == Ok(0)
    }

    async fn broken(&self) {
        while self.stream.readable().await.is_ok() {
            match self.stream.try_read(&mut [0; 512]) {
                // Discard the rest of the response.
                Ok(1..) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => return,
            }
        }
    }
}

/// When the process `pid` started, in milliseconds since 1970. `None` unless the process is called
/// `name`.
fn began(pid: i32, name: &str) -> Option<i64> {
    /// The unit of process times in `/proc`, regardless of the kernel's internal tick rate.
    const TICK_MILLIS: i64 = 10;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields = stat.strip_prefix(&format!("{pid} ({name}) "))?;
    let ticks: i64 = fields.split(' ').nth(19)?.parse().ok()?;
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    let uptime: f64 = uptime.split(' ').next()?.parse().ok()?;
    let boot = millis(SystemTime::now()) - (uptime * 1000.0) as i64;
    Some(boot + ticks * TICK_MILLIS)
}

/// Keeps an [`IdleConnection`] open whenever the engine is healthy.
pub(crate) async fn keep_connected(
    socket: PathBuf,
    mut health: watch::Receiver<Health>,
    report: watch::Sender<Option<Arc<IdleConnection>>>,
) {
    while health.wait_for(Result::is_ok).await.is_ok() {
        if let Ok(idle) = IdleConnection::open(&socket).await {
            let idle = Arc::new(idle);
            report.send_replace(Some(Arc::clone(&idle)));
            idle.broken().await;
            report.send_replace(None);
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

/// Waits until `process` has exited. While there is no connection to the engine, polls whether the
/// process is running. Returns the last time that it was, in milliseconds since 1970, or `None` if
/// there was no such poll.
pub(crate) async fn last_seen(process: &Process, mut present: PresentConnection) -> Option<i64> {
    let mut seen = None;
    let looking = async {
        while present.wait_for(Option::is_none).await.is_ok() {
            let now = millis(SystemTime::now());
            if !process.has_ended() {
                seen = Some(now);
            }
            sleep(LOOK_INTERVAL).await;
        }
    };
    tokio::select! {
        _ = process.ended() => {}
        () = looking => {}
    }
    seen
}

/// Whether the exit time `finished` is certainly real, and was not made up by an engine during its
/// startup. `seen` is the result of [`last_seen`]. Call this after the engine has reported the
/// exit.
pub(crate) fn is_timely(engine: &Engine, finished: i64, seen: Option<i64>) -> bool {
    let idle = engine.idle_connection().borrow().clone();
    idle.is_some_and(|idle| idle.since < finished && idle.is_open())
        || seen.is_some_and(|seen| finished < seen + RESTART_MILLIS_MIN)
}

/// Whether the running engine's process is older than a container that started at `started`. For a
/// container that exited on a busy host while the agent was down, this is the only evidence that
/// its exit status is real.
pub(crate) async fn is_older(engine: &Engine, started: i64) -> bool {
    // Wait briefly for the connection to the engine, because an agent that has just started may not
    // have it yet.
    let mut present = engine.idle_connection();
    let is_connected = async { present.wait_for(Option::is_some).await.is_ok() };
    let _ = timeout(3 * RECONNECT_PAUSE, is_connected).await;
    let idle = present.borrow().clone();
    // Compare with a margin of `RESTART_MILLIS_MIN`, because the kernel rounds the times that it
    // reports.
    let is_before = |began| began + RESTART_MILLIS_MIN < started;
    idle.is_some_and(|idle| idle.engine_began.is_some_and(is_before) && idle.is_open())
}

/// Whether the engine has an event that reports the exit of container `id` with this status. `id`
/// is the engine's id for the container.
pub(crate) async fn has_event(engine: &Engine, id: &str, status: i32) -> Result<bool, Error> {
    let attributes = event(engine, id, "die")
        .await?
        .and_then(|event| event.actor?.attributes);
    let code = attributes.and_then(|attributes| attributes.get("exitCode")?.parse().ok());
    Ok(code == Some(status))
}

/// The event of this kind for a container, if the running engine has one.
pub(crate) async fn event(
    engine: &Engine,
    id: &str,
    kind: &str,
) -> Result<Option<EventMessage>, Error> {
    let filter = |key: &str, value: &str| (key.to_owned(), vec![value.to_owned()]);
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let options = EventsOptions {
        // Unless both `since` and `until` are set, the engine sends only future events.
        since: Some(String::from("1")),
        until: Some(format!("{}.{:09}", now.as_secs(), now.subsec_nanos())),
        filters: Some(HashMap::from([
            filter("container", id),
            filter("event", kind),
        ])),
    };
    let event = engine.call("read the events of a container", async |client| {
        let mut events = std::pin::pin!(client.events(Some(options)));
        events.next().await.transpose()
    });
    event.await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::UnixListener;

    #[tokio::test]
    async fn a_connection_is_open_until_the_engine_ends() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let answer = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\n").await.unwrap();
            stream
        };
        let (idle, mut engine) = tokio::join!(IdleConnection::open(&socket), answer);
        let idle = idle.unwrap();
        assert!(idle.is_open());
        engine.shutdown().await.unwrap();
        assert!(!idle.is_open());
        idle.broken().await;
    }

    #[test]
    fn the_beginning_of_a_process_is_read_only_under_its_name() {
        let before = millis(SystemTime::now());
        let mut child = std::process::Command::new("sleep");
        let mut child = child.arg("600").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        // The kernel renames the process a moment after `spawn` has returned.
        let found = (0..10_000).find_map(|_| {
            std::thread::sleep(Duration::from_millis(1));
            began(pid, "sleep")
        });
        let other = began(pid, "dockerd");
        let after = millis(SystemTime::now());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!((before - 100..after + 100).contains(&found.unwrap()));
        assert_eq!(other, None);
    }

    #[tokio::test]
    async fn an_end_long_after_the_process_was_seen_proves_nothing() {
        let engine = Engine::connect(Path::new("/no/such.sock"), "me");
        assert!(is_timely(&engine, 1_100, Some(1_000)));
        assert!(!is_timely(&engine, 2_000, Some(1_000)));
        assert!(!is_timely(&engine, 1_100, None));
    }
}
