use crate::ids::AgentId;
use crate::resources::{Attributes, Resources};
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// An agent's failure domain, for frameworks that spread their tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Domain {
    /// The name of the agent's region. Different regions are geographically far apart.
    pub region: String,
    /// The zone within the region. Machines in one zone may fail together.
    pub zone: String,
}

/// An agent's description, as the agent reports it and the registry stores it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AgentInfo {
    /// Assigned by the master that admits the agent; `None` before the first registration.
    pub id: Option<AgentId>,
    /// The host name that offers contain.
    pub hostname: String,
    /// The host's IP address, by which maintenance schedules may identify the machine. Empty if
    /// unknown.
    pub ip: String,
    /// The port on which the agent serves executors and operators.
    pub port: u16,
    /// All resources of the agent, including static reservations.
    pub resources: Resources,
    /// Attributes by which frameworks may select agents.
    pub attributes: Attributes,
    /// The agent's failure domain, if the operator configured one.
    pub domain: Option<Domain>,
    /// The host whose certificate the agent has registered with; `None` without a certificate. The
    /// master's driver sets this in each registration, whatever the agent has sent.
    #[serde(default)]
    pub host: Option<u64>,
}
