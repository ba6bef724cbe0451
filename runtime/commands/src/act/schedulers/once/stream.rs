//! Shows the output of a one-off command while it runs.

use super::download::{Download, Progress, Stream, report_missed};
use crate::failure::{Failure, code};
use crate::files;
use crate::logs::source::{Line, Source};
use crate::session::{API, Session, encoded};
use crate::text::plain_line;
use crate::world::Request;
use std::io::{self, BufRead, BufReader, Read};
use tepui_api::Text;
use tepui_api::view::TaskDetail;

/// The maximum number of reads in one poll, so that a fast writer does not delay Ctrl-C.
const READS_MAX: usize = 16;

/// How much of a command's output has been shown.
pub struct Streams {
    /// Standard output and standard error.
    downloads: [Download; 2],
    /// Takes over if the downloads fail.
    task: Option<Task>,
    /// Whether the task was seen running.
    has_started: bool,
    /// Why standard output cannot be written. The command continues, because stopping it halfway
    /// could be worse than losing its output.
    write_failure: Option<Failure>,
}

impl Default for Streams {
    fn default() -> Streams {
        Streams {
            downloads: [Stream::Stdout, Stream::Stderr].map(Download::new),
            task: None,
            has_started: false,
            write_failure: None,
        }
    }
}

/// Reads output as text in small chunks. That is slow, but works with masters of 0.3.0, and its
/// errors say why there is no output.
struct Task {
    /// The API path of the task.
    path: String,
    /// The reader of standard output for a terminal.
    stdout: Source,
    stderr: Source,
    /// How much of standard output was copied to a pipe or a file.
    copied: u64,
}

fn task_path(task_id: &str, framework: &str) -> String {
    format!("tasks/{}/{}", encoded(framework), encoded(task_id))
}

impl Streams {
    /// Shows what the task has written since the last call. Failed reads are left to the next call.
    pub fn show_new(
        &mut self,
        session: &mut Session<'_, '_>,
        task_id: Option<&str>,
        framework: &str,
    ) {
        let (Some(task_id), None) = (task_id, &self.write_failure) else {
            return;
        };
        let path = task_path(task_id, framework);
        let shown = self.shown();
        for _ in 0..READS_MAX {
            match self.show_part(session, &path) {
                Ok(true) if session.around.world.interrupts() > 0 => break,
                Ok(true) => {}
                Err(failure) if failure.code == code::UNREAD => {
                    self.write_failure = Some(failure);
                    return;
                }
                Ok(false) | Err(_) => break,
            }
        }
        if !self.has_started || self.shown() != shown {
            session.around.world.expect_output();
        }
        self.has_started = true;
    }

    /// Shows the remaining output of a task that has ended.
    ///
    /// # Errors
    /// If standard output was closed.
    pub fn show_rest(
        mut self,
        session: &mut Session<'_, '_>,
        task_id: Option<&str>,
        framework: &str,
    ) -> Result<(), Failure> {
        if let Some(failure) = self.write_failure {
            return Err(failure);
        }
        let Some(task_id) = task_id else {
            return Ok(());
        };
        match self.show_all(session, &task_path(task_id, framework)) {
            Err(failure) if failure.code == code::UNREAD => return Err(failure),
            Err(failure) => session.hint(format_args!("Output is missing: {}", failure.message)),
            Ok(()) => {}
        }
        Ok(())
    }

    fn shown(&self) -> [u64; 2] {
        self.downloads.each_ref().map(Download::shown)
    }

    fn show_all(&mut self, session: &mut Session<'_, '_>, path: &str) -> Result<(), Failure> {
        while self.task.is_none() {
            match self.download(session, path) {
                Ok(Progress::HasMore) => {}
                Ok(Progress::CaughtUp) => {
                    let mut downloads = self.downloads.iter_mut();
                    return downloads.try_for_each(|download| download.show_rest(session));
                }
                Err(failure) if failure.code == code::UNREAD => return Err(failure),
                Ok(Progress::Unsupported) | Err(_) => break,
            }
        }
        self.task(session, path)?.show_rest(session)
    }

    /// Returns whether there is more.
    fn show_part(&mut self, session: &mut Session<'_, '_>, path: &str) -> Result<bool, Failure> {
        if self.task.is_none() {
            match self.download(session, path)? {
                Progress::Unsupported => {}
                progress => return Ok(progress == Progress::HasMore),
            }
        }
        self.task(session, path)?.show_part(session)
    }

    fn download(&mut self, session: &mut Session<'_, '_>, path: &str) -> Result<Progress, Failure> {
        let mut overall = Progress::CaughtUp;
        for download in &mut self.downloads {
            match download.show_new(session, path)? {
                Progress::CaughtUp => {}
                Progress::HasMore => overall = Progress::HasMore,
                Progress::Unsupported => return Ok(Progress::Unsupported),
            }
        }
        Ok(overall)
    }

    /// Switches to reading text, from where the downloads have stopped.
    fn task(&mut self, session: &mut Session<'_, '_>, path: &str) -> Result<&mut Task, Failure> {
        let task = match self.task.take() {
            Some(task) => task,
            None => {
                let TaskDetail { row, .. } = session.view(path)?;
                let [stdout, stderr] = self.shown();
                Task {
                    path: path.to_owned(),
                    stdout: Source::new(row.clone(), "stdout").starting_at(stdout),
                    stderr: Source::new(row, "stderr").starting_at(stderr),
                    copied: stdout,
                }
            }
        };
        Ok(self.task.insert(task))
    }
}

impl Task {
    /// Shows one chunk of each stream. Returns whether there is more.
    fn show_part(&mut self, session: &mut Session<'_, '_>) -> Result<bool, Failure> {
        let has_more = if session.around.screen.is_some() {
            let lines = self.stdout.new_lines(session)?;
            self.stdout.report_missed(session)?;
            say(session, lines)?;
            self.stdout.has_more
        } else {
            self.copy_text(session)?
        };
        let lines = self.stderr.new_lines(session)?;
        self.stderr.report_missed(session)?;
        hint(session, lines);
        Ok(has_more || self.stderr.has_more)
    }

    fn read(&self, session: &mut Session<'_, '_>, offset: u64) -> Result<Text, Failure> {
        session.view(&format!("{}/log?path=stdout&offset={offset}", self.path))
    }

    /// Copies one chunk of standard output unchanged. The API replaces bytes that are not UTF-8, so
    /// this stops before them, and leaves them to [`Task::download_rest`].
    fn copy_text(&mut self, session: &mut Session<'_, '_>) -> Result<bool, Failure> {
        let part = self.read(session, self.copied)?;
        let mut pieces = part.text.split(char::REPLACEMENT_CHARACTER);
        let exact = pieces.next().unwrap_or_default();
        if exact.is_empty() {
            return Ok(false);
        }
        if part.offset > self.copied {
            report_missed(session, part.offset - self.copied);
        }
        session.around.out.write_all(exact.as_bytes())?;
        session.around.out.flush()?;
        self.copied = part.offset + exact.len() as u64;
        Ok(self.copied < part.size)
    }

    fn show_rest(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        while self.show_part(session)? {}
        if session.around.screen.is_some() {
            say(session, self.stdout.take_rest())?;
        } else {
            self.download_rest(session)?;
        }
        hint(session, self.stderr.take_rest());
        Ok(())
    }

    /// Copies the rest of binary output. A download has all retained output.
    fn download_rest(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let oldest = self.read(session, 0)?;
        if self.copied >= oldest.size {
            return Ok(());
        }
        let path = format!("{API}{}/download?path=stdout", self.path);
        let mut body = BufReader::new(session.open(&Request::new(&path, None, None))?);
        if oldest.offset > 0 {
            // The download begins with a line about the deleted output.
            let skipped = body.skip_until(b'\n');
            skipped.map_err(|error| session.broken(&error))?;
        }
        if oldest.offset > self.copied {
            report_missed(session, oldest.offset - self.copied);
        }
        let mut shown = body
            .by_ref()
            .take(self.copied.saturating_sub(oldest.offset));
        io::copy(&mut shown, &mut io::sink()).map_err(|error| session.broken(&error))?;
        files::copy(session, Box::new(body), true)
    }
}

fn say(
    session: &mut Session<'_, '_>,
    lines: impl IntoIterator<Item = Line>,
) -> Result<(), Failure> {
    for line in lines {
        session.say(format_args!("{}", plain_line(&line.text)))?;
    }
    Ok(session.around.out.flush()?)
}

fn hint(session: &mut Session<'_, '_>, lines: impl IntoIterator<Item = Line>) {
    for line in lines {
        session.hint(format_args!("{}", plain_line(&line.text)));
    }
}
