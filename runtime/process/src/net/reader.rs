//! Reads frames, with bounds on the memory and the time that a frame takes while it arrives.
//!
//! Memory grows with the bytes that arrived, not with the length in a header, and all frames that
//! are arriving share one budget. Before its hello, a peer may only send a few bytes.

use super::framing::{
    FRAME_BYTES_MAX, FrameError, HEADER_BYTES, HELLO_TIMEOUT, PREFACE, decode_hello,
};
use super::{Hello, refusal};
use crate::format;
use serde::de::DeserializeOwned;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::wire::{DecodeError, PREVIOUS};
use tepui_http::secure::{Arrival, Wire};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// How many bytes are read at once while a connection receives a lot of data. Frames up to this
/// size do not count towards the memory budget.
const READ_BYTES: usize = 64 << 10;

/// The buffer space reserved before each read, unless many bytes are arriving.
const IDLE_BYTES: usize = 2 << 10;

/// The maximum size of the hello message that opens a connection, in bytes.
const HELLO_BYTES_MAX: usize = 1 << 10;

/// How long any frame may take to arrive, however short it is. Long frames get more time: see
/// `FRAME_BYTES_PER_SECOND`.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);

/// The lowest accepted transfer speed, 4 Mbit/s. The timeout for a frame is extended by the time
/// that its bytes take at this speed.
const FRAME_BYTES_PER_SECOND: usize = 512 << 10;

/// The memory budget is given out in pieces of this size.
const PIECE_BYTES: usize = READ_BYTES;

/// The memory budget for frames that are arriving. Clones share it.
#[derive(Clone, Debug)]
pub struct FrameRoom(Arc<Semaphore>);

impl FrameRoom {
    /// A budget of this many bytes.
    #[must_use]
    pub fn new(bytes: usize) -> FrameRoom {
        let pieces = bytes.div_ceil(PIECE_BYTES);
        FrameRoom(Arc::new(Semaphore::new(pieces.min(Semaphore::MAX_PERMITS))))
    }
}

/// The default memory budget is large enough for eight frames of the maximum length.
impl Default for FrameRoom {
    fn default() -> FrameRoom {
        FrameRoom::new(8 * FRAME_BYTES_MAX)
    }
}

/// Reads a byte stream from another node, and splits it into frames that each contain one message.
#[derive(Debug)]
pub struct FrameReader<R> {
    stream: R,
    buffer: Vec<u8>,
    start: usize,
    /// Whether the last read filled the whole buffer. Then more bytes wait, and the next read gets
    /// a larger buffer.
    flooded: bool,
    /// When the reader began to wait for the rest of the current frame.
    since: Option<Instant>,
    /// The memory that this reader has reserved for a long frame, from the budget in `room`.
    held: Option<OwnedSemaphorePermit>,
    room: FrameRoom,
    timeout: Duration,
    /// Whether a message was ignored, which is logged only once.
    ignored: bool,
    version: u16,
    is_from_master: bool,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader of frames from `stream`. The memory for long frames is taken from the
    /// budget `room`.
    pub fn new(stream: R, room: FrameRoom) -> FrameReader<R> {
        FrameReader::within(stream, room, FRAME_TIMEOUT)
    }

    fn within(stream: R, room: FrameRoom, timeout: Duration) -> FrameReader<R> {
        FrameReader {
            stream,
            buffer: Vec::new(),
            start: 0,
            flooded: false,
            since: None,
            held: None,
            room,
            timeout,
            ignored: false,
            version: 0,
            is_from_master: false,
        }
    }

    /// For a connection that this node has opened to a master, which sends no hello: makes a
    /// message from before the previous release an error.
    pub(super) fn of_master(mut self) -> FrameReader<R> {
        self.is_from_master = true;
        self
    }

    /// The underlying stream.
    pub fn stream(&self) -> &R {
        &self.stream
    }

    /// The version of the wire format in which the peer has sent its hello. Zero before that.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Reads the preface and the hello.
    ///
    /// # Errors
    /// When they do not arrive in time, or are invalid.
    pub async fn hello(&mut self) -> Result<Hello, FrameError> {
        let opening = async {
            while self.waiting().len() < PREFACE.len() {
                if !self.fill(0).await? {
                    return Err(FrameError::Cut);
                }
            }
            if !self.waiting().starts_with(&PREFACE) {
                return Err(FrameError::Preface);
            }
            self.start += PREFACE.len();
            let envelope = self.envelope(HELLO_BYTES_MAX).await?;
            let envelope = envelope.ok_or(FrameError::Cut)?;
            let hello = decode_hello(envelope);
            self.version = version_of(envelope);
            hello
        };
        tokio::time::timeout(HELLO_TIMEOUT, opening)
            .await
            .unwrap_or(Err(FrameError::Silent))
    }

    /// The next message; `None` when the stream ended between two frames. Messages with content
    /// that only newer builds have are ignored, as if they had been lost.
    ///
    /// # Errors
    /// When the connection breaks, the data is invalid, or a frame does not arrive in time.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, FrameError> {
        let is_from_master = self.is_from_master;
        loop {
            let Some(envelope) = self.envelope(FRAME_BYTES_MAX).await? else {
                return Ok(None);
            };
            if is_from_master && version_of(envelope) < PREVIOUS {
                return Err(FrameError::OldMaster);
            }
            match format::get().decode(envelope) {
                Err(error @ DecodeError::Newer { .. }) => {
                    if !std::mem::replace(&mut self.ignored, true) {
                        tracing::warn!(%error, "ignored a message");
                    }
                }
                result => return Ok(Some(result?)),
            }
        }
    }

    async fn envelope(&mut self, bytes_max: usize) -> Result<Option<&[u8]>, FrameError> {
        loop {
            let missing = match self.frame(bytes_max)? {
                Ok(body) => {
                    self.start = body.end;
                    self.since = None;
                    self.held = None;
                    return Ok(Some(&self.buffer[body]));
                }
                Err(missing) => missing,
            };
            if !self.fill(missing).await? {
                return match self.waiting() {
                    [] => Ok(None),
                    _ => Err(FrameError::Cut),
                };
            }
        }
    }

    fn waiting(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// The position of the next frame's envelope in the buffer. If the frame is incomplete, how
    /// many bytes are missing, as far as is known.
    fn frame(&self, bytes_max: usize) -> Result<Result<std::ops::Range<usize>, usize>, FrameError> {
        let waiting = self.waiting();
        let Some((header, rest)) = waiting.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(Err(HEADER_BYTES - waiting.len()));
        };
        let word = |at: usize| {
            u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
        };
        let length = word(0) as usize;
        let checksum = word(4);
        if word(0) == refusal::MARK {
            let length = (word(4) as usize).min(refusal::BYTES_MAX);
            return match rest.get(..length) {
                Some(text) => Err(FrameError::Refused(refusal::text(text))),
                None => Ok(Err(length - rest.len())),
            };
        }
        if length > bytes_max {
            return Err(FrameError::Long(length, bytes_max));
        }
        let Some(body) = rest.get(..length) else {
            return Ok(Err(length - rest.len()));
        };
        if crc32fast::hash(body) != checksum {
            return Err(FrameError::Checksum);
        }
        let begin = self.start + HEADER_BYTES;
        Ok(Ok(begin..begin + length))
    }

    /// Reads more bytes into the buffer. The current frame lacks at least `missing` bytes. Returns
    /// false at the end of the stream.
    async fn fill(&mut self, missing: usize) -> Result<bool, FrameError> {
        self.buffer.drain(..self.start);
        self.start = 0;
        let arrived = self.buffer.len();
        let more = match self.flooded {
            true => READ_BYTES,
            false => IDLE_BYTES,
        };
        // One large frame must not keep its memory for the life of the connection.
        if self.buffer.capacity() > 4 * (arrived + more) {
            self.buffer.shrink_to(arrived + more);
        }
        self.buffer.reserve(more);
        if arrived == 0 {
            let count = self.stream.read_buf(&mut self.buffer).await?;
            self.flooded = count >= more;
            return Ok(count > 0);
        }
        let whole = arrived + missing;
        let since = *self.since.get_or_insert_with(Instant::now);
        let sending = whole as f64 / FRAME_BYTES_PER_SECOND as f64;
        let by = since + self.timeout + Duration::from_secs_f64(sending);
        let reading = self.stream.read_buf(&mut self.buffer);
        let count = match tokio::time::timeout_at(by, reading).await {
            Ok(count) => count?,
            Err(_) => return Err(FrameError::Late(whole)),
        };
        self.flooded = count >= more;
        self.hold(whole)?;
        Ok(count > 0)
    }

    /// Reserves memory from the budget for the bytes that are now in the buffer.
    fn hold(&mut self, whole: usize) -> Result<(), FrameError> {
        let needed = self.buffer.len() / PIECE_BYTES;
        let has = self
            .held
            .as_ref()
            .map_or(0, OwnedSemaphorePermit::num_permits);
        let Some(more) = needed.checked_sub(has).filter(|more| *more > 0) else {
            return Ok(());
        };
        let more = u32::try_from(more).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(&self.room.0).try_acquire_many_owned(more) else {
            return Err(FrameError::NoRoom(whole));
        };
        match &mut self.held {
            Some(held) => held.merge(permit),
            none => *none = Some(permit),
        }
        Ok(())
    }
}

fn version_of(envelope: &[u8]) -> u16 {
    let bytes = envelope.first_chunk();
    bytes.map_or(0, |bytes| u16::from_le_bytes(*bytes))
}

impl FrameReader<Wire> {
    /// The addresses and the TLS state of the connection.
    pub fn arrival(&self) -> &Arrival {
        self.stream.arrival()
    }

    /// Closes the connection. The peer logs `why`, which should give the cause and the fix.
    pub async fn refuse(self, why: &str) {
        refusal::send(self.stream, why).await;
    }

    /// Moves the stream to the current tokio runtime.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn moved_here(self) -> io::Result<FrameReader<Wire>> {
        let stream = self.stream.moved_here()?;
        Ok(FrameReader { stream, ..self })
    }

    /// Splits the connection into its read and write halves. Returns this reader on the read half,
    /// together with the write half.
    pub fn split(self) -> super::connection::Stream {
        let (stream, writer) = tokio::io::split(self.stream);
        let reader = FrameReader {
            stream,
            buffer: self.buffer,
            start: self.start,
            flooded: self.flooded,
            since: self.since,
            held: self.held,
            room: self.room,
            timeout: self.timeout,
            ignored: self.ignored,
            version: self.version,
            is_from_master: self.is_from_master,
        };
        super::connection::Stream { reader, writer }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::framing::encode_frame;
    use serde::{Deserialize, Serialize};
    use tepui_core::wire;
    use tokio::io::{AsyncWriteExt, duplex};

    fn frame(length: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_frame(&vec![7_u8; length], &mut bytes).unwrap();
        bytes
    }

    #[tokio::test]
    async fn only_a_master_must_be_as_new_as_the_previous_release() {
        for version in [PREVIOUS - 1, PREVIOUS] {
            let mut envelope = wire::encode(&7_u8);
            envelope[..2].copy_from_slice(&version.to_le_bytes());
            let header = [envelope.len() as u32, crc32fast::hash(&envelope)].map(u32::to_le_bytes);
            let bytes = [header.as_flattened(), &envelope].concat();
            let reader = || FrameReader::new(&bytes[..], FrameRoom::default());
            // An executor keeps its release for as long as its task runs.
            assert_eq!(reader().next::<u8>().await.unwrap(), Some(7));
            let read = reader().of_master().next::<u8>().await;
            let is_refused = matches!(read, Err(FrameError::OldMaster));
            assert_eq!(is_refused, version < PREVIOUS, "{read:?}");
        }
    }

    #[tokio::test]
    async fn frames_that_are_arriving_share_one_budget_and_give_it_back() {
        let room = FrameRoom::new(20 * PIECE_BYTES);
        let whole = frame(15 * PIECE_BYTES);
        let part = &whole[..12 * PIECE_BYTES];
        let (mut near, far) = duplex(whole.len());
        near.write_all(part).await.unwrap();
        let mut first = FrameReader::within(far, room.clone(), FRAME_TIMEOUT);
        let mut reading = Box::pin(first.next::<Vec<u8>>());
        let all_is_held = async {
            while room.0.available_permits() > 8 {
                tokio::task::yield_now().await;
            }
        };
        let still_reads = tokio::select! {
            biased;
            _ = &mut reading => false,
            () = all_is_held => true,
        };
        assert!(still_reads);
        let mut second = FrameReader::within(&whole[..], room.clone(), FRAME_TIMEOUT);
        let refused = second.next::<Vec<u8>>().await;
        assert!(matches!(refused, Err(FrameError::NoRoom(_))), "{refused:?}");
        drop(second);
        // A short message can be read even if the memory budget for frames is zero.
        let short = frame(100);
        let none = FrameRoom::new(0);
        let mut third = FrameReader::within(&short[..], none, FRAME_TIMEOUT);
        assert!(third.next::<Vec<u8>>().await.unwrap().is_some());
        near.write_all(&whole[part.len()..]).await.unwrap();
        let read = (&mut reading).await.unwrap();
        assert_eq!(read.unwrap().len(), 15 * PIECE_BYTES);
        drop(reading);
        assert_eq!(room.0.available_permits(), 20);
        assert!(first.buffer.capacity() >= 15 * PIECE_BYTES);
        near.write_all(&short).await.unwrap();
        first.next::<Vec<u8>>().await.unwrap();
        assert!(
            first.buffer.capacity() <= PIECE_BYTES,
            "memory is given back"
        );
    }

    #[tokio::test]
    async fn a_frame_that_does_not_arrive_is_given_up_and_silence_between_frames_is_not() {
        let (mut near, far) = duplex(1 << 20);
        let timeout = Duration::from_millis(1);
        let mut reader = FrameReader::within(far, FrameRoom::default(), timeout);
        let idle = tokio::time::timeout(20 * timeout, reader.next::<Vec<u8>>());
        assert!(idle.await.is_err());
        near.write_all(&frame(1_000)[..500]).await.unwrap();
        let late = reader.next::<Vec<u8>>().await;
        assert!(matches!(late, Err(FrameError::Late(_))), "{late:?}");
    }

    #[tokio::test]
    async fn a_message_of_a_newer_build_is_ignored() {
        #[derive(Serialize)]
        enum Newer {
            Existing(u8),
            Added(u8),
        }
        #[derive(Debug, PartialEq, Deserialize)]
        enum Today {
            Existing(u8),
        }
        let frame = |message: &Newer, version: u16| {
            let mut bytes = Vec::new();
            encode_frame(message, &mut bytes).unwrap();
            bytes[HEADER_BYTES..HEADER_BYTES + 2].copy_from_slice(&version.to_le_bytes());
            let checksum = crc32fast::hash(&bytes[HEADER_BYTES..]);
            bytes[4..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
            bytes
        };
        let newer = wire::VERSION + 1;
        let bytes = [
            frame(&Newer::Added(1), newer),
            frame(&Newer::Existing(2), newer),
            frame(&Newer::Added(3), wire::VERSION),
        ]
        .concat();
        let mut reader = FrameReader::new(&bytes[..], FrameRoom::default());
        assert_eq!(
            reader.next::<Today>().await.unwrap(),
            Some(Today::Existing(2))
        );
        // The next frame is one that no build with this wire version could have sent, so the reader
        // must return an error instead of skipping it.
        let refused = reader.next::<Today>().await;
        assert!(matches!(refused, Err(FrameError::Decode(_))), "{refused:?}");
    }

    #[tokio::test]
    async fn a_long_greeting_is_refused() {
        let mut bytes = PREFACE.to_vec();
        bytes.extend_from_slice(&frame(2 * HELLO_BYTES_MAX));
        let refused = FrameReader::new(&bytes[..], FrameRoom::default())
            .hello()
            .await;
        assert!(matches!(refused, Err(FrameError::Long(..))), "{refused:?}");
    }
}
