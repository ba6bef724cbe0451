//! What hosts send to the app scheduler, and what a launch tells the host.

use crate::{Endpoint, Segments, Subnet, Update, Version, Zone};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;

/// The route of the app scheduler to which an agent posts a [`Poll`] as JSON. The response is an
/// [`Update`].
pub const POLL_PATH: &str = "/v2/network/poll";

/// How long the scheduler delays its response to a [`Poll`] while nothing changes.
pub const POLL_WAIT: Duration = Duration::from_secs(7);

/// The wait of a host that has not adopted its subnet yet. It is not zero, because a host that
/// never adopts it would then poll in a tight loop.
const ADOPTION_WAIT: Duration = Duration::from_millis(100);

/// The name of the cluster network in a task's `NetworkInfo`. It is not a valid CNI name, so no
/// network of an operator can have it.
pub const JOIN_NAME: &str = "_cluster";

/// The name of the network that has only a loopback interface.
pub const LOOPBACK_NAME: &str = "_loopback";

const GROUP_LABEL: &str = "group";
const SEGMENTS_LABEL: &str = "segments";
const VERSION_LABEL: &str = "version";

/// A host's request for changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poll {
    /// The version of the view that the host has processed. `None` requests a snapshot.
    pub applied: Option<Version>,
    /// The host's state.
    pub report: HostReport,
}

/// Decides how long the scheduler delays its response to a [`Poll`].
#[derive(Clone, Copy, Debug)]
pub struct HeldPoll {
    /// The version from which the response starts.
    pub applied: Option<Version>,
    subnet: Option<Subnet>,
    has_problem: bool,
}

impl HeldPoll {
    /// Keeps what the decision needs of a poll.
    #[must_use]
    pub fn of(poll: &Poll) -> HeldPoll {
        HeldPoll {
            applied: poll.applied,
            subnet: poll.report.subnet,
            has_problem: poll.report.problem.is_some(),
        }
    }

    /// How long after the poll's arrival `update` is sent, unless the view changes before. `None`
    /// if it is sent at once.
    #[must_use]
    pub fn delay(&self, update: &Update) -> Option<Duration> {
        if update.is_snapshot || !update.changes.is_empty() {
            None
        } else if update.subnet != self.subnet && !self.has_problem {
            Some(ADOPTION_WAIT)
        } else {
            Some(POLL_WAIT)
        }
    }
}

/// What a host reports about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostReport {
    /// The host's agent.
    pub agent_id: AgentId,
    /// The agent's host name.
    pub hostname: String,
    /// The IP address at which other hosts reach this one.
    pub address: String,
    /// The host's public WireGuard key, in Base64. Empty if it has none.
    pub public_key: String,
    /// The subnet that the host's containers already use. The scheduler grants it if it is free,
    /// which keeps them connected after the masters are restored from an older backup.
    pub subnet: Option<Subnet>,
    /// Why the host cannot run containers on the network, and how to fix that.
    pub problem: Option<String>,
    /// The subnets of the hosts that do not respond through the tunnel.
    pub unresponsive: BTreeSet<Subnet>,
    /// The subnets of the hosts that respond to small packets, but not to full-size ones.
    pub drop_large_packets: BTreeSet<Subnet>,
    /// Why the host cannot run its load balancer, and how to fix that.
    pub balancer_problem: Option<String>,
}

/// How a container joins the cluster network. A launch carries this in the labels of the
/// `NetworkInfo` with the name [`JOIN_NAME`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The absolute path of the group in which the container resolves names. It also determines
    /// the container's zone.
    pub group: String,
    /// The container's segments within its zone.
    pub segments: Segments,
    /// The version of the view at the launch. The host waits briefly for it, so that the container
    /// finds the apps that were created together with its own.
    pub version: Option<Version>,
}

impl Join {
    /// The container's place on the network.
    #[must_use]
    pub fn endpoint(&self) -> Endpoint {
        Endpoint {
            zone: Zone::of_group(&self.group),
            segments: self.segments.clone(),
        }
    }

    /// The labels for the `NetworkInfo`.
    #[must_use]
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::from([(GROUP_LABEL.into(), self.group.clone())]);
        if !self.segments.is_empty() {
            let names = Vec::from_iter(self.segments.0.iter().map(String::as_str));
            labels.insert(SEGMENTS_LABEL.into(), names.join(","));
        }
        if let Some(version) = self.version {
            let text = format!("{}.{}.{}", version.term, version.began, version.changes);
            labels.insert(VERSION_LABEL.into(), text);
        }
        labels
    }

    /// Reads the result of [`Self::labels`]. `None` if the group is missing, or if it or the
    /// segments are invalid.
    #[must_use]
    pub fn from_labels(labels: &BTreeMap<String, String>) -> Option<Join> {
        let group = labels.get(GROUP_LABEL)?;
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'/');
        if !group.starts_with('/') || group.len() > 255 || !group.bytes().all(is_allowed) {
            return None;
        }
        let names = labels.get(SEGMENTS_LABEL).map(|text| text.split(','));
        let segments: Segments = names.into_iter().flatten().collect();
        let are_names = segments.0.iter().all(|name| Segments::is_name(name));
        if !are_names || segments.0.len() > Segments::COUNT_MAX {
            return None;
        }
        Some(Join {
            group: group.clone(),
            segments,
            version: labels.get(VERSION_LABEL).and_then(|text| version(text)),
        })
    }
}

fn version(text: &str) -> Option<Version> {
    let mut parts = text.split('.');
    Some(Version {
        term: parts.next()?.parse().ok()?,
        began: parts.next()?.parse().ok()?,
        changes: parts.next()?.parse().ok()?,
    })
}
