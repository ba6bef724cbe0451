//! A fake Docker engine that misbehaves on purpose, for tests.

use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;
use tepui_docker::{Engine, Timeouts};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

/// How the fake engine responds to a request.
#[derive(Clone, Copy)]
pub enum Answer {
    /// Sends these bytes, and closes the connection.
    Bytes(&'static str),
    /// Sends these bytes, and then hangs.
    Hang(&'static str),
}

pub struct Fake {
    directory: TempDir,
    /// Receives the first line of each request whose client disconnected while the fake engine was
    /// hanging.
    pub given_up: mpsc::UnboundedReceiver<String>,
}

impl Fake {
    /// Starts a fake engine. `answer` chooses each response from the request's first line, such as
    /// `GET /version HTTP/1.1`.
    pub fn start(answer: impl Fn(&str) -> Answer + Send + Copy + 'static) -> Fake {
        let directory = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(directory.path().join("socket")).unwrap();
        let (report, given_up) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, answer, report.clone()));
            }
        });
        Fake {
            directory,
            given_up,
        }
    }

    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("socket")
    }

    pub fn connect(&self) -> Engine {
        let short = Duration::from_millis(300);
        let timeouts = Timeouts {
            request: short,
            start: short,
            pull: short,
            end: short,
            health: Duration::from_secs(1_000),
        };
        Engine::connect_with(&self.socket(), "me", timeouts)
    }
}

async fn serve(
    mut stream: UnixStream,
    answer: impl Fn(&str) -> Answer,
    report: mpsc::UnboundedSender<String>,
) -> std::io::Result<()> {
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        if stream.read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    }
    let request = String::from_utf8_lossy(&request).into_owned();
    let line = request.lines().next().unwrap_or_default();
    match answer(line) {
        Answer::Bytes(bytes) => stream.write_all(bytes.as_bytes()).await,
        Answer::Hang(bytes) => {
            stream.write_all(bytes.as_bytes()).await?;
            // Wait until the client disconnects. This also consumes the rest of the request's body.
            while stream.read(&mut [0; 1_024]).await? > 0 {}
            let _ = report.send(line.to_owned());
            Ok(())
        }
    }
}
