//! What the app scheduler asks agents to run besides tasks: the cluster network and load
//! balancers.
//!
//! The scheduler stores [`HostServices`] among its entries. The driver of the leading master adds
//! them to each heartbeat, so agents contact the scheduler only if they have something to run.

use crate::ids::AgentId;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// Identifies a host to the app scheduler.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HostRef {
    /// In a secure cluster: the id in the host's certificate.
    Certificate(u64),
    /// In an insecure cluster: the id of the host's agent.
    Agent(AgentId),
}

impl fmt::Display for HostRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HostRef::Certificate(id) => write!(f, "host {}", crate::access::HostId(*id)),
            HostRef::Agent(id) => write!(f, "agent {id}"),
        }
    }
}

/// The settings of the load balancer on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerHost {
    /// The host's name, for messages.
    pub hostname: String,
    /// The address to listen on. `None` for all of the host's addresses.
    pub ip: Option<String>,
    /// The port for HTTP.
    pub http_port: u16,
    /// The port for HTTPS.
    pub https_port: u16,
    /// The addresses or subnets of other load balancers in front of this one, whose
    /// `X-Forwarded-Proto` and `X-Forwarded-For` headers are trusted.
    pub trusted_proxies: Vec<String>,
}

/// Which hosts run the cluster network, and which run a load balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostServices {
    /// Whether the cluster network is enabled.
    pub has_network: bool,
    /// The hosts that run a load balancer. They may view all apps and read their certificates.
    pub balancers: BTreeMap<HostRef, BalancerHost>,
}

impl HostServices {
    /// The stored name of the only scheduler whose host services count: `tepui service` with its
    /// default framework name.
    pub const SCHEDULER: &str = "service/marathon";

    /// The key of the scheduler's entry.
    pub const KEY: &str = "host-services";
}

/// The host services, and the scheduler instance from which agents get the details.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostAssignment {
    /// The `host:port` of the scheduler instance that was elected last.
    pub scheduler: String,
    /// What the hosts run.
    pub services: HostServices,
}
