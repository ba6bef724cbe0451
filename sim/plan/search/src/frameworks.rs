//! The core's allocator with frameworks that receive offers only while they have waiting tasks.

use crate::PlanError;
use std::time::Duration;
use tepui_core::allocator::{AgentIndex, Allocator, AllocatorError, FrameworkIndex, Options};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::resources::{Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::time::Time;

#[derive(Debug)]
pub(crate) struct Framework<T> {
    pub(crate) role: Role,
    /// The tasks that wait for an offer, oldest first.
    pub(crate) waiting: Vec<T>,
    suppressed: bool,
}

#[derive(Debug)]
pub(crate) struct Frameworks<T> {
    pub(crate) allocator: Allocator,
    pub(crate) all: Vec<Framework<T>>,
}

fn refused(why: &AllocatorError) -> PlanError {
    PlanError::Mismatch(format!("the allocator refuses: {why}"))
}

impl<T> Frameworks<T> {
    /// Creates one framework for each role, and assigns it an id. Agents are numbered in the order
    /// of `agents`.
    pub(crate) fn new(
        options: Options,
        seed: u64,
        agents: impl Iterator<Item = Result<(AgentId, Resources), PlanError>>,
        roles: impl Iterator<Item = (String, Role)>,
    ) -> Result<Frameworks<T>, PlanError> {
        let mut allocator = Allocator::new(options, Rng::from_seed(seed, "allocator"));
        for (number, agent) in agents.enumerate() {
            let (id, total) = agent?;
            let added = allocator.add_agent(AgentIndex::nth(number), id, total, &[]);
            added.map_err(|why| refused(&why))?;
        }
        let mut all = Vec::new();
        for (id, role) in roles {
            let index = FrameworkIndex::nth(all.len());
            let roles = std::slice::from_ref(&role);
            let id = FrameworkId::new(&id).expect("callers make valid ids");
            let added = allocator.add_framework(index, id, roles, roles);
            let activated = added.and_then(|()| allocator.activate_framework(index));
            activated.map_err(|why| refused(&why))?;
            all.push(Framework {
                role,
                waiting: Vec::new(),
                suppressed: true,
            });
        }
        Ok(Frameworks { allocator, all })
    }

    /// Revives the offers of a framework that has waiting tasks again, and suppresses those of one
    /// that has none.
    pub(crate) fn update(&mut self, number: usize) {
        let framework = &mut self.all[number];
        let index = FrameworkIndex::nth(number);
        let is_idle = framework.waiting.is_empty();
        match (
            std::mem::replace(&mut framework.suppressed, is_idle),
            is_idle,
        ) {
            (true, false) => self.allocator.revive(index, &[]).expect("it exists"),
            (false, true) => self.allocator.suppress(index, &[]).expect("it exists"),
            _ => {}
        }
    }

    /// Gives resources that a framework was offered on a machine back to the allocator. If `refuse`
    /// is set, the framework also declines them for that long.
    pub(crate) fn give_back(
        &mut self,
        (now, number, machine): (Time, usize, usize),
        resources: Resources,
        refuse: Option<Duration>,
    ) {
        let index = FrameworkIndex::nth(number);
        let agent = AgentIndex::nth(machine);
        let allocator = &mut self.allocator;
        let role = &self.all[number].role;
        let back = allocator.recover_resources(now, index, role, agent, resources, refuse);
        back.expect("it holds what it was offered");
    }
}
