//! Renders results for users: text on standard output, progress bars, tables, HTML pages and plots.
//! Nothing here depends on what the numbers mean.
//!
//! The feature `plots` adds a drawing library and a font, and the feature `progress` adds progress
//! bars.

mod flags;
mod html;
mod page;
#[cfg(feature = "plots")]
mod plot;
#[cfg(feature = "progress")]
pub mod progress;
pub mod say;
mod table;
mod text;

pub use flags::with_both_spellings;
pub use html::escape;
pub use page::Page;
#[cfg(feature = "plots")]
pub use plot::{
    Curve, Curves, Groups, Heat, Plot, Row, Series, Shape, Spread, Spreading, Stacks, Tone,
};
pub use table::{Cell, Table};
pub use text::{is_plain, plain, symbol};
