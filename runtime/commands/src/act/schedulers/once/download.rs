//! Reads a task's output as bytes, from an offset on.

use crate::failure::{Failure, code};
use crate::session::{API, Session, refused};
use crate::text::plain_line;
use crate::world::Request;
use std::io::Read;

/// The size of one read from the response.
const PART_BYTES: usize = 256 << 10;

/// A request is abandoned after this much, so that a fast writer does not delay Ctrl-C for long.
const REQUEST_BYTES_MAX: u64 = 8 << 20;

/// How much of an error response is read.
const ERROR_BYTES_MAX: u64 = 64 << 10;

/// A longer line is shown in parts.
const LINE_BYTES_MAX: usize = 64 << 10;

/// What one request has achieved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// All output that existed was shown.
    CaughtUp,
    HasMore,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}

/// One output stream of a task, and how much of it was shown.
pub struct Download {
    stream: Stream,
    offset: u64,
    /// The beginning of a line that is not complete yet. It counts towards `offset`.
    rest: Vec<u8>,
    has_gap: bool,
}

impl Download {
    pub const fn new(stream: Stream) -> Download {
        Download {
            stream,
            offset: 0,
            rest: Vec::new(),
            has_gap: false,
        }
    }

    /// The offset of the first byte that was not shown.
    pub const fn shown(&self) -> u64 {
        self.offset - self.rest.len() as u64
    }

    /// Whether some output was deleted before it was read, or could not be written.
    pub const fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Shows new output of the task with the API path `task`.
    pub fn show_new(
        &mut self,
        session: &mut Session<'_, '_>,
        task: &str,
    ) -> Result<Progress, Failure> {
        let file = match self.stream {
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
        };
        let path = format!("{API}{task}/download?path={file}&from={}", self.offset);
        let reply = session.send(&Request::new(&path, None, Some(session.timeout)))?;
        match reply.status {
            206 => self.copy(session, reply.body),
            410 => {
                let mut text = String::new();
                let read = reply.body.take(32).read_to_string(&mut text);
                read.map_err(|error| session.broken(&error))?;
                match text.parse::<u64>() {
                    Ok(first) if first > self.offset => self.skip_to(session, first),
                    _ => Err(Failure::new(code::FAILED, "invalid offset of the output")),
                }
            }
            status => {
                let mut body = Vec::new();
                // Ignore read errors, so that a broken connection does not hide the status.
                let _ = reply.body.take(ERROR_BYTES_MAX).read_to_end(&mut body);
                Err(refused(status, &body, &session.target.masters))
            }
        }
    }

    fn skip_to(&mut self, session: &mut Session<'_, '_>, first: u64) -> Result<Progress, Failure> {
        self.show_rest(session)?;
        report_missed(session, first - self.offset);
        self.offset = first;
        self.has_gap = true;
        Ok(Progress::HasMore)
    }

    fn copy(
        &mut self,
        session: &mut Session<'_, '_>,
        mut body: Box<dyn Read>,
    ) -> Result<Progress, Failure> {
        let start = self.offset;
        let mut part = vec![0; PART_BYTES];
        while self.offset - start < REQUEST_BYTES_MAX {
            match body.read(&mut part) {
                Ok(0) => return Ok(Progress::CaughtUp),
                Ok(length) => {
                    self.offset += length as u64;
                    // The next read continues after these bytes, even if they were not written.
                    self.show(session, &part[..length])
                        .inspect_err(|_| self.has_gap = true)?;
                }
                // The output was rotated away, or a slow reader has used up the timeout.
                Err(_) if self.offset > start => break,
                Err(error) => return Err(session.broken(&error)),
            }
        }
        Ok(Progress::HasMore)
    }

    fn show(&mut self, session: &mut Session<'_, '_>, bytes: &[u8]) -> Result<(), Failure> {
        if self.stream == Stream::Stdout && session.around.screen.is_none() {
            session.around.out.write_all(bytes)?;
            return Ok(session.around.out.flush()?);
        }
        self.rest.extend_from_slice(bytes);
        let end = match self.rest.iter().rposition(|byte| *byte == b'\n') {
            Some(at) => at + 1,
            None if self.rest.len() >= LINE_BYTES_MAX => self.rest.len(),
            None => return Ok(()),
        };
        let rest = self.rest.split_off(end);
        self.show_rest(session)?;
        self.rest = rest;
        Ok(())
    }

    /// Shows the buffered lines, even if the last one has no newline.
    pub fn show_rest(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let bytes = std::mem::take(&mut self.rest);
        let mut text = String::with_capacity(bytes.len() + 1);
        for line in String::from_utf8_lossy(&bytes).lines() {
            text.push_str(&plain_line(line));
            text.push('\n');
        }
        if self.stream == Stream::Stderr {
            // The command still does its work if standard error is closed.
            let _ = session.around.errors.write_all(text.as_bytes());
            return Ok(());
        }
        session.around.out.write_all(text.as_bytes())?;
        Ok(session.around.out.flush()?)
    }
}

fn report_missed(session: &mut Session<'_, '_>, bytes: u64) {
    session.hint(format_args!(
        "tepui: missed {bytes} bytes of output that are no longer kept. To keep all, add --env \
         TEPUI_OUTPUT_FILE_SIZE=0"
    ));
}
