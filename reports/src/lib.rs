//! Turns results into tables, plots and pages.
//!
//! Benchmarks, swarms and failover runs write JSON. A report reads it, compares it with the
//! measured limit or with another system, and writes Markdown, SVG, PNG and one self-contained HTML
//! page to `reports/published/`. Every report states the conditions that it was measured under, and
//! how to repeat it. Tepui's figures are never entered by hand.

pub mod all;
pub mod commands;
pub mod criterion;
pub mod page;
pub mod profile;
mod repeat;
pub mod setup;

pub use page::Report;
pub use setup::Setup;
