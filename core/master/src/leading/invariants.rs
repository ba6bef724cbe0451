//! The invariants of a leader. They hold after every input.

mod changes;

pub use changes::Checked;

use super::agents::Agent;
use super::{Leading, Owner, Timer};
use crate::registry::Registry;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::allocator;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::invariant::{self, Cost, Invariant, Violation};
use tepui_core::placement::{Mix, Shape};
use tepui_core::resources::Resources;

/// The invariants of a leader. They hold after every input.
pub const INVARIANTS: &[Invariant<Leading>] = &[
    Invariant {
        id: "master.missing-agents-are-timed",
        why: "While agents are missing after an election, the timeout for their return is running.",
        cost: Cost::Constant,
        holds: missing_agents_are_timed,
    },
    Invariant {
        id: "master.agent-sets-disjoint",
        why: "An agent is in at most one of the sets missing, registered, unreachable, gone and \
              removed.",
        cost: Cost::Linear,
        holds: |leading| leading.agents.are_in_one_set(),
    },
    Invariant {
        id: "master.connections-have-one-owner",
        why: "A connection belongs to at most one agent or framework, and each of these has at \
              most one.",
        cost: Cost::Linear,
        holds: connections_have_one_owner,
    },
    Invariant {
        id: "master.agents-are-pinged",
        why: "Every registered agent has a timer for its next ping.",
        cost: Cost::Linear,
        holds: agents_are_pinged,
    },
    Invariant {
        id: "master.absent-frameworks-are-timed",
        why: "A framework with a disconnected scheduler has a running failover timeout or a \
              pending registry change. A subscribed framework has neither, and receives \
              heartbeats.",
        cost: Cost::Linear,
        holds: absent_frameworks_are_timed,
    },
    Invariant {
        id: "master.ended-frameworks-stay-so",
        why: "No later leader accepts a framework that was torn down or whose failover timeout \
              expired.",
        cost: Cost::Linear,
        holds: |leading| leading.frameworks.ends_are_final(),
    },
    Invariant {
        id: "master.offers-name-the-living",
        why: "An offer is from a connected agent, to a subscribed framework, for one of its roles.",
        cost: Cost::Linear,
        holds: offers_name_the_living,
    },
    Invariant {
        id: "master.no-double-offer",
        why: "For each agent, total == free + held + offered + used, so nothing is offered or used \
              twice.",
        cost: Cost::Linear,
        holds: books_balance,
    },
    Invariant {
        id: "master.tasks-sit-on-agents",
        why: "Every task is on exactly one agent, which is registered or unreachable.",
        cost: Cost::Linear,
        holds: tasks_sit_on_agents,
    },
    Invariant {
        id: "master.terminal-tasks-use-nothing",
        why: "Only tasks that have not ended, on agents that are registered, count as using \
              resources.",
        cost: Cost::Linear,
        holds: |leading| leading.tasks.only_live_ones_are_charged(),
    },
    Invariant {
        id: "master.mix-is-a-recount",
        why: "The task mix that determines the order of agents equals a recount of the running \
              tasks.",
        cost: Cost::Linear,
        holds: mix_is_a_recount,
    },
    Invariant {
        id: "master.task-ids-unique",
        why: "A framework has each task id at most once, and every task is stored under its own \
              id.",
        cost: Cost::Linear,
        holds: |leading| leading.tasks.ids_are_unique(),
    },
    Invariant {
        id: "master.presence-is-a-recount",
        why: "The number of tasks and executors that a framework has on each agent equals a \
              recount.",
        cost: Cost::Linear,
        holds: presence_is_a_recount,
    },
    Invariant {
        id: "master.operations-sit-on-agents",
        why: "Every operation on resources belongs to a registered agent, and has one id.",
        cost: Cost::Linear,
        holds: operations_sit_on_agents,
    },
    Invariant {
        id: "master.operations-keep-quantities",
        why: "Reservations and volumes never change how much of each resource an agent has.",
        cost: Cost::Linear,
        holds: |leading| leading.agents.keep_quantities(),
    },
    Invariant {
        id: "master.history-is-bounded",
        why: "The number of records kept for display, and for unreachable agents, is bounded.",
        cost: Cost::Linear,
        holds: history_is_bounded,
    },
    Invariant {
        id: "master.set-aside-agents-are-not-offered",
        why: "Resources are not offered if the agent is full, drained, deactivated or not on the \
              whitelist, or if its machine is down.",
        cost: Cost::Linear,
        holds: set_aside_agents_are_not_offered,
    },
    Invariant {
        id: "master.offers-are-within-limits",
        why: "A role that uses more than a limit of its quota gets no offers of the limited \
              resource.",
        cost: Cost::Linear,
        holds: offers_are_within_limits,
    },
    Invariant {
        id: "master.inverse-offers-name-the-living",
        why: "An inverse offer asks a subscribed framework to leave a connected agent that is \
              scheduled for maintenance.",
        cost: Cost::Linear,
        holds: inverse_offers_name_the_living,
    },
    Invariant {
        id: "master.agents-follow-the-schedule",
        why: "Offers and inverse offers carry the scheduled maintenance window of the agent's \
              machine.",
        cost: Cost::Linear,
        holds: agents_follow_the_schedule,
    },
    Invariant {
        id: "master.holds-are-sound",
        why: "Each hold for a claim is on an agent that can be offered, has at most what it needs, \
              obeys its role's limits, and has a running timeout.",
        cost: Cost::Linear,
        holds: super::claims::holds_are_sound,
    },
    Invariant {
        id: "master.victims-are-preemptible",
        why: "No task is preempted that has a volume, is in a role without the mark, or is within \
              its role's guarantee.",
        cost: Cost::Linear,
        holds: super::claims::victims_are_preemptible,
    },
];

impl Leading {
    /// Checks the invariants of the leader and its allocator that cost at most `cost`. Returns the
    /// violated ones.
    #[must_use]
    pub fn check(&self, cost: Cost) -> Vec<Violation> {
        let mut violations = invariant::check(INVARIANTS, self, cost);
        let allocator = self.allocation.allocator();
        violations.extend(invariant::check(allocator::INVARIANTS, allocator, cost));
        violations
    }

    /// Checks that memory equals the registry: the same agents are admitted, unreachable, gone and
    /// removed, and the same frameworks have ended or are absent.
    ///
    /// # Errors
    /// Describes the first difference.
    pub(crate) fn matches(&self, registry: &Registry) -> Result<(), String> {
        self.agents.matches(registry)?;
        self.frameworks.matches(registry)?;
        if self.operator.state() == registry.operator() {
            return Ok(());
        }
        Err(String::from(
            "the operator settings differ from the registry",
        ))
    }
}

fn require(holds: bool, found: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(found()) }
}

fn missing_agents_are_timed(leading: &Leading) -> Result<(), String> {
    let agents = &leading.agents;
    if agents.recovered().is_empty() {
        return Ok(());
    }
    let timed = leading.timers.at(&Timer::Reregister).is_some()
        || agents.removals() > 0
        || !agents.pending.is_empty();
    require(timed, || {
        format!(
            "no timer is running for {} missing agents",
            agents.recovered().len()
        )
    })
}

fn connections_have_one_owner(leading: &Leading) -> Result<(), String> {
    for (peer, owner) in &leading.peers {
        let theirs = match owner {
            Owner::Agent(index) => leading.agents[*index].peer,
            Owner::Framework(index) => leading.frameworks[*index].peer,
        };
        require(theirs == Some(*peer), || {
            format!("{owner:?} is not at {peer:?}")
        })?;
    }
    let agents = leading
        .agents
        .iter()
        .filter(|(_, agent)| agent.peer.is_some())
        .count();
    let frameworks = leading
        .frameworks
        .iter()
        .filter(|(_, f)| f.peer.is_some())
        .count();
    require(leading.peers.len() == agents + frameworks, || {
        let peers = leading.peers.len();
        format!("{peers} connections of {agents} agents and {frameworks} frameworks")
    })
}

fn agents_are_pinged(leading: &Leading) -> Result<(), String> {
    for (index, agent) in leading.agents.iter() {
        let timed = leading.timers.at(&Timer::Ping(index)).is_some();
        require(timed, || format!("{} has no ping timer", agent.id))?;
    }
    Ok(())
}

fn books_balance(leading: &Leading) -> Result<(), String> {
    for (index, agent) in leading.agents.iter() {
        sum_of_used(leading, index, agent)
            .and_then(|used| agent_books_balance(leading, index, agent, &used))
            .map_err(|why| format!("{}: {why}", agent.id))?;
    }
    Ok(())
}

/// The resources of each offer of an agent.
fn offered(leading: &Leading, index: AgentIndex) -> impl Iterator<Item = &Resources> {
    let numbers = leading.offers.of_agent(index).iter();
    numbers.map(|number| &leading.offers[*number].offer.resources)
}

/// The resources of each task and executor that uses a part of an agent.
fn used<'a>(
    leading: &'a Leading,
    index: AgentIndex,
    agent: &'a Agent,
) -> impl Iterator<Item = &'a Resources> {
    let tasks = leading.tasks.on_agent(index).iter();
    let tasks = tasks
        .map(|task| &leading.tasks[*task])
        .filter(|task| task.charged);
    let executors = agent.executors.values().filter(|executor| executor.charged);
    let tasks = tasks.map(|task| &task.info.resources);
    tasks.chain(executors.map(|executor| &executor.info.resources))
}

/// Adds `more` to `sum`. Shared volumes are not added, but must exist on the agent.
fn add_term(sum: &mut Resources, more: &Resources, agent: &Agent) -> Result<(), String> {
    let shared = more.shared();
    if !shared.is_empty() && !agent.shrank && !agent.total.contains_single(&shared) {
        return Err(format!("{shared} is held, but is not there"));
    }
    if sum.is_empty() {
        *sum = more.exclusive();
        return Ok(());
    }
    let mut items = more.iter().filter(|item| !item.kind.shared);
    items.try_for_each(|item| sum.include(item).map_err(|error| error.to_string()))
}

fn sum_of_used(leading: &Leading, index: AgentIndex, agent: &Agent) -> Result<Resources, String> {
    let mut sum = Resources::EMPTY;
    for resources in used(leading, index, agent) {
        add_term(&mut sum, &resources.unallocated(), agent)?;
    }
    Ok(sum)
}

/// `used` is the result of [`sum_of_used`].
fn agent_books_balance(
    leading: &Leading,
    index: AgentIndex,
    agent: &Agent,
    used: &Resources,
) -> Result<(), String> {
    let Some(free) = leading.allocation.free(index) else {
        return Err(String::from("the allocator does not know it"));
    };
    let mut sum = free.exclusive();
    for resources in offered(leading, index) {
        add_term(&mut sum, resources, agent)?;
    }
    add_term(&mut sum, &leading.claims.held_on(index), agent)?;
    add_term(&mut sum, used, agent)?;
    let total = &agent.total.exclusive();
    // If an agent returned with fewer resources, its tasks may use more than it has.
    let balanced = sum == *total || agent.shrank && sum.contains(total);
    require(balanced, || {
        format!("free, held, offered and used are {sum}, total is {total}")
    })
}

fn mix_is_a_recount(leading: &Leading) -> Result<(), String> {
    let mut mix = Mix::default();
    let charged = leading.tasks.iter().filter(|(_, task)| task.charged);
    charged.for_each(|(_, task)| mix.add(Shape::of(&task.info.resources)));
    require(mix == *leading.allocation.mix(), || {
        format!("{} tasks are charged for", mix.total())
    })
}

fn presence_is_a_recount(leading: &Leading) -> Result<(), String> {
    let mut recounted = 0;
    let mut owners = Vec::new();
    for (index, agent) in leading.agents.iter() {
        let tasks = leading.tasks.on_agent(index).iter();
        owners.clear();
        owners.extend(tasks.map(|task| leading.tasks[*task].framework));
        owners.extend(agent.executors.keys().map(|key| key.0));
        owners.sort_unstable();
        for same in owners.chunk_by(|one, other| one == other) {
            let framework = leading.frameworks.get(same[0]);
            let count = framework.and_then(|framework| framework.presence.get(&index));
            let count = count.map_or(0, |count| *count as usize);
            require(count == same.len(), || {
                let recount = same.len();
                format!(
                    "{:?}: {count} on {}, recounted {recount}",
                    same[0], agent.id
                )
            })?;
            recounted += count;
        }
    }
    let frameworks = leading.frameworks.iter();
    let counts = frameworks.flat_map(|(_, framework)| framework.presence.values());
    let counted: usize = counts.map(|count| *count as usize).sum();
    require(counted == recounted, || {
        format!("{counted} tasks and executors, recounted {recounted}")
    })
}

fn set_aside_agents_are_not_offered(leading: &Leading) -> Result<(), String> {
    for (index, agent) in leading.agents.iter() {
        let offers = leading.offers.of_agent(index).len();
        let aside =
            agent.full || leading.operator.is_deactivated(&agent.id) || leading.is_unlisted(index);
        require(offers == 0 || !aside, || {
            format!("{offers} offers of {} are outstanding", agent.id)
        })?;
    }
    Ok(())
}

fn offers_are_within_limits(leading: &Leading) -> Result<(), String> {
    let allocator = leading.allocation.allocator();
    for (role, limits) in allocator.beyond_limits() {
        let consumed = allocator.consumed(role);
        let beyond: Vec<&str> = limits
            .iter()
            .filter(|(name, limit)| consumed.milli(name) > limit.milli())
            .map(|(name, _)| name)
            .collect();
        for (_, offered) in leading.offers.iter() {
            let held = offered.offer.resources.quota_amounts();
            let helps = beyond.iter().any(|name| held.milli(name) > 0);
            require(!helps || !role.covers(&offered.offer.role), || {
                format!("{role} has {consumed} and is offered {held}, limits {limits}")
            })?;
        }
    }
    Ok(())
}

fn inverse_offers_name_the_living(leading: &Leading) -> Result<(), String> {
    let standing = leading
        .inverse
        .standing()
        .map_err(|number| format!("inverse offer {number} is misplaced"))?;
    for (agent, framework) in standing {
        let agent = leading.agents.get(agent);
        let framework = leading.frameworks.get(framework);
        let living = agent.is_some_and(|agent| agent.peer.is_some())
            && framework.is_some_and(|framework| framework.peer.is_some());
        require(living, || {
            String::from("an inverse offer refers to a disconnected agent or framework")
        })?;
    }
    Ok(())
}

fn offers_name_the_living(leading: &Leading) -> Result<(), String> {
    leading.offers.are_found_everywhere()?;
    for (_, offered) in leading.offers.iter() {
        let id = &offered.offer.id;
        let agent = leading.agents.get(offered.agent);
        let connected =
            agent.is_some_and(|agent| agent.peer.is_some() && agent.id == offered.offer.agent_id);
        require(connected, || {
            format!("{id} does not belong to a connected agent")
        })?;
        let framework = leading.frameworks.get(offered.framework);
        let subscribed = framework.is_some_and(|framework| {
            framework.peer.is_some()
                && framework.id == offered.offer.framework_id
                && framework.info.roles.contains(&offered.offer.role)
        });
        require(subscribed, || {
            format!("{id} is not for a subscribed framework and role")
        })?;
    }
    Ok(())
}

fn tasks_sit_on_agents(leading: &Leading) -> Result<(), String> {
    leading.tasks.each_is_in_one_place()?;
    for (_, task) in leading.tasks.iter() {
        let id = &task.info.agent_id;
        let placed = match task.agent {
            Some(agent) => leading
                .agents
                .get(agent)
                .is_some_and(|agent| agent.id == *id),
            None => leading.agents.unreachable().contains_key(id),
        };
        require(placed, || {
            format!("task {} is not on {id}", task.info.task_id)
        })?;
    }
    Ok(())
}

fn operations_sit_on_agents(leading: &Leading) -> Result<(), String> {
    leading.operations.are_found_everywhere()?;
    let mut operations = leading.operations.iter();
    match operations.find(|(_, record)| leading.agents.get(record.agent).is_none()) {
        Some((uuid, _)) => Err(format!("operation {uuid} is on no agent")),
        None => Ok(()),
    }
}

fn history_is_bounded(leading: &Leading) -> Result<(), String> {
    leading.frameworks.history_is_bounded()?;
    leading.tasks.history_is_bounded()
}

/// Checks that each framework is either subscribed or has a running failover timeout.
fn absent_frameworks_are_timed(leading: &Leading) -> Result<(), String> {
    for (index, framework) in leading.frameworks.iter() {
        let id = &framework.id;
        let away = framework.peer.is_none();
        let timer = leading.timers.at(&Timer::Failover(index));
        let heartbeat = leading.timers.at(&Timer::Heartbeat(index)).is_some();
        let waits = timer.is_none() && leading.frameworks.changes.contains(id);
        let timed = away == framework.ends_at.is_some() && (timer == framework.ends_at || waits);
        if !timed || away == heartbeat {
            return Err(format!(
                "{id} is away: {away}, ends at {timer:?}, heartbeat: {heartbeat}"
            ));
        }
        if !away && leading.frameworks.absent().contains_key(id) {
            return Err(format!("{id} is subscribed, but absent in the registry"));
        }
    }
    Ok(())
}

fn agents_follow_the_schedule(leading: &Leading) -> Result<(), String> {
    let state = leading.operator.state();
    if state.machines.is_empty() && leading.inverse.is_empty() {
        return Ok(());
    }
    let agents = leading.agents.iter();
    for (index, agent) in agents.filter(|(_, agent)| agent.peer.is_some()) {
        let known = leading.inverse.unavailability(index);
        let machine = state.machine_of(&agent.info.hostname, &agent.info.ip);
        let scheduled = machine.map(|(_, machine)| machine.unavailability);
        require(known == scheduled, || {
            let id = &agent.id;
            format!("{id}: {known:?}, on the schedule {scheduled:?}")
        })?;
    }
    Ok(())
}
