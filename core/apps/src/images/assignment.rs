//! Decides which hosts keep an image.

use super::calls::{Assigned, Contact, Copy, Presence};
use super::records::ImageRecord;
use super::{Image, Images, Turn};
use crate::api::ImageId;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::LazyCell;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::time::Time;
use tepui_network::Zone;
use tepui_workload::{Agent, Pool};

/// On how many hosts each image is kept. With three, two remain while a lost one is replaced.
pub(super) const COPIES: usize = 3;
/// The number of hosts after which failures cause no further one to be tried.
const TRIED_MAX: usize = 6;
/// The maximum number of lost hosts that an image waits for.
const LOST_MAX: usize = 6;
/// For how long a lost host stays assigned if no other one can take its place.
const LOST_KEPT_FOR: Duration = Duration::from_hours(24);
/// How long the master takes to offer all agents.
const SEARCH_TIME: Duration = Duration::from_secs(1);
/// The free space that a host should have left after it has fetched an image.
const SPARE_BYTES: u64 = 1 << 30;
/// How many agents are proposed for a name or an upload.
const PROPOSED_MAX: usize = 5;

/// The search for further agents, by offers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename = "ImageSearch")]
pub(super) enum Search {
    /// No image lacks a host.
    #[default]
    Idle,
    /// Offers may still show agents that this leader has not seen.
    Until(Time),
    /// The cluster has no further agent, until one joins.
    Complete,
}

impl Search {
    pub fn deadline(self) -> Option<Time> {
        match self {
            Search::Until(end) => Some(end),
            Search::Idle | Search::Complete => None,
        }
    }
}

/// The names of the hosts. Agents on one host share its fate, so they count as one.
pub(super) fn hostnames<'a>(all: impl Iterator<Item = Assigned<'a>>) -> BTreeSet<&'a str> {
    all.map(|one| one.host.agent.hostname.as_str()).collect()
}

impl Images {
    pub(super) fn update_search(&mut self, now: Time) {
        self.search = match self.search {
            _ if self.lacking.is_empty() => Search::Idle,
            Search::Idle => Search::Until(now + SEARCH_TIME),
            Search::Until(end) if end <= now => {
                self.has_changed = true;
                Search::Complete
            }
            unchanged => unchanged,
        };
    }

    /// Assigns an image to an agent. The caller stores the record.
    pub(super) fn add_host(&mut self, id: &ImageId, agent: &Arc<Agent>) {
        let copies = &mut self.host_mut(agent).copies;
        if !copies.contains_key(id) {
            copies.insert(id.clone(), Copy::new(Presence::Missing));
            let image = self.images.get_mut(id).expect("it exists");
            image.record.hosts.push(Arc::clone(agent));
            self.update_list(&agent.id);
        }
    }

    /// Takes an image off an agent's list. The caller changes the record.
    pub(super) fn remove_copy(&mut self, id: &ImageId, agent_id: &AgentId) {
        let host = self.hosts.get_mut(agent_id).expect("it has a copy");
        host.copies.remove(id);
        if host.contact != Contact::Unable {
            self.update_list(agent_id);
        }
    }

    /// Gives an image the hosts that it lacks, and drops those that it no longer needs.
    pub(super) fn assign(&mut self, id: &ImageId, turn: &mut Turn<'_>) {
        self.touched.remove(id);
        let now = turn.now.mono;
        let before = self.images[id].record.hosts.clone();
        let surplus = self.surplus(&self.images[id].record, now);
        for agent_id in &surplus {
            self.remove_copy(id, agent_id);
        }
        let record = &mut self.images.get_mut(id).expect("it exists").record;
        record.hosts.retain(|agent| !surplus.contains(&agent.id));
        record.demanded.retain(|one| !surplus.contains(one));
        self.lacking.remove(id);
        while let Some(next) = self.next_host(&self.images[id], turn.pool, now) {
            let Some(agent) = next else {
                self.lacking.insert(id.clone());
                break;
            };
            self.add_host(id, &agent);
        }
        // Masters name the hosts as sources in the stored order.
        let mut hosts = Vec::from_iter(self.assigned(&self.images[id].record));
        hosts.sort_by_key(|one| (!one.is_up(), one.copy.presence == Presence::Missing));
        let hosts = Vec::from_iter(hosts.iter().map(|one| Arc::clone(&one.host.agent)));
        let has_changed = hosts != before;
        self.images.get_mut(id).expect("it exists").record.hosts = hosts;
        if has_changed {
            self.store(id, turn);
        }
        self.schedule_fetches(id);
        self.note_failures(id, turn.now.wall);
        self.has_changed = true;
        if id.is_pushed() {
            self.place.plan_again();
            self.restoring.insert(id.clone());
        }
    }

    fn surplus(&self, record: &ImageRecord, now: Time) -> BTreeSet<AgentId> {
        let all = self.assigned(record);
        let confirmed = hostnames(all.clone().filter(Assigned::is_confirmed));
        let is_demanded = |one: &Assigned<'_>| record.demanded.contains(&one.host.agent.id);
        let mut kept = hostnames(
            all.clone()
                .filter(Assigned::is_confirmed)
                .filter(is_demanded),
        );
        let mut lost = 0;
        let mut surplus = BTreeSet::new();
        for one in all {
            let hostname = one.host.agent.hostname.as_str();
            let is_replaced = confirmed.len() >= COPIES || confirmed.contains(hostname);
            let is_surplus = match one.host.contact {
                // It may have the only copy, and be able again after a repair.
                Contact::Unable => !confirmed.is_empty() || one.copy.presence == Presence::Missing,
                Contact::Lost => {
                    lost += 1;
                    let since = one.host.silent_since.unwrap_or(now);
                    let is_given_up = !confirmed.is_empty() && now.since(since) >= LOST_KEPT_FOR;
                    is_replaced || is_given_up || lost > LOST_MAX
                }
                _ if is_demanded(&one) => false,
                _ if one.is_confirmed() => kept.len() >= COPIES || !kept.insert(hostname),
                _ => is_replaced,
            };
            if is_surplus {
                surplus.insert(one.host.agent.id.clone());
            }
        }
        surplus
    }

    /// `None` if the image has enough hosts, and `Some(None)` if no agent can be the next one.
    #[expect(clippy::option_option, reason = "there are these three cases")]
    fn next_host(&self, image: &Image, pool: &Pool, now: Time) -> Option<Option<Arc<Agent>>> {
        let record = &image.record;
        let all = self.assigned(record);
        let has_source = all.clone().any(|one| one.is_confirmed());
        // Without a source, a pushed image would fail on every other host too.
        let may_move = has_source || !record.id.is_pushed();
        let counts = |one: &Assigned<'_>| match one.host.contact {
            Contact::Up => !(may_move && one.copy.has_failed()),
            Contact::Down => one.copy.presence != Presence::Missing && image.urgent_until <= now,
            Contact::Lost | Contact::Unable => false,
        };
        let working = hostnames(all.clone().filter(counts));
        let up = hostnames(all.clone().filter(Assigned::is_up));
        let lost = hostnames(all.clone().filter(|one| one.host.contact == Contact::Lost));
        // A host that has returned with a new agent id may have the only copy.
        let awaits_return = !has_source && !lost.is_subset(&up);
        let tried = all
            .clone()
            .filter(|one| one.is_up() && !counts(one))
            .count();
        let needs_any = working.len() < COPIES && working.len() + tried < TRIED_MAX;
        if !needs_any && !awaits_return {
            return None;
        }
        let domains = Vec::from_iter(all.filter(counts).map(|one| &one.host.agent.domain));
        // In a small cluster, every image lacks hosts, and there is nothing to choose from.
        let of_team = LazyCell::new(|| self.hosts_of_team(&record.team));
        let bytes = record.bytes();
        let is_suitable = |agent: &&Arc<Agent>| {
            let name = agent.hostname.as_str();
            let host = self.hosts.get(&agent.id);
            (needs_any || lost.contains(name))
                && !up.contains(name)
                && !working.contains(name)
                && self.contact(&agent.id) == Contact::Up
                && host.is_none_or(|host| !host.copies.contains_key(&record.id))
        };
        let suitable = self.known_agents(pool).filter(is_suitable);
        let best = suitable.min_by_key(|agent| {
            (
                !lost.contains(agent.hostname.as_str()),
                !self.is_known_alive(agent, pool),
                self.lacks_room(&agent.id, bytes),
                agent.is_remote,
                domains.contains(&&agent.domain),
                !of_team.contains(&agent.id),
                self.hosts.get(&agent.id).map_or(0, |one| one.copies.len()),
            )
        });
        Some(best.cloned())
    }

    /// The agents that may exist. Some appear twice.
    pub(super) fn known_agents<'a>(
        &'a self,
        pool: &'a Pool,
    ) -> impl Iterator<Item = &'a Arc<Agent>> {
        let hosts = self.hosts.values().map(|host| &host.agent);
        hosts.chain(pool.agents()).chain(&self.listed)
    }

    /// The agents with images or uploads of a team, whose layers a new image probably shares.
    fn hosts_of_team(&self, team: &Zone) -> BTreeSet<&AgentId> {
        let records = self.images.values().map(|image| &image.record);
        let own = records.filter(|record| record.team == *team);
        let uploads = self.uploads.values().filter(|upload| upload.team == *team);
        let agents = own.flat_map(|record| &record.hosts);
        let agents = agents.chain(uploads.map(|upload| &upload.agent));
        agents.map(|agent| &agent.id).collect()
    }

    /// The pool also lists the agents of stored tasks, which are gone after a total loss.
    fn is_known_alive(&self, agent: &Arc<Agent>, pool: &Pool) -> bool {
        let host = self.hosts.get(&agent.id);
        host.is_some_and(|host| host.free_bytes.is_some())
            || pool.has_had_offer(&agent.id)
            || self.listed.contains(agent)
    }

    fn lacks_room(&self, agent_id: &AgentId, bytes: u64) -> bool {
        let free = self.hosts.get(agent_id).and_then(|host| host.free_bytes);
        free.is_some_and(|free| free < bytes.saturating_add(SPARE_BYTES))
    }

    /// A few agents that may be able to work with images, the best first. With `team`, they are
    /// chosen for its uploads.
    pub fn proposed_agents(&self, pool: &Pool, team: Option<&Zone>) -> Vec<Arc<Agent>> {
        let of_team = team.map(|team| self.hosts_of_team(team));
        let mut best = Vec::new();
        for agent in self.known_agents(pool) {
            let host = self.hosts.get(&agent.id);
            let rank = (
                self.contact(&agent.id),
                host.is_some_and(|host| host.silent_since.is_some()),
                !self.is_known_alive(agent, pool),
                team.is_some() && self.lacks_room(&agent.id, 0),
                agent.is_remote,
                of_team.as_ref().is_some_and(|own| !own.contains(&agent.id)),
                host.is_none_or(|host| host.free_bytes.is_none()),
            );
            let is_new = |(_, other): &(_, &Arc<Agent>)| other.id != agent.id;
            if rank.0 != Contact::Unable && best.iter().all(is_new) {
                let position = best.partition_point(|(other, _)| *other <= rank);
                best.insert(position, (rank, agent));
                best.truncate(PROPOSED_MAX);
            }
        }
        Vec::from_iter(best.into_iter().map(|(_, agent)| Arc::clone(agent)))
    }
}
