//! The stable part of a recording's format. Every later release must read it, so only add to it:
//! readers skip unknown kinds of frames and unknown JSON fields.
//!
//! A file is a sequence of frames. Each has a 16-byte prefix and a payload. The prefix consists of
//! `TPR`, the frame's kind, the length of the payload, the CRC-32 of the payload, and the CRC-32 of
//! these first 12 bytes. Numbers are little-endian. Each segment begins with a [`HEADER`] frame, so
//! the segments of an incident can simply be concatenated.

use serde::{Deserialize, Serialize};
use std::io::{self, Read};

/// The kind of the frame that contains a [`Header`] as JSON.
pub const HEADER: u8 = b'H';
/// A piece of the node's packed state. An empty `STATE` frame follows the last piece.
pub const STATE: u8 = b'S';
/// One or more complete packed steps.
pub const STEPS: u8 = b'I';
/// A [`Stretch`] in JSON, which describes the steps in the preceding frame.
pub const STRETCH: u8 = b'P';
/// The type of the frame whose text says why the segment ends. This frame is missing if the process
/// was killed.
pub const END: u8 = b'E';

/// The payload of an [`END`] frame if the recording continues in another segment. Only this payload
/// and `STOPPED` mean that the recording has no gap.
pub const CONTINUED: &str = "continued";
pub const STOPPED: &str = "stopped";

/// The names of two gauges. `LEADS` is 1 while a node leads, and `FOLLOWS` is 1 while a node is
/// registered with a leader.
pub const LEADS: &str = "leads";
pub const FOLLOWS: &str = "follows";

/// The maximum size of the payload of one frame in a recording.
pub const PAYLOAD_BYTES_MAX: usize = 64 << 20;

const MARK: &[u8; 3] = b"TPR";
const HEAD_BYTES: usize = 16;

/// Describes the process that wrote a segment. All times are milliseconds since 1970, by the clock
/// of its host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Header {
    pub release: String,
    /// The commit of the build. Empty if it is unknown.
    pub commit: String,
    /// `master`, `agent`, `service` or `cron`.
    pub role: String,
    pub node: String,
    /// When the recorded node's process started.
    pub started: i64,
    /// When the snapshot of the node's state was taken for this segment of the recording.
    pub at: i64,
}

/// The log lines and gauge changes from a sequence of consecutive steps of a node. They are
/// recorded for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stretch {
    /// The time of the last step that this stretch of the recording covers.
    pub until: i64,
    pub inputs: u64,
    /// The node's log lines, each with its time.
    pub lines: Vec<(i64, String)>,
    /// How many log lines were dropped instead of being stored in `lines`.
    pub lines_dropped: u64,
    /// Changes of gauges: the time, the gauge's name and its new value. The current values of all
    /// gauges are recorded at the start of each segment.
    pub gauges: Vec<(i64, String, u64)>,
}

/// Encodes a frame of this kind with this payload.
#[must_use]
pub fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    [head(kind, payload).as_slice(), payload].concat()
}

/// The prefix of a frame of this kind with this payload.
pub(crate) fn head(kind: u8, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEAD_BYTES);
    bytes.extend(MARK);
    bytes.push(kind);
    bytes.extend((payload.len() as u32).to_le_bytes());
    bytes.extend(crc32fast::hash(payload).to_le_bytes());
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

/// What [`read_frame`] has found.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    Frame(u8, Vec<u8>),
    End,
    /// The file ends inside a frame.
    Cut,
    Damaged,
}

/// Reads one frame, and also returns its size.
///
/// # Errors
/// If reading from `source` fails.
pub fn read_frame(source: &mut dyn Read) -> io::Result<(Next, u64)> {
    let mut head = Vec::new();
    source.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
    let number = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| head[at + byte]));
    let mut payload = Vec::new();
    let next = match head.len() {
        0 => Next::End,
        1..HEAD_BYTES if head.iter().zip(MARK).all(|(a, b)| a == b) => Next::Cut,
        1..HEAD_BYTES => cut_or_damaged(&head, source)?,
        _ if number(12) != crc32fast::hash(&head[..12]) => cut_or_damaged(&head, source)?,
        _ if !head.starts_with(MARK) || number(4) as usize > PAYLOAD_BYTES_MAX => Next::Damaged,
        _ if source.take(number(4).into()).read_to_end(&mut payload)? < number(4) as usize => {
            Next::Cut
        }
        _ if number(8) != crc32fast::hash(&payload) => cut_or_damaged(&payload, source)?,
        _ => Next::Frame(head[3], payload),
    };
    let size = match &next {
        Next::Frame(_, payload) => HEAD_BYTES + payload.len(),
        _ => 0,
    };
    Ok((next, size as u64))
}

/// Decides whether an invalid frame means that the file was cut off or that it is damaged. After a
/// power failure, a file may end with zeros in place of its last blocks, which counts as cut off.
fn cut_or_damaged(invalid: &[u8], rest: &mut dyn Read) -> io::Result<Next> {
    let mut block = [0; 4096];
    let zeros = [0; 4096];
    let mut is_zero = invalid.last() == Some(&0);
    while is_zero {
        match rest.read(&mut block)? {
            0 => return Ok(Next::Cut),
            count => is_zero = block[..count] == zeros[..count],
        }
    }
    Ok(Next::Damaged)
}
