//! The causes for which a framework receives no suitable offers, and their remedies.

use super::Wanted;
use crate::ids::{AgentId, FrameworkId};
use crate::model::Limits;
use crate::resources::{Quantities, Role, Scalar};
use crate::time::Wall;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The maximum number of agents that a [`Finding`] lists.
pub const NEAREST_MAX: usize = 5;

/// The answer to a [`Question`](super::Question).
#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    /// The number of agents in the cluster.
    pub agents: usize,
    /// How many agents can be offered to the framework in the next cycle, unless other frameworks
    /// receive them first.
    pub agents_ready: usize,
    /// All causes that were found, in the order of [`Cause::code`]. Never empty.
    pub findings: Vec<Finding>,
}

impl Explanation {
    /// The main cause: the first that blocks all offers or, if there is none, the one that affects
    /// the most agents.
    #[must_use]
    pub fn main(&self) -> &Finding {
        let mut findings = self.findings.iter();
        let total = findings.clone().find(|finding| finding.stops_all);
        let most = || findings.by_ref().rev().max_by_key(|finding| finding.agents);
        total.or_else(most).expect("there is at least one finding")
    }

    /// Inserts a finding so that the list stays sorted by the rank of each finding's cause.
    pub fn insert(&mut self, finding: Finding) {
        let rank = finding.cause.rank();
        let before = |other: &Finding| other.cause.rank() < rank;
        let at = self.findings.partition_point(before);
        self.findings.insert(at, finding);
    }

    /// The codes of all possible causes that are not among this explanation's findings, and are
    /// therefore ruled out.
    pub fn ruled_out(&self) -> impl Iterator<Item = &'static str> {
        let is_found = |code: &&str| {
            self.findings
                .iter()
                .any(|found| found.cause.code() == *code)
        };
        CODES.into_iter().filter(move |code| !is_found(code))
    }
}

/// One reason why a framework does not get the offers it needs, with the agents that it affects and
/// the possible remedies.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// The cause.
    pub cause: Cause,
    /// Whether this cause blocks all offers: it applies to every agent with enough free resources
    /// or, if there is no such agent, to every agent.
    pub stops_all: bool,
    /// How many agents the cause affects. A cause that is unrelated to agents counts all of them.
    pub agents: usize,
    /// At most [`NEAREST_MAX`] of the affected agents, those closest to being usable first: sorted
    /// by how many other causes affect them, and then by how many resources they lack.
    pub nearest: Vec<Near>,
    /// What would help, best first. Each remedy removes this cause, on the agents that it names or
    /// on all agents. Other causes may remain.
    pub remedies: Vec<Remedy>,
}

/// An agent to which a cause of missing offers applies, with its free resources and the amounts
/// that it lacks.
#[derive(Clone, Debug, PartialEq)]
pub struct Near {
    /// The id of the affected agent.
    pub agent_id: AgentId,
    /// Whether this cause is the only one that prevents an offer of the agent.
    pub only_cause: bool,
    /// The agent's free resources, including those reserved for other roles.
    pub free: Quantities,
    /// The amounts that the agent lacks. Zero if it has enough.
    pub missing: Quantities,
}

/// A role whose guarantee is not met.
#[derive(Clone, Debug, PartialEq)]
pub struct Unmet {
    /// The role whose guarantee is not met.
    pub role: Role,
    /// The role's guarantees.
    pub guarantees: Quantities,
    /// The amounts that the role currently consumes.
    pub consumed: Quantities,
}

/// A competing framework that is served first.
#[derive(Clone, Debug, PartialEq)]
pub struct Rival {
    /// The id of the competing framework.
    pub framework_id: FrameworkId,
    /// The name of the competing role.
    pub role: Role,
    /// The weighted dominant share of the role.
    pub share: f64,
}

/// A framework that holds unanswered offers.
#[derive(Clone, Debug, PartialEq)]
pub struct Holder {
    /// The framework that holds the offers.
    pub framework_id: FrameworkId,
    /// The amounts of resources that are offered to this framework on the affected agents.
    pub amounts: Quantities,
    /// When the oldest of the offers that this framework holds was created, if that is known.
    pub since: Option<Wall>,
}

/// Why a framework receives no suitable offers. [`Cause::code`] lists the short codes that the web
/// UI and commands show.
#[derive(Clone, Debug, PartialEq)]
pub enum Cause {
    /// A new leader makes no offers until enough agents have returned, because quotas are set.
    Recovering {
        /// How many agents have re-registered with the new leader.
        agents: usize,
        /// How many agents must have returned before the leader starts to make offers.
        needed: usize,
        /// The time at which the master starts to send offers, even if too few agents have
        /// registered again by then.
        until: Wall,
    },
    /// There are no agents.
    NoAgents,
    /// Agents are excluded from offers.
    SetAside {
        /// How many of the excluded agents are disconnected.
        disconnected: usize,
        /// How many of the excluded agents have a full disk.
        full: usize,
        /// How many of the excluded agents are down for maintenance.
        down: usize,
        /// How many of the excluded agents are not on the whitelist.
        unlisted: usize,
    },
    /// The framework's scheduler is not subscribed.
    Disconnected {
        /// When the scheduler disconnected, if known.
        since: Option<Wall>,
        /// When the framework and its tasks will be removed, if known.
        ends_at: Option<Wall>,
    },
    /// Only agents have reported the framework: no scheduler has subscribed since this leader was
    /// elected.
    NotReturned {
        /// When this leader was elected.
        since: Wall,
    },
    /// The framework has suppressed offers in the role.
    Suppressed {
        /// The role in which the framework has suppressed offers.
        role: Role,
    },
    /// The framework is not subscribed to the role.
    OtherRoles {
        /// The role that the framework is not subscribed to.
        role: Role,
        /// The roles to which the framework is subscribed instead.
        roles: Vec<Role>,
    },
    /// The framework itself has offers that it has not answered.
    OwnOffers {
        /// The amounts of resources that these unanswered offers contain on the affected agents.
        amounts: Quantities,
        /// When the oldest unanswered offer was made, if known.
        since: Option<Wall>,
        /// How many offers the framework has on all agents.
        offers: usize,
    },
    /// The framework has declined the free resources, and the resulting offer filters have not
    /// expired yet.
    Filtered {
        /// The earliest time at which the filters on one of the agents expire, so that the agent
        /// may be offered again.
        first_ends_at: Wall,
    },
    /// The framework uses its offers, but the master or agents reject its tasks.
    LaunchesFail {
        /// How many launches failed since the last one that succeeded.
        times: u64,
        /// The error message of the last failed launch.
        message: String,
    },
    /// Agents have GPUs, but the framework lacks the capability `GPU_RESOURCES`.
    NeedsGpuCapability,
    /// Agents are in other regions, but the framework lacks the capability `REGION_AWARE`.
    NeedsRegionCapability,
    /// The free resources are revocable, shared or have refined reservations, but the framework
    /// lacks the required capability.
    NeedsCapabilities {
        /// The missing capabilities, as Mesos names them.
        names: Vec<&'static str>,
    },
    /// The framework's offer constraints exclude agents.
    Excluded,
    /// The free resources reach the cluster-wide minimum for offers, but not the minimum that the
    /// framework has set itself.
    OwnMinimum {
        /// The minimum amounts. An offer must contain at least one of them.
        least: Vec<Quantities>,
    },
    /// The role is at the limit of its quota.
    AtLimit {
        /// The top-level role that has the quota.
        role: Role,
        /// The role's quota limits.
        limits: Limits,
        /// The amounts that the role currently consumes.
        consumed: Quantities,
    },
    /// Free resources are kept for the guarantees of other roles.
    Guaranteed {
        /// The amounts of resources that are free in the whole cluster.
        free: Quantities,
        /// The roles whose guarantees are not met.
        roles: Vec<Unmet>,
    },
    /// Other frameworks have a smaller share, and are served first.
    OthersFirst {
        /// The weighted dominant share of the framework's role.
        share: f64,
        /// How many frameworks are served first.
        ahead: usize,
        /// The frameworks that receive offers before this one, limited to the first [`NEAREST_MAX`]
        /// of them.
        first: Vec<Rival>,
    },
    /// All resources of the agent are in use.
    InUse,
    /// The free resources are reserved for other roles.
    Reserved {
        /// Each of these other roles, with the free resources that are reserved for it.
        roles: Vec<(Role, Quantities)>,
    },
    /// The remaining resources are too small for an offer.
    TooSmall {
        /// The minimum amounts. An offer must contain at least one of them.
        least: Vec<Quantities>,
    },
    /// Other frameworks have not answered their offers.
    OthersOffers {
        /// The frameworks, sorted by the number of offered agents, highest first.
        holders: Vec<Holder>,
    },
    /// The task is larger than the whole agent.
    TooLarge {
        /// The largest amount of each resource that one agent has in total.
        largest: Quantities,
    },
    /// No agent has enough free resources.
    TooLittle {
        /// The largest amount of each resource that is free on one agent.
        most: Quantities,
    },
    /// The cluster has enough free resources in total, but no single agent does.
    InPieces {
        /// The total of the free resources on all agents.
        free: Quantities,
        /// The largest amount of each resource that is free on one agent.
        most: Quantities,
    },
    /// The ports that the task needs are not free.
    Ports,
    /// The agent's GPUs are not of a model that the task accepts.
    GpuModel,
    /// Nothing blocks the framework: it receives the next offer. Only frameworks in the same
    /// top-level role may delay it, if they are served first.
    Nothing,
}

/// The codes of all causes.
const CODES: [&str; 28] = [
    "A2", "A3", "A4", "B1", "B2", "B3", "B4", "B5", "B6", "B7", "B8", "B9", "B10", "B11", "B12",
    "C1", "C2", "C3", "D1", "D2", "D3", "D4", "E1", "E2", "E3", "E4", "E5", "G1",
];

impl Cause {
    /// The short name of the cause. Causes are ordered by it: A is about the cluster, B about the
    /// framework, C about other roles, D about free resources, E about the task.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        CODES[self.rank()]
    }

    /// The index in [`CODES`].
    pub const fn rank(&self) -> usize {
        match self {
            Cause::Recovering { .. } => 0,
            Cause::NoAgents => 1,
            Cause::SetAside { .. } => 2,
            Cause::Disconnected { .. } => 3,
            Cause::NotReturned { .. } => 4,
            Cause::Suppressed { .. } => 5,
            Cause::OtherRoles { .. } => 6,
            Cause::OwnOffers { .. } => 7,
            Cause::Filtered { .. } => 8,
            Cause::LaunchesFail { .. } => 9,
            Cause::NeedsGpuCapability => 10,
            Cause::NeedsRegionCapability => 11,
            Cause::NeedsCapabilities { .. } => 12,
            Cause::Excluded => 13,
            Cause::OwnMinimum { .. } => 14,
            Cause::AtLimit { .. } => 15,
            Cause::Guaranteed { .. } => 16,
            Cause::OthersFirst { .. } => 17,
            Cause::InUse => 18,
            Cause::Reserved { .. } => 19,
            Cause::TooSmall { .. } => 20,
            Cause::OthersOffers { .. } => 21,
            Cause::TooLarge { .. } => 22,
            Cause::TooLittle { .. } => 23,
            Cause::InPieces { .. } => 24,
            Cause::Ports => 25,
            Cause::GpuModel => 26,
            Cause::Nothing => 27,
        }
    }
}

/// An action that removes a cause.
#[derive(Clone, Debug, PartialEq)]
pub enum Remedy {
    /// Start agents, each with at least these amounts free.
    AddAgents {
        /// The amounts that must be free on each new agent.
        each: Quantities,
    },
    /// Bring agents back: restart disconnected ones, reactivate drained and deactivated ones.
    Reactivate {
        /// The agents to bring back: those that come closest to fitting the request.
        agents: Vec<AgentId>,
    },
    /// Start the framework's scheduler again, with the same framework id.
    Subscribe,
    /// Subscribe to this role too.
    SubscribeTo(Role),
    /// The scheduler must revive its offers in this role. Restarting it often does.
    Revive(Role),
    /// Rescind the offers of these frameworks. An offer timeout does this automatically.
    Rescind {
        /// The frameworks whose offers to rescind.
        frameworks: Vec<FrameworkId>,
    },
    /// Remove the framework's filters.
    ForgetFilters,
    /// Subscribe with these capabilities.
    Declare {
        /// The capabilities, as Mesos names them.
        capabilities: Vec<&'static str>,
    },
    /// Change the framework's offer constraints, so that they include an agent.
    ChangeConstraints,
    /// Lower the framework's minimum for offers, or remove it.
    LowerMinimum,
    /// Raise the limits of a role's quota.
    RaiseLimits {
        /// The role whose quota limits should be raised.
        role: Role,
        /// The new limits of the resources that must change.
        to: Vec<(Arc<str>, Scalar)>,
    },
    /// Lower the guarantees of roles to the amounts that these roles currently have.
    LowerGuarantees {
        /// The roles with their new guarantees.
        roles: Vec<(Role, Quantities)>,
    },
    /// Set a role's weight, so that the framework is served next.
    SetWeight {
        /// The role whose weight should be changed.
        role: Role,
        /// The smallest weight that is enough.
        to: Scalar,
    },
    /// Wait: others are served first, and then it is the framework's turn.
    Wait,
    /// Unreserve an agent's free resources that are reserved for other roles.
    Unreserve {
        /// The agent whose reservations should be removed.
        agent_id: AgentId,
        /// The agent's free resources that are reserved for other roles.
        amounts: Quantities,
    },
    /// Request fewer resources: a task of this size fits on an agent now.
    Shrink {
        /// The agent on which the smaller task fits.
        agent_id: AgentId,
        /// The task size that fits.
        to: Wanted,
    },
    /// Kill tasks that use these amounts on an agent.
    EndTasks {
        /// The agent on which tasks must be killed.
        agent_id: AgentId,
        /// The amounts of resources that killing tasks must free.
        amounts: Quantities,
    },
    /// Use other ports, or let the scheduler choose them from the offer.
    OtherPorts,
    /// Accept other models of GPUs.
    OtherModels,
    /// Correct the task: the message of the failed launch names the mistake.
    CorrectTask,
}
