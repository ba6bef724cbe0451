//! The parts of a request other than its body.

mod embed;
mod query;
mod route;
mod selector;

pub use embed::{Embed, GroupEmbed};
pub use query::Query;
pub use route::{PodPart, Route};
pub use selector::Selector;
