//! Checks the offers that a leader makes, using only the messages between the leader and the
//! schedulers. The allocator's own state is not used.

use super::Broken;
use super::words::word_for;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::ids::{AgentId, FrameworkId, OfferId, Peer};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{ClaimStatus, Offer};
use tepui_core::resources::{Resources, Role};
use tepui_core::time::Time;
use tepui_core_master::leading::Leading;
use tepui_core_master::registry::{AgentStanding, Registry};

/// Resources of an agent that a framework has declined in one of its roles.
#[derive(Debug)]
struct Refusal {
    framework: FrameworkId,
    role: Role,
    resources: Resources,
    /// When the filter expires, on the leader's clock.
    until: Time,
    /// The value of [`OfferState::clearings`] when the resources were declined.
    clearings: u64,
}

/// What is known about the offers of one agent.
#[derive(Debug, Default)]
struct OfAgent {
    /// A version of the registry in which the agent was found to be admitted.
    admitted_in: Option<u64>,
    declined: Vec<Refusal>,
}

/// The offers of one leader, as its messages to and from schedulers show them.
#[derive(Debug, Default)]
struct OfferState {
    /// Offers that were neither accepted, declined nor rescinded.
    open: FxHashMap<OfferId, Arc<Offer>>,
    roles: BTreeMap<FrameworkId, Vec<Role>>,
    suppressed: BTreeMap<FrameworkId, BTreeSet<Role>>,
    agents: FxHashMap<AgentId, OfAgent>,
    /// How often the filters of any framework were cleared.
    clearings: u64,
    /// The value of `clearings` after the last time for each framework. Its earlier refusals are
    /// void.
    cleared: BTreeMap<FrameworkId, u64>,
    /// For each connection of a scheduler, the agents on which capacity is held for it.
    held: BTreeMap<Peer, BTreeSet<AgentId>>,
    /// The open offers that contain held capacity. Filters and suppression do not apply to them.
    of_holds: BTreeSet<OfferId>,
}

impl Refusal {
    fn is_by(&self, framework: &FrameworkId, role: &Role) -> bool {
        self.framework == *framework && self.role == *role
    }
}

impl OfferState {
    /// Clears a framework's filters, so that the resources that it has declined may be offered to
    /// it again.
    fn forget_declined(&mut self, framework: &FrameworkId) {
        self.clearings += 1;
        self.cleared.insert(framework.clone(), self.clearings);
    }

    /// Checks that the agent of an offer is admitted.
    fn check_agent(&mut self, registry: &Registry, agent: &AgentId) -> Result<(), Broken> {
        let version = Some(registry.version());
        if self
            .agents
            .get(agent)
            .is_some_and(|it| it.admitted_in == version)
        {
            return Ok(());
        }
        let standing = registry.standing(agent);
        let is_member = standing == AgentStanding::Admitted;
        Broken::unless(is_member, "offers.are-of-members", || {
            let standing = word_for(standing);
            format!("{agent} is offered, which is {standing} in the registry")
        })?;
        self.agents.entry(agent.clone()).or_default().admitted_in = version;
        Ok(())
    }

    /// Checks an offer: the framework must not have suppressed the role, nor have declined these
    /// resources.
    fn check_offer(
        &mut self,
        now: Time,
        has_quotas: bool,
        offer: &Arc<Offer>,
    ) -> Result<(), Broken> {
        self.open.insert(offer.id.clone(), Arc::clone(offer));
        let framework = &offer.framework_id;
        let role = &offer.role;
        let agent = &offer.agent_id;
        if self.of_holds.contains(&offer.id) {
            if let Some(OfAgent { declined, .. }) = self.agents.get_mut(agent) {
                declined.retain(|refusal| !refusal.is_by(framework, role));
            }
            return Ok(());
        }
        let suppressed = self.suppressed.get(framework);
        let is_wanted = !suppressed.is_some_and(|roles| roles.contains(role));
        Broken::unless(is_wanted, "offers.not-while-suppressed", || {
            format!("{framework} has suppressed role {role} and is offered {agent}")
        })?;
        let Some(OfAgent { declined, .. }) = self.agents.get_mut(agent) else {
            return Ok(());
        };
        declined.retain(|refusal| refusal.until > now);
        let mut declined = declined.iter();
        let Some(refusal) = declined.find(|refusal| refusal.is_by(framework, role)) else {
            return Ok(());
        };
        let cleared = self.cleared.get(framework);
        if cleared.is_some_and(|cleared| *cleared > refusal.clearings) {
            return Ok(());
        }
        // Skip the check if there are quotas. The agent may then have more free resources than were
        // declined, which justifies a new offer, while a quota limit trims that offer down to the
        // declined resources.
        let is_more = has_quotas || !refusal.resources.contains(&offer.resources);
        Broken::unless(is_more, "offers.declined-stay-away", || {
            let left = refusal.until.since(now);
            format!(
                "{framework} declined {agent}, and is offered the same resources {left:?} \
                     too early"
            )
        })
    }
}

/// The state of the offers of each leader, by the slot of its node.
#[derive(Debug, Default)]
pub struct OfferChecker(BTreeMap<usize, OfferState>);

impl OfferChecker {
    /// Called when a master becomes the leader. All of its earlier offers are invalid.
    pub fn on_leader(&mut self, master: usize) {
        self.0.insert(master, OfferState::default());
    }

    /// Called when a leader makes an offer.
    ///
    /// # Errors
    /// If the agent is not in the leader's registry, or the framework has suppressed the role or
    /// declined these resources.
    pub fn on_offer(
        &mut self,
        master: usize,
        now: Time,
        registry: &Registry,
        offer: &Arc<Offer>,
    ) -> Result<(), Broken> {
        let has_quotas = !registry.operator().quotas.is_empty();
        let books = self.0.entry(master).or_default();
        books.check_agent(registry, &offer.agent_id)?;
        books.check_offer(now, has_quotas, offer)
    }

    /// Called when a leader tells a scheduler the states of its claims.
    pub fn on_claims(&mut self, master: usize, peer: Peer, statuses: &[ClaimStatus]) {
        let holds = statuses.iter().flat_map(|status| &status.holds);
        let agents = holds.map(|hold| hold.agent_id.clone()).collect();
        self.0.entry(master).or_default().held.insert(peer, agents);
    }

    /// Called before [`Self::on_offer`], with the connection through which the offers are sent.
    pub fn on_offers(&mut self, master: usize, peer: Peer, offers: &[Arc<Offer>]) {
        let books = self.0.entry(master).or_default();
        books.of_holds.retain(|id| books.open.contains_key(id));
        if let Some(held) = books.held.get(&peer) {
            let of_holds = offers.iter().filter(|offer| held.contains(&offer.agent_id));
            books
                .of_holds
                .extend(of_holds.map(|offer| offer.id.clone()));
        }
    }

    /// Called when a leader rescinds an offer.
    pub fn on_rescind(&mut self, master: usize, offer: &OfferId) {
        if let Some(books) = self.0.get_mut(&master) {
            books.open.remove(offer);
        }
    }

    /// Called when a leader confirms a subscription. All earlier offers to the framework are
    /// invalid.
    pub fn on_subscribed(&mut self, master: usize, framework: &FrameworkId) {
        if let Some(books) = self.0.get_mut(&master) {
            books
                .open
                .retain(|_, offer| offer.framework_id != *framework);
            books.forget_declined(framework);
        }
    }

    /// Called when a leader receives a scheduler's answer to offers.
    pub fn on_answer(&mut self, master: usize, now: Time, call: &Call) {
        let Some(books) = self.0.get_mut(&master) else {
            return;
        };
        match call {
            Call::Accept { offer_ids, .. } => {
                for id in offer_ids {
                    books.open.remove(id);
                }
            }
            Call::Decline { offer_ids, filters } => {
                for offer in offer_ids.iter().filter_map(|id| books.open.remove(id)) {
                    let agent = books.agents.entry(offer.agent_id.clone()).or_default();
                    let declined = &mut agent.declined;
                    declined.retain(|refusal| !refusal.is_by(&offer.framework_id, &offer.role));
                    if books.of_holds.contains(&offer.id) {
                        continue;
                    }
                    declined.push(Refusal {
                        framework: offer.framework_id.clone(),
                        role: offer.role.clone(),
                        resources: offer.resources.clone(),
                        until: now + filters.refuse,
                        clearings: books.clearings,
                    });
                }
            }
            _ => {}
        }
    }

    /// Called when a leader has accepted a call that changes the roles in which a framework
    /// receives offers.
    pub fn on_roles_changed(&mut self, master: usize, framework: &FrameworkId, call: &Call) {
        let books = self.0.entry(master).or_default();
        let own = books.roles.entry(framework.clone()).or_default();
        let all = |roles: &[Role], own: &[Role]| match roles {
            [] => own.to_vec(),
            roles => roles.to_vec(),
        };
        let suppressed = books.suppressed.entry(framework.clone()).or_default();
        match call {
            Call::Subscribe {
                framework: info,
                suppressed_roles,
            } => {
                own.clone_from(&info.roles);
                *suppressed = suppressed_roles.iter().cloned().collect();
            }
            Call::Suppress { roles } => suppressed.extend(all(roles, own)),
            Call::Revive { roles } => {
                if roles.is_empty() {
                    // An empty list means all roles. Clear the whole set, because the framework's
                    // roles are not known here if it subscribed before this master became the
                    // leader.
                    suppressed.clear();
                }
                for role in roles {
                    suppressed.remove(role);
                }
                books.forget_declined(framework);
            }
            _ => {}
        }
    }

    /// Called when an agent leaves, returns or changes. Its resources may then be offered again,
    /// even if they were declined.
    pub fn on_agent_changed(&mut self, master: usize, agent: &AgentId) {
        if let Some(books) = self.0.get_mut(&master) {
            books.agents.remove(agent);
        }
    }

    /// Called after a leader has handled an input.
    ///
    /// # Errors
    /// If an offer is no longer valid and its scheduler is subscribed, but the leader has not
    /// rescinded the offer.
    pub fn on_handled(&mut self, master: usize, leading: &Leading) -> Result<(), Broken> {
        let Some(books) = self.0.get_mut(&master) else {
            return Ok(());
        };
        let standing = leading.standing_offers();
        if standing.size_hint() == (books.open.len(), Some(books.open.len())) {
            return Ok(());
        }
        let standing: FxHashMap<OfferId, Arc<Offer>> = standing
            .map(|(id, offer)| (id.clone(), Arc::clone(offer)))
            .collect();
        let void = books.open.iter().filter(|(id, offer)| {
            !standing.contains_key(*id) && leading.is_subscribed(&offer.framework_id) == Some(true)
        });
        let void = void.min_by_key(|(id, _)| *id);
        let result = Broken::unless(void.is_none(), "offers.void-are-rescinded", || {
            let (id, offer) = void.expect("checked above");
            let framework = &offer.framework_id;
            let agent = &offer.agent_id;
            format!("{id} of {agent} is no longer valid, but {framework} received no RESCIND")
        });
        books.open = standing;
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tepui_core::model::Filters;

    fn offer(resources: &str) -> Arc<Offer> {
        Arc::new(Offer {
            id: OfferId::new("O1").expect("a good id"),
            framework_id: framework(),
            agent_id: AgentId::new("S1").expect("a good id"),
            hostname: String::from("agent-1"),
            port: 5051,
            role: role(),
            resources: resources.parse().expect("good resources"),
            attributes: "".parse().expect("no attributes"),
            domain: None,
            executor_ids: Vec::new(),
            unavailability: None,
        })
    }

    fn framework() -> FrameworkId {
        FrameworkId::new("F1").expect("a good id")
    }

    fn role() -> Role {
        Role::new("web").expect("a good role")
    }

    /// Checks an offer of `resources` at the time `now`, and returns the name of the invariant that
    /// it violates, if any.
    fn broken(checker: &mut OfferChecker, now: u64, resources: &str) -> Option<&'static str> {
        let books = checker.0.entry(0).or_default();
        let result = books.check_offer(Time::from_nanos(now), false, &offer(resources));
        result.err().map(|broken| broken.invariant)
    }

    #[test]
    fn a_stranger_is_not_to_be_offered() {
        let mut checker = OfferChecker::default();
        let registry = Registry::default();
        let found = checker.on_offer(0, Time::ZERO, &registry, &offer("cpus:1"));
        let found = found.expect_err("the registry is empty");
        assert_eq!(found.invariant, "offers.are-of-members");
    }

    #[test]
    fn nothing_is_to_be_offered_in_a_suppressed_role_until_it_is_revived() {
        let mut checker = OfferChecker::default();
        let roles = vec![role()];
        checker.on_roles_changed(0, &framework(), &Call::Suppress { roles });
        let invariant = Some("offers.not-while-suppressed");
        assert_eq!(broken(&mut checker, 0, "cpus:1"), invariant);
        for named in [vec![role()], Vec::new()] {
            let roles = vec![role()];
            checker.on_roles_changed(0, &framework(), &Call::Suppress { roles });
            checker.on_roles_changed(0, &framework(), &Call::Revive { roles: named });
            assert_eq!(broken(&mut checker, 0, "cpus:1"), None);
        }
    }

    #[test]
    fn what_was_declined_is_to_stay_away_until_the_filter_ends_or_there_is_more() {
        let mut checker = OfferChecker::default();
        assert_eq!(broken(&mut checker, 0, "cpus:1"), None);
        let decline = Call::Decline {
            offer_ids: vec![offer("cpus:1").id.clone()],
            filters: Filters {
                refuse: Duration::from_nanos(100),
            },
        };
        checker.on_answer(0, Time::from_nanos(5), &decline);
        assert_eq!(broken(&mut checker, 50, "cpus:2"), None);
        let invariant = Some("offers.declined-stay-away");
        assert_eq!(broken(&mut checker, 104, "cpus:1"), invariant);
        assert_eq!(broken(&mut checker, 105, "cpus:1"), None);
        checker.on_answer(0, Time::from_nanos(110), &decline);
        checker.on_roles_changed(0, &framework(), &Call::Revive { roles: Vec::new() });
        assert_eq!(broken(&mut checker, 111, "cpus:1"), None);
        checker.on_answer(0, Time::from_nanos(112), &decline);
        assert_eq!(broken(&mut checker, 113, "cpus:1"), invariant);
    }
}
