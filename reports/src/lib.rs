//! Turns results into tables, plots and pages.
//!
//! A report measures `tepui`, and writes its result as Markdown, with pictures as SVG and raw rows
//! as CSV. In `reports/published/`, reports on the same question share one page. Tepui's figures
//! are never entered by hand.

pub mod all;
mod catalog;
pub mod commands;
mod conditions;
mod csv;
mod markdown;
pub mod overview;
pub mod page;
pub mod profile;
mod release;
pub mod setup;
mod topics;
mod units;

pub use page::Report;
pub use setup::Setup;
