//! The two files that receive a container's output, and the record that lets a restarted agent
//! resume writing to them.

use super::file::OutputFile;
use super::position::{Mark, split_entry};
use super::{SILENCE, Sandbox};
use bollard::container::LogOutput;
use rustix::fs::{CWD, Mode, OFlags, openat};
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::time::SystemTime;

/// The files `stdout` and `stderr` in a sandbox, which receive the output of a Docker container.
#[derive(Debug)]
pub(super) struct Files {
    sandbox: Sandbox,
    directory: OwnedFd,
    files: [OutputFile; 2],
    mark: Mark,
}

impl Files {
    /// Opens the output files. `is_known` is true if an agent has followed this container's output
    /// before, and false for a new container. Blocks.
    pub(super) fn open(sandbox: Sandbox, is_known: bool) -> io::Result<Files> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = openat(CWD, &sandbox.directory, flags, Mode::empty())?;
        let mark = is_known.then(|| read_mark(&sandbox));
        let open = |name, index: usize| {
            let mark = mark.map(|mark| mark.lengths[index]);
            OutputFile::open(&directory, sandbox.rotated, name, mark, None)
        };
        let files = [open("stdout", 0), open("stderr", 1)];
        let mut opened = Files {
            sandbox,
            directory,
            files,
            mark: mark.unwrap_or_default(),
        };
        if !is_known {
            // The container has written nothing yet. The current contents of the files come from
            // other programs, such as the fetcher, so the mark starts after them.
            opened.mark = Mark {
                time: millis(SystemTime::now()) / 1_000,
                lengths: opened.files.each_ref().map(|file| file.position.written),
            };
            write_mark(&opened.sandbox, &opened.mark)?;
        }
        Ok(opened)
    }

    /// Prepares to read the engine's log, and returns the time to start from. `broke_off` is when
    /// the engine stopped sending output, or `None` after an agent restart.
    pub(super) fn restart(&mut self, broke_off: Option<SystemTime>) -> i64 {
        let names = ["stdout", "stderr"];
        let marks = self.mark.lengths;
        let broke_off = broke_off.map(millis);
        self.files = [0, 1].map(|index| {
            let rotated = self.sandbox.rotated;
            OutputFile::open(
                &self.directory,
                rotated,
                names[index],
                Some(marks[index]),
                broke_off,
            )
        });
        self.mark.time
    }

    /// Appends output to the files. If `from_log` is set, each piece is a log entry that starts
    /// with its timestamp.
    pub(super) fn write(&mut self, output: &[LogOutput], from_log: bool) {
        for frame in output {
            let (file, bytes) = match frame {
                LogOutput::StdErr { message } => (&mut self.files[1], message),
                LogOutput::StdOut { message }
                | LogOutput::StdIn { message }
                | LogOutput::Console { message } => (&mut self.files[0], message),
            };
            match from_log {
                true => {
                    let (time, text) = split_entry(bytes);
                    file.write(text, time);
                }
                false => file.write(bytes, None),
            }
        }
        self.correct();
    }

    /// If some of the output in the files turned out to be missing from the engine's log, adds its
    /// length to the resume position (`mark`), and saves that position.
    fn correct(&mut self) {
        let missing = self
            .files
            .each_mut()
            .map(|file| std::mem::take(&mut file.position.missing));
        if missing != [0, 0] {
            self.mark.lengths[0] += missing[0];
            self.mark.lengths[1] += missing[1];
            self.save();
        }
    }

    /// Records that the container has written nothing for [`SILENCE`].
    pub(super) fn mark(&mut self) {
        let [stdout, stderr] = self.files.each_ref().map(|file| file.position.covered());
        if let (Some(stdout), Some(stderr)) = (stdout, stderr) {
            self.mark = Mark {
                // Date the mark in the middle of the quiet period, well away from both the previous
                // output and the next.
                time: millis(SystemTime::now()) / 1_000
                    - i64::try_from(SILENCE.as_secs() / 2).unwrap_or(0),
                lengths: [stdout, stderr],
            };
            self.save();
        }
    }

    fn save(&self) {
        if let Err(error) = write_mark(&self.sandbox, &self.mark) {
            tracing::warn!("a restarted agent will repeat output: {error}");
        }
    }
}

fn write_mark(sandbox: &Sandbox, mark: &Mark) -> io::Result<()> {
    let new = sandbox.record.with_added_extension("new");
    fs::write(&new, serde_json::to_vec(mark)?)?;
    fs::rename(&new, &sandbox.record)
}

/// Reads the mark from the record file. If there is none, returns a zero mark, so that the engine's
/// log is read from its start.
fn read_mark(sandbox: &Sandbox) -> Mark {
    let text = fs::read(&sandbox.record).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

/// Milliseconds since 1970.
pub(crate) fn millis(time: SystemTime) -> i64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    })
}
