//! The records of frameworks, and which of them have ended or are absent. Only this file changes
//! them.

mod invariants;

use super::super::Config;
use super::changes::Changes;
use super::framework::{EndedFramework, Framework};
use crate::Subscriber;
use crate::registry::{REMOVED_FRAMEWORKS_MAX, Registry, Tombstones};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, Arena, FrameworkIndex};
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Role;
use tepui_core::time::{Time, Wall};

/// All frameworks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Frameworks {
    arena: Arena<FrameworkId, Framework>,
    by_id: BTreeMap<FrameworkId, FrameworkIndex>,
    /// Frameworks that accept offers from some agents only.
    choosy: BTreeSet<FrameworkIndex>,
    /// The frameworks that were removed while this master was the leader, oldest first.
    ended: VecDeque<EndedFramework>,
    ended_max: usize,
    /// The ids of frameworks that were removed, mirroring the list in the registry.
    removed: Tombstones<FrameworkId>,
    /// Frameworks whose schedulers are absent according to the registry, each with the deadline for
    /// its removal. Deadlines are measured in the total time that masters have led.
    absent: BTreeMap<FrameworkId, Duration>,
    /// The principals that frameworks belong to, as in the registry.
    owners: BTreeMap<FrameworkId, String>,
    /// The total time that earlier leaders have led.
    led_before: Duration,
    /// The pending changes to frameworks, which are being written to the registry.
    pub changes: Changes,
    /// The prefix of all framework ids that this leader creates.
    prefix: Arc<str>,
    /// The sequence number for the next framework id that this leader creates.
    next: u64,
}

impl Frameworks {
    pub fn recover(registry: &Registry, config: &Config, prefix: Arc<str>) -> Frameworks {
        let records = registry.frameworks();
        Frameworks {
            ended_max: config.max_completed_frameworks,
            removed: records.removed().clone(),
            absent: records.absent().clone(),
            owners: records.owners().clone(),
            led_before: records.led(),
            prefix,
            ..Frameworks::default()
        }
    }

    /// How many frameworks have not ended.
    pub fn len(&self) -> usize {
        self.arena.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (FrameworkIndex, &Framework)> {
        self.arena.iter()
    }

    /// The frameworks that have not ended, by id.
    pub fn by_id(&self) -> impl Iterator<Item = (FrameworkIndex, &Framework)> {
        self.by_id.values().map(|index| (*index, &self[*index]))
    }

    pub fn get(&self, index: FrameworkIndex) -> Option<&Framework> {
        self.arena.get(index)
    }

    pub fn find(&self, id: &FrameworkId) -> Option<FrameworkIndex> {
        self.by_id.get(id).copied()
    }

    /// Frameworks that ended under this leader and are still kept, oldest first.
    pub fn ended(&self) -> &VecDeque<EndedFramework> {
        &self.ended
    }

    /// Whether the framework has ended, under this leader or an earlier one.
    pub fn is_removed(&self, id: &FrameworkId) -> bool {
        self.removed.contains(id)
    }

    /// Frameworks whose schedulers are absent according to the registry, each with the deadline for
    /// its removal. Deadlines are measured in the total time that masters have led.
    pub fn absent(&self) -> &BTreeMap<FrameworkId, Duration> {
        &self.absent
    }

    /// The only principal that may subscribe under this id, if the registry has one.
    pub fn owner(&self, id: &FrameworkId) -> Option<&String> {
        self.owners.get(id)
    }

    /// The owner of each framework that has one.
    pub fn owners(&self) -> impl ExactSizeIterator<Item = &String> {
        self.owners.values()
    }

    /// The total time that earlier leaders have led.
    pub fn led_before(&self) -> Duration {
        self.led_before
    }

    /// Frameworks that accept offers from some agents only.
    pub fn choosy(&self) -> impl Iterator<Item = FrameworkIndex> {
        self.choosy.iter().copied()
    }
}

/// Methods that add and remove frameworks.
impl Frameworks {
    /// Generates an unused id for a new framework.
    pub fn next_id(&mut self) -> FrameworkId {
        loop {
            let text = alloc::format!("{}-{:04}", self.prefix, self.next);
            self.next += 1;
            let id = FrameworkId::new(&text).expect("a ballot and a number make an id");
            // Skip an id that is already in use. Framework ids are predictable, so a peer may have
            // claimed this one before it was assigned.
            let is_used = self.by_id.contains_key(&id) || self.owners.contains_key(&id);
            if !is_used && !self.is_removed(&id) && !self.changes.contains(&id) {
                return id;
            }
        }
    }

    /// Adds a framework whose scheduler is not subscribed yet.
    pub fn insert(
        &mut self,
        id: FrameworkId,
        info: Arc<FrameworkInfo>,
        at: Wall,
    ) -> FrameworkIndex {
        let index = self.arena.insert(Framework {
            id: id.clone(),
            info,
            peer: None,
            has_subscribed: false,
            ignored_user: None,
            subscriber: None,
            away_since: Time::ZERO,
            ends_at: None,
            asks_all: false,
            suppressed: BTreeSet::new(),
            presence: BTreeMap::new(),
            registered_at: at,
            subscribed_at: at,
            disconnected_at: None,
        });
        let before = self.by_id.insert(id, index);
        assert!(before.is_none(), "a framework is inserted only once");
        index
    }

    /// Removes the record of a framework that has ended.
    pub fn remove(&mut self, index: FrameworkIndex) -> Framework {
        let framework = self.arena.remove(index);
        let framework = framework.expect("the caller has found the framework");
        assert!(
            framework.presence.is_empty(),
            "nothing is left of a framework that ended"
        );
        self.by_id.remove(&framework.id);
        self.choosy.remove(&index);
        framework
    }

    /// Keeps a framework that ended, for display.
    pub fn keep_ended(&mut self, ended: EndedFramework) {
        self.ended.push_back(ended);
        while self.ended.len() > self.ended_max {
            self.ended.pop_front();
        }
    }

    /// Records that the registry lists the framework as removed. No later leader accepts it again.
    pub fn on_removed(&mut self, id: &FrameworkId) {
        self.absent.remove(id);
        self.owners.remove(id);
        self.removed.insert(id.clone(), REMOVED_FRAMEWORKS_MAX);
    }

    /// Records that the registry has stored the framework's owner.
    pub fn on_owned(&mut self, id: &FrameworkId, principal: &str) {
        self.owners.insert(id.clone(), principal.into());
    }

    /// Records that the registry lists the framework as absent.
    pub fn on_marked_absent(&mut self, id: &FrameworkId, ends_at: Duration) {
        self.absent.insert(id.clone(), ends_at);
    }

    /// Records that the registry no longer lists the framework as absent.
    pub fn on_marked_present(&mut self, id: &FrameworkId) {
        self.absent.remove(id);
    }
}

/// Methods for schedulers' connections and requests.
impl Frameworks {
    /// Binds a framework to the connection of a scheduler that subscribes.
    pub fn connect(&mut self, index: FrameworkIndex, peer: Peer, suppressed: &[Role], at: Wall) {
        let framework = &mut self.arena[index];
        framework.peer = Some(peer);
        framework.asks_all = false;
        framework.ends_at = None;
        framework.has_subscribed = true;
        framework.subscribed_at = at;
        framework.disconnected_at = None;
        framework.suppressed = suppressed.iter().cloned().collect();
    }

    /// Records the user that a scheduler names in its subscription.
    pub fn note_user(&mut self, index: FrameworkIndex, user: &str) {
        let framework = &mut self.arena[index];
        framework.ignored_user = (framework.info.user != user).then(|| user.into());
    }

    pub fn disconnect(&mut self, index: FrameworkIndex, at: Wall) {
        let framework = &mut self.arena[index];
        framework.peer = None;
        framework.asks_all = false;
        framework.disconnected_at = Some(at);
    }

    /// Records that a framework's scheduler has been disconnected since `since`, and that the
    /// framework ends at `ends_at`.
    pub fn set_end(&mut self, index: FrameworkIndex, since: Time, ends_at: Time) {
        let framework = &mut self.arena[index];
        framework.away_since = since;
        framework.ends_at = Some(ends_at);
    }

    /// Postpones the removal of a framework whose scheduler is disconnected until at least `at`.
    pub fn postpone_end(&mut self, index: FrameworkIndex, at: Time) {
        let ends_at = &mut self.arena[index].ends_at;
        *ends_at = ends_at.map(|before| before.max(at));
    }

    pub fn set_subscriber(&mut self, index: FrameworkIndex, subscriber: Option<Arc<Subscriber>>) {
        self.arena[index].subscriber = subscriber;
    }

    pub fn describe(&mut self, index: FrameworkIndex, info: &Arc<FrameworkInfo>) {
        self.arena[index].info = info.clone();
    }

    /// Notes whether the framework accepts offers from some agents only.
    pub fn set_choosy(&mut self, index: FrameworkIndex, choosy: bool) {
        if choosy {
            self.choosy.insert(index);
        } else {
            self.choosy.remove(&index);
        }
    }

    /// Replaces the roles in which the framework has suppressed offers.
    pub fn set_suppressed(&mut self, index: FrameworkIndex, roles: &[Role]) {
        self.arena[index].suppressed = roles.iter().cloned().collect();
    }

    pub fn suppress(&mut self, index: FrameworkIndex, roles: Vec<Role>) {
        self.arena[index].suppressed.extend(roles);
    }

    pub fn revive(&mut self, index: FrameworkIndex, roles: &[Role]) {
        let suppressed = &mut self.arena[index].suppressed;
        for role in roles {
            suppressed.remove(role);
        }
    }

    /// Records whether the scheduler asked to reconcile all its tasks while some agents had not yet
    /// reregistered.
    pub fn ask_all(&mut self, index: FrameworkIndex, asks: bool) {
        self.arena[index].asks_all = asks;
    }

    /// Increments the number of the framework's tasks and executors on an agent.
    pub fn arrive(&mut self, index: FrameworkIndex, agent: AgentIndex) {
        let presence = &mut self.arena[index].presence;
        *presence.entry(agent).or_insert(0) += 1;
    }

    /// Decrements the number of the framework's tasks and executors on an agent.
    pub fn leave(&mut self, index: FrameworkIndex, agent: AgentIndex) {
        let presence = &mut self.arena[index].presence;
        let count = presence
            .get_mut(&agent)
            .expect("only a counted task or executor can leave");
        *count -= 1;
        if *count == 0 {
            presence.remove(&agent);
        }
    }
}

impl ops::Index<FrameworkIndex> for Frameworks {
    type Output = Framework;
    fn index(&self, index: FrameworkIndex) -> &Framework {
        &self.arena[index]
    }
}
