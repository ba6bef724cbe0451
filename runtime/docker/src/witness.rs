//! Tells a real exit status from one that the engine has made up.
//!
//! An engine that is killed while it cleans up after a container loses the exit status. The next
//! one finds no process while it starts, and records the status 0 or 255, with the present time as
//! the container's end. It does so before it answers any request, and reports no event for it.
//!
//! So such a status is real if one of these holds:
//!
//! - The container ended after the running engine had answered a request. See [`Line`].
//! - The container's process still ran shortly before its recorded end. See [`last_seen`].
//! - The engine has an event for the end. It keeps its latest 256 events until it restarts.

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
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::sleep;

/// The statuses that engines record for containers that they have lost.
pub(crate) const SUBSTITUTES: [i32; 2] = [0, 255];

/// The pause before a broken [`Line`] is replaced.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

/// How often a container's process is checked while there is no [`Line`].
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// No engine cleans up after a container, is killed, and starts again within this many ms.
const RESTART_MILLIS_MIN: i64 = 300;

/// An idle connection to the engine. As long as it is open, the engine was not restarted.
#[derive(Debug)]
pub(crate) struct Line {
    stream: UnixStream,
    /// When the engine had answered on it, in milliseconds since 1970.
    since: i64,
}

/// The present [`Line`], if there is one.
pub(crate) type Lines = watch::Receiver<Option<Arc<Line>>>;

impl Line {
    async fn open(socket: &Path) -> io::Result<Line> {
        let mut stream = UnixStream::connect(socket).await?;
        let request = b"GET /_ping HTTP/1.1\r\nHost: engine\r\n\r\n";
        stream.write_all(request).await?;
        stream.read_u8().await?;
        let since = millis(SystemTime::now());
        Ok(Line { stream, since })
    }

    /// Asks the kernel, because [`Line::broken`] may resolve late.
    fn is_open(&self) -> bool {
        let mut waiting = [PollFd::new(&self.stream, PollFlags::RDHUP)];
        poll(&mut waiting, Some(&Timespec::default())) == Ok(0)
    }

    async fn broken(&self) {
        while self.stream.readable().await.is_ok() {
            match self.stream.try_read(&mut [0; 512]) {
                // The rest of the answer.
                Ok(1..) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => return,
            }
        }
    }
}

/// Keeps a [`Line`] open whenever the engine is healthy.
pub(crate) async fn keep_line(
    socket: PathBuf,
    mut health: watch::Receiver<Health>,
    report: watch::Sender<Option<Arc<Line>>>,
) {
    while health.wait_for(Result::is_ok).await.is_ok() {
        if let Ok(line) = Line::open(&socket).await {
            let line = Arc::new(line);
            report.send_replace(Some(Arc::clone(&line)));
            line.broken().await;
            report.send_replace(None);
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

/// Waits until a process has ended. Returns when it was last seen running while the engine was
/// away, in milliseconds since 1970.
pub(crate) async fn last_seen(process: &Process, mut lines: Lines) -> Option<i64> {
    let mut seen = None;
    let looking = async {
        while lines.wait_for(Option::is_none).await.is_ok() {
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

/// Whether the engine cannot have recorded the end at `finished` while it started. `seen` is the
/// result of [`last_seen`]. Call this after the engine has reported the end.
pub(crate) fn is_timely(engine: &Engine, finished: i64, seen: Option<i64>) -> bool {
    let line = engine.lines().borrow().clone();
    line.is_some_and(|line| line.since < finished && line.is_open())
        || seen.is_some_and(|seen| finished < seen + RESTART_MILLIS_MIN)
}

/// Whether the engine has an event for the end of the container with its id `id` and this status.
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
        // Without both times, the engine sends only future events.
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
    async fn a_line_is_open_until_the_engine_ends() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let answer = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\n").await.unwrap();
            stream
        };
        let (line, mut engine) = tokio::join!(Line::open(&socket), answer);
        let line = line.unwrap();
        assert!(line.is_open());
        engine.shutdown().await.unwrap();
        assert!(!line.is_open());
        line.broken().await;
    }

    #[tokio::test]
    async fn an_end_long_after_the_process_was_seen_proves_nothing() {
        let engine = Engine::connect(Path::new("/no/such.sock"), "me");
        assert!(is_timely(&engine, 1_100, Some(1_000)));
        assert!(!is_timely(&engine, 2_000, Some(1_000)));
        assert!(!is_timely(&engine, 1_100, None));
    }
}
