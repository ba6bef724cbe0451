//! Plain data types for the parts of a cluster, which state machines, messages and checkpoints
//! share.
//!
//! Immutable payloads travel in [`Arc`](alloc::sync::Arc)s: a task's description is cloned into
//! messages, checkpoints and views without being copied.

mod agent;
mod claim;
mod command;
mod convert;
mod drain;
mod end;
mod framework;
mod host_services;
mod maintenance;
mod master;
mod named_volume;
mod offer;
mod operation;
mod operator;
mod quota;
mod status;
mod task;
mod wants;

pub use agent::{AgentInfo, Domain};
pub use claim::{
    CLAIM_AGENTS_MAX, CLAIM_NAME_MAX, CLAIMS_MAX, Claim, ClaimError, ClaimState, ClaimStatus,
    EndedTask, HOLD_FOR_MAX, Hold, REPLACED_MAX, ResourceRequest, VACANCY_MAX,
};
pub use command::CommandInfo;
pub use convert::{OperationError, check_resources};
pub use drain::{AgentMark, DrainConfig, DrainInfo, DrainState};
pub use end::EndCause;
pub(crate) use end::SIGNAL_NAMES;
pub use framework::{Capabilities, FrameworkInfo};
pub use host_services::{BalancerHost, HostAssignment, HostRef, HostServices};
pub use maintenance::{
    InverseOfferAnswer, InverseOfferStatus, Machine, MachineId, MachineMode, Unavailability, Window,
};
pub use master::MasterInfo;
pub use named_volume::{
    AppMount, LISTED_USERS_MAX, MOUNTS_MAX, MountReport, NAMED_VOLUMES_MAX, NamedVolume,
    VolumeDirectory, VolumeRef, VolumeUser, VolumeUsers,
};
pub use offer::{Filters, InverseOffer, MalformedTask, Offer, OfferOperation};
pub use operation::{OperationState, OperationStatus, ResourceOperation};
pub use operator::OperatorState;
pub use quota::{Limits, Quota, listed};
pub use status::{Reason, Source, StatusUpdate, TaskStatus, Termination};
pub use task::{ExecutorInfo, Label, TaskInfo, TaskState};
pub use wants::{AgentRule, OfferConditions, Pattern, PatternError, Property, Test, Wants};
