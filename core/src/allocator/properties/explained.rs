//! Verifies explanations. Without a remedy, the next cycle offers the framework nothing. After the
//! remedies of the main causes are applied in turn, the framework receives an offer.

use super::{Action, Pair, action, role_at};
use crate::allocator::{
    Accepts, AgentIndex, Allocation, Allocator, Cause, Explanation, FrameworkIndex, Question,
    Remedy, Unanswered, Wanted,
};
use crate::ids::AgentId;
use crate::model::Quota;
use crate::resources::{
    Conversion, Quantities, Ranges, Resource, ResourceKind, Resources, Role, Scalar, Value,
};
use crate::time::{Now, Wall};
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use proptest::prelude::*;

/// An upper bound on the number of remedies that one client needs.
const STEPS_MAX: usize = 24;

/// An upper bound on the number of cycles to run. It exceeds the number of agents whose offers may
/// be too small to use.
const CYCLES_MAX: usize = 50;

struct Case {
    pair: Pair,
    framework: FrameworkIndex,
    role: Role,
    wanted: Option<Wanted>,
}

impl Case {
    /// The allocations that count as unanswered offers in this test: every second one. The others
    /// count as resources in use.
    fn offers(&self) -> Vec<&Allocation> {
        let held = self.pair.model.held.iter();
        let lives = |held: &&Allocation| self.pair.model.frameworks.contains_key(&held.framework);
        let mut offers: Vec<_> = held.filter(lives).step_by(2).collect();
        offers.sort_by_key(|offer| offer.agent.slot());
        offers
    }

    fn explain(&self) -> Explanation {
        let offers = self.offers();
        let offers: Vec<_> = offers
            .iter()
            .map(|offer| Unanswered {
                agent: offer.agent,
                framework: offer.framework,
                resources: &offer.resources,
            })
            .collect();
        let question = Question {
            framework: Some(self.framework),
            role: &self.role,
            wanted: self.wanted.as_ref(),
            offers: &offers,
            has_model: &|_| true,
        };
        let now = Now {
            mono: self.pair.now,
            wall: Wall(0),
        };
        self.pair.real.explain(&question, now)
    }

    /// Whether the framework receives a usable offer within `cycles` allocation cycles. After each
    /// cycle it declines its offers, so that unusable ones do not count towards its quota.
    fn is_served(&self, with_rivals: bool, cycles: usize) -> bool {
        let mut real = self.pair.real.clone();
        if !with_rivals {
            silence_others(&mut real, self.framework, &self.role);
        }
        (0..cycles).any(|_| {
            let mut out = vec![];
            real.allocate(self.pair.now, &mut out);
            out.retain(|offer| (offer.framework, &offer.role) == (self.framework, &self.role));
            let is_served = out.iter().any(|offer| self.is_usable(&offer.resources));
            for offer in out {
                let now = self.pair.now;
                let refuse = Some(Duration::from_secs(999));
                let Allocation {
                    framework,
                    role,
                    agent,
                    resources,
                } = offer;
                real.recover_resources(now, framework, &role, agent, resources, refuse)
                    .unwrap();
            }
            is_served
        })
    }

    /// Whether the framework's place in the allocation order is unaffected by allocations to other
    /// clients. This requires that no role has a quota, and that no other active client is in the
    /// same top-level role: an allocation to such a client would raise the share of that role.
    fn is_order_fixed(&self) -> bool {
        let real = &self.pair.real;
        let relatives = real
            .active
            .iter()
            .map(|client| real.clients.at(client))
            .filter(|client| client.role.top() == self.role.top());
        !real.has_quota() && relatives.count() == 1
    }

    fn is_usable(&self, offer: &Resources) -> bool {
        let there = offer.exclusive().quantities();
        let fits =
            |wanted: &Wanted| there.contains(&wanted.amounts) && wanted.has_ports_in(offer.iter());
        self.wanted.as_ref().is_none_or(fits)
    }

    fn agent(&self, id: &AgentId) -> AgentIndex {
        let agents = &self.pair.real.agents;
        let (slot, _) = agents
            .iter()
            .find(|(_, agent)| agent.ledger.id == *id)
            .unwrap();
        agents.index(slot)
    }

    fn recover(&mut self, which: impl Fn(&Allocation) -> bool) {
        let held = &mut self.pair.model.held;
        for gone in held.extract_if(.., |held| which(held)) {
            let Allocation {
                framework,
                role,
                agent,
                resources,
            } = gone;
            let real = &mut self.pair.real;
            let now = self.pair.now;
            real.recover_resources(now, framework, &role, agent, resources, None)
                .unwrap();
        }
    }

    fn apply(&mut self, remedy: &Remedy) {
        let framework = self.framework;
        let role = self.role.clone();
        let real = &mut self.pair.real;
        match remedy {
            Remedy::AddAgents { each } => self.add_agent(each),
            Remedy::Reactivate { agents } => {
                for id in agents {
                    let agent = self.agent(id);
                    self.pair.real.activate_agent(agent).unwrap();
                }
            }
            Remedy::Subscribe => real.activate_framework(framework).unwrap(),
            Remedy::SubscribeTo(role) => {
                let mut roles = vec![role.clone()];
                let own = &self.pair.model.frameworks[&framework].roles;
                roles.extend(own.keys().filter(|other| *other != role).cloned());
                real.update_framework(framework, &roles, &[]).unwrap();
            }
            Remedy::Revive(role) => real.revive(framework, core::slice::from_ref(role)).unwrap(),
            Remedy::Rescind { frameworks } => {
                let ids = |held: &Allocation| self.pair.real.framework_id(held.framework).cloned();
                let named =
                    |held: &&&Allocation| ids(held).is_some_and(|id| frameworks.contains(&id));
                let offers = self.offers();
                let taken: Vec<Allocation> = offers
                    .iter()
                    .filter(named)
                    .map(|offer| (**offer).clone())
                    .collect();
                self.recover(|held| taken.contains(held));
            }
            Remedy::ForgetFilters => real.remove_filters(framework, &[role]).unwrap(),
            Remedy::Declare { capabilities } => {
                let mut accepts = self.pair.model.frameworks[&framework].accepts;
                declare(&mut accepts, capabilities);
                self.pair
                    .model
                    .frameworks
                    .get_mut(&framework)
                    .unwrap()
                    .accepts = accepts;
                real.set_accepts(framework, accepts).unwrap();
            }
            other => self.apply_amounts(other),
        }
    }

    fn apply_amounts(&mut self, remedy: &Remedy) {
        let framework = self.framework;
        let role = self.role.clone();
        let real = &mut self.pair.real;
        match remedy {
            Remedy::ChangeConstraints => real.set_excluded(framework, &role, &[]).unwrap(),
            Remedy::LowerMinimum => real.set_least(framework, &role, None).unwrap(),
            Remedy::RaiseLimits { role, to } => change_quota(real, role, |quota| {
                for (name, limit) in to {
                    quota.limits.set(name, *limit);
                }
            }),
            Remedy::LowerGuarantees { roles } => {
                for (role, guarantees) in roles {
                    change_quota(real, role, |quota| quota.guarantees.clone_from(guarantees));
                }
            }
            Remedy::Unreserve { agent_id, .. } => {
                let agent = self.agent(agent_id);
                let real = &mut self.pair.real;
                let others = real
                    .free(agent)
                    .unwrap()
                    .filter(|item| !item.kind.is_allocatable_to(&role));
                let steps = [Conversion::new(others.clone(), others.flatten())];
                real.convert(agent, None, &steps).unwrap();
            }
            Remedy::Shrink { to, .. } => self.wanted = Some(to.clone()),
            Remedy::EndTasks { agent_id, .. } => {
                let agent = self.agent(agent_id);
                self.recover(|held| held.agent == agent);
            }
            Remedy::OtherPorts => {
                let wanted = self.wanted.as_mut().unwrap();
                wanted.more_ports += wanted.ports.count();
                wanted.ports = Ranges::default();
            }
            other => panic!("{other:?} is not for a framework that is offered nothing"),
        }
    }

    fn add_agent(&mut self, each: &Quantities) {
        let item = |(name, milli)| {
            let amount = Value::Scalar(Scalar::from_milli(milli).unwrap());
            Resource::new(ResourceKind::plain(name), amount)
        };
        let total = Resources::new(each.iter().map(item)).unwrap();
        let total = total.checked_add(&"ports:[1-99]".parse().unwrap()).unwrap();
        let index = self.pair.agents.insert(());
        let id = AgentId::new(&format!("new-{}", index.slot())).unwrap();
        self.pair.real.add_agent(index, id, total, &[]).unwrap();
    }
}

fn silence_others(real: &mut Allocator, framework: FrameworkIndex, role: &Role) {
    let clients: Vec<_> = real
        .clients
        .iter()
        .map(|(_, client)| client.clone())
        .collect();
    for client in clients {
        if (client.framework, &client.role) != (framework, role) {
            real.suppress(client.framework, &[client.role]).unwrap();
        }
    }
}

fn declare(accepts: &mut Accepts, capabilities: &[&str]) {
    for name in capabilities {
        match *name {
            "GPU_RESOURCES" => accepts.gpus = true,
            "REGION_AWARE" => accepts.remote = true,
            "REVOCABLE_RESOURCES" => accepts.revocable = true,
            "SHARED_RESOURCES" => accepts.shared = true,
            "RESERVATION_REFINEMENT" => accepts.refined = true,
            other => panic!("no capability {other}"),
        }
    }
}

fn change_quota(real: &mut Allocator, role: &Role, change: impl FnOnce(&mut Quota)) {
    let bound = real.quota.by_role[role] as usize;
    let mut quota = real.quota.bounds[bound].quota.clone();
    change(&mut quota);
    real.set_quotas(&[(role.clone(), quota)]).unwrap();
}

fn wanted() -> impl Strategy<Value = Option<Wanted>> {
    prop_oneof![
        4 => Just(""),
        1 => Just("cpus:1;mem:512"),
        1 => Just("cpus:3"),
        1 => Just("cpus:0.5;ports:[3-4]"),
        1 => Just("cpus:9;licences:1"),
    ]
    .prop_map(|text| (!text.is_empty()).then(|| Wanted::exactly(&text.parse().unwrap())))
}

/// Runs `actions`, and then follows the remedies. `choice` selects among those of one cause.
fn follow_remedies(
    seed: u64,
    actions: &[Action],
    (framework, role, choice): (usize, usize, usize),
    wanted: Option<Wanted>,
) -> Result<(), TestCaseError> {
    let mut pair = Pair::new(seed);
    for action in actions {
        let _ = pair.run(action);
        pair.model.forget_left_roles();
    }
    let Some(framework) = pair.framework(framework) else {
        return Ok(());
    };
    let mut case = Case {
        pair,
        framework,
        role: role_at(role),
        wanted,
    };
    let mut steps = vec![];
    loop {
        let explained = case.explain();
        let main = explained.main();
        for finding in &explained.findings {
            assert!(!explained.sentence(finding, Wall(0)).is_empty());
            assert!(!finding.remedies.is_empty(), "{finding:?}");
        }
        let ready = explained.agents_ready > 0;
        let cycles = if ready { CYCLES_MAX } else { 1 };
        let served = case.is_served(false, cycles);
        prop_assert_eq!(served, ready, "{:#?} after {:#?}", explained, steps);
        if ready {
            let sure = explained
                .findings
                .iter()
                .any(|found| found.cause == Cause::Nothing);
            if sure && case.wanted.is_none() && case.is_order_fixed() {
                prop_assert!(case.is_served(true, CYCLES_MAX), "{:#?}", explained);
            }
            break;
        }
        let remedy = main.remedies[choice % main.remedies.len()].clone();
        case.apply(&remedy);
        steps.push((main.cause.clone(), remedy));
        prop_assert!(steps.len() < STEPS_MAX, "{:#?}", steps);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn without_a_remedy_nothing_is_offered_and_with_it_something_is(
        seed: u64,
        actions in prop::collection::vec(action(), 1..40),
        choices: (usize, usize, usize),
        wanted in wanted(),
    ) {
        follow_remedies(seed, &actions, choices, wanted)?;
    }
}

fn add_agent(total: usize) -> Action {
    let claims = vec![];
    Action::AddAgent { total, claims }
}

fn three_cpus() -> Option<Wanted> {
    Some(Wanted::exactly(&"cpus:3".parse().unwrap()))
}

#[test]
fn a_filter_on_the_guaranteed_offer_is_not_blamed_on_the_limit() {
    let actions = [
        Action::AddFramework {
            roles: 16,
            suppressed: 0,
        },
        Action::SetQuota {
            role: 0,
            guarantee: 2_000,
            limit: Some(3_000),
        },
        add_agent(0),
        Action::Allocate { after_ms: 0 },
        Action::RecoverAll { refuse: 1 },
    ];
    follow_remedies(0, &actions, (0, 4, 0), three_cpus()).unwrap();
}

#[test]
fn unreserved_resources_first_cover_what_a_shrunk_agent_lacks() {
    let actions = [
        add_agent(6),
        add_agent(6),
        Action::AddFramework {
            roles: 2,
            suppressed: 0,
        },
        Action::Allocate { after_ms: 0 },
        Action::SetQuota {
            role: 1,
            guarantee: 3_000,
            limit: None,
        },
        Action::UpdateTotal(0, 3),
        Action::Recover {
            held: 0,
            part: false,
            refuse: 0,
        },
        Action::Allocate { after_ms: 0 },
        Action::Allocate { after_ms: 0 },
    ];
    follow_remedies(0, &actions, (0, 0, 0), three_cpus()).unwrap();
}
