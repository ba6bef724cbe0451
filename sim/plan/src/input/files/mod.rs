//! Reads files that users write: lists of machines, tasks and machine types.

mod cells;
mod columns;
mod lists;
mod numbers;
mod order;
mod running;
mod table;
mod text;

pub use cells::{price, reservations};
pub use columns::{ColumnName, Mapping};
pub use lists::{read, read_lists, read_types};
pub use order::{read_arrivals, read_order};
pub use running::on_machines;
pub use text::read_text;
