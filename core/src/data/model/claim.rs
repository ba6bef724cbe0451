//! Claims: a scheduler asks the master to make room for work that fits no offer.

use super::{AgentInfo, AgentRule};
use crate::ids::{AgentId, TaskId};
use crate::resources::{Quantities, Role, Scalar};
use crate::time::Wall;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};
use thiserror::Error;

/// The maximum number of claims of one framework.
pub const CLAIMS_MAX: usize = 256;

/// The maximum length of each list of a claim, and the maximum number of parts of a gang.
pub const CLAIM_AGENTS_MAX: usize = 10_000;

/// The maximum length of a claim's name, in bytes.
pub const CLAIM_NAME_MAX: usize = 512;

/// The longest time for which a claim gathers capacity. A longer [`Claim::hold_for`] is reduced.
pub const HOLD_FOR_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The longest time for which the resources of an ended task are kept for its replacement.
pub const VACANCY_MAX: Duration = Duration::from_secs(5 * 60);

/// How many ended tasks an app lists in [`Claim::replaces`].
pub const REPLACED_MAX: usize = 100;

/// Waiting work of a framework: `count` equal parts, each on one agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Claim {
    /// The app, job or submission that waits. Unique among the framework's claims.
    pub name: String,
    /// One of the framework's roles.
    pub role: Role,
    /// What one part needs, including its executor.
    pub amounts: Quantities,
    /// The number of parts that wait.
    pub count: u32,
    /// The maximum number of parts on one agent.
    pub per_agent_max: Option<u32>,
    /// Whether the parts are useful only if all of them fit, as those of a gang.
    pub together: bool,
    /// An agent must satisfy all rules of at least one group. Without groups, every agent does.
    /// Attributes that are numbers or ranges are compared as text.
    pub agents: Vec<Vec<AgentRule>>,
    /// If not empty, only these agents are suitable.
    pub only: Vec<AgentId>,
    /// Agents that are not suitable.
    pub avoid: Vec<AgentId>,
    /// Host ports that each part needs. An agent on which one of them is in use is not suitable.
    pub ports: Vec<u16>,
    /// Whether resources that are reserved for the role are of no use to the work.
    pub unreserved_only: bool,
    /// How long the master may gather capacity, from the start of the hold. `None` applies the
    /// master's hold timeout.
    pub hold_for: Option<Duration>,
    /// The ended tasks that this work replaces. If the framework runs apps, the master keeps their
    /// resources from other work.
    #[serde(default)]
    pub replaces: Vec<EndedTask>,
    /// Whether the work cannot start yet. Such a claim only keeps the resources of
    /// [`Claim::replaces`], and is not listed.
    #[serde(default)]
    pub is_dormant: bool,
    /// Whether the claim gets only the resources of [`Claim::replaces`]. It then neither gathers
    /// nor preempts.
    #[serde(default)]
    pub takes_only_own: bool,
}

/// An entry of [`Claim::replaces`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedTask {
    /// The agent on which it ran.
    pub agent_id: AgentId,
    /// Its id.
    pub task_id: TaskId,
}

/// Why a claim is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ClaimError {
    /// The name is empty, too long, or has control characters.
    #[error("its name must have 1 to {CLAIM_NAME_MAX} bytes, and no control characters")]
    Name,
    /// The claim needs no resources, or has no parts.
    #[error("it asks for nothing: its amounts, count and parts per agent must be above zero")]
    Empty,
    /// An amount is negative or too large.
    #[error("its amount of '{0:.64}' is out of range")]
    Amount(String),
    /// A list is too long, or a gang has too many parts.
    #[error("it has more than {CLAIM_AGENTS_MAX} {0}")]
    Many(&'static str),
}

impl Claim {
    /// Creates a claim for one part on any agent.
    #[must_use]
    pub fn new(name: impl Into<String>, role: Role, amounts: Quantities) -> Claim {
        Claim {
            name: name.into(),
            role,
            amounts,
            count: 1,
            per_agent_max: None,
            together: false,
            agents: Vec::new(),
            only: Vec::new(),
            avoid: Vec::new(),
            ports: Vec::new(),
            unreserved_only: false,
            hold_for: None,
            replaces: Vec::new(),
            is_dormant: false,
            takes_only_own: false,
        }
    }

    /// Checks the name, the amounts and the lengths of the lists.
    ///
    /// # Errors
    /// The first reason why a master would reject the claim.
    pub fn check(&self) -> Result<(), ClaimError> {
        let name = &self.name;
        if name.is_empty() || name.len() > CLAIM_NAME_MAX || name.contains(char::is_control) {
            return Err(ClaimError::Name);
        }
        if self.amounts.is_zero() || self.count == 0 || self.per_agent_max == Some(0) {
            return Err(ClaimError::Empty);
        }
        for (name, milli) in self.amounts.iter() {
            if !(1..=Scalar::MAX.milli()).contains(&milli) {
                return Err(ClaimError::Amount(name.into()));
            }
        }
        let rules: usize = self.agents.iter().map(Vec::len).sum();
        let gang = if self.together { self.count } else { 0 };
        let lengths = [
            (gang as usize, "parts that must start together"),
            (rules + self.agents.len(), "rules"),
            (self.only.len().max(self.avoid.len()), "agents in a list"),
            (self.replaces.len(), "ended tasks"),
            (self.ports.len(), "ports"),
            (self.amounts.rest().len(), "resources"),
        ];
        for (length, what) in lengths {
            if length > CLAIM_AGENTS_MAX {
                return Err(ClaimError::Many(what));
            }
        }
        Ok(())
    }

    /// Whether the agent satisfies [`Claim::agents`].
    #[must_use]
    pub fn accepts(&self, agent: &AgentInfo) -> bool {
        let all_hold = |rules: &Vec<AgentRule>| rules.iter().all(|rule| rule.holds_as_text(agent));
        self.agents.is_empty() || self.agents.iter().any(all_hold)
    }

    /// The maximum number of parts on one agent. Two parts cannot use the same host port.
    #[must_use]
    pub fn parts_per_agent(&self) -> Option<u32> {
        if self.ports.is_empty() {
            self.per_agent_max
        } else {
            Some(1)
        }
    }
}

/// One entry of Mesos' `REQUEST` call: a claim for one part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResourceRequest {
    /// The agent; `None` for any.
    pub agent_id: Option<AgentId>,
    /// The role; `None` for the framework's first one.
    pub role: Option<Role>,
    /// What the part needs.
    pub amounts: Quantities,
}

/// What the master currently does for a claim.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    IntoStaticStr,
    VariantArray,
)]
#[strum(serialize_all = "snake_case")]
pub enum ClaimState {
    /// The claim is new, or a new leader still waits for its agents.
    Pending,
    /// The master holds nothing for the claim.
    Waiting,
    /// The master holds capacity as it becomes free.
    Holding,
    /// Tasks are being stopped for the claim.
    Preempting,
    /// The held capacity suffices, and is offered.
    Ready,
    /// A hold ended without a launch, so the master waits before it holds again.
    Resting,
    /// The work would exceed a quota limit of its role.
    OverQuota,
    /// The work would not fit even on empty agents.
    Impossible,
    /// The framework's principal lacks the permission.
    Denied,
}

impl ClaimState {
    /// All states.
    pub const ALL: &[ClaimState] = <ClaimState as VariantArray>::VARIANTS;

    /// The name in JSON and metrics, such as `over_quota`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// Completes a sentence whose subject is the waiting work.
impl fmt::Display for ClaimState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ClaimState::Pending => "waits for an offer",
            ClaimState::Waiting => "waits for free capacity",
            ClaimState::Holding => "has capacity held for it as it becomes free",
            ClaimState::Preempting => "waits for preempted tasks to stop",
            ClaimState::Ready => "is offered the capacity that was held for it",
            ClaimState::Resting => "waits, because its last hold ended without a launch",
            ClaimState::OverQuota => "would exceed a quota limit of its role",
            ClaimState::Impossible => "would not fit even if all suitable agents were empty",
            ClaimState::Denied => "lacks the permission to claim resources",
        })
    }
}

/// The capacity that is held for a claim on one agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hold {
    /// The agent.
    pub agent_id: AgentId,
    /// How many of the claim's parts are planned on the agent.
    pub parts: u32,
    /// What is held so far, whether it is in an offer or not.
    pub held: Quantities,
    /// Whether `held` suffices for `parts`.
    pub is_complete: bool,
}

/// What the master reports about a claim.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClaimStatus {
    /// The claim's name.
    pub name: String,
    /// What the master does for the claim.
    pub state: ClaimState,
    /// The agents on which capacity is held.
    pub holds: Vec<Hold>,
    /// The number of tasks that are being stopped for the claim.
    pub victims: u32,
    /// When the hold or the rest ends.
    pub until: Option<Wall>,
    /// The agents on which no claim can be served now, because they are deactivated, disconnected
    /// or close to maintenance. At most [`CLAIM_AGENTS_MAX`]. Only a framework's first claim with
    /// [`Claim::hold_for`] lists them: its scheduler plans with agents that send no offers.
    #[serde(default)]
    pub closed: Vec<AgentId>,
    /// Whether the cluster has enough free capacity in sum, but keeps it for the guarantees of
    /// other roles.
    #[serde(default)]
    pub waits_for_guarantees: bool,
}
