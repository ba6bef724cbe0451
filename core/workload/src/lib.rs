//! What services and jobs share: containers, constraints, and placing tasks on offers.
//!
//! # Map
//!
//! - `definition`: what a task consists of ([`TaskSpec`]), and its translation to `TaskInfo`.
//! - `messages`: the parts of Mesos' messages that the core's model does not contain.
//! - `constraint`: where instances may run ([`Constraint`]), and where they do ([`Census`]).
//! - `pool`: the offers of one step, the choice among them, and claims for work that fits none
//!   ([`Pool`]).
//! - `named`: where named volumes are, for work that mounts them ([`KnownVolumes`]).
//! - `why`: why work did not fit ([`Explanation`]).
//! - [`attempts`]: the life cycle of tasks that run to an end.
//! - `kills`: tasks that are killed until they have ended ([`Kills`]).
//! - `requests`: the [`Basis`] of a plan, and the results of requests with a [`RequestKey`].
//!
//! # One step of a scheduler
//!
//! ```text
//! pool.on_event(now, event);                 // every event
//! pool.wake();                               // if there is new work, or work has changed
//! if pool.has_offers() {
//!     for work in waiting {
//!         for placement in pool.place(now, &demand, &mut work.census, &mut work.waiting) {
//!             work.census.add(&placement.agent);
//!             pool.launch(&placement, spec.into_task(task_id, &placement));
//!         }
//!         pool.keep_held(&work.name);
//!     }
//! }
//! pool.claim(terms, &work.needs, work.missing, &work.census);    // for work that has changed
//! pool.settle(now, is_work_left, &mut step.calls);    // at the end of every step
//! ```
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod agent;
pub mod attempts;
mod constraint;
mod definition;
mod entries;
mod kills;
mod messages;
mod named;
mod pool;
mod preemption;
mod requests;
mod why;

pub use agent::Agent;
pub use constraint::{Census, Condition, Constraint, ConstraintError, Operator};
pub use definition::{
    ARGUMENT_BYTES_MAX, CheckPort, CheckResult, ConfigFile, Container, ContainerKind,
    ContainerOptions, Conventions, DefaultUser, Discovery, DiskKind, ExtraHost, Fetch, FileAccess,
    GroupMember, GroupSpec, HealthCheck, Limit, LinuxInfo, Mount, NamedNetwork, Network,
    OptionProblem, PersistentVolume, Port, Probe, Protocol, ResourceLimits, SERVICE_PORT_LABEL,
    Sealed, SecretVersions, Secrets, SharedDirectory, Surroundings, TaskAmounts, TaskSpec, Tmpfs,
    Ulimit, Volume, VolumeSource, command, default_kill_grace, port_variables, variable_name,
};
pub use entries::{entries_below, put_entry};
pub use kills::Kills;
pub use messages::{
    check_result, ip_addresses, needed_sigkill, uncovered_volumes, with_other_regions, with_roles,
};
pub use named::{KnownVolumes, Unmountable, volume_names};
pub use pool::{
    CLAIM_AFTER, ClaimRank, ClaimTerms, Demand, Fit, GROUP_BY_TIMEOUT, Needs, OfferedReservation,
    OfferedVolume, Placement, Pool, VolumeCounts, is_maintenance_due, reservation_key,
};
pub use preemption::was_preempted;
pub use requests::{
    Basis, InvalidBasis, KeyError, REQUEST_RESULTS_MAX, RequestKey, RequestResult, RequestResults,
};
pub use why::{Explanation, FunnelRow, Reason, UnusedOffer, Waiting};
