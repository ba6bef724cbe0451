//! Reads clusters and workloads from a master's state, or from lists of machines and tasks.
//! All inputs are converted to [`Given`].

mod calls;
mod export;
pub mod files;
mod given;
mod live;
mod pages;
pub mod size;
mod state;
pub mod texts;
mod wanted;

pub use export::{AppRules, Exported, read_export};
pub use files::{ColumnName, Mapping, read, read_arrivals, read_lists, read_order};
pub use given::{Given, Lifetime, Platform, UNKNOWN_RULES, Unmodelled};
pub use live::{Ask, read_master};
pub use state::{APPLICATION_LABEL, COST_LABEL, MODEL_ATTRIBUTE, Pages};
pub use texts::{parse_resources, role as read_role};
pub use wanted::Wanted;
