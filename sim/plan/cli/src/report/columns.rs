//! Builds a table column by column, so that the code defines each column's header next to its
//! values.

use tepui_render::{Cell, Table};

/// Builds a table column by column. The table has one row for each item of type `T`.
pub(crate) struct Columns<T> {
    headers: Vec<String>,
    rows: Vec<(T, Vec<Cell>)>,
}

impl<T: Copy> Columns<T> {
    pub(crate) fn of(items: impl IntoIterator<Item = T>) -> Columns<T> {
        Columns {
            headers: Vec::new(),
            rows: items.into_iter().map(|item| (item, Vec::new())).collect(),
        }
    }

    /// Appends a column.
    pub(crate) fn with<C: Into<Cell>>(mut self, header: &str, cell: impl Fn(T) -> C) -> Self {
        self.headers.push(header.to_owned());
        for (item, cells) in &mut self.rows {
            cells.push(cell(*item).into());
        }
        self
    }

    pub(crate) fn table(self) -> Table {
        let mut table = Table::new(&self.headers);
        for (_, cells) in self.rows {
            table.row(cells);
        }
        table
    }
}
