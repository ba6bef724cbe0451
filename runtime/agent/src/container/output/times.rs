//! The file `.stdout.times` in a sandbox, which records when output was written.
//!
//! The file is a sequence of [`Mark`]s with ascending offsets. The watchdog appends one whenever it
//! sees the output grow, with the modification time that the kernel gave to the output file. The
//! task can change the file, so readers must accept any content.

use super::index::Stream;
use rustix::fs::{OFlags, renameat};
use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, fchown};
use std::time::{Duration, SystemTime};

const MARK_BYTES: u64 = 16;

/// The maximum number of marks of one stream. The older half is then deleted.
const MARKS_MAX: u64 = 1 << 18;

/// The maximum size of a file of marks.
pub(super) const FILE_BYTES_MAX: u64 = MARKS_MAX * MARK_BYTES;

/// Output that may have been written over a longer period than this gets no time.
pub(super) const ERROR_MAX: Duration = Duration::from_secs(2);

/// The time of the output between the previous mark and `end`. It is stored as two little-endian
/// numbers of 64 bits: `end`, and the time or 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    end: u64,
    /// Milliseconds since 1970. `None` if the watchdog did not watch while the output was written.
    time: Option<u64>,
}

impl Mark {
    fn encode(self) -> Vec<u8> {
        [self.end.to_le_bytes(), self.time.unwrap_or(0).to_le_bytes()].concat()
    }

    fn decode([end, time]: [[u8; 8]; 2]) -> Mark {
        Mark {
            end: u64::from_le_bytes(end),
            time: match u64::from_le_bytes(time) {
                0 => None,
                time => Some(time),
            },
        }
    }
}

/// An open file of marks.
struct Marks {
    file: File,
    /// The number of complete marks. A full disk can leave a part of another one behind them.
    count: u64,
}

impl Marks {
    fn open(stream: Stream<'_>, flags: OFlags) -> io::Result<Marks> {
        let file = stream.open(&times_name(stream.name), flags)?;
        let found = file.metadata()?;
        if found.nlink() != 1 {
            // The task could have linked a file of the host here.
            return Err(io::Error::other("the file has another hard link"));
        }
        let count = found.len() / MARK_BYTES;
        Ok(Marks { file, count })
    }

    fn read(&self, places: Range<u64>) -> io::Result<Vec<Mark>> {
        let mut bytes = vec![0; ((places.end - places.start) * MARK_BYTES) as usize];
        self.file
            .read_exact_at(&mut bytes, places.start * MARK_BYTES)?;
        let numbers = bytes.as_chunks::<8>().0;
        let marks = numbers.as_chunks::<2>().0;
        Ok(marks.iter().copied().map(Mark::decode).collect())
    }

    /// The offset up to which the output has marks.
    fn end(&self) -> io::Result<u64> {
        let last = self.read(self.count.saturating_sub(1)..self.count)?;
        Ok(last.first().map_or(0, |mark| mark.end))
    }

    /// The place of the mark that covers the byte at `offset`, or `count` if none does yet.
    fn place_of(&self, offset: u64) -> io::Result<u64> {
        let mut places = 0..self.count;
        while !places.is_empty() {
            let middle = places.start.midpoint(places.end);
            if self.read(middle..middle + 1)?[0].end <= offset {
                places.start = middle + 1;
            } else {
                places.end = middle;
            }
        }
        Ok(places.start)
    }
}

/// The name of the file with the times of `stream`.
pub(super) fn times_name(stream: &str) -> String {
    format!(".{stream}.times")
}

fn millis(time: SystemTime) -> Option<u64> {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    u64::try_from(since.as_millis()).ok()
}

impl Stream<'_> {
    /// Records the time of all output that has no mark yet. That output was written after `since`.
    pub(super) fn mark(self, since: SystemTime) -> io::Result<()> {
        let current = self.open(self.name, OFlags::RDONLY)?;
        let (index, length) = self.index(&current)?;
        let end = index.moved + (length - index.stale);
        let written = current.metadata()?.modified()?.min(SystemTime::now());
        let time = if written <= since + ERROR_MAX {
            millis(written)
        } else {
            None
        };
        let mark = Mark { end, time };
        let Ok(marks) = Marks::open(self, OFlags::RDWR) else {
            return self.store_marks(&current, &[mark]);
        };
        let marked = marks.end()?;
        if marked == end {
            return Ok(());
        }
        if marked > end {
            // The offsets have restarted, so the marks describe output that is gone.
            return self.store_marks(&current, &[mark]);
        }
        if marks.count < MARKS_MAX {
            let position = marks.count * MARK_BYTES;
            return marks.file.write_all_at(&mark.encode(), position);
        }
        let mut newer = marks.read(marks.count - MARKS_MAX / 2..marks.count)?;
        // The first mark now covers the output of all deleted marks too.
        newer[0].time = None;
        newer.push(mark);
        self.store_marks(&current, &newer)
    }

    /// Atomically replaces the file of marks.
    fn store_marks(self, current: &File, marks: &[Mark]) -> io::Result<()> {
        let name = times_name(self.name);
        let new = format!("{name}.new");
        let mut file = self.create(&new)?;
        let found = current.metadata()?;
        // The task may expect to own every file in its sandbox. This fails only if the agent is not
        // root.
        let _ = fchown(&file, Some(found.uid()), Some(found.gid()));
        let bytes = Vec::from_iter(marks.iter().flat_map(|mark| mark.encode()));
        file.write_all(&bytes)?;
        Ok(renameat(self.directory, &new, self.directory, &name)?)
    }

    /// Whether the byte at `offset` has a mark.
    pub(super) fn is_marked(self, offset: u64) -> bool {
        let end = Marks::open(self, OFlags::RDONLY).and_then(|marks| marks.end());
        end.is_ok_and(|end| offset < end)
    }

    /// The time of the byte at each of `offsets`, which must ascend.
    pub(super) fn times(self, offsets: &[u64]) -> Vec<Option<u64>> {
        // Without marks, the output is still readable.
        let marks = self.marks_of(offsets).unwrap_or_default();
        let time = |offset: &u64| {
            let place = marks.partition_point(|mark| mark.end <= *offset);
            marks.get(place)?.time
        };
        offsets.iter().map(time).collect()
    }

    fn marks_of(self, offsets: &[u64]) -> io::Result<Vec<Mark>> {
        let (Some(first), Some(last)) = (offsets.first(), offsets.last()) else {
            return Ok(Vec::new());
        };
        let marks = Marks::open(self, OFlags::RDONLY)?;
        let start = marks.place_of(*first)?;
        let end = (marks.place_of(*last)? + 1).min(marks.count);
        marks.read(start..end.clamp(start, start + MARKS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::fd::OwnedFd;
    use std::os::unix::fs::symlink;
    use tempfile::TempDir;

    struct Sandbox {
        path: TempDir,
        directory: OwnedFd,
    }

    impl Sandbox {
        fn new() -> Sandbox {
            let path = tempfile::tempdir().unwrap();
            let directory = File::open(path.path()).unwrap().into();
            Sandbox { path, directory }
        }

        fn stream(&self) -> Stream<'_> {
            Stream {
                directory: &self.directory,
                name: "stdout",
            }
        }

        /// Appends `text` at the time `at`, and marks it. The previous check was at `since`.
        fn write(&self, text: &str, since: u64, at: u64) {
            let time = |millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis);
            let path = self.path.path().join("stdout");
            let opened = File::options().append(true).create(true).open(path);
            let mut file = opened.unwrap();
            file.write_all(text.as_bytes()).unwrap();
            file.set_modified(time(at)).unwrap();
            self.stream().mark(time(since)).unwrap();
        }
    }

    #[test]
    fn the_stored_format_never_changes() {
        let sandbox = Sandbox::new();
        sandbox.write("one\n", 0x0100, 0x0102);
        sandbox.write("late\n", 0x0102, 9_000);
        let stored = std::fs::read(sandbox.path.path().join(".stdout.times")).unwrap();
        let expected = [
            [4, 0, 0, 0, 0, 0, 0, 0],
            [2, 1, 0, 0, 0, 0, 0, 0],
            [9, 0, 0, 0, 0, 0, 0, 0],
            [0; 8],
        ];
        assert_eq!(stored, expected.concat());
    }

    #[test]
    fn only_output_that_was_watched_has_a_time() {
        let sandbox = Sandbox::new();
        sandbox.write("one\n", 900, 1_000);
        sandbox.write("", 1_000, 1_500);
        sandbox.write("two\n", 1_500, 60_000);
        sandbox.write("six\n", 60_000, 60_010);
        let times = sandbox.stream().times(&[0, 3, 4, 8, 11, 12]);
        let [first, last] = [Some(1_000), Some(60_010)];
        assert_eq!(times, [first, first, None, last, last, None]);
    }

    #[test]
    fn the_older_half_of_too_many_marks_is_deleted() {
        let sandbox = Sandbox::new();
        sandbox.write(&"\n".repeat(MARKS_MAX as usize), 1, 1);
        let time = Some(7);
        let marks = Vec::from_iter((1..=MARKS_MAX).map(|end| Mark { end, time }));
        let stream = sandbox.stream();
        let current = stream.open("stdout", OFlags::RDONLY).unwrap();
        stream.store_marks(&current, &marks).unwrap();
        sandbox.write("new\n", 8, 9);
        let times = stream.times(&[0, MARKS_MAX / 2, MARKS_MAX - 1, MARKS_MAX]);
        assert_eq!(times, [None, None, time, Some(9)]);
        let count = Marks::open(stream, OFlags::RDONLY).unwrap().count;
        assert_eq!(count, MARKS_MAX / 2 + 1);
    }

    #[test]
    fn a_link_or_garbage_in_place_of_the_marks_is_replaced() {
        let sandbox = Sandbox::new();
        let other = sandbox.path.path().join("other");
        let marks = sandbox.path.path().join(".stdout.times");
        std::fs::write(&other, "").unwrap();
        symlink(&other, &marks).unwrap();
        sandbox.write("a\n", 1, 2);
        std::fs::remove_file(&marks).unwrap();
        std::fs::hard_link(&other, &marks).unwrap();
        sandbox.write("b\n", 2, 3);
        assert_eq!(std::fs::read(other).unwrap(), b"");
        std::fs::write(&marks, [0xff; 41]).unwrap();
        sandbox.write("c\n", 3, 4);
        assert_eq!(sandbox.stream().times(&[4]), [Some(4)]);
    }
}
