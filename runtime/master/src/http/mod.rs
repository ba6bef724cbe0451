//! What a master serves: Tepui's own API and the web UI ([`api`]), Mesos' v1 APIs ([`operator`],
//! [`scheduler`]), and Mesos' classic endpoints ([`mesos`]).

pub mod api;
pub mod cluster;
pub mod endpoints;
pub mod export;
pub mod host_addresses;
pub mod leader;
pub mod master;
pub mod masters;
pub mod mesos;
pub mod needs;
pub mod operator;
pub mod registry_size;
pub mod roles;
pub mod scheduler;
pub mod visible;
