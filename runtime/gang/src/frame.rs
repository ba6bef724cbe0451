//! The messages between members. Each has one byte for its kind, four for the length of its
//! payload, and the payload. Members of neighbouring releases can meet, so kinds are only added.

use std::io::{self, Read};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The largest payload. Linux accepts no longer command for a shell.
const PAYLOAD_BYTES_MAX: usize = 128 * 1024;

/// How many bytes of input or output one frame has at most.
pub const CHUNK_BYTES: usize = 16 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Opens the connection that the first member keeps to each other member.
    Hello,
    /// The answer to `Hello`.
    Ready(Host),
    /// The script has exited. The other member confirms with the same frame, and exits too.
    Done,
    /// The first frame from the remote shell to its own member: the host to connect to.
    Connect(Vec<u8>),
    /// Starts a command line.
    Run(Vec<u8>),
    /// Empty at the end of the input.
    Stdin(Vec<u8>),
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    /// The command's exit code, or 128 + signal. It follows all output.
    Exit(u8),
}

/// What MPI's settings need to take into account about a member's host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// Whether the member has the same `/dev/shm` as another one.
    pub shares_memory: bool,
    /// The network interface that leads to the first member, if it was found.
    pub interface: Option<String>,
}

impl Frame {
    pub fn encode(&self) -> Vec<u8> {
        let (kind, payload) = match self {
            Frame::Hello => (1, Vec::new()),
            Frame::Ready(host) => {
                let mut payload = vec![u8::from(host.shares_memory)];
                payload.extend(host.interface.as_deref().unwrap_or_default().bytes());
                (2, payload)
            }
            Frame::Done => (3, Vec::new()),
            Frame::Connect(bytes) => (4, bytes.clone()),
            Frame::Run(bytes) => (5, bytes.clone()),
            Frame::Stdin(bytes) => (6, bytes.clone()),
            Frame::Stdout(bytes) => (7, bytes.clone()),
            Frame::Stderr(bytes) => (8, bytes.clone()),
            Frame::Exit(code) => (9, vec![*code]),
        };
        let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        [&[kind][..], &length.to_be_bytes(), &payload].concat()
    }

    fn decode(kind: u8, payload: Vec<u8>) -> io::Result<Frame> {
        Ok(match (kind, &payload[..]) {
            (1, _) => Frame::Hello,
            (2, [shares_memory, name @ ..]) => Frame::Ready(Host {
                shares_memory: *shares_memory != 0,
                interface: (!name.is_empty()).then(|| String::from_utf8_lossy(name).into()),
            }),
            (3, _) => Frame::Done,
            (4, _) => Frame::Connect(payload),
            (5, _) => Frame::Run(payload),
            (6, _) => Frame::Stdin(payload),
            (7, _) => Frame::Stdout(payload),
            (8, _) => Frame::Stderr(payload),
            (9, [code]) => Frame::Exit(*code),
            _ => return Err(unexpected()),
        })
    }

    /// Reads one frame. If the future is dropped, the stream cannot be read any further.
    pub async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Frame> {
        let mut header = [0; 5];
        stream.read_exact(&mut header).await?;
        let mut payload = payload_for(header)?;
        stream.read_exact(&mut payload).await?;
        Frame::decode(header[0], payload)
    }

    pub fn receive_blocking(stream: &mut impl Read) -> io::Result<Frame> {
        let mut header = [0; 5];
        stream.read_exact(&mut header)?;
        let mut payload = payload_for(header)?;
        stream.read_exact(&mut payload)?;
        Frame::decode(header[0], payload)
    }

    pub async fn send(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        stream.write_all(&self.encode()).await?;
        stream.flush().await
    }
}

fn payload_for([_, length @ ..]: [u8; 5]) -> io::Result<Vec<u8>> {
    let length = u32::from_be_bytes(length) as usize;
    if length > PAYLOAD_BYTES_MAX {
        return Err(io::Error::other(format!(
            "a message has {length} bytes, but the limit is {PAYLOAD_BYTES_MAX}"
        )));
    }
    Ok(vec![0; length])
}

pub fn unexpected() -> io::Error {
    io::Error::other("received an unexpected message")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(mut bytes: &[u8]) -> io::Result<Frame> {
        Frame::receive_blocking(&mut bytes)
    }

    #[test]
    fn frames_keep_their_encoding() {
        let host = Host {
            shares_memory: true,
            interface: Some(String::from("lo")),
        };
        let pinned: [(Frame, &[u8]); 5] = [
            (Frame::Hello, b"\x01\0\0\0\0"),
            (Frame::Ready(host), b"\x02\0\0\0\x03\x01lo"),
            (Frame::Run(b"id".to_vec()), b"\x05\0\0\0\x02id"),
            (Frame::Stdin(Vec::new()), b"\x06\0\0\0\0"),
            (Frame::Exit(7), b"\x09\0\0\0\x01\x07"),
        ];
        for (frame, bytes) in pinned {
            assert_eq!(frame.encode(), bytes);
            assert_eq!(read(bytes).unwrap(), frame);
        }
    }

    #[test]
    fn invalid_frames_are_errors() {
        assert!(read(b"\x00\0\0\0\0").is_err());
        assert!(read(b"\x09\0\0\0\0").is_err());
        assert!(read(b"\x05\0\0\0\x02i").is_err());
        let error = read(b"\x05\xff\xff\xff\xff").unwrap_err();
        assert!(error.to_string().contains("the limit is"), "{error}");
    }
}
