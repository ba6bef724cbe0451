//! Reads files that users write: lists of machines, tasks and machine types.

mod cells;
mod columns;
mod grid;
mod lists;
mod numbers;
mod order;
mod questions;
mod running;
mod status;
mod table;
mod text;
mod times;
mod totals;

pub use cells::{price, reservations};
pub use columns::{ColumnName, Mapping, is_list};
pub use grid::{Grid, Row};
pub use lists::{parse_growth, parse_types, read, read_lists, read_texts};
pub use order::{read_arrivals, read_order};
pub use running::on_machines;
pub use table::UNCALCULATED;
pub use text::{
    ListText, PAGE_BYTES_MAX, TEXT_BYTES_MAX, check_count, decode, limit_for, read_bytes, read_text,
};
