//! What a task consists of, in terms that apps and jobs share.

mod check;
mod container;
mod conventions;
mod fetch;
mod group;
mod limits;
mod mount;
mod nesting;
mod options;
mod ports;
mod secrets;
mod task;
mod user;

pub use check::{CheckPort, CheckResult, HealthCheck, Probe};
pub use container::{
    Container, ContainerKind, DiskKind, LinuxInfo, NamedNetwork, Network, PersistentVolume, Volume,
    VolumeSource,
};
pub use conventions::{Conventions, default_kill_grace};
pub use fetch::Fetch;
pub use group::{GroupMember, GroupSpec, SharedDirectory, TaskAmounts};
pub use limits::{Limit, ResourceLimits};
pub use mount::Mount;
pub use options::{
    ConfigFile, ContainerOptions, ExtraHost, OptionProblem, Sealed, Surroundings, Tmpfs, Ulimit,
};
pub use ports::{Port, Protocol, SERVICE_PORT_LABEL, port_variables, variable_name};
pub use secrets::{FileAccess, SecretVersions, Secrets};
pub use task::{ARGUMENT_BYTES_MAX, Discovery, TaskSpec, command};
pub use user::DefaultUser;

#[cfg(test)]
mod tests;
