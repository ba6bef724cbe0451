//! The stable part of a recording. Every later release reads it, so only add to it: readers skip
//! unknown kinds of frames and unknown fields of JSON.
//!
//! A file is a row of frames. Each has 16 bytes and a payload: `TPR`, its kind, the length of the
//! payload, the CRC-32 of the payload, and the CRC-32 of these 12 bytes. Numbers are little-endian.
//! A [`HEADER`] begins a segment, so the segments of an incident are simply joined.

use serde::{Deserialize, Serialize};
use std::io::{self, Read};

/// A [`Header`] in JSON.
pub const HEADER: u8 = b'H';
/// A piece of the packed state. An empty one follows the last piece.
pub const STATE: u8 = b'S';
/// Whole packed steps.
pub const STEPS: u8 = b'I';
/// A [`Stretch`] in JSON, about the steps of the frame before it.
pub const STRETCH: u8 = b'P';
/// Text that says why the segment ends. A segment of a process that was killed has none.
pub const END: u8 = b'E';

/// The payloads of an [`END`] frame that is not followed by a gap.
pub const CONTINUED: &str = "continued";
pub const STOPPED: &str = "stopped";

/// The gauges that are 1 while a node leads, and while it is registered with a leader.
pub const LEADS: &str = "leads";
pub const FOLLOWS: &str = "follows";

/// The largest payload.
pub const PAYLOAD_BYTES_MAX: usize = 64 << 20;

const MARK: &[u8; 3] = b"TPR";
const HEAD_BYTES: usize = 16;

/// Who wrote a segment. All times are milliseconds since 1970, by the clock of that host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Header {
    pub release: String,
    /// The commit of the build. Empty if it is unknown.
    pub commit: String,
    /// `master`, `agent`, `service` or `cron`.
    pub role: String,
    pub node: String,
    /// When the process started.
    pub started: i64,
    /// When the state was copied.
    pub at: i64,
}

/// The log lines and gauges of a run of steps, for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stretch {
    /// The time of the last step.
    pub until: i64,
    pub inputs: u64,
    /// What the node reported, with the times.
    pub lines: Vec<(i64, String)>,
    /// How many more lines there were.
    pub lines_dropped: u64,
    /// Times, names and new values. Each segment begins with all of them.
    pub gauges: Vec<(i64, String, u64)>,
}

/// The bytes of a frame.
#[must_use]
pub fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEAD_BYTES + payload.len());
    bytes.extend(MARK);
    bytes.push(kind);
    bytes.extend((payload.len() as u32).to_le_bytes());
    bytes.extend(crc32fast::hash(payload).to_le_bytes());
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes.extend_from_slice(payload);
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

/// After a power failure, a file may end with zeros in place of its last blocks.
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
