//! Chooses an offer for each instance. It first picks the group with the fewest instances, and then
//! the agent with the fewest instances in that group. A group is a value of the attribute over
//! which instances are spread.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::frameworks::Room;
use tepui_core::ids::AgentId;
use tepui_core::model::Offer;
use tepui_core::resources::Resources;

/// How many instances there are on each agent, and in each group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Census {
    pub(super) by_agent: BTreeMap<AgentId, u32>,
    pub(super) by_group: BTreeMap<String, u32>,
}

impl Census {
    pub(super) fn add(&mut self, agent_id: &AgentId, group: &str) {
        *self.by_agent.entry(agent_id.clone()).or_default() += 1;
        match self.by_group.get_mut(group) {
            Some(count) => *count += 1,
            None => {
                self.by_group.insert(String::from(group), 1);
            }
        }
    }

    pub(super) fn remove(&mut self, agent_id: &AgentId, group: &str) {
        if let Some(count) = self.by_agent.get_mut(agent_id) {
            *count -= 1;
            if *count == 0 {
                self.by_agent.remove(agent_id);
            }
        }
        if let Some(count) = self.by_group.get_mut(group) {
            *count -= 1;
            if *count == 0 {
                self.by_group.remove(group);
            }
        }
    }

    fn on_agent(&self, agent_id: &AgentId) -> u32 {
        self.by_agent.get(agent_id).copied().unwrap_or(0)
    }
}

/// How many instances already run on an offer's agent and in its group. The offer with the lowest
/// counts is used first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Occupancy {
    in_group: u32,
    on_agent: u32,
}

/// The requirements that an offer must meet to run one instance of the service.
pub(super) struct Needs<'a> {
    pub(super) resources: &'a Resources,
    pub(super) spread_by: Option<&'a str>,
    pub(super) agent_instances_max: Option<u32>,
}

/// The offer chosen for one instance, and the resources taken from it.
pub(super) struct Place {
    pub(super) offer: usize,
    pub(super) group: String,
    pub(super) resources: Resources,
}

/// The offers from one group of agents, limited to those offers that may still have capacity for
/// another instance.
struct Group {
    name: String,
    /// For each offer: the number of instances on its agent, and the offer's index. The set
    /// therefore yields the agent with the fewest instances first.
    candidates: BTreeSet<(u32, usize)>,
}

impl Group {
    /// Returns the offer of this group that would be used next, with the instance counts by which
    /// it is compared with the offers of other groups.
    fn first(&self, census: &Census) -> Option<(Occupancy, usize)> {
        let (on_agent, offer) = *self.candidates.first()?;
        let in_group = census.by_group.get(&self.name).copied().unwrap_or(0);
        let occupancy = Occupancy { in_group, on_agent };
        Some((occupancy, offer))
    }
}

/// Groups the offers by their value for `needs.spread_by`. Within a group, offers from the agents
/// with the fewest instances come first.
fn sorted(offers: &[Arc<Offer>], needs: &Needs<'_>, census: &Census) -> Vec<Group> {
    let mut groups: BTreeMap<String, BTreeSet<(u32, usize)>> = BTreeMap::new();
    for (index, offer) in offers.iter().enumerate() {
        let candidates = groups.entry(group(offer, needs.spread_by)).or_default();
        candidates.insert((census.on_agent(&offer.agent_id), index));
    }
    let groups = groups.into_iter();
    groups
        .map(|(name, candidates)| Group { name, candidates })
        .collect()
}

/// Chooses offers for up to `count` instances, and counts these instances in `census`. The time
/// needed for one instance hardly grows with the number of offers.
pub(super) fn place(
    offers: &[Arc<Offer>],
    count: usize,
    needs: &Needs<'_>,
    census: &mut Census,
) -> Vec<Place> {
    if count == 0 {
        return Vec::new();
    }
    let mut rooms: Vec<Room> = offers.iter().map(|o| Room::new(&o.resources)).collect();
    let mut groups = sorted(offers, needs, census);
    let numbered = groups.iter().enumerate();
    let mut order: BTreeSet<((Occupancy, usize), usize)> = numbered
        .filter_map(|(number, group)| Some((group.first(census)?, number)))
        .collect();
    let mut places = Vec::new();
    while places.len() < count {
        let Some(((occupancy, offer), number)) = order.pop_first() else {
            break;
        };
        let group = &mut groups[number];
        group.candidates.remove(&(occupancy.on_agent, offer));
        let agent_id = &offers[offer].agent_id;
        let on_agent = census.on_agent(agent_id);
        let is_full = needs.agent_instances_max.is_some_and(|max| on_agent >= max);
        if on_agent != occupancy.on_agent {
            // Another offer of the same agent was used in the meantime, so reinsert this offer with
            // the agent's new count.
            group.candidates.insert((on_agent, offer));
        } else if !is_full && let Some(resources) = rooms[offer].take(needs.resources) {
            census.add(agent_id, &group.name);
            group.candidates.insert((on_agent + 1, offer));
            places.push(Place {
                offer,
                group: group.name.clone(),
                resources,
            });
        }
        order.extend(group.first(census).map(|first| (first, number)));
    }
    places
}

/// The group that an offer belongs to. All agents without the attribute form one group.
pub(super) fn group(offer: &Offer, spread_by: Option<&str>) -> String {
    let domain = offer.domain.as_ref();
    match spread_by {
        None => String::new(),
        Some("hostname") => offer.hostname.clone(),
        Some("zone") if domain.is_some() => domain.map_or_else(String::new, |d| d.zone.clone()),
        Some("region") if domain.is_some() => domain.map_or_else(String::new, |d| d.region.clone()),
        Some(name) => {
            let value = offer.attributes.find(name);
            value.map_or_else(String::new, ToString::to_string)
        }
    }
}
