//! Parses the parts of a Marathon API request other than its body: the route, the query parameters
//! and label selectors.

mod embed;
mod query;
mod route;
mod selector;

pub use embed::{Embed, GroupEmbed};
pub use query::Query;
pub use route::{PodPart, Route};
pub use selector::Selector;
