//! What this leader has learned from the agents' listings, and where the next backup goes.
//!
//! The master does not report lost agents on which the scheduler has no task. So only an agent that
//! has returned a listing counts as present.

use super::{Apps, BACKUPS_MAX, BackupRecord, Backups, Condition, Turn, Volumes};
use crate::api::{Availability, Backup, BackupJob, BackupListing, BackupOrigin, StoredBackup};
use crate::definition::{Owner, PathId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::time::{Now, Time};
use tepui_core::timers::Timers;
use tepui_network::Zone;
use tepui_workload::Agent;

/// The maximum number of listings in progress.
const LISTINGS_MAX: usize = 64;
/// How often the known agents are compared with the stores.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// How often an agent with backups is listed.
const HOLDER_INTERVAL: Duration = Duration::from_secs(5);
/// How often any other agent is listed, if it responded and has space.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);
/// How often any other agent is listed otherwise.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum StoreState {
    Unknown,
    Unreachable,
    Listed {
        ids: BTreeSet<Arc<str>>,
        free_bytes: u64,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Store {
    agent: Arc<Agent>,
    state: StoreState,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Stores {
    all: BTreeMap<AgentId, Store>,
    /// When each agent is listed next.
    due: Timers<AgentId>,
    /// The serial of each listing in progress.
    listing: BTreeMap<AgentId, u64>,
    serial: u64,
    next_scan: Time,
}

impl Stores {
    pub(super) fn jobs(&self) -> Vec<BackupJob> {
        let job = |(agent_id, serial): (&AgentId, &u64)| BackupJob::List {
            agent: Arc::clone(&self.all[agent_id].agent),
            serial: *serial,
        };
        self.listing.iter().map(job).collect()
    }

    pub(super) fn availability(&self, backup: &Backup) -> Availability {
        match self.all.get(&backup.agent.id).map(|store| &store.state) {
            None | Some(StoreState::Unknown) => Availability::Unknown,
            Some(StoreState::Unreachable) => Availability::Unreachable,
            Some(StoreState::Listed { ids, .. }) if ids.contains(&backup.label.id) => {
                Availability::Available
            }
            Some(StoreState::Listed { .. }) => Availability::Missing,
        }
    }

    pub(super) fn responds(&self, agent_id: &AgentId) -> bool {
        let store = self.all.get(agent_id);
        store.is_some_and(|store| matches!(store.state, StoreState::Listed { .. }))
    }

    /// The agents that responded the last time.
    pub(super) fn responding(&self) -> impl Iterator<Item = &Arc<Agent>> {
        let all = self.all.values().map(|store| &store.agent);
        all.filter(|agent| self.responds(&agent.id))
    }

    /// Whether an agent has yet to answer, or to answer again after [`Self::relist`]. It may have a
    /// backup whose confirmation was lost.
    pub(super) fn has_unlisted_agent(&self) -> bool {
        self.due.next() == Some(Time::ZERO)
            || !self.listing.is_empty()
            || self.all.keys().any(|agent_id| !self.responds(agent_id))
    }

    /// Lists an agent again at the next poll. A listing in progress is ignored, because it may be
    /// from before the change that the caller has just learned of.
    pub(super) fn relist(&mut self, agent_id: &AgentId) {
        if self.all.contains_key(agent_id) {
            self.listing.remove(agent_id);
            self.due.set(agent_id.clone(), Time::ZERO);
        }
    }

    /// Lists the other agents of a host. If the host has a new agent id, one of them has the
    /// backups of `absent`, and would otherwise be asked only after [`IDLE_INTERVAL`].
    fn list_successors(&mut self, absent: &Agent) {
        for (agent_id, store) in &self.all {
            if store.agent.hostname == absent.hostname
                && *agent_id != absent.id
                && matches!(store.state, StoreState::Listed { .. })
                && !self.listing.contains_key(agent_id)
                && self.listing.len() < LISTINGS_MAX
            {
                // Not through `due`, which forgets an agent that has left the pool.
                self.due.cancel(agent_id);
                self.serial += 1;
                self.listing.insert(agent_id.clone(), self.serial);
            }
        }
    }

    /// Gives an agent no further work until it has returned another listing.
    pub(super) fn on_failure(&mut self, agent_id: &AgentId, next: Time) {
        if let Some(store) = self.all.get_mut(agent_id) {
            store.state = StoreState::Unreachable;
            self.listing.remove(agent_id);
            self.due.set(agent_id.clone(), next);
        }
    }

    pub(super) fn on_stored(&mut self, backup: &Backup) {
        let state = self.all.get_mut(&backup.agent.id).map(|one| &mut one.state);
        if let Some(StoreState::Listed { ids, .. }) = state {
            ids.insert(Arc::clone(&backup.label.id));
        }
        self.relist(&backup.agent.id);
    }

    fn add(&mut self, agent: &Arc<Agent>) {
        match self.all.get_mut(&agent.id) {
            Some(store) if store.agent == *agent => {}
            Some(store) => {
                store.agent = Arc::clone(agent);
                self.relist(&agent.id);
            }
            None => {
                let store = Store {
                    agent: Arc::clone(agent),
                    state: StoreState::Unknown,
                };
                self.all.insert(agent.id.clone(), store);
                self.relist(&agent.id);
            }
        }
    }
}

impl Backups {
    /// Chooses the agent for the next backup of `volume`, which is on `source`. It is on another
    /// host, and preferably in another zone. The backups of a volume are spread, so that the loss
    /// of a second host does not take all of them. `avoided` failed the last attempt.
    ///
    /// A `limited` team gets at most half of the space that other teams' backups leave on a host.
    pub(super) fn choose_target(
        &self,
        volume: &str,
        source: &Agent,
        avoided: Option<&AgentId>,
        limited: Option<&Zone>,
    ) -> Option<Arc<Agent>> {
        let mut held: BTreeMap<&AgentId, usize> = BTreeMap::new();
        let on_hosts = || {
            self.of_volume(volume)
                .filter(|one| one.repository.is_none())
        };
        for backup in on_hosts() {
            *held.entry(&backup.agent.id).or_default() += 1;
        }
        let mut receiving: BTreeMap<&AgentId, usize> = BTreeMap::new();
        for copy in self.copies() {
            *receiving.entry(&copy.target.id).or_default() += 1;
        }
        let last = on_hosts().max_by_key(|one| one.label.serial);
        let expected_bytes = last.map_or(0, |backup| backup.bytes);
        let candidates = self.stores.all.values().filter_map(|store| {
            let agent = &store.agent;
            let StoreState::Listed { free_bytes, .. } = store.state else {
                return None;
            };
            if agent.hostname == source.hostname || free_bytes == 0 {
                return None;
            }
            if limited.is_some_and(|team| self.bytes_of_team(team, &agent.id) > free_bytes) {
                return None;
            }
            let rank = (
                Some(&agent.id) == avoided,
                free_bytes < expected_bytes,
                agent.domain == source.domain,
                held.get(&agent.id),
                receiving.get(&agent.id),
                Reverse(free_bytes),
            );
            Some((rank, agent))
        });
        let (_, agent) = candidates.min_by_key(|(rank, _)| *rank)?;
        Some(Arc::clone(agent))
    }

    fn bytes_of_team(&self, team: &Zone, agent_id: &AgentId) -> u64 {
        let ids = self.by_agent.get(agent_id).into_iter().flatten();
        let stored = ids.map(|id| &self.records[id].backup);
        let own = stored.filter(|backup| Zone::of_app(&backup.owner.to_string()) == *team);
        own.fold(0, |sum, backup| sum.saturating_add(backup.bytes))
    }
}

impl Volumes {
    pub(super) fn plan_listings(&mut self, now: Now, apps: Apps<'_>) {
        let pool = apps.pool;
        let Backups {
            stores,
            records,
            by_agent,
            ..
        } = &mut self.backups;
        if stores.next_scan <= now.mono {
            stores.next_scan = now.mono + SCAN_INTERVAL;
            pool.agents().for_each(|agent| stores.add(agent));
            for (agent_id, ids) in by_agent.iter() {
                if !stores.all.contains_key(agent_id)
                    && let Some(id) = ids.first()
                {
                    stores.add(&records[id].backup.agent);
                }
            }
        }
        while stores.listing.len() < LISTINGS_MAX
            && let Some(agent_id) = stores.due.pop_due(now.mono)
        {
            if pool.agent(&agent_id).is_none() && !by_agent.contains_key(&agent_id) {
                stores.all.remove(&agent_id);
                continue;
            }
            stores.serial += 1;
            stores.listing.insert(agent_id, stores.serial);
        }
    }

    pub(super) fn on_backups_listed(
        &mut self,
        agent_id: &AgentId,
        serial: u64,
        listing: Option<BackupListing>,
        turn: &mut Turn<'_>,
    ) {
        let backups = &mut self.backups;
        if backups.stores.listing.get(agent_id) != Some(&serial) {
            return;
        }
        backups.stores.listing.remove(agent_id);
        let agent = Arc::clone(&backups.stores.all[agent_id].agent);
        let mut state = StoreState::Unreachable;
        let mut interval = RETRY_INTERVAL;
        if let Some(listing) = listing {
            let mut ids = BTreeSet::new();
            for stored in listing.backups {
                ids.insert(Arc::clone(&stored.label.id));
                backups.on_backup_seen(&agent, stored, turn);
            }
            let free_bytes = listing.free_bytes;
            if free_bytes > 0 {
                interval = IDLE_INTERVAL;
            }
            state = StoreState::Listed { ids, free_bytes };
        } else if backups.by_agent.contains_key(agent_id) {
            backups.stores.list_successors(&agent);
        }
        let has_files = matches!(&state, StoreState::Listed { ids, .. } if !ids.is_empty());
        if has_files || backups.by_agent.contains_key(agent_id) {
            interval = HOLDER_INTERVAL;
        }
        let stores = &mut backups.stores;
        stores.due.set(agent_id.clone(), turn.now.mono + interval);
        stores.all.insert(agent_id.clone(), Store { agent, state });
    }
}

impl Backups {
    /// Compares a backup in an agent's listing with the records.
    fn on_backup_seen(&mut self, agent: &Arc<Agent>, stored: StoredBackup, turn: &mut Turn<'_>) {
        let StoredBackup { label, bytes } = stored;
        let Some(mut record) = self.records.get(&label.id).cloned() else {
            if !self.attempts.contains_key(&label.id)
                && self.records.len() < BACKUPS_MAX
                && let Some(app) = PathId::of_volume(&label.volume)
            {
                let backup = Arc::new(Backup {
                    label,
                    owner: Owner::from(app),
                    agent: Arc::clone(agent),
                    bytes,
                    origin: BackupOrigin::Found,
                    repository: None,
                    contents: crate::BackupContents::Unknown,
                });
                self.put(BackupRecord::new(backup), turn.step);
            }
            return;
        };
        let recorded = &record.backup;
        if recorded.repository.is_some() {
            return;
        }
        if recorded.agent.id == agent.id
            && recorded.bytes != bytes
            && !matches!(record.condition, Condition::Damaged(..))
        {
            let why = format!("its file has {bytes} bytes instead of {}", recorded.bytes);
            return self.mark_damaged(&label.id, &why, turn);
        }
        // A backup never changes, so a host with a new id or address, or even its clone, may take
        // the place of an agent that no longer provides it.
        let is_lost = matches!(
            self.stores.availability(recorded),
            Availability::Unreachable | Availability::Missing
        );
        let is_same = recorded.label == label && recorded.bytes == bytes;
        if recorded.agent != *agent && is_same && (recorded.agent.id == agent.id || is_lost) {
            self.deleting.remove(&label.id);
            Arc::make_mut(&mut record.backup).agent = Arc::clone(agent);
            self.put(record, turn.step);
        }
    }
}
