//! Finds the requested columns in a list, and reads their cells.

use super::columns::{self, Largest, List, Mapping};
use super::grid::{Grid, Row, Separator};
use super::numbers;
use super::text::{ListText, TEXT_BYTES_MAX, too_large};
use crate::PlanError;
use crate::cluster::Constraint;
use crate::input::size::{mib_in, milli_in, split_unit};
use std::borrow::Cow;

/// The placeholder for a workbook cell whose value is unknown.
pub const UNCALCULATED: &str = "(a formula without a saved result)";

/// Whether a file may lack a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kept {
    Always,
    Optional,
}

/// A list that was read from a file, with the positions of the columns that the caller requested.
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
    /// The requested columns for which the user gave a factor.
    named: Vec<usize>,
    /// For a note to the user: columns whose meaning was guessed from their names.
    pub(super) guessed: Vec<String>,
    /// The ignored columns that the user should be told about, with their indices in the file.
    pub(super) passed_over: Vec<(String, usize)>,
    pub(super) names: Vec<String>,
    /// The index of the column with the number of machines or tasks that each row stands for.
    pub(super) count_column: Option<usize>,
    /// The indices of the columns that were read in addition to the requested ones, such as status
    /// columns.
    pub(super) consulted: Vec<usize>,
    /// Whether each requested column may be missing in the file. If it may, its cells may also be
    /// empty.
    pub(super) wanted: Vec<Kept>,
    pub(super) usual: Vec<&'static str>,
    separator: Separator,
    /// The line of the header.
    line: usize,
    /// The lines with totals or remarks, which are not among the rows.
    pub(super) skipped: Vec<usize>,
    /// The columns that are attributes, with their indices in the file.
    pub(super) attributes: Vec<(String, usize)>,
    pub(super) rows: Vec<Row>,
}

impl Table {
    pub(super) fn read(
        text: ListText<'_>,
        wanted: &[(&'static str, Kept)],
        mapping: &Mapping,
        list: List,
    ) -> Result<Table, PlanError> {
        if text.text.len() as u64 > TEXT_BYTES_MAX {
            return Err(too_large(text.name, TEXT_BYTES_MAX));
        }
        let grid = Grid::find(text, &|names| {
            let names = csv::StringRecord::from(names);
            let is_there = |(usual, kept): &&(&str, Kept)| {
                *kept == Kept::Always
                    && (mapping.named(usual, list, &names).is_some()
                        || !columns::guess(usual, list, &names).is_empty())
            };
            wanted.iter().filter(is_there).count()
        })?;
        let mut header = grid.header;
        let mut table = Table {
            path: text.name.to_owned(),
            list,
            header: header.iter().collect::<Vec<_>>().join(", "),
            places: Vec::new(),
            factors: Vec::new(),
            used: Vec::new(),
            named: Vec::new(),
            guessed: Vec::new(),
            passed_over: Vec::new(),
            names: Vec::new(),
            count_column: None,
            consulted: Vec::new(),
            wanted: wanted.iter().map(|(_, kept)| *kept).collect(),
            usual: wanted.iter().map(|(usual, _)| *usual).collect(),
            separator: grid.separator,
            line: grid.line,
            skipped: Vec::new(),
            attributes: Vec::new(),
            rows: grid.rows,
        };
        let units = table.take_units();
        table.skip_totals();
        table.place(&mut header, wanted, mapping)?;
        units.map_or(Ok(()), |units| table.apply_units(&units))?;
        table.mark(&header, mapping)?;
        table.ask_count(&header, mapping)?;
        table.passed_over = table.unread(&header);
        table.check_cells(&header)?;
        if table.has_decimal_commas() {
            // Treat the list like one with semicolons from here on. Since it uses decimal commas,
            // `1.024` may mean 1024.
            table.separator = Separator::Sign(b';');
        }
        Ok(table)
    }

    /// Whether an amount or a price is written like `3,5` or `1.536,25`.
    fn has_decimal_commas(&self) -> bool {
        let amounts = ["cpu_milli", "memory_mib", "disk_mib", "price"];
        let is_decimal = |cell: &str| {
            let parts = cell
                .contains(',')
                .then(|| split_unit(cell).1.rsplit_once(','));
            (parts.flatten()).is_some_and(|(_, end)| end.len() != 3 && !end.contains('.'))
        };
        let mut columns = (0..self.usual.len()).filter(|at| amounts.contains(&self.usual[*at]));
        columns.any(|at| self.rows.iter().any(|row| is_decimal(self.text(row, at))))
    }

    /// Rejects cells that can be parsed, but are ambiguous.
    fn check_cells(&self, header: &csv::StringRecord) -> Result<(), PlanError> {
        for row in &self.rows {
            let mut cells = row.cells.iter().zip(header).enumerate();
            let found = cells.find(|(at, (cell, _))| *cell == UNCALCULATED && self.is_read(*at));
            if let Some((_, (_, name))) = found {
                let advice = "open the workbook in a spreadsheet program, and save it";
                return Err(self.wrong(row, format!("{name} is {UNCALCULATED}: {advice}")));
            }
        }
        for (column, name) in self.names.iter().enumerate() {
            // Check the units of amounts and prices. An amount needs a unit either in its cell or
            // in its column's name. All prices must use the same unit, because they are not
            // converted.
            let is_price = self.usual[column] == "price";
            let is_amount = ["cpu_milli", "memory_mib", "disk_mib"].contains(&self.usual[column]);
            let has_unit = self.factors[column] != 1.0
                || self.named.contains(&column)
                || ["mb", "mib"]
                    .iter()
                    .any(|unit| columns::plain(name).ends_with(unit));
            if !is_price && (!is_amount || has_unit) {
                continue;
            }
            let mut cells = self
                .rows
                .iter()
                .map(|row| (row, self.text(row, column)))
                .filter(|(_, cell)| cell.contains(|c| ('1'..='9').contains(&c)));
            let unit = |cell| match split_unit(cell) {
                (before, _, after) if is_price => (before, after),
                (.., after) => ("", if after.is_empty() { "" } else { "any" }),
            };
            if let Some((_, first)) = cells.next()
                && let Some((row, cell)) = cells.find(|(_, cell)| unit(cell) != unit(first))
            {
                let advice = if is_price { "the same" } else { "a" };
                let text = format!("{name} is '{cell}' here and '{first}' above");
                return Err(self.wrong(row, format!("{text}: write each with {advice} unit")));
            }
        }
        Ok(())
    }

    /// Finds the position of each `wanted` column in the CSV `header`. A column is recognized by
    /// the name that `mapping` gives it, by its standard name, or by a common alternative name.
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
                self.named.extend(own.factor.map(|_| self.places.len()));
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
                self.wrong_at(self.line, text)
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
        self.wrong_at(self.line, text)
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

    /// Lists the file's columns that are ignored, for a note to the user. Returns none if no column
    /// name had to be guessed: the file then has the standard format, like the files of the openb
    /// trace, and needs no such note.
    fn unread(&self, header: &csv::StringRecord) -> Vec<(String, usize)> {
        if self.guessed.is_empty() {
            return Vec::new();
        }
        // Tables with drawn borders and spreadsheets often have columns with neither a name nor
        // content. Do not report those as unread.
        let is_used = |at| {
            (self.rows.iter()).any(|row| row.cells.get(at).is_some_and(|cell| !cell.is_empty()))
        };
        let unread = header
            .iter()
            .enumerate()
            .filter(|(place, name)| !self.is_read(*place) && (!name.is_empty() || is_used(*place)));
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
    pub(super) fn warnings(&self, sizes: impl Iterator<Item = (i64, i64)>) -> Vec<String> {
        let mut most = (0, 0);
        let mut sums = (0_i64, 0_i64);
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
        let unread: Vec<String> = self
            .passed_over
            .iter()
            .map(|(name, _)| format!("'{name}'"))
            .collect();
        let unread = unread.join(", ");
        let unread = (!unread.is_empty()).then(|| format!("does not read {unread}"));
        let notes = unread
            .into_iter()
            .chain(self.skipped_note())
            .chain(self.marked())
            .chain(self.count())
            .chain(largest.warnings());
        notes.map(|note| format!("{}: {note}", self.path)).collect()
    }

    /// Returns a question that asks the user whether an ignored column of whole numbers holds the
    /// number of tasks. It is asked only for a list of tasks in which no count column was
    /// recognized.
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
        self.wrong_at(row.line, problem.into())
    }

    pub(super) fn wrong_at(&self, line: usize, problem: String) -> PlanError {
        let name = &self.path;
        let text = "";
        ListText { name, text }.wrong(line, problem)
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
        let usual = self.usual[column];
        let may_lack = ["gpu", "num_gpu", "disk_mib", "ports"].contains(&usual);
        if may_lack && ["-", "n/a", "none", "<none>"].contains(&&*text.to_lowercase()) {
            return Ok(0);
        }
        let (number, factor) = with_unit(text, usual, self.factors[column]);
        let has_unit = number != text && !usual.ends_with("gpu");
        let plain = self.plain(number);
        let number = &*plain.map_err(|why| self.wrong(row, format!("{name}: {why}")))?;
        if factor != 1.0 || has_unit {
            let value = number.parse::<f64>().ok().map(|value| value * factor);
            // A value in a larger unit may have decimals. The result is rounded down.
            return match value {
                Some(value) if (0.0..=most as f64).contains(&value) => Ok((value + 1e-6) as i64),
                _ => Err(self.wrong(
                    row,
                    format!("{name} is '{text}': it must be a positive number"),
                )),
            };
        }
        let whole = number.parse::<i64>().ok();
        // Accept whole numbers that are written with a fraction of zero, such as `4.0`.
        let parsed = whole.or_else(|| match number.parse::<f64>() {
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

    /// Rewrites a number from this file's notation, such as one with a decimal comma, to the plain
    /// notation that can be parsed.
    pub(super) fn plain<'a>(&self, text: &'a str) -> Result<Cow<'a, str>, String> {
        numbers::plain(text, self.separator)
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

/// Splits a cell such as `2 GiB` into its number and the factor that converts its unit to that of
/// the standard column `usual`. If the cell has no unit that suits the column, it is returned
/// unchanged, with the column's `factor`.
pub(super) fn with_unit<'a>(cell: &'a str, usual: &str, factor: f64) -> (&'a str, f64) {
    let split = cell
        .ends_with(char::is_alphabetic)
        .then(|| split_unit(cell));
    let Some(("", number, unit)) = split else {
        return (cell, factor);
    };
    let own = match usual {
        // If the user gave a larger factor for this column, `2 CPUs` means two sockets, and the
        // user's factor converts them to cores.
        "cpu_milli" => milli_in(unit).map(|own| if own > 1.0 { own.max(factor) } else { own }),
        "memory_mib" | "disk_mib" => mib_in(unit),
        "gpu" | "num_gpu" => (unit.to_lowercase().trim_end_matches('s') == "gpu").then_some(1.0),
        _ => None,
    };
    own.map_or((cell, factor), |own| (number, own))
}
