//! Shows the output of a one-off command while it runs.

use super::download::{Download, Progress, Stream};
use crate::failure::{Failure, code};
use crate::files::explained;
use crate::session::{Session, encoded};
use tepui_api::view::TaskDetail;

/// The maximum number of reads in one poll, so that a fast writer does not delay Ctrl-C.
const READS_MAX: usize = 16;

/// How much of a command's output has been shown.
pub struct Streams {
    /// Standard output and standard error.
    downloads: [Download; 2],
    /// Whether the task was seen running.
    has_started: bool,
    /// Why standard output cannot be written. The command continues, because stopping it halfway
    /// could be worse than losing its output.
    write_failure: Option<Failure>,
}

/// Whether all of a command's standard output has reached the file or pipe that it goes to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Copied {
    #[default]
    Whole,
    Incomplete,
}

impl Copied {
    /// On a terminal, the user sees what is missing, and no program takes the rest for the whole.
    fn with_gap(session: &Session<'_, '_>) -> Copied {
        match session.around.screen {
            Some(_) => Copied::Whole,
            None => Copied::Incomplete,
        }
    }

    /// The result of a command that has succeeded.
    pub fn result(self) -> Result<(), Failure> {
        match self {
            Copied::Whole => Ok(()),
            Copied::Incomplete => Err(Failure::new(
                code::OUTPUT_INCOMPLETE,
                "the command has succeeded, but its standard output is incomplete",
            )),
        }
    }
}

impl Default for Streams {
    fn default() -> Streams {
        Streams {
            downloads: [Stream::Stdout, Stream::Stderr].map(Download::new),
            has_started: false,
            write_failure: None,
        }
    }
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
            match self.download(session, &path) {
                Ok(Progress::HasMore) if session.around.world.interrupts() > 0 => break,
                Ok(Progress::HasMore) => {}
                Err(failure) if failure.code == code::UNREAD => {
                    self.write_failure = Some(failure);
                    return;
                }
                Ok(Progress::CaughtUp) | Err(_) => break,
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
    ) -> Result<Copied, Failure> {
        if let Some(failure) = self.write_failure {
            return Err(failure);
        }
        let Some(task_id) = task_id else {
            return Ok(Copied::Whole);
        };
        let path = task_path(task_id, framework);
        let Err(mut failure) = self.show_all(session, &path) else {
            let [stdout, _] = &self.downloads;
            return Ok(match stdout.has_gap() {
                true => Copied::with_gap(session),
                false => Copied::Whole,
            });
        };
        if failure.code == code::UNREAD {
            return Err(failure);
        }
        // The task's state may say why it has no output.
        if let Ok(TaskDetail { row, .. }) = session.view(&path) {
            failure = explained(&failure, &row, "stdout");
        }
        session.hint(format_args!("Output is missing: {}", failure.message));
        Ok(Copied::with_gap(session))
    }

    fn shown(&self) -> [u64; 2] {
        self.downloads.each_ref().map(Download::shown)
    }

    fn show_all(&mut self, session: &mut Session<'_, '_>, path: &str) -> Result<(), Failure> {
        let mut has_failed = false;
        loop {
            match self.download(session, path) {
                Ok(Progress::HasMore) => {}
                Ok(Progress::CaughtUp) => break,
                // No later poll repeats this read, so it gets a second attempt.
                Err(failure) if failure.code != code::UNREAD && !has_failed => has_failed = true,
                Err(failure) => return Err(failure),
            }
        }
        let mut downloads = self.downloads.iter_mut();
        downloads.try_for_each(|download| download.show_rest(session))
    }

    fn download(&mut self, session: &mut Session<'_, '_>, path: &str) -> Result<Progress, Failure> {
        let mut overall = Progress::CaughtUp;
        for download in &mut self.downloads {
            if download.show_new(session, path)? == Progress::HasMore {
                overall = Progress::HasMore;
            }
        }
        Ok(overall)
    }
}
