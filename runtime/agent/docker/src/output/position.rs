//! Tracks which part of a container's output is already in the sandbox.
//!
//! The engine streams live output. After the agent or the engine restarts, the rest must be read
//! from the engine's log, whose entries have timestamps but no offsets. The agent therefore records
//! marks: moments when the container was writing nothing. All output before a mark is in the file
//! up to a known length, and all later output is in the log after that time. From there, both sides
//! are counted in bytes.

use serde::{Deserialize, Serialize};

/// The longest line in the engine's log. The engine splits longer lines into several entries.
pub(super) const LINE_BYTES_MAX: i64 = 16 << 10;

/// A checkpoint in a container's output: a time at which the container was writing nothing, and the
/// lengths of its output files at that time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    /// The time of the mark, in seconds since 1970.
    pub(super) time: i64,
    /// The lengths of the files `stdout` and `stderr` that correspond to the log entries before
    /// `time`.
    pub(super) lengths: [i64; 2],
}

/// The state of a file when the agent resumes writing to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FileState {
    /// The length of the file.
    pub(super) written: i64,
    /// The length of the file's incomplete last line. Docker Engine's log will deliver these bytes
    /// again.
    pub(super) tail: i64,
    /// Log entries after this time are new, except for the incomplete line. In milliseconds since
    /// 1970.
    pub(super) old_until: i64,
}

/// Tracks how far the container's output has been written to one file. All lengths are offsets in
/// that file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The length of the file.
    pub(super) written: i64,
    /// How far the current stream has advanced. Less than `written` while the stream repeats what
    /// is already in the file.
    seen: i64,
    /// The offset just after the last complete line that was seen. The engine logs a line only once
    /// it is complete.
    complete: i64,
    found: FileState,
    /// How many bytes of the container's output file turned out to be missing from Docker Engine's
    /// log.
    pub(super) missing: i64,
}

impl Position {
    /// The position from which to read the log entries after a mark. `mark` is the file length that
    /// the mark recorded.
    pub(super) fn since(mark: i64, found: FileState) -> Position {
        Position {
            written: found.written,
            seen: mark.min(found.written),
            complete: mark.min(found.written),
            found,
            missing: 0,
        }
    }

    /// Returns the part of `output` that is not in the file yet. `time` is its timestamp, if it
    /// comes from the log.
    pub(super) fn unwritten<'a>(&mut self, output: &'a [u8], time: Option<i64>) -> &'a [u8] {
        // If this entry is newer than all output that is already in the file, skip past that
        // output, because the log may lack some of it: the engine deletes old entries, and may have
        // sent a line without logging it before it stopped.
        if time.is_some_and(|time| time > self.found.old_until) {
            self.skip_known();
        }
        let length = i64::try_from(output.len()).unwrap_or(i64::MAX);
        let known = (self.written - self.seen).clamp(0, length);
        if let Some(end) = output.iter().rposition(|byte| *byte == b'\n') {
            self.complete = self.seen + i64::try_from(end).unwrap_or(i64::MAX) + 1;
        }
        self.seen += length;
        self.written = self.written.max(self.seen);
        &output[usize::try_from(known).unwrap_or(0)..]
    }

    /// Advances the position in the log stream to the end of the output file's last complete line,
    /// unless the position is already past it. The skipped bytes are counted as missing from the
    /// engine's log.
    pub(super) fn skip_known(&mut self) {
        if self.seen < self.written {
            let known = self.written - self.found.tail;
            self.missing += (known - self.seen).max(0);
            self.seen = self.seen.max(known);
            self.complete = self.complete.max(known);
        }
    }

    /// The file length that the log accounts for, assuming that the container is writing nothing
    /// now. `None` if unknown.
    pub(super) fn covered(&self) -> Option<i64> {
        let is_current = self.seen == self.written;
        (is_current && self.written - self.complete < LINE_BYTES_MAX).then_some(self.complete)
    }
}

/// Splits an entry of the log into its time, in milliseconds since 1970, and its text. An entry
/// starts with a time such as `2026-12-24T13:09:46.848908847Z` and a blank.
pub(super) fn split_entry(entry: &[u8]) -> (Option<i64>, &[u8]) {
    let Some(blank) = entry.iter().take(40).position(|byte| *byte == b' ') else {
        return (None, entry);
    };
    let time = &entry[..blank];
    let text = &entry[blank + 1..];
    match std::str::from_utf8(time).ok().and_then(parse_time) {
        Some(time) => (Some(time), text),
        None => (None, entry),
    }
}

/// Parses a timestamp from Docker Engine into milliseconds since 1970.
pub(crate) fn parse_time(text: &str) -> Option<i64> {
    text.parse().ok().map(jiff::Timestamp::as_millisecond)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_split_into_time_and_text() {
        let entry = b"2026-12-24T13:09:46.848908847Z a b\n";
        assert_eq!(split_entry(entry), (Some(1_798_117_786_848), &b"a b\n"[..]));
        assert_eq!(
            split_entry(b"2024-02-29T00:00:00Z \n").0,
            Some(1_709_164_800_000)
        );
        assert_eq!(split_entry(b"1970-01-01T00:00:01Z ").0, Some(1_000));
        for other in [&b"a b\n"[..], b"", b"2026-13-24T13:09:46Z a", b"\xff\xff "] {
            assert_eq!(split_entry(other), (None, other));
        }
    }

    #[test]
    fn what_the_log_repeats_is_written_once() {
        // The file ends with `abc\nde`; the log since the mark repeats these bytes.
        let found = FileState {
            written: 10,
            tail: 2,
            old_until: 100,
        };
        let mut position = Position::since(4, found);
        assert_eq!(position.unwritten(b"abc\n", Some(90)), b"");
        assert_eq!(position.covered(), None);
        assert_eq!(position.unwritten(b"defg\n", Some(200)), b"fg\n");
        assert_eq!((position.written, position.covered()), (13, Some(13)));
        assert_eq!(position.unwritten(b"hi", None), b"hi");
        assert_eq!((position.written, position.covered()), (15, Some(13)));
    }

    #[test]
    fn new_output_is_kept_if_the_log_lacks_entries() {
        let found = FileState {
            written: 12,
            tail: 0,
            old_until: 100,
        };
        // The log lacks the last of three lines.
        let mut position = Position::since(0, found);
        assert_eq!(position.unwritten(b"111\n", Some(98)), b"");
        assert_eq!(position.unwritten(b"222\n", Some(99)), b"");
        assert_eq!(position.unwritten(b"444\n", Some(101)), b"444\n");
        assert_eq!((position.covered(), position.missing), (Some(16), 4));
        // Read the same log again. The mark has moved forward by the 4 bytes that the log lacks.
        let again = FileState {
            written: 16,
            old_until: 200,
            ..found
        };
        let mut position = Position::since(4, again);
        for (line, time) in [(b"111\n", 98), (b"222\n", 99), (b"444\n", 101)] {
            assert_eq!(position.unwritten(line, Some(time)), b"");
        }
        assert_eq!(position.unwritten(b"555\n", Some(102)), b"555\n");
    }

    #[test]
    fn no_mark_is_made_within_a_line_that_the_log_splits() {
        let mut position = Position::default();
        position.unwritten(&[b'a'; 20_000], None);
        assert_eq!(position.covered(), None);
    }

    #[test]
    fn the_schema_only_grows() {
        let mut tracer = tepui_schema::Tracer::json("a");
        tracer.trace::<Mark>("output-position");
        tracer.schema(None).pin(env!("CARGO_MANIFEST_DIR"));
    }
}
