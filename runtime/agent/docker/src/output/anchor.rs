//! Finds the place in the engine's log where a sandbox's output file ends, by comparing their
//! contents.
//!
//! The agent normally finds this place by counting bytes from a mark, which is a recorded moment
//! when the container was writing nothing. A container that writes continuously has only an old
//! mark. Once the engine has rotated away the log entries after that mark, counting bytes from it
//! would skip output that is not in the file yet.

use std::ops::RangeInclusive;

/// How many bytes at the end of an output file are compared with the engine's log.
const BYTES: usize = 4 << 10;

/// Compares the last complete lines of an output file (`end`) with the entries most recently read
/// from the engine's log (`recent`).
#[derive(Debug)]
pub(super) struct Anchor {
    end: Vec<u8>,
    /// The time range in which the engine may have logged the file's last complete line, in
    /// milliseconds since 1970.
    times: RangeInclusive<i64>,
    recent: Vec<u8>,
}

impl Anchor {
    /// Creates an anchor from the last bytes of `lines`. Returns `None` if these bytes do not
    /// identify a unique position, because `lines` is too short or contains them more than once.
    pub(super) fn new(lines: &[u8], times: RangeInclusive<i64>) -> Option<Anchor> {
        let end = &lines[lines.len().checked_sub(2 * BYTES)? + BYTES..];
        let is_unique = lines.windows(BYTES).filter(|part| *part == end).count() == 1;
        is_unique.then(|| Anchor {
            end: end.to_vec(),
            times,
            recent: Vec::new(),
        })
    }

    /// Whether a log entry with this timestamp may already be in the output file, even though the
    /// timestamp is later than the file's last write. Always false for the first entry that is
    /// read: if even the log's oldest entry is that recent, the log no longer contains any of the
    /// file's content.
    pub(super) fn may_follow(&self, time: i64) -> bool {
        !self.recent.is_empty() && self.times.contains(&time)
    }

    /// Consumes the next log entry. Returns whether the log has now reached the file's last
    /// complete line.
    pub(super) fn is_reached(&mut self, entry: &[u8], time: i64) -> bool {
        if self.recent.len() > 2 * BYTES {
            self.recent.drain(..self.recent.len() - BYTES);
        }
        self.recent.extend_from_slice(entry);
        self.times.contains(&time) && self.recent.ends_with(&self.end)
    }
}
