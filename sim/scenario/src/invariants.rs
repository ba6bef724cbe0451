//! Lists the invariants that are checked in every run.

use tepui_core::{agent, allocator, scheduler};
use tepui_core_master as master;
use tepui_core_master::{log, registry};

/// The name of the invariant that is violated when a run has too many events.
pub const NO_PROGRESS: &str = "run.makes-progress";

/// The name of the invariant that nodes of the current and the previous release can read each
/// other's data.
pub const NEIGHBOURS: &str = "releases.neighbours-read-each-other";

/// The names and descriptions of the cluster-wide invariants. The invariants of a single state
/// machine are defined in the core, next to its state.
pub const CLUSTER_INVARIANTS: &[(&str, &str)] = &[
    (
        NO_PROGRESS,
        "a run ends: simulated time advances, and the number of events is bounded",
    ),
    (
        NEIGHBOURS,
        "a node reads what nodes of the neighbouring release send and store, and sends and stores \
         only what they can read",
    ),
    (
        "log.promise-never-goes-back",
        "a replica's promise only grows, between writes and across restarts",
    ),
    (
        "log.promise-is-kept",
        "a replica writes nothing for a ballot below its promise",
    ),
    (
        "log.learned-never-goes-back",
        "what a replica has learned only grows while it runs",
    ),
    (
        "log.accepted-never-goes-back",
        "the ballot at which a position was accepted only grows",
    ),
    (
        "log.one-value-per-ballot",
        "a replica accepts one value for a position at a ballot",
    ),
    (
        "log.learned-is-final",
        "a learned position never gets another value",
    ),
    (
        "log.vouched-is-durable",
        "a replica reports nothing as stored that is not on its disk",
    ),
    (
        "log.votes-when-caught-up",
        "a replica that lost its votes has learned all that was acknowledged until then before it \
         votes again",
    ),
    (
        "log.one-value",
        "all replicas apply the same values in the same order",
    ),
    (
        "log.chosen-by-its-masters",
        "a value is applied only once a majority of the masters that vote at its position has it",
    ),
    (
        "log.acknowledged-is-applied",
        "a value is acknowledged only once it is applied",
    ),
    (
        "log.acknowledged-survives",
        "every leader has applied all values that leaders before it acknowledged",
    ),
    (
        "log.one-leader-per-ballot",
        "no two leaders ever act with one ballot",
    ),
    (
        "log.recovers-what-it-wrote",
        "a replica recovers from every journal that its own writes can leave behind",
    ),
    (
        "masters.one-acting-leader",
        "two masters never act as the leader at the same time, as long as clocks run equally fast \
         (checked where a scenario names it)",
    ),
    (
        "masters.leader-reaches-agents",
        "a leader is replaced if most agents are cut off from it, and reach another master that \
         reaches all masters: within 40 s, and 10 s more for each master",
    ),
    (
        "registry.replicas-agree",
        "replicas of the registry are equal at equal positions",
    ),
    (
        "registry.told-ends-are-stored",
        "if schedulers, agents or operators were told that an agent or a framework has ended for \
         good, every later leader's registry says so",
    ),
    (
        "operators.done-is-kept",
        "what was reported to an operator as done is in every later leader's registry",
    ),
    (
        "operators.revoked-stays-revoked",
        "after an operator was told that a host is revoked or a token is deleted, no leader \
         accepts it again",
    ),
    (
        "procedures.acknowledged-are-kept",
        "every later leader lists a drain, rebalance or removal whose start was acknowledged, and \
         its result never changes",
    ),
    (
        "procedures.end-in-time",
        "while one master leads, a drain, rebalance or removal ends within 2 minutes after its \
         deadline, apart from the time for orderly stops",
    ),
    (
        "procedures.one-per-agent",
        "no two drains, rebalances or removals act on the same agent at the same time",
    ),
    (
        "procedures.removals-keep-a-quorum",
        "the removal of a host proposes to remove its master only if a majority of the other \
         masters has run recently",
    ),
    (
        "operators.set-aside-is-not-offered",
        "after an operator was told that an agent is drained, deactivated or gone, or that its \
         machine is down, the agent's resources are not offered",
    ),
    (
        "operators.set-aside-is-not-used",
        "after an operator was told that an agent is drained, deactivated or gone, no task is \
         launched on it",
    ),
    (
        "operators.offers-are-within-limits",
        "the offers, tasks and reservations of a role together stay within its quota's limits, \
         recounted from the leader's state",
    ),
    (
        "operators.offers-wait-for-agents",
        "while roles have quota, a new leader offers nothing before half of all agents have \
         returned or none is missing, because their tasks count towards the limits",
    ),
    (
        "claims.victims-are-preemptible",
        "a preempted task is in a marked role and has no volume; its claimant is in an unmarked \
         role, or below its guarantee",
    ),
    (
        "claims.guarantees-are-kept",
        "preemption takes no role below its guarantee; a gang that loses one task counts as lost",
    ),
    (
        "claims.preemption-makes-capacity",
        "tasks are preempted only if the claim then fits",
    ),
    (
        "claims.victims-are-needed",
        "a claim would not fit if one of its victims continued, neither there nor on another agent",
    ),
    (
        "claims.preemption-leads-to-a-launch",
        "without faults, a claimant launches a task of the claim's size, or on its agents, within \
         5 s after its victims have ended, unless it changes or withdraws the claim",
    ),
    (
        "claims.impossible-ones-hold-nothing",
        "no capacity is held for a claim that would not fit into the empty cluster",
    ),
    (
        "claims.resources-add-up",
        "the free, held, offered and used resources of an agent add up to its total",
    ),
    (
        "claims.holds-are-bounded",
        "no more is held for a claim than it asks for",
    ),
    (
        "claims.holds-end",
        "a claim gathers capacity no longer than its timeout, and waits for victims or for its \
         scheduler no longer than their grace period and 2 minutes",
    ),
    (
        "claims.holds-are-within-limits",
        "a hold grows only within the limits of its role's quota",
    ),
    (
        "tasks.ends-are-true",
        "a task whose process exited with status 0 is not reported as failed, unless its \
         container was killed before its executor could report it",
    ),
    (
        "tasks.kills-are-gentle",
        "a container whose executor was asked to kill a task is not killed before that task's \
         process got a SIGTERM",
    ),
    (
        "schedulers.receipts-are-durable",
        "a scheduler acknowledges an update only after its record of the update is on its disk",
    ),
    (
        "operations.outcomes-arrive",
        "the outcome of an operation is kept until the scheduler that named the operation has \
         received it, or had enough time to return",
    ),
    (
        "offers.are-of-members",
        "only agents that the leader's registry has admitted are offered",
    ),
    (
        "offers.void-are-rescinded",
        "a subscribed scheduler receives a RESCIND when one of its offers becomes invalid",
    ),
    (
        "offers.not-while-suppressed",
        "a framework gets no offers for a role that it has suppressed, except of held capacity",
    ),
    (
        "offers.declined-stay-away",
        "declined resources are not offered to the same framework again before its filter \
         expires, unless there are more of them, or they are held for it",
    ),
    (
        "tasks.told-is-registered",
        "schedulers are told that an agent is unreachable or gone only after the registry has \
         stored it",
    ),
    (
        "frameworks.ended-stay-ended",
        "no leader subscribes a framework that was removed",
    ),
    (
        "agents.drained-are-empty",
        "when an operator is told that an agent is drained, no task runs on it",
    ),
    (
        "run.stays-converged",
        "a cluster that has converged stays converged: no task is lost or started, and no leader \
         elected (checked where a scenario says for how long)",
    ),
    (
        "volumes.data-is-kept",
        "a volume that an agent reported as created exists and keeps its data until someone asks \
         to destroy it",
    ),
    (
        "scheduler.task-ids-are-new",
        "no scheduler launches two tasks with the same id",
    ),
    (
        "frameworks.one-identity",
        "no framework id is given to two schedulers",
    ),
    (
        "scheduler.own-promise",
        "the invariants that a scheduler of another crate defines hold",
    ),
    (
        "replicated.one-leader-per-term",
        "no two instances of a replicated scheduler are elected in the same term",
    ),
    (
        "replicated.old-terms-launch-nothing",
        "a master launches no task for a term after it has stored a later one",
    ),
    (
        "replicated.answered-once",
        "an instance never answers a request twice",
    ),
    (
        "replicated.instances-do-not-fail",
        "no instance ends itself with an error",
    ),
    (
        "tasks.never-two-live-runs",
        "a task never has two running processes at the same time",
    ),
    (
        "tasks.terminal-is-final",
        "a task that has ended never runs again and is never reported in another state",
    ),
    (
        "tasks.no-false-terminal",
        "no task is reported as ended while its process runs",
    ),
    (
        "tasks.updates-in-order",
        "a scheduler receives a task's states in order",
    ),
    (
        "tasks.updates-until-acknowledged",
        "an agent keeps an update until exactly that update is acknowledged",
    ),
    (
        "agents.vouched-is-durable",
        "an agent sends no update, and no outcome of an operation, that is not on its disk",
    ),
];

/// The names of all invariants, including those of the core.
#[must_use]
pub fn known_invariants() -> Vec<&'static str> {
    let mut known: Vec<&str> = CLUSTER_INVARIANTS.iter().map(|(id, _)| *id).collect();
    known.extend(log::invariants::INVARIANTS.iter().map(|i| i.id));
    known.extend(registry::INVARIANTS.iter().map(|i| i.id));
    known.extend(registry::REGISTRAR_INVARIANTS.iter().map(|i| i.id));
    known.extend(allocator::INVARIANTS.iter().map(|i| i.id));
    known.extend(master::INVARIANTS.iter().map(|i| i.id));
    known.extend(master::leading::INVARIANTS.iter().map(|i| i.id));
    known.extend(agent::INVARIANTS.iter().map(|i| i.id));
    known.extend(scheduler::INVARIANTS.iter().map(|i| i.id));
    known.extend(scheduler::replicated::INVARIANTS.iter().map(|i| i.id));
    known
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_stands_for_one_promise() {
        let mut known = known_invariants();
        let count = known.len();
        known.sort_unstable();
        known.dedup();
        assert_eq!(known.len(), count);
    }
}
