//! Reads a CSV file, and finds the requested columns in it.

use super::columns::{self, Largest, List, Mapping};
use super::numbers;
use super::text::{check_count, read_text};
use crate::PlanError;
use crate::cluster::Constraint;
use std::borrow::Cow;
use std::path::Path;

/// Whether a file may lack a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kept {
    Always,
    Optional,
}

/// A CSV file with its requested columns.
pub(super) struct Table {
    pub(super) path: String,
    pub(super) list: List,
    /// The names of all columns in the file.
    pub(super) header: String,
    /// The index of each requested column in the file; `None` if the file lacks an optional one.
    pub(super) places: Vec<Option<usize>>,
    /// The factor by which the values of each requested column are multiplied.
    pub(super) factors: Vec<f64>,
    /// Which columns of [`Mapping::columns`] the file has, as indices.
    pub(super) used: Vec<usize>,
    /// For a note to the user: columns whose meaning was guessed from their names.
    pub(super) guessed: Vec<String>,
    /// Ignored columns, with their indices in the file, if the user should be told about them.
    pub(super) passed_over: Vec<(String, usize)>,
    pub(super) names: Vec<String>,
    /// The index of the column with the number of machines or tasks that each row stands for.
    pub(super) count_column: Option<usize>,
    /// The indices of further columns that were read, such as those of a status.
    pub(super) consulted: Vec<usize>,
    /// Whether each requested column may be missing in the file. If it may, its cells may also be
    /// empty.
    pub(super) wanted: Vec<Kept>,
    /// The character that separates the columns.
    delimiter: u8,
    /// The columns that are attributes, with their indices in the file.
    pub(super) attributes: Vec<(String, usize)>,
    pub(super) rows: Vec<Row>,
}

/// A row, and the number of its first line.
pub(super) struct Row {
    pub(super) line: usize,
    pub(super) cells: csv::StringRecord,
    /// The machine accepts no tasks, or the task has ended.
    pub(super) is_out: bool,
}

impl Table {
    pub(super) fn read(
        path: &Path,
        wanted: &[(&str, Kept)],
        mapping: &Mapping,
        list: List,
    ) -> Result<Table, PlanError> {
        let text = read_text(path)?;
        if text.trim().is_empty() {
            return Err(wrong_line(
                &path.display().to_string(),
                1,
                "it is empty".into(),
            ));
        }
        let lines = check_count(text.lines().count() - 1, "lines");
        lines.map_err(|why| PlanError::Mismatch(format!("{}: {why}", path.display())))?;
        let delimiter = delimiter(&text);
        let mut reader = csv::ReaderBuilder::new()
            .flexible(true)
            .trim(csv::Trim::All)
            .delimiter(delimiter)
            .from_reader(text.as_bytes());
        let header = reader.headers().map_err(|error| unreadable(path, &error))?;
        let mut header = header.clone();
        let mut table = Table {
            path: path.display().to_string(),
            list,
            header: header.iter().collect::<Vec<_>>().join(", "),
            places: Vec::new(),
            factors: Vec::new(),
            used: Vec::new(),
            guessed: Vec::new(),
            passed_over: Vec::new(),
            names: Vec::new(),
            count_column: None,
            consulted: Vec::new(),
            wanted: wanted.iter().map(|(_, kept)| *kept).collect(),
            delimiter,
            attributes: Vec::new(),
            rows: Vec::new(),
        };
        for record in reader.into_records() {
            let cells = record.map_err(|error| unreadable(path, &error))?;
            let line = cells.position().map_or(0, |at| line_of(&text, at));
            if cells.iter().skip(header.len()).any(|cell| !cell.is_empty()) {
                return Err(table.surplus(line, cells.len(), header.len()));
            }
            if !cells.iter().all(str::is_empty) {
                table.rows.push(Row {
                    line,
                    cells,
                    is_out: false,
                });
            }
        }
        table.place(&mut header, wanted, mapping)?;
        table.mark(&header, mapping)?;
        table.ask_count(&header, mapping)?;
        table.passed_over = table.unread(&header);
        Ok(table)
    }

    /// Finds the requested columns by the names in the mapping, by the usual names, or by other
    /// common names.
    pub(super) fn place(
        &mut self,
        header: &mut csv::StringRecord,
        wanted: &[(&str, Kept)],
        mapping: &Mapping,
    ) -> Result<(), PlanError> {
        let names = header.clone();
        let place = |name: &str| names.iter().position(|own| own == name && !name.is_empty());
        let mut missing = Vec::new();
        for (usual, kept) in wanted {
            let named = mapping.named(usual, self.list, header);
            let (found, factor) = if let Some((index, own)) = named {
                self.used.push(index);
                let factor = columns::factor(own);
                if own.factor.is_none() && factor != 1.0 {
                    let own = columns::shown(&own.theirs, factor);
                    self.guessed.push(format!("{own} as {usual}"));
                }
                (place(&own.theirs), factor)
            } else if let Some(found) = place(usual) {
                (Some(found), 1.0)
            } else if let Some((found, factor)) = self.choose(usual, header)? {
                let own = columns::shown(&header[found], factor);
                self.guessed.push(format!("{own} as {usual}"));
                (Some(found), factor)
            } else if *usual == "constraints"
                && let Some(found) = self.with_constraints(header.len())
            {
                let own = &header[found];
                self.guessed.push(format!("'{own}' as constraints"));
                (Some(found), 1.0)
            } else {
                (None, 1.0)
            };
            if found.is_none() && *kept == Kept::Always {
                missing.push(*usual);
            }
            if *usual == "count" {
                self.count_column = found;
            }
            self.places.push(found);
            self.factors.push(factor);
            self.names
                .push(found.map_or(*usual, |found| &header[found]).to_owned());
        }
        if !missing.is_empty() {
            return Err(self.lacks(&missing));
        }
        for name in &mapping.attributes {
            let found = place(name).ok_or_else(|| {
                let there = &self.header;
                let text = format!("there is no column '{name}' among {there}");
                wrong_line(&self.path, 1, text)
            })?;
            self.attributes.push((name.clone(), found));
        }
        for (found, own) in header.iter().enumerate() {
            let is_new = !self.attributes.iter().any(|(_, place)| *place == found);
            if let Some(name) = columns::attribute(own)
                && is_new
                && self.list == List::Nodes
            {
                self.guessed
                    .push(format!("'{own}' as the attribute {name}"));
                self.attributes.push((name.to_owned(), found));
            }
        }
        Ok(())
    }

    /// The error for a line with more cells than there are columns.
    fn surplus(&self, line: usize, cells: usize, columns: usize) -> PlanError {
        let delimiter = match self.delimiter {
            b'\t' => "a tab".to_owned(),
            other => format!("'{}'", char::from(other)),
        };
        let problem = format!(
            "it has {cells} cells, but the first line names only {columns} columns. If {delimiter} \
             is part of a cell, write the cell in double quotes"
        );
        self.wrong_at(line, problem)
    }

    /// The error for required columns that the file lacks.
    fn lacks(&self, missing: &[&str]) -> PlanError {
        let meanings: Vec<String> = missing
            .iter()
            .map(|usual| format!("{} ({usual})", columns::meaning(usual)))
            .collect();
        let hint = match self.list {
            List::Types => ": call the columns name, cpus, mem_gb and price".to_owned(),
            _ => {
                let flags = missing.iter().map(|usual| match *usual {
                    // Most lists count whole cpus, so suggest the factor 1000.
                    "cpu_milli" => " --column 'cpu_milli=NAME*1000'".to_owned(),
                    usual => format!(" --column {usual}=NAME"),
                });
                format!("; say which it is:{}", flags.collect::<String>())
            }
        };
        let text = format!(
            "there is no column for {} among {}{hint}",
            meanings.join(" and "),
            self.header
        );
        wrong_line(&self.path, 1, text)
    }

    /// The first column with a constraint such as `rack:GROUP_BY:3` in any row. No other cells look
    /// like this, so the column's name does not matter.
    fn with_constraints(&self, columns: usize) -> Option<usize> {
        let is_one = |text: &str| text.contains(':') && text.parse::<Constraint>().is_ok();
        let mut all = 0..columns;
        all.find(|column| {
            let cells = self.rows.iter().filter_map(|row| row.cells.get(*column));
            cells.flat_map(|cell| cell.split(';')).any(is_one)
        })
    }

    /// The columns that are ignored. If no name had to be guessed, the list has the usual format,
    /// like the lists of the openb trace, and the user does not need this note.
    fn unread(&self, header: &csv::StringRecord) -> Vec<(String, usize)> {
        if self.guessed.is_empty() {
            return Vec::new();
        }
        let unread = header
            .iter()
            .enumerate()
            .filter(|(place, _)| !self.is_read(*place));
        unread
            .map(|(place, name)| (name.to_owned(), place))
            .collect()
    }

    pub(super) fn is_read(&self, place: usize) -> bool {
        self.places.contains(&Some(place))
            || self.consulted.contains(&place)
            || self.attributes.iter().any(|(_, own)| *own == place)
    }

    /// A note for the user on how the list was interpreted.
    pub(super) fn note(&self) -> Option<String> {
        let guessed = self.guessed.join(", ");
        (!guessed.is_empty()).then(|| format!("{}: reads {guessed}", self.path))
    }

    /// Notes on what may make an answer wrong: ignored columns and unrealistic sizes.
    pub(super) fn doubts(&self, sizes: impl Iterator<Item = (i64, i64)>) -> Vec<String> {
        let (mut most, mut sums) = ((0, 0), (0_i64, 0_i64));
        for (cpu_milli, memory_mib) in sizes {
            most = (cpu_milli.max(most.0), memory_mib.max(most.1));
            sums.0 = sums.0.saturating_add(cpu_milli);
            sums.1 = sums.1.saturating_add(memory_mib);
        }
        let largest = Largest {
            list: self.list,
            cpu_milli: most.0,
            memory_mib: most.1,
            sums,
            factors: [self.factors[1], self.factors[2]],
            // In all lists, cpus and memory are the second and the third column.
            columns: [&self.names[1], &self.names[2]],
        };
        let unread = self.passed_over.iter();
        let unread: Vec<String> = unread.map(|(name, _)| format!("'{name}'")).collect();
        let unread = unread.join(", ");
        let unread = (!unread.is_empty()).then(|| format!("does not read {unread}"));
        let notes = unread
            .into_iter()
            .chain(self.marked())
            .chain(self.count())
            .chain(largest.doubts());
        notes.map(|note| format!("{}: {note}", self.path)).collect()
    }

    /// A question to the user: whether an ignored column of whole numbers is the number of tasks.
    /// It is only asked for lists of tasks without such a column.
    fn count(&self) -> Option<String> {
        if self.list != List::Tasks || self.count_column.is_some() {
            return None;
        }
        let is_count = |(_, place): &&(String, usize)| {
            let cells = self.rows.iter().map(|row| row.cells.get(*place));
            let mut numbers = cells.map(|cell| cell?.parse::<u32>().ok());
            !self.rows.is_empty() && numbers.all(|number| number.is_some())
        };
        let (name, _) = self.passed_over.iter().find(is_count)?;
        Some(format!(
            "each line counts as one task. If '{name}' is their number, say so: --column \
             'tasks.count={name}'"
        ))
    }

    pub(super) fn wrong(&self, row: &Row, problem: impl Into<String>) -> PlanError {
        wrong_line(&self.path, row.line, problem.into())
    }

    pub(super) fn wrong_at(&self, line: usize, problem: String) -> PlanError {
        wrong_line(&self.path, line, problem)
    }

    pub(super) fn text<'a>(&self, row: &'a Row, column: usize) -> &'a str {
        let cell = self.places[column].and_then(|place| row.cells.get(place));
        cell.unwrap_or_default()
    }

    pub(super) fn amount(&self, row: &Row, column: usize, most: i64) -> Result<i64, PlanError> {
        let text = self.text(row, column);
        let name = &self.names[column];
        if text.is_empty() {
            return match self.wanted[column] {
                Kept::Optional => Ok(0),
                Kept::Always => Err(self.wrong(row, format!("{name} is empty: write 0 for none"))),
            };
        }
        let plain = self.plain(text);
        let text = &*plain.map_err(|why| self.wrong(row, format!("{name}: {why}")))?;
        let factor = self.factors[column];
        if factor != 1.0 {
            let value = text.parse::<f64>().ok().map(|value| value * factor);
            // A value in a larger unit may have decimals. The result is rounded down.
            return match value {
                Some(value) if (0.0..=most as f64).contains(&value) => Ok((value + 1e-6) as i64),
                _ => Err(self.wrong(
                    row,
                    format!("{name} is '{text}': it must be a positive number"),
                )),
            };
        }
        let whole = text.parse::<i64>().ok();
        // Accept whole numbers that are written with a fraction of zero, such as `4.0`.
        let parsed = whole.or_else(|| match text.parse::<f64>() {
            Ok(value) if value.fract() == 0.0 && value.abs() < 1e15 => Some(value as i64),
            _ => None,
        });
        match parsed {
            Some(value) if (0..=most).contains(&value) => Ok(value),
            _ => Err(self.wrong(
                row,
                format!("{name} is '{text}': it must be a whole number from 0 to {most}"),
            )),
        }
    }

    /// Converts a number from the format of this list to the usual one.
    pub(super) fn plain<'a>(&self, text: &'a str) -> Result<Cow<'a, str>, String> {
        numbers::plain(text, self.delimiter)
    }

    /// Parses a cell with `read`. Errors name the line and the column.
    pub(super) fn read_cell<T>(
        &self,
        row: &Row,
        column: usize,
        read: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, PlanError> {
        let name = &self.names[column];
        read(self.text(row, column)).map_err(|why| self.wrong(row, format!("{name}: {why}")))
    }
}

/// Finds the character that separates the columns: the usual one that is most frequent in the first
/// line.
fn delimiter(text: &str) -> u8 {
    let first = text.lines().next().unwrap_or_default().as_bytes();
    let count = |wanted: u8| first.iter().filter(|byte| **byte == wanted).count();
    let most = b"|\t;,".iter().copied().max_by_key(|byte| count(*byte));
    most.unwrap_or(b',')
}

fn wrong_line(path: &str, line: usize, problem: String) -> PlanError {
    PlanError::Line {
        path: path.to_owned(),
        line,
        problem,
    }
}

/// The line on which a record begins. The position from the `csv` crate is before the empty lines
/// in front of the record.
fn line_of(text: &str, at: &csv::Position) -> usize {
    let rest = text.as_bytes().iter().skip(at.byte() as usize);
    let breaks = rest.take_while(|byte| matches!(byte, b'\r' | b'\n'));
    at.line() as usize + breaks.filter(|byte| **byte == b'\n').count()
}

/// The error for a file that is not valid CSV.
fn unreadable(path: &Path, error: &csv::Error) -> PlanError {
    let line = error.position().map_or(1, csv::Position::line);
    let path = path.display().to_string();
    wrong_line(&path, line as usize, error.to_string())
}
