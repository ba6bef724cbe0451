//! Reads a task's file in chunks, and splits it into lines.

use crate::failure::Failure;
use crate::files::explained;
use crate::session::{Session, encoded};
use crate::things::tasks::path;
use tepui_page::Text;
use tepui_page::view::TaskRow;

/// How much is read at a time, in bytes.
const PART: u64 = 64 * 1024;

/// The maximum number of bytes read from the end of a file to find its last lines.
const END: u64 = 16 * PART;

/// The number of bytes shown from the end of a last line that is longer than [`END`].
const LINE_END: usize = 8 * 1024;

/// A task whose output is read.
pub struct Source {
    pub task: TaskRow,
    pub file: String,
    /// The API path of the task's file, without offset and length.
    path: String,
    /// The file offset of the next read.
    offset: u64,
    /// The beginning of a line that is not complete yet.
    pub rest: String,
    /// Whether the file has more data after what was read.
    pub has_more: bool,
    /// How many bytes were skipped before the latest lines, because the agent had already deleted
    /// them.
    pub missed: u64,
    /// Whether an error about reading this file was already shown to the user.
    pub has_failed: bool,
}

impl Source {
    pub fn new(task: TaskRow, file: &str) -> Source {
        Source {
            path: format!("{}/log?path={}", path(&task), encoded(file)),
            task,
            file: file.to_string(),
            offset: 0,
            rest: String::new(),
            has_more: false,
            missed: 0,
            has_failed: false,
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
    ) -> Result<Vec<String>, Failure> {
        let end = format!("{}&length={PART}", self.path);
        let end: Text = self.part(session, &end)?;
        let mut begin = end.offset;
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
            text.insert_str(0, &part.text);
            begin = from;
        }
        let mut all = self.lines(&text);
        if all.len() > lines || begin > self.missed {
            // Do not report output as missed if it was deleted before the requested lines begin.
            self.missed = 0;
        }
        if begin > 0 && !all.is_empty() {
            let first = all.remove(0);
            // If no complete line was found, show the end of the partial one. This happens with a
            // progress bar, which can be a single line of many megabytes.
            if all.is_empty() && self.rest.is_empty() {
                all.push(format!("\u{2026}{}", end_of(&first, LINE_END)));
            }
        }
        Ok(all.split_off(all.len().saturating_sub(lines)))
    }

    /// Reads at most one chunk of the output written since the last call.
    pub fn new_lines(&mut self, session: &mut Session<'_, '_>) -> Result<Vec<String>, Failure> {
        let part = format!("{}&offset={}&length={PART}", self.path, self.offset);
        self.has_more = false;
        let part = self.part(session, &part)?;
        self.has_more = part.length > 0 && part.offset + part.length < part.size;
        let mut text = part.text.as_str();
        if part.offset > self.offset {
            // Output was deleted between two reads, so the lines on both sides of the gap are
            // incomplete.
            let start = text.find('\n').map_or(0, |end| end + 1);
            let parts = std::mem::take(&mut self.rest).len() + start;
            self.missed = part.offset - self.offset + parts as u64;
            text = &text[start..];
        }
        // Continue after the part that was read. But if the file is now smaller than the old
        // offset, it was replaced, so read it from the start.
        self.offset = if part.size < self.offset {
            0
        } else {
            part.offset + part.length
        };
        Ok(self.lines(text))
    }

    /// Returns the complete lines. Buffers the remainder, unless it is longer than a chunk.
    fn lines(&mut self, text: &str) -> Vec<String> {
        self.rest.push_str(text);
        let end = match self.rest.rfind('\n') {
            Some(at) => at + 1,
            None if self.rest.len() as u64 >= PART => self.rest.len(),
            None => 0,
        };
        let rest = self.rest.split_off(end);
        let complete = std::mem::replace(&mut self.rest, rest);
        complete.lines().map(str::to_string).collect()
    }
}

/// Returns the last `bytes` bytes of `text`, or fewer to keep characters whole.
fn end_of(text: &str, bytes: usize) -> &str {
    let mut from = text.len().saturating_sub(bytes);
    while !text.is_char_boundary(from) {
        from += 1;
    }
    &text[from..]
}
