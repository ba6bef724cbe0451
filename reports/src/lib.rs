//! Turns results into tables, plots and pages.
//!
//! Benchmarks, swarms and failover runs write JSON. A report reads it, compares it with the
//! measured limit or with another system, and writes Markdown, SVG, PNG and one self-contained HTML
//! page. In `reports/published/`, reports on the same question share one Markdown page. Every
//! report states the conditions that it was measured under, and how to repeat it.
//! Tepui's figures are never entered by hand.

pub mod all;
mod catalog;
pub mod commands;
pub mod criterion;
mod inputs;
mod markdown;
pub mod overview;
pub mod page;
pub mod profile;
mod repeat;
pub mod setup;
mod topics;

pub use page::Report;
pub use setup::Setup;
