use crate::time::Wall;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;
use serde::{Deserialize, Serialize};

/// Identifies a machine by its host name, its IP address, or both. Host names are compared without
/// regard to case.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MachineId {
    /// The host name; empty if only the address is given.
    pub hostname: String,
    /// The IP address; empty if only the host name is given.
    pub ip: String,
}

impl MachineId {
    fn key(&self) -> impl Iterator<Item = u8> {
        let name = self.hostname.bytes().map(|byte| byte.to_ascii_lowercase());
        name.chain([0]).chain(self.ip.bytes())
    }
}

impl PartialEq for MachineId {
    fn eq(&self, other: &MachineId) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for MachineId {}

impl PartialOrd for MachineId {
    fn partial_cmp(&self, other: &MachineId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for MachineId {
    fn cmp(&self, other: &MachineId) -> Ordering {
        self.key().cmp(other.key())
    }
}

/// Prints the machine as JSON, as in operators' requests.
impl fmt::Display for MachineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = (!self.hostname.is_empty()).then_some(("hostname", &self.hostname));
        let ip = (!self.ip.is_empty()).then_some(("ip", &self.ip));
        f.write_str("{")?;
        for (i, (key, value)) in [name, ip].into_iter().flatten().enumerate() {
            let separator = if i == 0 { "" } else { "," };
            write!(f, "{separator}\"{key}\":{value:?}")?;
        }
        f.write_str("}")
    }
}

/// When a machine will be unavailable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unavailability {
    /// The start, in nanoseconds since the Unix epoch.
    pub start_nanos: i64,
    /// The duration in nanoseconds; `None` means without end.
    pub duration_nanos: Option<i64>,
}

impl Unavailability {
    /// Whether the maintenance begins within 15 minutes, or has begun. The machine then gets no
    /// holds and no preemptions: schedulers leave it, and a hold needs time to complete.
    #[must_use]
    pub fn excludes_claims(self, now: Wall) -> bool {
        const AHEAD_NANOS: i64 = 15 * 60 * 1_000_000_000;
        let now = now.0.saturating_mul(1_000_000);
        let start = self.start_nanos;
        let length = self.duration_nanos;
        let is_over = length.is_some_and(|nanos| start.saturating_add(nanos) <= now);
        start.saturating_sub(AHEAD_NANOS) <= now && !is_over
    }
}

/// Machines that will be unavailable at the same time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The machines.
    pub machines: Vec<MachineId>,
    /// When the machines will be unavailable.
    pub unavailability: Unavailability,
}

/// The state of a machine in the maintenance schedule. Machines that are up are not recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MachineMode {
    /// Frameworks receive inverse offers for the machine's agents.
    Draining,
    /// The machine's agents are shut down and cannot register.
    Down,
}

/// A machine in the maintenance schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// The machine's state.
    pub mode: MachineMode,
    /// When the machine will be unavailable.
    pub unavailability: Unavailability,
}

/// A framework's answer to an inverse offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InverseOfferAnswer {
    /// The framework will leave the agent in time.
    Accepted,
    /// The framework will not leave the agent.
    Declined,
}

/// One framework's answer to an inverse offer, which asks it to leave an agent for maintenance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InverseOfferStatus {
    /// The framework that answered.
    pub framework_id: crate::ids::FrameworkId,
    /// The framework's answer.
    pub answer: InverseOfferAnswer,
    /// When the framework answered.
    pub at: Wall,
}
