//! Read-only views of a leader's state, for operators, tools and metrics.

mod claims;
mod explain;
mod figures;
mod roles;
mod snapshot;
mod summary;

pub use claims::{ClaimView, HOARDING_AFTER, Hoarder, VictimView};
pub use explain::Waiting;
pub use figures::FrameworkFigures;
pub use roles::{MaintenanceStatus, RoleView};
pub use snapshot::{
    AgentPart, EndedPart, EndedTaskPart, FrameworkPart, KnownTask, LostPart, Snapshot, TaskPart,
};
pub use summary::Summary;
