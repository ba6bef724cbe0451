//! Splits a file into a header and rows of cells. The cells may be separated by a character, or
//! aligned by spaces; titles and horizontal rules around them are dropped.

use super::text::{ListText, check_count};
use crate::PlanError;
use csv::StringRecord;
use std::cmp::Reverse;
use std::ops::Range;

/// The header is searched for among this many non-blank lines at the start of the file.
const HEAD_LINES: usize = 30;

/// The maximum length of a line, in bytes. The search for the header is also limited to this many
/// bytes at the start of the file.
const LINE_BYTES_MAX: usize = 1 << 20;

/// A function that scores a candidate header line by the number of required columns that it names.
type Score<'a> = &'a dyn Fn(&[&str]) -> usize;

/// The separator between cells. If two separators give the same header score, the one that sorts
/// later is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Separator {
    /// A run of at least this many spaces. It is 2 if cells can contain single spaces, as in
    /// kubectl's tables, and 1 otherwise.
    Spaces(usize),
    Sign(u8),
}

/// A row, and the number of its first line.
#[derive(Debug)]
pub struct Row {
    /// The line number, counted from 1.
    pub line: usize,
    /// The trimmed cells. There may be fewer cells than columns.
    pub cells: StringRecord,
    /// Whether the row's status says that the machine accepts no tasks, or that the task has ended.
    pub(super) is_out: bool,
}

/// A table of strings.
#[derive(Debug)]
pub struct Grid {
    /// The names of the columns.
    pub header: StringRecord,
    /// The line of the header.
    pub line: usize,
    /// The rows below the header, without blank lines, horizontal rules and repeated headers.
    pub rows: Vec<Row>,
    pub(super) separator: Separator,
}

impl Grid {
    /// Rates each of the first lines of `text` as a possible header with `score`, and returns the
    /// best rating, or 0 if there is no header.
    pub fn score(text: &str, score: Score<'_>) -> usize {
        header(text, score).map_or(0, |(score, ..)| score)
    }

    /// Reads a table. Its header is the first line with the best score.
    ///
    /// # Errors
    /// If the text is empty or over a limit, or if a line does not match the header.
    pub fn find(list: ListText<'_>, score: Score<'_>) -> Result<Grid, PlanError> {
        let mut lines = list.text.lines();
        if let Some(index) = lines.position(|line| line.len() > LINE_BYTES_MAX) {
            return Err(list.wrong(index + 1, "it is over the limit of 1 MiB for a line"));
        }
        let checked = check_count(list.text.lines().count().saturating_sub(1), "lines")
            .map_err(|error| error.to_string());
        checked.map_err(|why| PlanError::Mismatch(format!("{}: {why}", list.name)))?;
        let found = header(list.text, score);
        let (_, separator, head) = found.ok_or_else(|| list.wrong(1, "it is empty"))?;
        let header = head.cells;
        let mut rows = Vec::new();
        let names = list.text.lines().nth(head.line - 1).unwrap_or_default();
        for row in split(list.text, separator, Some(names)) {
            let cells = &row.cells;
            let line = row.line;
            if line < head.line {
                // Lines above the header are normally titles, and are skipped. Reject one that
                // looks like data: sorting a spreadsheet can move the header below some rows.
                let is_full = cells.len() == header.len() && !cells.iter().any(str::is_empty);
                let numbers = cells.iter().filter(|cell| cell.parse::<f64>().is_ok());
                if is_full && numbers.count() > 1 {
                    let why = format!(
                        "it is above the names of the columns, on line {}",
                        head.line
                    );
                    return Err(list.wrong(line, format!("{why}: move or delete it")));
                }
            } else if cells.iter().skip(header.len()).any(|cell| !cell.is_empty()) {
                return Err(list.wrong(line, surplus(separator, cells.len(), header.len())));
            } else if *cells != header {
                rows.push(row);
            }
        }
        Ok(Grid {
            header,
            line: head.line,
            rows,
            separator,
        })
    }
}

fn surplus(separator: Separator, cells: usize, columns: usize) -> String {
    let sign = match separator {
        Separator::Sign(b'\t') => "a tab".to_owned(),
        Separator::Sign(other) => format!("'{}'", char::from(other)),
        Separator::Spaces(_) => {
            return "its cells are not below the names of their columns: align them, or separate \
                    all cells by commas"
                .to_owned();
        }
    };
    format!(
        "it has {cells} cells, but the header names only {columns} columns. If {sign} is part of \
         a cell, write the cell in double quotes"
    )
}

/// Finds the header by trying each separator. Excel's line `sep=;` is skipped like a title.
fn header(text: &str, score: Score<'_>) -> Option<(usize, Separator, Row)> {
    let head = tepui_core::words::start(text, LINE_BYTES_MAX);
    let signs = b"|\t;,".map(Separator::Sign);
    let mut best = None;
    for separator in signs.into_iter().chain([1, 2].map(Separator::Spaces)) {
        let is_sign = matches!(separator, Separator::Sign(_));
        for row in split(head, separator, None).take(HEAD_LINES) {
            let names: Vec<&str> = row.cells.iter().collect();
            // Do not split on spaces if the line contains a separator character: `Server name, CPU
            // count` has two columns, not four.
            if !is_sign
                && names
                    .iter()
                    .any(|name| name.contains(['|', '\t', ';', ',']))
            {
                continue;
            }
            // Score a line as a possible header only if it has at least two columns, because a
            // title may happen to equal a known column name. If no line has known column names,
            // prefer a line with several columns.
            let width = names.iter().filter(|name| !name.is_empty()).count();
            let score = if width > 1 { score(&names) } else { 0 };
            let kind = separator.min(Separator::Sign(0));
            let rank = (
                score,
                width > 1,
                kind,
                width.min(3),
                Reverse(row.line),
                width,
                separator,
            );
            if best.as_ref().is_none_or(|(best, _)| rank > *best) {
                best = Some((rank, row));
            }
        }
    }
    best.map(|((score, .., separator), row)| (score, separator, row))
}

/// Splits a file into rows, skipping blank lines and horizontal rules. `names` is the text of the
/// header line, if it is known.
fn split<'a>(
    text: &'a str,
    separator: Separator,
    names: Option<&str>,
) -> impl Iterator<Item = Row> + 'a {
    let rows: Box<dyn Iterator<Item = (usize, StringRecord)>> = match separator {
        Separator::Sign(sign) => {
            let mut reader = csv::ReaderBuilder::new();
            reader.flexible(true).has_headers(false).delimiter(sign);
            let records = reader.from_reader(text.as_bytes()).into_records();
            Box::new(records.map(move |cells| {
                let mut cells = cells.expect("UTF-8 in memory is split at ASCII, at any width");
                let line = cells.position().map_or(0, |at| line_of(text, at));
                if sign == b'|' && cells.as_slice().contains(BARS) {
                    cells = cells.iter().flat_map(|cell| cell.split(BARS)).collect();
                }
                cells.trim();
                (line, cells)
            }))
        }
        Separator::Spaces(gap) => {
            let columns: Vec<_> = pieces(names.unwrap_or_default(), gap)
                .into_iter()
                .map(|(span, _)| span)
                .collect();
            Box::new((1..).zip(text.lines().map(move |line| aligned(line, gap, &columns))))
        }
    };
    let is_drawn = |c: char| "-=+:|` ".contains(c) || ('\u{2500}'..='\u{257f}').contains(&c);
    let rows = rows.filter(move |(_, cells)| !cells.as_slice().chars().all(is_drawn));
    rows.map(|(line, cells)| Row {
        line,
        cells,
        is_out: false,
    })
}

/// The box-drawing characters that separate the columns of a table with borders.
const BARS: [char; 3] = ['│', '┃', '║'];

/// The number of the line on which a record begins. The `csv` crate reports a position before any
/// empty lines that precede the record, so those lines are added here.
fn line_of(text: &str, at: &csv::Position) -> usize {
    let rest = text.as_bytes().iter().skip(at.byte() as usize);
    let breaks = rest.take_while(|byte| matches!(byte, b'\r' | b'\n'));
    at.line() as usize + breaks.filter(|byte| **byte == b'\n').count()
}

/// Splits a line wherever it has at least `gap` consecutive spaces. Returns each piece with its
/// range of character positions.
fn pieces(line: &str, gap: usize) -> Vec<(Range<usize>, String)> {
    let mut pieces: Vec<(Range<usize>, String)> = Vec::new();
    let letters = line.chars().enumerate();
    for (at, letter) in letters.filter(|(_, letter)| !matches!(letter, ' ' | '\t')) {
        match pieces.last_mut() {
            Some((span, text)) if at - span.end < gap => {
                text.extend((at > span.end).then_some(' ').into_iter().chain([letter]));
                span.end = at + 1;
            }
            _ => pieces.push((at..at + 1, letter.into())),
        }
    }
    pieces
}

/// The cells of a line whose columns are aligned by spaces. If they cannot be assigned, there are
/// more cells than columns, so that the caller refuses the line.
fn aligned(line: &str, gap: usize, columns: &[Range<usize>]) -> StringRecord {
    let texts = |gap| pieces(line, gap).into_iter().map(|(_, text)| text);
    let found = pieces(line, gap);
    let below = |name: &Range<usize>| {
        let first = found.partition_point(|(span, _)| span.end <= name.start);
        let end = found.partition_point(|(span, _)| span.start < name.end);
        first..end
    };
    // Having as many pieces as columns does not prove that they match: one cell may be empty while
    // another is split at a space. Detect that from the positions below the column names.
    let is_empty = |pieces: Range<usize>| pieces.is_empty() && pieces.end < found.len();
    let is_shifted =
        columns.iter().map(below).any(is_empty) && columns.iter().any(|name| below(name).len() > 1);
    if found.len() == columns.len() && !is_shifted || found.len() < 2 || columns.is_empty() {
        return texts(gap).collect();
    }
    // Some cells are empty or contain spaces, so assign each piece to the column whose name is
    // nearest to it.
    let mut cells = vec![String::new(); columns.len()];
    for (span, text) in &found {
        let after = columns.partition_point(|name| name.end <= span.start);
        let is_over = |column: usize| columns.get(column).is_some_and(|at| at.start < span.end);
        let is_nearer = after == 0
            || columns.get(after).is_some_and(|name| {
                name.start.saturating_sub(span.end) < span.start - columns[after - 1].end
            });
        let column = after - usize::from(!is_nearer && !is_over(after));
        // A number after other text in the same cell suggests a misaligned line, except in the last
        // column, which may hold a sentence.
        let is_sentence =
            column + 1 == columns.len() && cells[column].contains(char::is_alphabetic);
        let is_second = !cells[column].is_empty() && text.starts_with(char::is_numeric);
        if is_over(after + 1) || is_second && !is_sentence {
            // The positions are unreliable, perhaps because a long cell pushed the others aside.
            // Fall back to splitting at every space. If the count is still wrong, return too many
            // cells, so that the caller rejects the line.
            let words: StringRecord = texts(1).collect();
            let too_many = || vec!["?"; columns.len() + 1].into();
            return if words.len() == columns.len() {
                words
            } else {
                too_many()
            };
        }
        cells[column] = format!("{} {text}", cells[column]).trim_start().to_owned();
    }
    cells.into()
}
