//! Shows results to people: text on standard output, progress, tables, pages and plots. Nothing
//! here depends on what the numbers mean.
//!
//! The feature `plots` brings a drawing library and a font, and `progress` brings progress bars.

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
