//! What the leader reports about a host that has, or may have, a copy of an agent's work directory.

use alloc::sync::Arc;
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::AgentInfo;
use tepui_core::time::Wall;

/// What the leader has found out about a second host that claims the identity of an existing agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConflictKind {
    /// The second host that claims the agent's id runs at the same time as the agent, and is
    /// refused.
    BothLive,
    /// The agent is disconnected, and another host claims its identity with an older copy of its
    /// data. The leader refuses that host.
    OlderCopy,
    /// The other host was accepted as the agent, although its volumes may be older than the
    /// agent's.
    Unverified {
        /// When the volumes on the other host were last in use.
        used_at: Wall,
    },
    /// The other host was refused as a copy before, and the agent has since left the cluster. The
    /// host is still refused.
    OriginalLeft,
}

/// Two hosts with the identity of one agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Conflict {
    /// The agent id that both hosts claim.
    pub agent_id: AgentId,
    /// The kind of conflict.
    pub kind: ConflictKind,
    /// The agent's description in the registry when the other host asked to register. If the agent
    /// has already left the cluster, the registry has no description, and this field equals
    /// `other`.
    pub registered: Arc<AgentInfo>,
    /// The agent description that the second host sent when it asked to register under the same id.
    pub other: Arc<AgentInfo>,
    /// When the conflict was detected.
    pub since: Wall,
}

struct Address<'a>(&'a AgentInfo);

impl fmt::Display for Address<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Address(info) = self;
        let host = if info.ip.is_empty() {
            &info.hostname
        } else {
            &info.ip
        };
        write!(f, "{host}:{}", info.port)
    }
}

/// Formats a message with both addresses and what the operator should do.
impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let registered = Address(&self.registered);
        let other = Address(&self.other);
        match self.kind {
            ConflictKind::BothLive => write!(
                f,
                "The host at {other} is refused: it has the identity of the running agent at \
                 {registered}. Stop the one that is a copy, move its work directory away, and \
                 add it as a new host"
            ),
            ConflictKind::OlderCopy => write!(
                f,
                "The host at {other} is refused: it has an older copy of the work directory of \
                 the agent at {registered}. Start that agent. If it is lost for good, run `tepui \
                 mark-gone {}`",
                self.agent_id
            ),
            ConflictKind::OriginalLeft => write!(
                f,
                "The host at {other} is refused: it has copies of the volumes of the previous \
                 agent {}, which may be older. If it is the original, or to use the copies, \
                 start its agent with --join_with_cloned_volumes until it has joined. Otherwise \
                 move its work directory away, and add it as a new host",
                self.agent_id
            ),
            ConflictKind::Unverified { .. } => write!(
                f,
                "The agent at {registered} has returned at {other}, and its volumes may be an \
                 older copy. If that host is a clone, stop it and start the original"
            ),
        }
    }
}
