//! Locates the end of a sandbox file in the engine's log by comparing contents.
//!
//! A container that writes continuously has an old mark. Once the engine has rotated away the
//! entries after that mark, counting bytes from there would skip output that is not in the file
//! yet.

use std::ops::RangeInclusive;

/// How many bytes are compared.
const BYTES: usize = 4 << 10;

/// The last complete lines of a file, and the last entries that were read from the log.
#[derive(Debug)]
pub(super) struct Anchor {
    end: Vec<u8>,
    /// The time range in which the last of these lines may have been logged, in milliseconds since
    /// 1970.
    times: RangeInclusive<i64>,
    recent: Vec<u8>,
}

impl Anchor {
    /// `None` if the end of `lines` does not identify a unique position, because it is too short or
    /// repeats.
    pub(super) fn new(lines: &[u8], times: RangeInclusive<i64>) -> Option<Anchor> {
        let end = &lines[lines.len().checked_sub(2 * BYTES)? + BYTES..];
        let is_unique = lines.windows(BYTES).filter(|part| *part == end).count() == 1;
        is_unique.then(|| Anchor {
            end: end.to_vec(),
            times,
            recent: Vec::new(),
        })
    }

    /// Whether an entry with this timestamp may already be in the file, although it was logged
    /// after the file's last write. Never true for the first entry, because the log has then lost
    /// everything that is in the file.
    pub(super) fn may_follow(&self, time: i64) -> bool {
        !self.recent.is_empty() && self.times.contains(&time)
    }

    /// Whether the next entry of the log is the file's last complete line.
    pub(super) fn is_reached(&mut self, entry: &[u8], time: i64) -> bool {
        if self.recent.len() > 2 * BYTES {
            self.recent.drain(..self.recent.len() - BYTES);
        }
        self.recent.extend_from_slice(entry);
        self.times.contains(&time) && self.recent.ends_with(&self.end)
    }
}
