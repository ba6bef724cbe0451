//! Finds the lines of a list that are neither machines nor tasks: units, totals and remarks.

use super::columns::List;
use super::grid::Row;
use super::table::Table;
use crate::PlanError;
use crate::input::size::{mib_in, milli_in, split_unit};

const SUMS: [&str; 8] = [
    "total",
    "totals",
    "subtotal",
    "sum",
    "sums",
    "summe",
    "gesamt",
    "gesamtergebnis",
];

/// Whether a row's name marks it as a row of totals. In a list of machines, any word may do so, as
/// in `Rack 1 total`. In other lists, the whole name must be a word such as `Total`.
pub(super) fn is_total(name: &str, list: List) -> bool {
    let is_sum = |word: &str| {
        let word = word.trim_matches([':', '*']);
        SUMS.iter().any(|sum| sum.eq_ignore_ascii_case(word))
    };
    let mut words = name
        .split(' ')
        .filter(|word| !word.eq_ignore_ascii_case("grand"));
    match list {
        List::Nodes => words.any(is_sum),
        List::Tasks | List::Types => words.next().is_some_and(is_sum) && words.next().is_none(),
    }
}

fn filled(row: &Row) -> impl Iterator<Item = &str> {
    row.cells.iter().filter(|cell| !cell.is_empty())
}

/// The unit in a cell of the units row, without brackets; empty if the cell names no unit.
fn unit(cell: &str) -> &str {
    let unit = cell.trim_matches(['(', ')', '[', ']', ' ']);
    let is_blank = ["-", "#", "count", "number"].contains(&&*unit.to_lowercase());
    if is_blank { "" } else { unit }
}

impl Table {
    /// Removes and returns the first row if it lists the units of the columns. Such a row has a
    /// known unit and no digits, whereas every row of a machine or task has digits.
    pub(super) fn take_units(&mut self) -> Option<Row> {
        let first = self.rows.first()?;
        let is_known = |unit| mib_in(unit).or(milli_in(unit)).is_some();
        let has_digit = first.cells.as_slice().contains(char::is_numeric);
        let has_units = !has_digit && filled(first).map(unit).any(is_known);
        has_units.then(|| self.rows.remove(0))
    }

    /// Applies the units from the units row to the amounts of cpus, memory and disk that have no
    /// unit of their own.
    pub(super) fn apply_units(&mut self, units: &Row) -> Result<(), PlanError> {
        for column in 0..self.usual.len() {
            let name = &self.names[column];
            let unit = unit(self.text(units, column));
            let factor = match self.usual[column] {
                _ if unit.is_empty() => continue,
                "cpu_milli" => milli_in(unit),
                "memory_mib" | "disk_mib" => mib_in(unit),
                _ => continue,
            };
            if factor.is_none() {
                let text = format!("the unit '{unit}' of {name} is unknown: use cores, MB or GB");
                return Err(self.wrong(units, text));
            }
            let place = self.places[column];
            let unit = unit.to_owned();
            let cell = |(at, cell): (usize, &str)| {
                let is_bare = Some(at) == place && cell.ends_with(char::is_numeric);
                if is_bare {
                    format!("{cell} {unit}")
                } else {
                    cell.to_owned()
                }
            };
            for row in &mut self.rows {
                row.cells = row.cells.iter().enumerate().map(cell).collect();
            }
        }
        Ok(())
    }

    /// Removes rows that contain remarks or totals. A row counts as a totals row if it is labelled
    /// like one, and either contains the sum of a column or contains no numbers.
    pub(super) fn skip_totals(&mut self) {
        // A row with a single sentence is a remark only at the end of the list. Further up, it may
        // be a row that lacks its amounts, or a heading that matters.
        let is_remark = |row: &Row| {
            let is_sentence = |cell: &str| cell.contains(' ');
            filled(row).count() == 1 && filled(row).all(is_sentence)
        };
        let end = self.rows.iter().rposition(|row| !is_remark(row));
        let is_called = |row: &Row| {
            filled(row)
                .next()
                .is_some_and(|first| is_total(first, List::Nodes))
        };
        let mut skipped = Vec::new();
        let mut part = Vec::new();
        let mut all = Vec::new();
        let has_totals = self.rows.iter().any(is_called);
        for (index, row) in self.rows.iter().enumerate() {
            let is_comment = filled(row)
                .next()
                .is_some_and(|first| first.starts_with("# "));
            if end.is_some_and(|end| index > end) || is_comment && filled(row).count() == 1 {
                skipped.push(index);
            } else if is_called(row) {
                // A subtotal sums the rows since the previous total, and a grand total sums all
                // rows.
                if self.has_sum(row, &part) || self.has_sum(row, &all) {
                    skipped.push(index);
                    part.clear();
                }
            } else if has_totals {
                for sums in [&mut part, &mut all] {
                    sums.resize(sums.len().max(row.cells.len()), 0.0);
                    let numbers = sums.iter_mut().zip(self.bare_numbers(row));
                    numbers.for_each(|(sum, number)| *sum += number);
                }
            }
        }
        self.skipped = skipped.iter().map(|index| self.rows[*index].line).collect();
        let mut indices = 0..;
        self.rows.retain(|_| {
            indices
                .next()
                .is_some_and(|at| skipped.binary_search(&at).is_err())
        });
    }

    /// The number in each cell, without its unit; 0 if there is none.
    fn bare_numbers(&self, row: &Row) -> impl Iterator<Item = f64> {
        let number = |cell| match split_unit(cell) {
            ("", number, _) => self.plain(number).ok()?.parse().ok(),
            _ => None,
        };
        row.cells
            .iter()
            .map(move |cell| number(cell).unwrap_or(0.0))
    }

    fn has_sum(&self, row: &Row, sums: &[f64]) -> bool {
        let is_sum = |(number, sum): &(f64, &f64)| *number > 0.0 && (number - *sum).abs() < 0.01;
        // Require two matching sums for lists other than machines. A real task may be called `order
        // total`, and one of its amounts may equal a sum by chance.
        let needed = if self.list == List::Nodes { 1 } else { 2 };
        self.bare_numbers(row).all(|number| number == 0.0)
            || self.bare_numbers(row).zip(sums).filter(is_sum).count() >= needed
    }

    /// A note for the user on the lines that were skipped.
    pub(super) fn skipped_note(&self) -> Option<String> {
        let (first, others) = self.skipped.split_first()?;
        Some(match others.len() {
            0 => format!("line {first} is skipped as a total or a remark"),
            more => format!("line {first} and {more} more are skipped as totals or remarks"),
        })
    }
}
