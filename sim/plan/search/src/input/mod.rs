//! Reads clusters and workloads from a master's state, or from lists of machines and tasks.
//! All inputs are converted to [`Given`].

pub mod files;
mod given;
pub mod texts;

pub use files::{ColumnName, Mapping, read, read_arrivals, read_lists, read_order};
pub use given::{Given, Lifetime, Platform};
pub use tepui_packing::input::{
    APPLICATION_LABEL, AppRules, Ask, COST_LABEL, ClusterState, Exported, MODEL_ATTRIBUTE, Pages,
    UNKNOWN_RULES, Unmodelled, Wanted, read_export, read_master, size,
};
pub use texts::{parse_resources, role as read_role};
