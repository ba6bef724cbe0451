//! Frames, which delimit `wire` envelopes on a stream.
//!
//! A native connection opens with the preface and a [`Hello`]. Every frame is `length: u32 LE |
//! crc32: u32 LE | envelope`. TCP's own checksum misses one corrupt segment in some ten million
//! (Stone and Partridge, SIGCOMM 2000). Saving the four bytes of the CRC is not worth the risk of a
//! flipped bit in a consensus message.

use crate::disk::version_1;
use crate::format;
use serde::Serialize;
use std::io;
use std::time::Duration;
use tepui_core::message::hello::{Hello, Kind};
use tepui_core::wire::{self, DecodeError};
use thiserror::Error;

/// The first bytes of a native connection: a name that is not an HTTP method, and the protocol's
/// version. The version changes only with the layout of frames or the encoding of envelopes, and
/// builds with different versions reject each other. Messages can gain fields without a new
/// version: see [`tepui_core::wire`].
pub const PREFACE: [u8; 8] = *b"TEPUI\0\0\x01";

/// How many bytes of the preface distinguish it from HTTP.
pub const PREFACE_NAME_BYTES: usize = 5;

/// The maximum size of one encoded message (envelope), in bytes. For comparison, a re-registration
/// with 100,000 tasks takes about 40 MB.
pub const FRAME_BYTES_MAX: usize = 64 << 20;

/// How long a peer may take to send its hello.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// The length of the header before each envelope: the envelope's length and its checksum.
pub(super) const HEADER_BYTES: usize = 8;

/// Why a stream of frames ended early.
#[derive(Debug, Error)]
pub enum FrameError {
    /// The connection broke.
    #[error("the connection broke: {0}")]
    Io(#[from] io::Error),
    /// The stream ended within a frame.
    #[error("the stream ended within a frame")]
    Cut,
    /// The frame is longer than allowed.
    #[error("a frame of {0} bytes is too long: at most {1}")]
    Long(usize, usize),
    /// The frame was corrupted in transit.
    #[error("a frame's checksum does not match")]
    Checksum,
    /// The envelope is invalid.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The preface, which the peer sends at the start of a connection, belongs to another protocol
    /// or another version.
    #[error("the preface is not that of this version: upgrade the older side first")]
    Preface,
    /// The peer's hello is in version 1 of the wire format.
    #[error("the peer uses version 1 of the wire format")]
    Version1(Kind),
    /// The master that this node has connected to is older than the previous release.
    #[error(
        "it runs a release before {release}, which cannot run beside this node. Install Tepui \
         {release} or this node's release on the masters, and keep their --work_dir",
        release = wire::PREVIOUS_RELEASE
    )]
    OldMaster,
    /// No hello arrived in time.
    #[error("no greeting arrived within {} s", HELLO_TIMEOUT.as_secs())]
    Silent,
    /// A frame began but did not arrive completely in time.
    #[error("a frame of {0} bytes did not arrive in time")]
    Late(usize),
    /// There is no memory for a frame of this many bytes, because other incoming frames use all the
    /// memory that is reserved for frames.
    #[error("no memory for a frame of {0} bytes: too many large frames arrive at once")]
    NoRoom(usize),
    /// The peer rejected this node. The message gives the cause and the fix.
    #[error("it refuses the connection: {0}")]
    Refused(String),
}

/// Appends one frame with `value` in it.
///
/// # Errors
/// When the frame is too long; the buffer is left as it was.
pub fn encode_frame<T: Serialize>(value: &T, buffer: &mut Vec<u8>) -> Result<(), FrameError> {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; HEADER_BYTES]);
    format::get().encode_into(value, buffer);
    let body = start + HEADER_BYTES;
    let length = buffer.len() - body;
    if length > FRAME_BYTES_MAX {
        buffer.truncate(start);
        return Err(FrameError::Long(length, FRAME_BYTES_MAX));
    }
    let checksum = crc32fast::hash(&buffer[body..]);
    buffer[start..start + 4].copy_from_slice(&(length as u32).to_le_bytes());
    buffer[start + 4..body].copy_from_slice(&checksum.to_le_bytes());
    Ok(())
}

/// The first bytes of a native connection.
#[must_use]
pub fn opening(hello: impl Into<Hello>) -> Vec<u8> {
    let mut bytes = PREFACE.to_vec();
    encode_frame(&hello.into(), &mut bytes).expect("a hello is short");
    bytes
}

/// Decodes the first envelope of a connection.
pub(super) fn decode_hello(envelope: &[u8]) -> Result<Hello, FrameError> {
    let Some(kind) = envelope.strip_prefix(&version_1::VERSION) else {
        return Ok(format::get().decode(envelope)?);
    };
    let kind = wire::decode(&[&wire::OLDEST.to_le_bytes(), kind].concat())?;
    Err(FrameError::Version1(kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::{FrameReader, FrameRoom};
    use tepui_core::ids::MasterId;

    fn frames() -> Vec<u8> {
        let mut bytes = opening(Kind::Master(MasterId(7)));
        for text in ["one", "two"] {
            encode_frame(&text, &mut bytes).unwrap();
        }
        bytes
    }

    #[tokio::test]
    async fn frames_come_out_as_they_went_in_however_they_are_cut() {
        let bytes = frames();
        let (mut near, far) = tokio::io::duplex(3);
        tokio::spawn(async move {
            tokio::io::AsyncWriteExt::write_all(&mut near, &bytes)
                .await
                .unwrap();
        });
        let mut reader = FrameReader::new(far, FrameRoom::default());
        let hello = reader.hello().await.unwrap();
        assert_eq!(hello.kind, Kind::Master(MasterId(7)));
        assert_eq!(
            reader.next::<String>().await.unwrap().as_deref(),
            Some("one")
        );
        assert_eq!(
            reader.next::<String>().await.unwrap().as_deref(),
            Some("two")
        );
        assert!(reader.next::<String>().await.unwrap().is_none());
    }

    #[tokio::test]
    async fn every_cut_and_every_flipped_bit_is_noticed() {
        let whole = frames();
        for end in 0..whole.len() {
            let mut reader = FrameReader::new(&whole[..end], FrameRoom::default());
            let read = async {
                reader.hello().await?;
                while reader.next::<String>().await?.is_some() {}
                Ok::<_, FrameError>(())
            };
            let clean_ends = [whole.len() - 2 * 14, whole.len() - 14];
            assert_eq!(
                read.await.is_ok(),
                clean_ends.contains(&end),
                "cut at {end}"
            );
        }
        let mut changed = whole.clone();
        for bit in 0..whole.len() * 8 {
            changed[bit / 8] ^= 1 << (bit % 8);
            let mut reader = FrameReader::new(&changed[..], FrameRoom::default());
            let read = async {
                reader.hello().await?;
                while reader.next::<String>().await?.is_some() {}
                Ok::<_, FrameError>(())
            };
            assert!(read.await.is_err(), "bit {bit}");
            changed[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[tokio::test]
    async fn a_boastful_header_takes_no_memory() {
        let mut bytes = PREFACE.to_vec();
        bytes.extend_from_slice(&u32::MAX.to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        let mut reader = FrameReader::new(&bytes[..], FrameRoom::default());
        assert!(matches!(reader.hello().await, Err(FrameError::Long(..))));
    }
}
