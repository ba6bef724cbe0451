//! Reads files that users write: lists of machines, tasks and machine types.

mod cells;
mod columns;
mod lists;
mod numbers;
mod order;
mod questions;
mod running;
mod status;
mod table;
mod text;

pub use cells::{price, reservations};
pub use columns::{ColumnName, Mapping};
pub use lists::{read, read_lists, read_types};
pub use order::{read_arrivals, read_order};
pub use running::on_machines;
pub use text::{PAGE_BYTES_MAX, check_count, read_bytes, read_text};
