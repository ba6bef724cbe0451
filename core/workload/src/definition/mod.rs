//! What a task consists of, in terms that applications and jobs share.

mod check;
mod container;
mod fetch;
mod ports;
mod task;

pub use check::{CheckPort, HealthCheck, Probe};
pub use container::{
    Container, ContainerKind, DiskKind, NamedNetwork, Network, PersistentVolume, Volume,
    VolumeSource,
};
pub use fetch::Fetch;
pub use ports::{Port, Protocol, SERVICE_PORT_LABEL, port_variables, variable_name};
pub use task::{Discovery, TaskSpec, command};

#[cfg(test)]
mod tests;
