//! Shows the output of a one-off command while it runs.

use crate::failure::{Failure, code};
use crate::files;
use crate::logs::source::{Line, Source};
use crate::session::{API, Session, encoded};
use crate::text::plain_line;
use crate::world::Request;
use std::io::{self, BufRead, BufReader, Read};
use tepui_page::Text;
use tepui_page::view::TaskDetail;

/// The maximum number of reads in one poll, so that a fast writer does not delay Ctrl-C.
const READS_MAX: usize = 16;

/// How much of a command's output has been shown.
#[derive(Default)]
pub struct Streams {
    /// `None` until the leader lists the task.
    task: Option<Task>,
    /// Why standard output cannot be written. The command continues, because stopping it halfway
    /// could be worse than losing its output.
    write_failure: Option<Failure>,
}

struct Task {
    /// The API path of the task.
    path: String,
    /// The reader of standard output for a terminal.
    stdout: Source,
    stderr: Source,
    /// How much of standard output was copied to a pipe or a file.
    copied: u64,
}

impl Streams {
    /// Shows what the task has written since the last call. Failed reads are left to the next call.
    pub fn show_new(
        &mut self,
        session: &mut Session<'_, '_>,
        task_id: Option<&str>,
        framework: &str,
    ) {
        if self.write_failure.is_some() {
            return;
        }
        let Ok(Some(task)) = self.task(session, task_id, framework) else {
            return;
        };
        for _ in 0..READS_MAX {
            match task.show_part(session) {
                Ok(true) => {}
                Err(failure) if failure.code == code::UNREAD => {
                    self.write_failure = Some(failure);
                    return;
                }
                Ok(false) | Err(_) => return,
            }
        }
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
        let shown = match self.task(session, task_id, framework) {
            Ok(Some(task)) => task.show_rest(session),
            Ok(None) => Ok(()),
            Err(failure) => Err(failure),
        };
        match shown {
            Err(failure) if failure.code == code::UNREAD => return Err(failure),
            Err(failure) => session.hint(format_args!("Output is missing: {}", failure.message)),
            Ok(()) => {}
        }
        Ok(())
    }

    fn task(
        &mut self,
        session: &mut Session<'_, '_>,
        task_id: Option<&str>,
        framework: &str,
    ) -> Result<Option<&mut Task>, Failure> {
        if self.task.is_none()
            && let Some(task_id) = task_id
        {
            let path = format!("tasks/{}/{}", encoded(framework), encoded(task_id));
            let TaskDetail { row, .. } = session.view(&path)?;
            self.task = Some(Task {
                path,
                stdout: Source::new(row.clone(), "stdout"),
                stderr: Source::new(row, "stderr"),
                copied: 0,
            });
        }
        Ok(self.task.as_mut())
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

fn report_missed(session: &mut Session<'_, '_>, bytes: u64) {
    session.hint(format_args!(
        "tepui: missed {bytes} bytes of output that are no longer kept. To keep all, add --env \
         TEPUI_OUTPUT_FILE_SIZE=0"
    ));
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
