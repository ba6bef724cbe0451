//! Compares the allocator with its slow model under random sequences of all operations.

mod action;
mod explained;

use self::action::{Action, LEAST, REFINED, REFUSALS, REVOCABLE, ROLES, TOTALS, action};
use super::model::{Model, ModelAgent, ModelFramework};
use super::{
    Accepts, AgentIndex, AgentOrder, Allocation, Allocator, FrameworkIndex, INVARIANTS, Options,
};
use crate::allocator::arena::Arena;
use crate::ids::{AgentId, FrameworkId};
use crate::invariant::{Cost, check};
use crate::model::Quota;
use crate::placement::{Class, Models, WHOLE_GPU_MILLI};
use crate::resources::{Quantities, Reservation, ReservationType, Resources, Role, Scalar, Value};
use crate::rng::Rng;
use crate::time::Time;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use proptest::prelude::*;

fn role_at(choice: usize) -> Role {
    Role::new(ROLES[choice % ROLES.len()]).unwrap()
}

fn amounts(text: &str) -> Quantities {
    text.parse::<Resources>().unwrap().quantities()
}

fn roles_of(mask: u8) -> Vec<Role> {
    let chosen = ROLES
        .iter()
        .enumerate()
        .filter(|(bit, _)| mask >> bit & 1 == 1);
    chosen.map(|(_, role)| Role::new(role).unwrap()).collect()
}

struct Pair {
    real: Allocator,
    model: Model,
    now: Time,
    agents: Arena<AgentId, ()>,
    frameworks: Arena<FrameworkId, ()>,
    named: u32,
    /// Limits the resources that generated agents can have to the first `totals` entries of
    /// [`TOTALS`].
    totals: usize,
}

impl Pair {
    fn new(seed: u64) -> Pair {
        Pair::ordered(seed, AgentOrder::default())
    }

    fn ordered(seed: u64, agent_order: AgentOrder) -> Pair {
        let rng = Rng::from_seed(seed, "allocator");
        let options = Options {
            agent_order,
            ..Options::default()
        };
        Pair {
            real: Allocator::new(options.clone(), rng.clone()),
            model: Model::new(options, rng),
            now: Time::ZERO,
            agents: Arena::default(),
            frameworks: Arena::default(),
            named: 0,
            totals: TOTALS.len() - 1,
        }
    }

    fn agent(&self, choice: usize) -> Option<AgentIndex> {
        let mut agents = self.model.agents.keys();
        agents.nth(choice.checked_rem(agents.len())?).copied()
    }

    fn framework(&self, choice: usize) -> Option<FrameworkIndex> {
        let mut all = self.model.frameworks.keys();
        all.nth(choice.checked_rem(all.len())?).copied()
    }

    /// Applies `action` to both the real allocator and the model. Returns `None`, and changes
    /// nothing, if the action needs an agent or framework and none exists.
    fn run(&mut self, action: &Action) -> Option<()> {
        match *action {
            Action::AddAgent { total, ref claims } => self.add_agent(total, claims),
            Action::RemoveAgent(agent) => {
                let agent = self.agent(agent)?;
                self.real.remove_agent(agent).unwrap();
                self.agents.remove(agent);
                self.model.remove_agent(agent);
            }
            Action::SetAgentActive(agent, active) => {
                let agent = self.agent(agent)?;
                match active {
                    true => self.real.activate_agent(agent).unwrap(),
                    false => self.real.deactivate_agent(agent).unwrap(),
                }
                self.model.agents.get_mut(&agent)?.active = active;
            }
            Action::UpdateTotal(agent, total) => {
                let agent = self.agent(agent)?;
                let total = self.total(total);
                self.real.update_agent_total(agent, total.clone()).unwrap();
                self.model.agents.get_mut(&agent)?.total = total;
            }
            Action::SetWeight(role, milli) => {
                let role = role_at(role);
                let weight = Scalar::from_milli(i64::from(milli)).unwrap();
                self.real.set_weight(&role, weight).unwrap();
                self.model.weights.insert(role, weight);
            }
            Action::Recover { held, part, refuse } => {
                let at = held.checked_rem(self.model.held.len())?;
                self.recover(at, part, REFUSALS[refuse % REFUSALS.len()]);
            }
            Action::RecoverAll { refuse } => {
                while !self.model.held.is_empty() {
                    self.recover(0, false, REFUSALS[refuse % REFUSALS.len()]);
                }
            }
            Action::Claim {
                framework,
                role,
                agent,
            } => self.claim(framework, role, agent)?,
            Action::Allocate { after_ms } => {
                self.now = self.now + Duration::from_millis(after_ms);
                let mut out = Vec::new();
                self.real.allocate(self.now, &mut out);
                let mut theirs = self.model.allocate(self.now);
                // The sort is stable, so the parts of one agent keep their order.
                if self.real.agent_order().is_random() {
                    out.sort_by_key(|allocation| allocation.agent);
                    theirs.sort_by_key(|allocation| allocation.agent);
                }
                assert_eq!(out, theirs);
            }
            _ => self.run_framework(action)?,
        }
        Some(())
    }

    fn claim(&mut self, framework: usize, role: usize, agent: usize) -> Option<()> {
        let framework = self.framework(framework)?;
        let agent = self.agent(agent)?;
        let role = role_at(role);
        let resources = half(&self.model.free(agent).allocatable_to(&role));
        self.real
            .claim(framework, &role, agent, &resources)
            .unwrap();
        if !resources.is_empty() {
            self.model.held.push(Allocation {
                framework,
                role,
                agent,
                resources,
            });
        }
        Some(())
    }

    /// Sets quotas for a few roles only, and guarantees memory less often than cpus.
    fn set_quota(&mut self, role: usize, guarantee: u32, limit: Option<u32>) {
        let role = Role::new(["a", "e", "*"][role % 3]).unwrap();
        let mut quota = Quota::default();
        let guarantee = guarantee / 1_000 * 1_000;
        let guarantee = limit.map_or(guarantee, |limit| guarantee.min(limit));
        quota
            .guarantees
            .add_milli(&"cpus".into(), i64::from(guarantee));
        if guarantee > 3_000 {
            quota.guarantees.add_milli(&"mem".into(), 2_000_000);
        }
        if let Some(limit) = limit {
            let limit = Scalar::from_milli(i64::from(limit)).unwrap();
            quota.limits.set("cpus", limit);
        }
        let change = [(role.clone(), quota.clone())];
        self.real.set_quotas(&change).unwrap();
        self.model.quotas.insert(role.clone(), quota.clone());
        if quota.is_default() {
            self.model.quotas.remove(&role);
        }
    }

    fn run_framework(&mut self, action: &Action) -> Option<()> {
        match *action {
            Action::AddFramework { roles, suppressed } => {
                self.named += 1;
                let id = FrameworkId::new(&format!("f{}", self.named * 7 % 10)).ok()?;
                let roles = roles_of(roles);
                let suppressed = roles_of(suppressed);
                let framework = self.frameworks.insert(());
                let real = &mut self.real;
                let added = real.add_framework(framework, id.clone(), &roles, &suppressed);
                if added.is_err() {
                    let known = |other: &ModelFramework| other.id == id.as_str();
                    assert!(self.model.frameworks.values().any(known));
                    self.frameworks.remove(framework);
                    return None;
                }
                self.real.activate_framework(framework).unwrap();
                let known = ModelFramework {
                    id: id.as_str().into(),
                    active: true,
                    roles: wanted(&roles, &suppressed),
                    accepts: Accepts::EVERYTHING,
                    least: BTreeMap::new(),
                    excluded: BTreeSet::new(),
                };
                self.model.frameworks.insert(framework, known);
            }
            Action::RemoveFramework(framework) => {
                let framework = self.framework(framework)?;
                self.real.remove_framework(framework).unwrap();
                self.frameworks.remove(framework);
                self.model.frameworks.remove(&framework);
                self.model.forget_filters(framework, &[]);
            }
            Action::SetFrameworkActive(framework, active) => {
                let framework = self.framework(framework)?;
                if active {
                    self.real.activate_framework(framework).unwrap();
                } else {
                    self.real.deactivate_framework(framework).unwrap();
                    self.model.forget_filters(framework, &[]);
                }
                self.model.frameworks.get_mut(&framework)?.active = active;
            }
            Action::UpdateRoles(framework, roles, suppressed) => {
                let framework = self.framework(framework)?;
                let roles = roles_of(roles);
                let suppressed = roles_of(suppressed);
                let real = &mut self.real;
                let updated = real.update_framework(framework, &roles, &suppressed);
                updated.unwrap();
                self.model.frameworks.get_mut(&framework)?.roles = wanted(&roles, &suppressed);
            }
            Action::Suppress(framework, roles) | Action::Revive(framework, roles) => {
                let framework = self.framework(framework)?;
                let named = roles_of(roles);
                let suppress = matches!(action, Action::Suppress(..));
                if suppress {
                    self.real.suppress(framework, &named).unwrap();
                } else {
                    self.real.revive(framework, &named).unwrap();
                    self.model.forget_filters(framework, &named);
                }
                for (role, suppressed) in &mut self.model.frameworks.get_mut(&framework)?.roles {
                    if named.is_empty() || named.contains(role) {
                        *suppressed = suppress;
                    }
                }
            }
            _ => self.run_wish(action)?,
        }
        Some(())
    }

    fn run_wish(&mut self, action: &Action) -> Option<()> {
        match *action {
            Action::SetQuota {
                role,
                guarantee,
                limit,
            } => self.set_quota(role, guarantee, limit),
            Action::SetTypical(ref tasks) => {
                let classes = tasks.iter().map(|(cpus, gpus)| Class {
                    cpu_milli: i64::from(*cpus) * 500,
                    gpu_milli: if *gpus > 0 { WHOLE_GPU_MILLI } else { 0 },
                    gpus: u32::from(*gpus),
                    models: Models::default(),
                    count: i64::from(*cpus) + 1,
                });
                self.model.typical = classes.collect();
                self.real.set_typical(&self.model.typical);
            }
            Action::SetRemote(agent, remote) => {
                let agent = self.agent(agent)?;
                self.real.set_agent_remote(agent, remote).unwrap();
                self.model.agents.get_mut(&agent)?.remote = remote;
            }
            Action::SetAccepts(framework, bits) => {
                let framework = self.framework(framework)?;
                let bit = |at: u8| bits >> at & 1 == 1;
                let accepts = Accepts {
                    gpus: bit(0),
                    remote: bit(1),
                    revocable: bit(2),
                    shared: bit(3),
                    refined: bit(4),
                };
                self.real.set_accepts(framework, accepts).unwrap();
                self.model.frameworks.get_mut(&framework)?.accepts = accepts;
            }
            Action::SetLeast(framework, role, least) => {
                let framework = self.framework(framework)?;
                let role = role_at(role);
                let texts = LEAST[least % LEAST.len()];
                let least = texts.map(|texts| texts.iter().map(|text| amounts(text)).collect());
                let set = self.real.set_least(framework, &role, least.clone());
                set.unwrap();
                let known = self.model.frameworks.get_mut(&framework)?;
                known.least.remove(&role);
                known.least.extend(least.map(|least: Vec<_>| (role, least)));
            }
            Action::Exclude(framework, role, agent, excluded) => {
                let framework = self.framework(framework)?;
                let agent = self.agent(agent)?;
                let role = role_at(role);
                self.real
                    .exclude(framework, &role, agent, excluded)
                    .unwrap();
                let known = self.model.frameworks.get_mut(&framework)?;
                known.excluded.remove(&(role.clone(), agent));
                known.excluded.extend(excluded.then_some((role, agent)));
            }
            _ => unreachable!("the other verbs are about agents and roles"),
        }
        Some(())
    }

    fn add_agent(&mut self, total: usize, claims: &[(usize, usize)]) {
        let total = self.total(total);
        self.named += 1;
        let id = AgentId::new(&format!("agent-{}", self.named)).unwrap();
        let mut used = Vec::new();
        for (framework, role) in claims {
            if let Some(framework) = self.framework(*framework) {
                let role = role_at(*role);
                // Each claim takes all scalar resources that its role may have. So two claims use
                // more than the agent has in total.
                let some = total.filter(|item| item.value.scalar().is_some());
                used.push((framework, role.clone(), some.allocatable_to(&role)));
            }
        }
        let agent = self.agents.insert(());
        let added = self.real.add_agent(agent, id.clone(), total.clone(), &used);
        added.unwrap();
        self.model.agents.insert(
            agent,
            ModelAgent {
                id,
                total,
                active: true,
                remote: false,
            },
        );
        for (framework, role, resources) in used {
            if !resources.is_empty() {
                self.model.held.push(Allocation {
                    framework,
                    role,
                    agent,
                    resources,
                });
            }
        }
    }

    fn recover(&mut self, at: usize, part: bool, refuse_s: u64) {
        let Allocation {
            framework,
            role,
            agent,
            resources,
        } = self.model.held[at].clone();
        let mut back = resources;
        if part {
            back = half(&back);
        }
        let refuse = Duration::from_secs(refuse_s);
        let marked = back.allocated_to(&role);
        self.real
            .recover_resources(self.now, framework, &role, agent, marked, Some(refuse))
            .unwrap();
        self.model.recover(self.now, at, &back, refuse);
    }

    fn total(&self, choice: usize) -> Resources {
        let text = TOTALS[choice % self.totals];
        let total: Resources = text.parse().unwrap();
        match text {
            REFINED => odd(&total, false),
            REVOCABLE => odd(&total, true),
            _ => total,
        }
    }

    fn check(&self) {
        let broken = check(INVARIANTS, &self.real, Cost::Linear);
        assert!(broken.is_empty(), "{broken:?}");
        for agent in self.model.agents.keys() {
            assert_eq!(self.real.free(*agent), Some(&self.model.free(*agent)));
        }
    }
}

fn wanted(roles: &[Role], suppressed: &[Role]) -> BTreeMap<Role, bool> {
    roles
        .iter()
        .map(|role| (role.clone(), suppressed.contains(role)))
        .collect()
}

fn odd(total: &Resources, revocable: bool) -> Resources {
    let mut items = Vec::new();
    for item in total.iter() {
        let mut plain = item.clone();
        let mut odd = item.clone();
        let milli = item.value.scalar().unwrap().milli();
        plain.value = Value::Scalar(Scalar::from_milli(milli / 2).unwrap());
        odd.value = plain.value.clone();
        if item.kind.reservations.is_empty() {
            odd.kind.revocable = revocable;
        } else {
            odd.kind.reservations.push(Reservation {
                kind: ReservationType::Dynamic,
                ..Reservation::fixed(Role::new("a/b").unwrap())
            });
        }
        items.extend([plain, odd]);
    }
    Resources::new(items).unwrap()
}

/// Half of each scalar, and all other resources whole.
fn half(all: &Resources) -> Resources {
    Resources::new(all.iter().cloned().map(|mut item| {
        if let Value::Scalar(scalar) = item.value {
            item.value = Value::Scalar(Scalar::from_milli(scalar.milli() / 2).unwrap());
        }
        item
    }))
    .unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(192))]

    #[test]
    fn it_allocates_as_the_slow_model_does(
        seed: u64,
        actions in prop::collection::vec(action(), 1..60),
    ) {
        let mut pair = Pair::new(seed);
        for action in &actions {
            let _ = pair.run(action);
            pair.model.forget_left_roles();
            pair.check();
        }
    }

    #[test]
    fn what_may_be_taken_back_goes_to_those_who_take_it(
        seed: u64,
        actions in prop::collection::vec(action(), 1..60),
    ) {
        let mut pair = Pair::new(seed);
        pair.totals = TOTALS.len();
        for action in actions.iter().filter(|action| !matches!(action, Action::SetQuota { .. })) {
            let _ = pair.run(action);
            pair.model.forget_left_roles();
            pair.check();
        }
    }

    /// The allocator agrees with its model for every order of agents.
    #[test]
    fn every_order_of_agents_is_the_slow_models(
        seed: u64,
        order in prop::sample::select(AgentOrder::all().collect::<Vec<_>>()),
        actions in prop::collection::vec(action(), 1..60),
    ) {
        let mut pair = Pair::ordered(seed, order);
        for action in &actions {
            let _ = pair.run(action);
            pair.model.forget_left_roles();
            pair.check();
        }
    }

    /// Declined resources are offered to other frameworks in the next cycle, whatever filter the
    /// decline sets.
    #[test]
    fn one_framework_that_refuses_everything_starves_nobody(seed: u64, refuse_s in 0..100_u64) {
        let mut pair = Pair::new(seed);
        for action in [
            Action::AddAgent { total: 0, claims: vec![] },
            Action::AddFramework { roles: 1, suppressed: 0 },
            Action::AddFramework { roles: 1, suppressed: 0 },
        ] {
            pair.run(&action).unwrap();
        }
        let picky = *pair.model.frameworks.keys().next().unwrap();
        let mut served = 0;
        for _ in 0..4 {
            pair.run(&Action::Allocate { after_ms: 1_000 }).unwrap();
            let was_picky = pair.model.held[0].framework == picky;
            served += u32::from(!was_picky);
            pair.recover(0, false, if was_picky { refuse_s } else { 0 });
        }
        prop_assert!(served >= 2);
    }
}
