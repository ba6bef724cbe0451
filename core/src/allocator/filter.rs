//! Offer filters, per agent.
//!
//! A client that declines an offer sets a filter. The filter blocks offers of the agent's free
//! resources to this client as long as they are no more than what it declined. Clients that
//! declined the same resources until the same time share one group, so ten million filters of a
//! thousand frameworks take one bit each, and one operation checks 64 clients. To keep the number
//! of groups small, a filter expires later than requested, by up to 1/64 of its duration.

use super::bits::Bits;
use crate::resources::{Resource, Resources};
use crate::time::Time;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The maximum number of filter groups on one agent. At this limit, the group that expires first is
/// dropped. That only causes one extra offer, which will be declined again.
pub(super) const GROUPS_MAX: usize = 128;

/// Clients that declined the same resources until the same time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Group {
    pub(super) refused: Resources,
    pub(super) expires: Time,
    /// The number of allocation cycles that had run when the last client was added to this group.
    cycle: u64,
    pub(super) clients: Bits,
    /// Whether the agent's free unreserved resources are contained in `refused`.
    covers_unreserved: bool,
}

impl Group {
    /// Whether the allocation cycle with this time and number removes the filter. Even an expired
    /// filter is kept until it has applied in at least one cycle.
    fn ends_in(&self, now: Time, cycle: u64) -> bool {
        self.expires <= now && self.cycle < cycle
    }
}

/// All filters on one agent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Filters {
    pub(super) groups: Vec<Group>,
    /// The version of the agent's free resources for which [`Group::covers_unreserved`] was
    /// computed.
    version: u64,
}

/// When a filter set at `now` for the duration `refuse` expires: rounded up to a multiple of a
/// power of two nanoseconds, which is at most 1/64 of the duration.
pub(super) fn expiry(now: Time, refuse: Duration) -> Time {
    let nanos = u64::try_from(refuse.as_nanos()).unwrap_or(u64::MAX);
    let quantum = 1_u64 << nanos.max(64).ilog2().saturating_sub(6);
    let end = (now + refuse).as_nanos();
    Time::from_nanos(end.checked_next_multiple_of(quantum).unwrap_or(u64::MAX))
}

impl Filters {
    /// Adds a filter. Returns whether a new group was created, whose expiry the caller must
    /// schedule.
    pub(super) fn insert(
        &mut self,
        client: u32,
        refused: &Resources,
        expires: Time,
        cycle: u64,
    ) -> bool {
        for group in &mut self.groups {
            if !group.clients.has(client) {
                continue;
            }
            let is_younger = group.expires >= expires && group.cycle == cycle;
            if is_younger && group.refused.contains(refused) {
                return false;
            }
            if group.expires <= expires && refused.contains(&group.refused) {
                group.clients.unset(client);
            }
        }
        let same = |group: &&mut Group| group.expires == expires && group.refused == *refused;
        if let Some(group) = self.groups.iter_mut().find(same) {
            group.clients.set(client);
            group.cycle = cycle;
            return false;
        }
        self.groups.retain(|group| !group.clients.is_empty());
        if self.groups.len() == GROUPS_MAX {
            let ends = self
                .groups
                .iter()
                .enumerate()
                .min_by_key(|(_, group)| group.expires);
            let (first, _) = ends.expect("the list is full, not empty");
            self.groups.swap_remove(first);
        }
        let mut clients = Bits::new();
        clients.set(client);
        self.groups.push(Group {
            refused: refused.clone(),
            expires,
            cycle,
            clients,
            covers_unreserved: false,
        });
        self.version = u64::MAX;
        assert!(self.groups.len() <= GROUPS_MAX, "bounded");
        true
    }

    /// Removes the filters of `client`.
    pub(super) fn remove_client(&mut self, client: u32) {
        for group in &mut self.groups {
            group.clients.unset(client);
        }
        self.groups.retain(|group| !group.clients.is_empty());
    }

    /// Removes expired filters and adds their clients to `ended`. Returns whether an expired filter
    /// was kept: a filter stays until one cycle has used it (MESOS-4302: with a slow allocator
    /// filters expired before they had any effect).
    pub(super) fn expire(&mut self, now: Time, cycle: u64, ended: &mut Bits) -> bool {
        let mut waits = false;
        self.groups.retain(|group| {
            let ends = group.ends_in(now, cycle);
            if ends {
                ended.add_all(&group.clients);
            }
            waits |= group.expires <= now && !ends;
            !ends
        });
        waits
    }

    /// Removes from `clients` those with a filter that blocks the free unreserved resources.
    /// `version` is the version of `free`.
    pub(super) fn remove_blocked(&mut self, clients: &mut Bits, free: &Resources, version: u64) {
        assert_ne!(version, u64::MAX, "marks an unknown version");
        if self.version != version {
            self.version = version;
            for group in &mut self.groups {
                let unreserved = |item: &Resource| item.kind.reservations.is_empty();
                // Usually `free` equals what was declined, and testing for equality is cheaper.
                group.covers_unreserved =
                    group.refused == *free || covers(&group.refused, free, unreserved);
            }
        }
        for group in self.groups.iter().filter(|group| group.covers_unreserved) {
            clients.remove_all(&group.clients);
        }
    }

    /// The filters of `client` that block the resources in `free` for which `offered` is true.
    /// `next` is the time and number of the next cycle: filters that this cycle will remove are
    /// left out.
    pub(super) fn blocking(
        &self,
        client: u32,
        free: &Resources,
        offered: impl Fn(&Resource) -> bool,
        next: Option<(Time, u64)>,
    ) -> impl Iterator<Item = &Group> {
        let mine = self
            .groups
            .iter()
            .filter(move |group| group.clients.has(client));
        let lasting =
            mine.filter(move |group| !next.is_some_and(|(at, cycle)| group.ends_in(at, cycle)));
        lasting.filter(move |group| covers(&group.refused, free, &offered))
    }

    pub(super) fn has(&self, client: u32) -> bool {
        self.groups.iter().any(|group| group.clients.has(client))
    }
}

/// Whether `refused` contains the `offered` part of `free`.
fn covers(refused: &Resources, free: &Resources, offered: impl Fn(&Resource) -> bool) -> bool {
    let mut items = free.iter().filter(|item| offered(item));
    items.all(|item| refused.contains_item(item))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_ends_at_most_a_64th_late_and_never_early() {
        for seconds in [1, 5, 60, 86_400, 365 * 86_400] {
            for now in [0, 1, 999_999_999, 123_456_789_012_345] {
                let now = Time::from_nanos(now);
                let refuse = Duration::from_secs(seconds);
                let late = expiry(now, refuse).since(now + refuse);
                assert!(expiry(now, refuse) >= now + refuse && late <= refuse / 64);
            }
        }
        assert_eq!(expiry(Time::from_nanos(7), Duration::MAX), Time::MAX);
        assert_eq!(
            expiry(Time::from_nanos(7), Duration::ZERO),
            Time::from_nanos(7)
        );
    }

    #[test]
    fn the_wider_and_longer_of_two_filters_stays() {
        let [small, large]: [Resources; 2] = ["cpus:1", "cpus:2"].map(|text| text.parse().unwrap());
        let [soon, late] = [5, 9].map(Time::from_nanos);
        let mut filters = Filters::default();
        assert!(filters.insert(1, &small, soon, 0));
        assert!(filters.insert(1, &large, late, 0));
        assert_eq!(filters.groups.len(), 1);
        assert!(
            !filters.insert(1, &small, soon, 0),
            "the other says more already"
        );
        assert!(!filters.insert(1, &large, soon, 0) && filters.groups.len() == 1);
        let mut ended = Bits::new();
        assert!(
            filters.expire(late, 0, &mut ended) && ended.is_empty(),
            "not used yet"
        );
        assert!(!filters.expire(late, 1, &mut ended) && ended.has(1) && !filters.has(1));
    }
}
