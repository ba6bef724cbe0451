//! An input file in memory. Each input is read only once, so that it can also be a pipe.

use crate::xlsx;
use serde::Deserialize;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use tepui_plan::PlanError;
use tepui_plan::input::files::{
    ListText, PAGE_BYTES_MAX, TEXT_BYTES_MAX, decode, limit_for, read_bytes,
};

/// How many bytes at the start of a document are examined to detect which tool printed it.
const HEAD_BYTES: usize = 64 << 10;

/// JSON files of at least this size lose their indentation while they are read, to save memory.
/// Smaller files are kept unchanged.
const UNINDENTED_FROM_BYTES: u64 = 64 << 20;

/// The text of one input to the planner, with its name.
#[derive(Debug)]
pub struct Document {
    /// The name of the file, for messages.
    pub name: String,
    /// Whether this file was given with `--tasks`. The content alone may not show that, because
    /// some tables of machines and of tasks have the same columns.
    pub(crate) is_of_tasks: bool,
    text: String,
}

/// The size limit for the file at `path`, in bytes. It depends on the kind of file, so that an
/// oversized list is rejected before it is read in full.
fn limit(path: &Path) -> u64 {
    // Peek at the content only for regular files that exceed the limit for lists. A pipe cannot be
    // peeked at, because its beginning cannot be read twice.
    if !path
        .metadata()
        .is_ok_and(|file| file.is_file() && file.len() > TEXT_BYTES_MAX)
    {
        return PAGE_BYTES_MAX;
    }
    let mut head = [0; 64];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut head));
    match read.is_ok() && head.iter().any(|byte| b"{[".contains(byte)) {
        true => PAGE_BYTES_MAX,
        false => TEXT_BYTES_MAX,
    }
}

/// Reads a file or a pipe. If it is JSON, the indentation is removed, because that makes up two
/// thirds of kubectl's output. Line breaks are kept, so that errors can name the right line.
fn read_unindented(path: &Path) -> Result<Vec<u8>, PlanError> {
    let most = limit_for(path, limit(path));
    let is_worth_it = |length| (UNINDENTED_FROM_BYTES..=most).contains(&length);
    if path
        .metadata()
        .is_ok_and(|file| file.is_file() && !is_worth_it(file.len()))
    {
        return read_bytes(path, most);
    }
    let failed = |source| PlanError::file(path, source);
    let file = File::open(path).map_err(failed)?;
    let mut reader = BufReader::with_capacity(HEAD_BYTES, file.take(most + 1));
    let bytes = unindent(&mut reader).map_err(failed)?;
    if reader.get_ref().limit() == 0 {
        let name = path.display();
        let most = most >> 20;
        let text = format!("{name}: it is over the limit of {most} MiB: plan with a part of it");
        return Err(PlanError::Mismatch(text));
    }
    Ok(bytes)
}

fn unindent(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    // Requiring a line break after `{` rules out UTF-16, whose second byte would be zero. Removing
    // the spaces after a line break is safe, because JSON strings contain no raw line breaks.
    let is_json = matches!(reader.fill_buf()?, [b'{', b'\n' | b'\r', ..]);
    let mut bytes = Vec::new();
    let mut is_in_indentation = false;
    loop {
        let chunk = reader.fill_buf()?;
        let start = bytes.len();
        let length = chunk.len();
        if length == 0 {
            return Ok(bytes);
        }
        bytes.try_reserve(length)?;
        bytes.extend_from_slice(chunk);
        if is_json {
            let kept = &mut bytes[start..];
            let mut end = 0;
            for &byte in chunk {
                let is_dropped = is_in_indentation & (byte == b' ');
                is_in_indentation = is_dropped | (byte == b'\n');
                kept[end] = byte;
                end += usize::from(!is_dropped);
            }
            bytes.truncate(start + end);
        }
        reader.consume(length);
    }
}

impl Document {
    /// Reads a file of at most 4 GiB if it is JSON, and of at most 512 MiB otherwise. `-` means
    /// standard input, and `hosts.xlsx#Name` means the sheet `Name` of a workbook. A Compose file
    /// becomes the JSON of its group.
    ///
    /// # Errors
    /// If the file cannot be read, is too large, or is not text.
    pub fn read(path: &Path) -> Result<Document, PlanError> {
        let path = match path == Path::new("-") {
            true => Path::new("/dev/stdin"),
            false => path,
        };
        let (path, sheet) = xlsx::file_and_sheet(path);
        let name = path.display().to_string();
        let bytes = read_unindented(path)?;
        if tepui_project::is_compose(&bytes) {
            let read = tepui_project::for_prediction(path, &bytes);
            let read = read.map_err(|why| PlanError::Mismatch(why.to_string()))?;
            return Document::new(&name, read.documents[0].to_string().into_bytes());
        }
        if !xlsx::is_workbook(&bytes) {
            return Document::new(&name, bytes);
        }
        let list = xlsx::to_list(&name, &bytes, sheet);
        let (text, sheet) = list.map_err(|why| PlanError::Mismatch(format!("{name}: {why}")))?;
        let name = sheet.map_or(name.clone(), |sheet| format!("{name}#{sheet}"));
        Document::new(&name, text.into_bytes())
    }

    /// Decodes the contents of a file.
    ///
    /// # Errors
    /// If they are not text.
    pub fn new(name: &str, bytes: Vec<u8>) -> Result<Document, PlanError> {
        let text = decode(name, bytes)?;
        let name = name.to_owned();
        Ok(Document {
            name,
            is_of_tasks: false,
            text,
        })
    }

    /// The whole text, without a byte order mark.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The document's name and text, in the form that the readers of lists take as input.
    #[must_use]
    pub fn list(&self) -> ListText<'_> {
        let name = &self.name;
        let text = self.text();
        ListText { name, text }
    }

    /// The beginning of the text.
    #[must_use]
    pub fn head(&self) -> &str {
        tepui_core::words::start(self.text(), HEAD_BYTES)
    }

    /// Whether the text begins like a JSON object or array.
    #[must_use]
    pub fn is_json(&self) -> bool {
        self.head().trim_start().starts_with(['{', '['])
    }

    /// Whether the beginning of the text has this JSON key, at any depth.
    #[must_use]
    pub fn has_key(&self, key: &str) -> bool {
        let key = format!("\"{key}\"");
        let mut after = self.head().split(&key).skip(1);
        after.any(|rest| rest.trim_start().starts_with(':'))
    }

    /// Parses the text as JSON.
    ///
    /// # Errors
    /// If it is invalid, or of another type. The error names the line.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T, PlanError> {
        serde_json::from_str(self.text()).map_err(|error| self.wrong_at(error.line(), error))
    }

    /// An error about the whole document.
    #[must_use]
    pub fn wrong(&self, problem: impl std::fmt::Display) -> PlanError {
        PlanError::Mismatch(format!("{}: {problem}", self.name))
    }

    /// Creates an error that reports `problem` at a line of this document. Lines are counted from
    /// 1.
    #[must_use]
    pub fn wrong_at(&self, line: usize, problem: impl std::fmt::Display) -> PlanError {
        PlanError::Line {
            path: self.name.clone(),
            line,
            problem: problem.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_indentation_of_json_is_dropped() {
        let read = |text: &str| {
            let bytes = unindent(&mut BufReader::with_capacity(3, text.as_bytes()));
            String::from_utf8(bytes.unwrap()).unwrap()
        };
        let json = "{\r\n        \"a  b\": [\n    1 ]\n}";
        assert_eq!(read(json), "{\r\n\"a  b\": [\n1 ]\n}");
        assert_eq!(read("machines:\n  - a"), "machines:\n  - a");
    }
}
