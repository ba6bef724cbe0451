//! Reads those parts of a recording that have a stable format, and that every release can therefore
//! parse.

use crate::utc;
use std::fs::File;
use std::io::{self, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use tepui_core::words::counted;
use tepui_recorder::format::{self, Header, Next, Stretch, read_frame};
use tepui_recorder::{Listed, list};

/// The most log lines and gauge points that are kept. Those of the oldest segments are dropped
/// first.
const LINES_MAX: usize = 300_000;

/// One segment of a recording.
#[derive(Debug)]
pub struct Segment {
    pub header: Header,
    path: PathBuf,
    /// The offset in the file of the first frame after the segment's header.
    offset: u64,
    pub has_state: bool,
    /// The contents of all the segment's `Stretch` frames, merged into one.
    pub all: Stretch,
    /// Why the segment ended; `None` if the process was killed, or was still running.
    pub end: Option<String>,
}

impl Segment {
    /// Passes each of its frames to `take`, until that returns false.
    pub fn frames(&self, take: &mut dyn FnMut(u8, Vec<u8>) -> bool) -> io::Result<()> {
        let mut file = BufReader::new(File::open(&self.path)?);
        file.seek(SeekFrom::Start(self.offset))?;
        while let (Next::Frame(kind, payload), _) = read_frame(&mut file)? {
            if kind == format::HEADER || !take(kind, payload) {
                break;
            }
        }
        Ok(())
    }

    /// If inputs are missing from the recording after this segment although the node kept running,
    /// returns the reason.
    pub fn gap(&self) -> Option<&str> {
        let is_gap = |why: &&str| ![format::CONTINUED, format::STOPPED].contains(why);
        self.end.as_deref().filter(is_gap)
    }

    /// The Tepui release that recorded this segment, followed by its commit if that is known.
    pub fn build(&self) -> String {
        match self.header.commit.as_str() {
            "" => self.header.release.clone(),
            commit => format!("{} ({commit})", self.header.release),
        }
    }
}

/// The recorded segments of some nodes, sorted by node and then by time.
#[derive(Debug, Default)]
pub struct Incident {
    pub segments: Vec<Segment>,
    /// Notes about the recording files that were read, to be shown to the user.
    pub notes: Vec<String>,
    lines: usize,
}

impl Incident {
    /// Reads a file, or all segments in a directory.
    pub(crate) fn read(path: &Path) -> Result<Incident, String> {
        let mut incident = Incident::default();
        let mut files = vec![path.to_owned()];
        if let Ok(segments) = list(path) {
            let paths = segments.iter().map(|one| Listed::path(path, one.number));
            files = paths.collect();
        }
        for file in files {
            let read = incident.add(&file).map_err(|error| error.to_string());
            read.map_err(|why| format!("cannot read {}: {why}", file.display()))?;
        }
        if incident.segments.is_empty() {
            let path = path.display();
            return Err(format!(
                "{path} has no recording: create one with `tepui sim gather`"
            ));
        }
        // Do not sort a node's segments by time, because its clock may have jumped. They are
        // already in order, and the sort is stable.
        incident.segments.sort_by_key(|one| {
            let Header { role, node, .. } = &one.header;
            (role != "master", role.clone(), node.len(), node.clone())
        });
        Ok(incident)
    }

    fn add(&mut self, path: &Path) -> io::Result<()> {
        // A pipe cannot be read twice, and a device may never end.
        if !path.metadata()?.is_file() {
            return Err(io::Error::other(
                "it is not a regular file: copy it into one",
            ));
        }
        let mut file = BufReader::new(File::open(path)?);
        let mut offset = 0;
        loop {
            let (next, size) = read_frame(&mut file)?;
            let is_valid = match next {
                Next::Frame(kind, _) if offset == 0 && kind != format::HEADER => false,
                Next::Frame(kind, payload) => self.take(path, offset + size, kind, &payload),
                Next::End => return Ok(()),
                Next::Cut => {
                    let path = path.display();
                    self.notes
                        .push(format!("{path} is truncated after {offset} bytes."));
                    return Ok(());
                }
                Next::Damaged => false,
            };
            match offset {
                _ if is_valid => offset += size,
                0 => return Err(io::Error::other("it is not a flight recording of tepui")),
                _ => {
                    return Err(io::Error::other(format!(
                        "it is damaged after {offset} bytes. Copy it again, or replay what is \
                         before the damage: `head -c {offset}` cuts it there"
                    )));
                }
            }
        }
    }

    /// Adds one frame of the recording file `path` to the incident, and returns whether the frame
    /// is valid. `next` is the file offset after the frame.
    fn take(&mut self, path: &Path, next: u64, kind: u8, payload: &[u8]) -> bool {
        let is_time = |at: i64| (0..1 << 43).contains(&at);
        match (kind, self.segments.last_mut()) {
            (format::HEADER, _) => match serde_json::from_slice::<Header>(payload) {
                Ok(header) if is_time(header.at) => self.segments.push(Segment {
                    path: path.to_owned(),
                    offset: next,
                    has_state: false,
                    all: Stretch {
                        until: header.at,
                        ..Stretch::default()
                    },
                    end: None,
                    header,
                }),
                _ => return false,
            },
            (format::STATE, Some(segment)) => segment.has_state = payload.is_empty(),
            (format::END, Some(segment)) => {
                segment.end = Some(String::from_utf8_lossy(payload).into_owned());
            }
            (format::STRETCH, Some(Segment { all, .. })) => {
                let more = serde_json::from_slice::<Stretch>(payload).ok();
                let Some(more) = more.filter(|more| is_time(more.until)) else {
                    return false;
                };
                self.lines += more.lines.len() + more.gauges.len();
                all.until = all.until.max(more.until);
                all.inputs = all.inputs.saturating_add(more.inputs);
                all.lines_dropped = all.lines_dropped.saturating_add(more.lines_dropped);
                all.lines.extend(more.lines);
                all.gauges.extend(more.gauges);
                self.thin_out();
            }
            // Skip other frames. Those with steps are read later, by the replay, and unknown kinds
            // may come from later releases.
            _ => {}
        }
        true
    }

    fn thin_out(&mut self) {
        while self.lines > LINES_MAX {
            let size = |one: &Segment| one.all.lines.len() + one.all.gauges.len();
            let filled = self.segments.iter_mut().filter(|one| size(one) > 0);
            let Some(oldest) = filled.min_by_key(|one| one.header.at) else {
                return;
            };
            self.lines -= size(oldest);
            let all = &mut oldest.all;
            all.lines_dropped = all.lines_dropped.saturating_add(all.lines.len() as u64);
            (all.lines, all.gauges) = (Vec::new(), Vec::new());
        }
    }

    /// The segments of each node.
    pub fn nodes(&self) -> impl Iterator<Item = &[Segment]> {
        self.segments
            .chunk_by(|a, b| a.header.node == b.header.node)
    }

    /// The first and the last timestamp in the recording.
    pub fn span(&self) -> (i64, i64) {
        let from = self.segments.iter().map(|one| one.header.at).min();
        let until = self.segments.iter().map(|one| one.all.until).max();
        (from.unwrap_or(0), until.unwrap_or(0))
    }

    /// A summary of the recording, as lines of output.
    pub fn contents(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for segments in self.nodes() {
            let first = &segments[0];
            let last = &segments[segments.len() - 1];
            let runs = segments.chunk_by(|a, b| a.header.started == b.header.started);
            let inputs = segments.iter().map(|one| one.all.inputs);
            lines.push(format!(
                "{}: {} to {}, {} in {}, {}, release {}",
                first.header.node,
                utc(first.header.at),
                utc(last.all.until),
                counted(&inputs.fold(0, u64::saturating_add), "input"),
                counted(&segments.len(), "segment"),
                counted(&(runs.count() - 1), "restart"),
                last.header.release
            ));
            for segment in segments {
                let at = utc(segment.all.until);
                lines.extend(
                    segment
                        .gap()
                        .map(|why| format!("  a gap after {at}: {why}")),
                );
            }
        }
        lines.extend_from_slice(&self.notes);
        lines
    }
}
