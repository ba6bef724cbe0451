//! Human-readable tables, with aligned columns that fit the terminal.

use crate::text::{Tone, cut, plain, toned, width, wrapped};
use std::io::{self, Write};

/// The minimum table width. On a narrower terminal, lines wrap instead of being truncated further.
const COLUMNS_MIN: usize = 80;

/// In a pipe, a cell longer than this is not truncated, but does not widen its column either.
const ALIGNED_MAX: usize = 60;

/// A column is not made narrower than this to fit into the terminal.
const NARROW: usize = 8;

/// The space between columns.
const GAP: usize = 2;

/// One field of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    pub text: String,
    pub tone: Tone,
}

impl Cell {
    pub fn new(text: impl Into<String>, tone: Tone) -> Cell {
        Cell {
            text: text.into(),
            tone,
        }
    }
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Cell {
        Cell::new(text, Tone::Plain)
    }
}

/// A column header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub title: &'static str,
    /// Whether the column contains numbers, which are right-aligned.
    pub is_number: bool,
}

/// A table writer. Columns never shrink between writes, so that a list printed in parts stays
/// aligned.
#[derive(Debug)]
pub struct Table {
    heads: Vec<Head>,
    widths: Vec<usize>,
    /// The width of the terminal, if there is one.
    screen: Option<usize>,
    has_colour: bool,
    has_begun: bool,
    /// Whether a reason (an explanatory cell) that is too long for its column is printed in full
    /// below its row.
    keeps_reasons: bool,
}

impl Table {
    pub fn new(heads: Vec<Head>, screen: Option<usize>, has_colour: bool) -> Table {
        Table {
            widths: heads.iter().map(|head| head.title.len()).collect(),
            heads,
            screen: screen.map(|columns| columns.max(COLUMNS_MIN)),
            has_colour,
            has_begun: false,
            keeps_reasons: false,
        }
    }

    /// Prints long reasons in full below their rows, since the end is often the useful part. Not
    /// for tables that must fit the screen's height.
    pub fn keep_reasons(&mut self) {
        let last = self.heads.last().map(|head| head.title);
        self.keeps_reasons = matches!(last, Some("REASON" | "WHY"));
    }

    /// Writes rows. The first call also writes the column headers.
    pub fn write(&mut self, out: &mut dyn Write, mut rows: Vec<Vec<Cell>>) -> io::Result<()> {
        for cell in rows.iter_mut().flatten() {
            // On a terminal, truncate very long cells first, since only a few lines of each can be
            // shown.
            if let Some(columns) = self.screen {
                cell.text = cut(&cell.text, 3 * columns).into_owned();
            }
            cell.text = plain(&cell.text).into_owned();
        }
        self.widen(&rows);
        if !self.has_begun {
            self.has_begun = true;
            let titles: Vec<Cell> = self
                .heads
                .iter()
                .map(|head| Cell::new(head.title, Tone::Quiet))
                .collect();
            self.row(out, &titles)?;
        }
        for mut row in rows {
            // A reason that does not fit its column moves below the row.
            let mut below = None;
            if self.keeps_reasons
                && let Some(columns) = self.screen
                && let Some(cell) = row.last_mut()
                && let Some(wide) = self.widths.last()
                && width(&cell.text) > *wide
            {
                below = Some((std::mem::take(&mut cell.text), columns - GAP));
            }
            self.row(out, &row)?;
            if let Some((reason, columns)) = below {
                for line in wrapped(&reason, columns) {
                    writeln!(out, "{:GAP$}{}", "", cut(&line, columns))?;
                }
            }
        }
        Ok(())
    }

    fn widen(&mut self, rows: &[Vec<Cell>]) {
        for row in rows {
            for (known, cell) in self.widths.iter_mut().zip(row) {
                let wide = width(&cell.text);
                let wide = if self.screen.is_none() {
                    wide.min(ALIGNED_MAX)
                } else {
                    wide
                };
                *known = wide.max(*known);
            }
        }
        let Some(columns) = self.screen else { return };
        let gaps = GAP * self.widths.len().saturating_sub(1);
        loop {
            let sum: usize = self.widths.iter().sum();
            let excess = (sum + gaps).saturating_sub(columns);
            if self.keeps_reasons
                && let Some(last) = self.widths.last_mut()
                && excess > 0
                && *last > NARROW
            {
                *last -= 1;
                continue;
            }
            // Never shrink a numeric column, since a truncated number would be wrong.
            let texts = self
                .widths
                .iter_mut()
                .zip(&self.heads)
                .filter(|(_, head)| !head.is_number);
            // Shrink the widest column. On a tie, shrink the last, because names come first.
            match texts.map(|(wide, _)| wide).max_by_key(|wide| **wide) {
                Some(widest) if excess > 0 && *widest > NARROW => *widest -= 1,
                _ => return,
            }
        }
    }

    fn row(&self, out: &mut dyn Write, cells: &[Cell]) -> io::Result<()> {
        let mut line = String::new();
        // Delay the padding until the next cell, so that no line has trailing spaces.
        let mut spaces = 0;
        for ((cell, head), wide) in cells.iter().zip(&self.heads).zip(&self.widths) {
            let text = match self.screen {
                Some(_) => cut(&cell.text, *wide),
                None => cell.text.as_str().into(),
            };
            let rest = wide.saturating_sub(width(&text));
            let (before, after) = if head.is_number { (rest, 0) } else { (0, rest) };
            if !text.is_empty() {
                line.extend(std::iter::repeat_n(' ', spaces + before));
                line.push_str(&toned(&text, cell.tone, self.has_colour));
                spaces = 0;
            } else {
                spaces += before;
            }
            spaces += after + GAP;
        }
        writeln!(out, "{line}")
    }
}
