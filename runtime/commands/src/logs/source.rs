//! Reads a task's file in chunks, and splits it into lines.

use crate::failure::Failure;
use crate::files::explained;
use crate::find::short;
use crate::session::{Session, encoded};
use crate::show::tasks::path;
use tepui_api::Text;
use tepui_api::time::Moment;
use tepui_api::view::TaskRow;

/// A longer line is printed in parts.
const LINE_BYTES_MAX: usize = 4 << 20;

/// How much is read at a time, in bytes.
const PART: u64 = 64 * 1024;

/// The maximum number of bytes read from the end of a file to find its last lines.
const END: u64 = 16 * PART;

/// The number of bytes shown from the end of a last line that is longer than [`END`].
const LINE_END: usize = 8 * 1024;

/// A line of output, without its newline.
pub struct Line {
    pub text: String,
    /// When the task wrote the line, if that is known.
    pub time: Option<Moment>,
    /// The time by which the line is sorted among others. It never decreases within a file.
    pub order: Moment,
}

/// A task whose output is read.
pub struct Source {
    pub task: TaskRow,
    file: String,
    /// The API path of the task's file, without offset and length.
    path: String,
    /// The file offset of the next read.
    offset: u64,
    /// The beginning of a line that is not complete yet.
    rest: String,
    rest_time: Option<Moment>,
    /// The latest time of a line so far.
    latest: Moment,
    /// Whether the file has more data after what was read.
    pub has_more: bool,
    /// How many bytes were skipped before the latest lines, because the agent had already deleted
    /// them.
    missed: u64,
}

impl Source {
    pub fn new(task: TaskRow, file: &str) -> Source {
        Source {
            path: format!("{}/log?path={}", path(&task), encoded(file)),
            task,
            file: file.to_string(),
            offset: 0,
            rest: String::new(),
            rest_time: None,
            latest: Moment(0),
            has_more: false,
            missed: 0,
        }
    }

    fn part(&self, session: &mut Session<'_, '_>, path: &str) -> Result<Text, Failure> {
        let part = session.view(path);
        part.map_err(|failure| explained(&failure, &self.task, &self.file))
    }

    /// Reads the last `lines` lines of the task's output file, and advances the read offset to the
    /// end of the file.
    pub fn end(
        &mut self,
        session: &mut Session<'_, '_>,
        lines: usize,
    ) -> Result<Vec<Line>, Failure> {
        let end = format!("{}&length={PART}", self.path);
        let end: Text = self.part(session, &end)?;
        let mut begin = end.offset;
        let mut times = times_of(&end);
        let mut text = end.text;
        self.offset = end.offset + end.length;
        // Read back until there is one more newline than lines requested, which proves that the
        // first requested line is complete.
        while text.matches('\n').count() <= lines
            && begin > self.missed
            && self.offset - begin < END
        {
            let from = begin.saturating_sub(PART).max(self.missed);
            let part = format!("{}&offset={from}&length={}", self.path, begin - from);
            let part = self.part(session, &part)?;
            if part.offset > from {
                self.missed = part.offset.min(begin);
                continue;
            }
            // A line that continues in the later part has the time of its beginning.
            if !part.text.is_empty() && !part.text.ends_with('\n') && !times.is_empty() {
                times.remove(0);
            }
            times.splice(0..0, times_of(&part));
            text.insert_str(0, &part.text);
            begin = from;
        }
        if begin > 0 && !text.contains('\n') {
            text.push('\n');
        }
        let mut all = self.lines(&text, times);
        if all.len() > lines || begin > self.missed {
            // Do not report output as missed if it was deleted before the requested lines begin.
            self.missed = 0;
        }
        if begin > 0 && !all.is_empty() {
            let first = all.remove(0);
            // If no complete line was found, show the end of the partial one. This happens with a
            // progress bar, which can be a single line of many megabytes.
            if all.is_empty() && self.rest.is_empty() {
                let text = format!("\u{2026}{}", end_of(&first.text, LINE_END));
                all.push(Line { text, ..first });
            }
        }
        Ok(all.split_off(all.len().saturating_sub(lines)))
    }

    /// Reads at most one chunk of the output written since the last call.
    pub fn new_lines(&mut self, session: &mut Session<'_, '_>) -> Result<Vec<Line>, Failure> {
        let part = format!("{}&offset={}&length={PART}", self.path, self.offset);
        self.has_more = false;
        let part = self.part(session, &part)?;
        self.has_more = part.length > 0 && part.offset + part.length < part.size;
        let mut text = part.text.as_str();
        let mut times = times_of(&part);
        if part.offset > self.offset {
            // Output was deleted between two reads, so the lines on both sides of the gap are
            // incomplete.
            let start = text.find('\n').map_or(0, |end| end + 1);
            let parts = std::mem::take(&mut self.rest).len() + start;
            self.missed = part.offset - self.offset + parts as u64;
            text = &text[start..];
            if start > 0 {
                times.remove(0);
            }
        }
        // Continue after the part that was read. But if the file is now smaller than the old
        // offset, it was replaced, so read it from the start.
        self.offset = if part.size < self.offset {
            0
        } else {
            part.offset + part.length
        };
        Ok(self.lines(text, times))
    }

    /// Tells the user about output that was deleted before it could be read.
    pub fn report_missed(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        if let missed @ 1.. = std::mem::take(&mut self.missed) {
            session.around.out.flush()?;
            let id = short(&self.task.task_id);
            session.hint(format_args!(
                "tepui: {id}: missed {missed} bytes of output that are no longer kept"
            ));
        }
        Ok(())
    }

    pub fn has_rest(&self) -> bool {
        !self.rest.is_empty()
    }

    /// Removes and returns the last line, if it has no newline.
    pub fn take_rest(&mut self) -> Option<Line> {
        if self.rest.is_empty() {
            return None;
        }
        let text = std::mem::take(&mut self.rest);
        Some(self.line(text, self.rest_time))
    }

    fn line(&mut self, text: String, time: Option<Moment>) -> Line {
        self.latest = self.latest.max(time.unwrap_or_default());
        Line {
            text,
            time,
            order: self.latest,
        }
    }

    /// Returns the complete lines. Buffers the remainder, unless it is too long. `times`
    /// has one entry for each line of `text`.
    fn lines(&mut self, text: &str, mut times: Vec<Option<Moment>>) -> Vec<Line> {
        if !self.rest.is_empty() {
            times.splice(..times.len().min(1), [self.rest_time]);
        }
        self.rest.push_str(text);
        let end = match self.rest.rfind('\n') {
            Some(at) => at + 1,
            None if self.rest.len() >= LINE_BYTES_MAX => self.rest.len(),
            None => 0,
        };
        let rest = self.rest.split_off(end);
        let complete = std::mem::replace(&mut self.rest, rest);
        let mut times = times.into_iter();
        let lines = complete.lines();
        let lines = lines.map(|text| self.line(text.to_owned(), times.next().flatten()));
        let lines = lines.collect();
        self.rest_time = times.next().flatten();
        lines
    }
}

/// One entry for each line of `part`, even if its agent sent no times.
fn times_of(part: &Text) -> Vec<Option<Moment>> {
    part.timed_lines().map(|(time, _)| time).collect()
}

/// Returns the last `bytes` bytes of `text`, or fewer to keep characters whole.
fn end_of(text: &str, bytes: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(bytes))..]
}
