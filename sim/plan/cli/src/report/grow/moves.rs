//! Tables of the moves that a purchase needs, and of the machines to give back.

use super::Grown;
use crate::report::{Columns, words::count};
use tepui_plan::grow::AfterMoves;
use tepui_render::{Cell, Table};

impl Grown<'_> {
    /// A table with up to `most` moves of each of these purchases.
    pub(super) fn moves<'b>(
        &self,
        all: impl IntoIterator<Item = &'b AfterMoves>,
        most: usize,
    ) -> Table {
        let mut table = Table::new(&["to buy for", "move", "from", "to"]);
        for after in all {
            let mut row = |names: [&str; 3]| {
                let price = [self.price(after.price_milli)];
                table.row(price.into_iter().chain(names.map(Cell::from)));
            };
            for step in after.moves.iter().take(most) {
                let how = if step.stops_first {
                    " (stop it first)"
                } else {
                    ""
                };
                row([&format!("{}{how}", step.task), &step.from, &step.to]);
            }
            if let Some(rest) = rest(after.moves.len(), most) {
                row([&rest, "", ""]);
            }
        }
        table
    }

    /// Returns the task moves that free capacity for per-host daemons, or the moves that are needed
    /// to exchange existing machines for cheaper ones. A plan has at most one of these two kinds of
    /// moves.
    pub(super) fn other_moves(&self) -> Option<&AfterMoves> {
        let daemons = self.daemons.as_ref().map(|(after, _)| after);
        daemons.or(self.exchange.as_ref().map(|one| &one.after))
    }

    /// A table that lists up to `most` of the existing machines that the plan gives up in exchange
    /// for new ones. A last row says how many more there are.
    pub(super) fn give_back(&self, most: usize) -> Table {
        let names = self.exchange.as_ref().map_or(&[][..], |one| &one.give_back);
        let rest = rest(names.len(), most);
        let names = Columns::of(names.iter().take(most).chain(&rest));
        names.with("give back", String::as_str).table()
    }
}

/// The text of a last row that says how many rows are omitted, for a table that shows only `most`
/// of `all` rows.
fn rest(all: usize, most: usize) -> Option<String> {
    (all > most).then(|| format!("{} more: see --csv", count(all - most)))
}
