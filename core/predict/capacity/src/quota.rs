//! Computes how much the quotas leave for a role. Quotas depend only on sums over the cluster, so
//! the master's allocator is run on a single agent that has all free resources.

use crate::agents::{Agents, Host, is_exclusive};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::{AgentIndex, Allocator, AllocatorError, FrameworkIndex, Options};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::Quota;
use tepui_core::resources::{DiskSourceKind, Quantities, Resource, Resources, Role, Scalar, Value};
use tepui_core::time::Time;
use tepui_export::{AgentState, Export, plain};

/// How many steps of the computation budget each quota adds to one run of the allocator.
const QUOTA_STEPS: u64 = 50;

/// The totals of free and consumed resources against which quotas are checked. Both stay empty in a
/// cluster without quotas.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    /// The unreserved resources that are free on the agents that send offers.
    free: Quantities,
    /// What each role with a quota uses or has reserved.
    consumed: BTreeMap<Role, Quantities>,
}

/// Whether quotas limit this resource in offers. They only limit unreserved scalars.
fn is_bounded(item: &Resource) -> bool {
    item.value.scalar().is_some() && item.kind.reservations.is_empty() && is_exclusive(item)
}

pub fn bounded(resources: &Resources) -> Quantities {
    resources.filter(is_bounded).quantities()
}

/// What counts towards the quotas on one agent, by top-level role.
fn consumption<'h>(host: &'h Host<'_>) -> impl Iterator<Item = (Role, &'h Resource)> {
    let reserved = host
        .total
        .iter()
        .filter_map(|item| Some((item.kind.reserved_role()?.top(), item)));
    let used = host.used.iter().flatten().filter(|item| is_bounded(item));
    reserved.chain(used.filter_map(|item| Some((item.kind.allocation.as_ref()?.top(), item))))
}

fn amount(item: &Resource) -> Quantities {
    let mut amount = Quantities::ZERO;
    if let Some(scalar) = item.value.scalar() {
        amount.add_milli(&item.kind.name, scalar.milli());
    }
    amount
}

impl Usage {
    pub fn of(export: &Export, hosts: &[Host<'_>]) -> Usage {
        let mut usage = Usage::default();
        for role in export.operator.quotas.keys() {
            usage.consumed.insert(role.clone(), Quantities::ZERO);
        }
        if usage.consumed.is_empty() {
            return usage;
        }
        for host in hosts {
            if matches!(host.exported.state, AgentState::Unreachable(_)) {
                continue;
            }
            if host.is_open {
                usage.free.add(&bounded(&host.free));
            }
            for (role, item) in consumption(host) {
                usage.consume(&role, &amount(item));
            }
        }
        usage
    }

    pub fn is_on(&self) -> bool {
        !self.consumed.is_empty()
    }

    pub const fn free(&self) -> &Quantities {
        &self.free
    }

    /// What a top-level role with a quota uses or has reserved.
    pub fn consumed(&self, role: &Role) -> Quantities {
        self.consumed.get(role).cloned().unwrap_or_default()
    }

    pub fn consume(&mut self, role: &Role, amount: &Quantities) {
        if let Some(sum) = self.consumed.get_mut(&role.top()) {
            sum.add(amount);
        }
    }

    pub fn give_back(&mut self, role: &Role, amount: &Quantities) {
        if let Some(sum) = self.consumed.get_mut(&role.top()) {
            *sum = sum.saturating_sub(amount);
        }
    }

    /// Updates the total of free resources when one agent's free resources change from `before` to
    /// `after`. Call this only for agents whose resources are offered.
    pub fn change_free(&mut self, before: &Quantities, after: &Quantities) {
        self.free.add(after);
        self.free = self.free.saturating_sub(before);
    }

    /// Stops counting the tasks of an agent, and its reservations too if it `is_lost`.
    pub fn vacate(&mut self, host: &Host<'_>, is_lost: bool) {
        for (role, item) in consumption(host) {
            if is_lost || is_bounded(item) {
                self.give_back(&role, &amount(item));
            }
        }
    }

    /// The unreserved resources that the role can still get. `None` if no quota restricts it.
    pub fn allowance(&self, agents: &Agents<'_>, role: &Role) -> Option<Quantities> {
        let own = role.top();
        let quotas = agents.export.operator.quotas.iter();
        let relevant: Vec<_> = quotas
            .filter(|(role, quota)| **role == own || !quota.guarantees.is_zero())
            .map(|(a, b)| (a.clone(), b.clone()))
            .collect();
        if relevant.is_empty() {
            return None;
        }
        agents.spend(QUOTA_STEPS * relevant.len() as u64);
        // If the allocator rejects the quotas or the totals, the real master's allocator would
        // reject them too, so treat nothing as available.
        Some(self.allocate(agents, role, &relevant).unwrap_or_default())
    }

    /// Whether the quota is the obstacle: the cluster has the `needed` resources free, but they
    /// exceed the role's `allowance`.
    pub fn holds_back(&self, allowance: Option<&Quantities>, needed: &Quantities) -> bool {
        allowance.is_some_and(|left| !left.contains(needed)) && self.free.contains(needed)
    }

    fn allocate(
        &self,
        agents: &Agents<'_>,
        role: &Role,
        quotas: &[(Role, Quota)],
    ) -> Result<Quantities, AllocatorError> {
        let mut allocator = Allocator::new(Options::default(), agents.rng.clone());
        allocator.set_quotas(quotas)?;
        let framework_id = |name| FrameworkId::new(name).expect("it is a valid id");
        let asking = FrameworkIndex::nth(0);
        let holding = FrameworkIndex::nth(1);
        let roles = core::slice::from_ref(role);
        allocator.add_framework(asking, framework_id("asking"), roles, &[])?;
        allocator.add_framework(holding, framework_id("holding"), &[], &[])?;
        allocator.activate_framework(asking)?;
        let agent_id = |number| AgentId::new(&format!("a{number}")).expect("it is a valid id");
        allocator.add_agent(AgentIndex::nth(0), agent_id(0), plain(&self.free), &[])?;
        for (number, (role, _)) in (1..).zip(quotas) {
            let consumed = self.consumed.get(role).map(plain).unwrap_or_default();
            let used = [(holding, role.clone(), consumed.clone())];
            allocator.add_agent(AgentIndex::nth(number), agent_id(number), consumed, &used)?;
        }
        let mut allocations = Vec::new();
        allocator.allocate(Time::ZERO, &mut allocations);
        let mut sum = Quantities::ZERO;
        for allocation in allocations {
            sum.add(&allocation.resources.quantities());
        }
        Ok(sum)
    }
}

/// Returns the part of an agent's `free` resources that may be offered without exceeding
/// `allowance`, the amounts that quotas still permit.
pub fn cut(free: &Resources, allowance: &Quantities) -> Resources {
    let mut taken = Quantities::ZERO;
    let parts = free.iter().filter_map(|item| {
        let scalar = match item.value.scalar() {
            Some(scalar) if is_bounded(item) => scalar,
            _ => return Some(item.clone()),
        };
        let name: &Arc<str> = &item.kind.name;
        let part = (allowance.milli(name) - taken.milli(name)).min(scalar.milli());
        let source = item.kind.disk.as_ref().and_then(|one| one.source.as_ref());
        let is_whole = source
            .is_some_and(|one| matches!(one.kind, DiskSourceKind::Mount | DiskSourceKind::Block));
        if part <= 0 || (is_whole && part < scalar.milli()) {
            return None;
        }
        taken.add_milli(name, part);
        let value = Value::Scalar(Scalar::from_milli(part).ok()?);
        Some(Resource::new(item.kind.clone(), value))
    });
    Resources::new(parts).unwrap_or_default()
}
