//! The connection that carries a program's input and output. It bypasses the client library, which
//! mistakes terminal output that starts with certain bytes for its own framing.

use crate::engine::Engine;
use crate::error::Error;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

/// The size limit for the headers of a response, and for the body of an error response.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// The buffer size for each of stdout and stderr, in bytes.
const WAITING_BYTES: usize = 64 << 10;

/// The frame header of output without a terminal: the stream type, three zeros, and the length.
const HEADER_BYTES: usize = 8;

/// The input and output of a program in a container.
#[derive(Debug)]
pub struct Streams {
    /// The program's input. Shut it down to end the input.
    pub stdin: OwnedWriteHalf,
    /// The program's stdout. With a terminal, this carries all of the program's output.
    pub stdout: DuplexStream,
    /// The program's stderr. Empty with a terminal.
    pub stderr: DuplexStream,
}

/// Starts the exec instance `id`, which was already created in Docker Engine, and connects to its
/// program's input and output.
pub(crate) async fn start(
    engine: &Engine,
    action: &'static str,
    id: &str,
    has_terminal: bool,
) -> Result<Streams, Error> {
    let limit = engine.timeouts().start;
    let version = engine.client(action).await?.client_version();
    let path = format!("/v{version}/exec/{id}/start");
    let connecting = timeout(limit, connect(engine, &path, has_terminal));
    let connected = connecting
        .await
        .map_err(|_| Error::Timeout { action, limit })?;
    let stream = connected.map_err(|error| match error {
        Failure::Refused(status, reason) => Error::Refused {
            action,
            status,
            reason,
        },
        Failure::Broken(error) => Error::unavailable(
            action,
            format!("the connection to Docker Engine broke: {error}"),
        ),
    })?;
    let (from, stdin) = stream.into_split();
    let (stdout, to_stdout) = duplex(WAITING_BYTES);
    let (stderr, to_stderr) = duplex(WAITING_BYTES);
    tepui_spawn::spawn(async move {
        // Both output streams close when this tokio task finishes. An error means that the engine
        // or the reader is gone.
        let _ = match has_terminal {
            true => copy(from, to_stdout).await,
            false => divide(from, to_stdout, to_stderr).await,
        };
    });
    Ok(Streams {
        stdin,
        stdout,
        stderr,
    })
}

enum Failure {
    /// Docker Engine refused the request, with this HTTP status and message.
    Refused(u16, String),
    Broken(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Broken(error)
    }
}

async fn connect(engine: &Engine, path: &str, has_terminal: bool) -> Result<UnixStream, Failure> {
    let mut stream = UnixStream::connect(engine.socket()).await?;
    let body = format!("{{\"Detach\":false,\"Tty\":{has_terminal}}}");
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await?;
    let mut head = Vec::new();
    // Read one byte at a time, because everything after the headers is the program's output.
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() > HEAD_BYTES_MAX {
            return Err(io::Error::from(io::ErrorKind::InvalidData).into());
        }
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head);
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok());
    match status {
        // Engines before 1.12 return 200.
        Some(101 | 200) => Ok(stream),
        status => {
            let mut text = vec![0; HEAD_BYTES_MAX];
            let count = stream.read(&mut text).await?;
            let text = String::from_utf8_lossy(&text[..count]).into_owned();
            Err(Failure::Refused(status.unwrap_or(500), text))
        }
    }
}

async fn copy(mut from: OwnedReadHalf, mut to: DuplexStream) -> io::Result<()> {
    tokio::io::copy(&mut from, &mut to).await.map(drop)
}

/// Demultiplexes the frames into stdout and stderr.
async fn divide(
    mut from: impl AsyncRead + Unpin,
    mut stdout: DuplexStream,
    mut stderr: DuplexStream,
) -> io::Result<()> {
    let mut header = [0; HEADER_BYTES];
    loop {
        if from.read(&mut header[..1]).await? == 0 {
            return Ok(());
        }
        from.read_exact(&mut header[1..]).await?;
        let [kind, _, _, _, length @ ..] = header;
        let to = if kind == 2 { &mut stderr } else { &mut stdout };
        let mut piece = (&mut from).take(u32::from_be_bytes(length).into());
        tokio::io::copy(&mut piece, to).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pieces_are_divided_however_they_arrive() {
        let pieces: [(u8, &[u8]); 4] = [(1, b"one"), (2, b"bad"), (1, b""), (1, b"\x01\n")];
        let stream: Vec<u8> = pieces
            .iter()
            .flat_map(|(kind, piece)| {
                let length = u32::try_from(piece.len()).unwrap().to_be_bytes();
                [&[*kind, 0, 0, 0], &length[..], piece].concat()
            })
            .collect();
        let (mut engine, from) = duplex(5);
        let (mut out, to_out) = duplex(100);
        let (mut err, to_err) = duplex(100);
        let writing = async {
            engine.write_all(&stream).await.unwrap();
            drop(engine);
        };
        let (_, divided) = tokio::join!(writing, divide(from, to_out, to_err));
        divided.unwrap();
        let mut texts = [String::new(), String::new()];
        out.read_to_string(&mut texts[0]).await.unwrap();
        err.read_to_string(&mut texts[1]).await.unwrap();
        assert_eq!(texts, ["one\x01\n", "bad"]);
    }
}
