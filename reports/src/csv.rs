//! Writes and reads the data files beside the pages.

use crate::commands::{Error, at};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use tepui_render::Table;

/// The cells of one row, by the names of their columns.
pub(crate) type Record = BTreeMap<String, String>;

/// Replaces `file` in one step, because it may be the only copy of earlier results.
pub(crate) fn write(file: &Path, table: &Table) -> Result<(), Error> {
    let new = file.with_extension("new");
    at(
        new.display(),
        fs::write(&new, table.csv().replace("\r\n", "\n")),
    )?;
    at(file.display(), fs::rename(new, file))
}

/// The rows of a file from [`write`]. A missing file has none.
pub(crate) fn read(file: &Path) -> Vec<Record> {
    let mut rows = parse(&fs::read_to_string(file).unwrap_or_default()).into_iter();
    let header = rows.next().unwrap_or_default();
    rows.map(|row| header.iter().cloned().zip(row).collect())
        .collect()
}

fn parse(text: &str) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    let mut row = Vec::new();
    let mut cell = String::new();
    let mut is_quoted = false;
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => cell.push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => row.push(std::mem::take(&mut cell)),
            '\n' if !is_quoted => {
                row.push(std::mem::take(&mut cell));
                rows.push(std::mem::take(&mut row));
            }
            other => cell.push(other),
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_read_as_they_were_written() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("rows.csv");
        assert!(read(&file).is_empty());
        let mut table = Table::new(&["text", "empty"]);
        let text = "a \"b\", c\nd";
        table.row([text, ""]);
        write(&file, &table).unwrap();
        let rows = read(&file);
        assert_eq!(rows.len(), 1);
        assert_eq!([&rows[0]["text"], &rows[0]["empty"]], [text, ""]);
    }
}
