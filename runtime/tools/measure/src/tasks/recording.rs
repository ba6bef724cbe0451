//! Finds out whether the flight recorder has worked during a whole measurement. It pauses when the
//! master's state outgrows the recording, and then costs nothing.

use serde::Serialize;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;
use tepui_core::time::Wall;
use tepui_recorder::Listed;
use tepui_recorder::format::{self, Next};

/// How much of a measurement the master's recording contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Recording {
    /// There is no recording.
    Off,
    /// The recorder has paused, or has deleted old segments.
    Partial,
    /// The recording covers the whole measurement.
    Complete,
}

impl Recording {
    /// Examines the recording of a master that still runs. The measurement `began` at this time.
    pub(super) fn read(directory: &Path, began: Wall) -> io::Result<Recording> {
        let segments = match tepui_recorder::list(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed?,
        };
        // A segment's number is the time at which it began.
        let Some(first) = segments.first() else {
            return Ok(Recording::Off);
        };
        if first.number.cast_signed() > began.0 {
            return Ok(Recording::Partial);
        }
        for (index, segment) in segments.iter().enumerate() {
            let is_last = index + 1 == segments.len();
            let is_without_gap = match end_of(&Listed::path(directory, segment.number)) {
                Ok(Some(why)) => !is_last && why == format::CONTINUED.as_bytes(),
                Ok(None) => is_last,
                // The recorder has just deleted the segment.
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                Err(error) => return Err(error),
            };
            if !is_without_gap {
                return Ok(Recording::Partial);
            }
        }
        Ok(Recording::Complete)
    }
}

/// Why a segment has ended. `None` if it is still open.
fn end_of(segment: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut file = BufReader::new(File::open(segment)?);
    while let (Next::Frame(kind, payload), _) = format::read_frame(&mut file)? {
        if kind == format::END {
            return Ok(Some(payload));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict on segments that begin at the times 1, 2 and so on, and end for these reasons.
    fn verdict(ends: &[Option<&str>], began: i64) -> Recording {
        let directory = tempfile::tempdir().unwrap();
        for (end, number) in ends.iter().zip(1..) {
            let mut bytes = format::frame(format::STEPS, b"steps");
            if let Some(why) = end {
                bytes.extend(format::frame(format::END, why.as_bytes()));
            }
            std::fs::write(Listed::path(directory.path(), number), bytes).unwrap();
        }
        Recording::read(directory.path(), Wall(began)).unwrap()
    }

    #[test]
    fn a_recording_is_complete_only_without_gaps() {
        let continued = Some(format::CONTINUED);
        assert_eq!(verdict(&[], 1), Recording::Off);
        assert_eq!(verdict(&[continued, None], 1), Recording::Complete);
        assert_eq!(verdict(&[continued, None], 0), Recording::Partial);
        assert_eq!(verdict(&[Some("too slow"), None], 1), Recording::Partial);
        // The next segment was deleted, because its state did not fit.
        assert_eq!(verdict(&[continued], 1), Recording::Partial);
    }
}
