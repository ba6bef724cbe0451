//! Reads YAML files that users write: clusters, releases, machine types, growth and changes.

mod changes;
mod cluster;
mod types;

pub use changes::read_changes;
pub use cluster::{load as read_cluster, parse as parse_cluster, read_release};
pub use types::{read_growth, read_types};
