//! Each user's usage, which decays with time.

use super::{Step, storage};
use crate::{Config, UserStatus};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::f64::consts::LN_2;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;

/// A user's usage at one time. It is stored whenever a member of the user starts or ends. The usage
/// at later times follows from it and from the running members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Usage {
    cpu_micros: u64,
    at: Wall,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct User {
    usage: Usage,
    /// The weight of the running members, in thousandths of a CPU.
    pub(super) weight: i64,
    /// How many submissions are unfinished.
    pub(super) open: usize,
    /// The size of those submissions and their records in the store.
    pub(super) bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Users {
    users: BTreeMap<String, User>,
    half_life: Duration,
    users_max: usize,
    /// The time for which the order is computed: that of the last arrival or end, or at which a
    /// launch or an eviction was last possible. An offer that nothing fits changes no decision.
    pub(super) ordered_at: Wall,
}

impl User {
    fn cpu_micros(&self, now: Wall, half_life: Duration) -> u64 {
        let half_life = half_life.as_secs_f64().max(0.001) * 1000.0;
        let elapsed = now.0.saturating_sub(self.usage.at.0).max(0) as f64;
        // The share of the past usage that has decayed. What running members add decays as well.
        let decayed = -libm::expm1(-LN_2 * elapsed / half_life);
        let past = self.usage.cpu_micros as f64 * (1.0 - decayed);
        let added = self.weight as f64 * half_life / LN_2 * decayed;
        libm::round(past + added) as u64
    }
}

impl Users {
    pub(super) fn new(config: &Config, now: Wall) -> Users {
        Users {
            users: BTreeMap::new(),
            half_life: config.half_life,
            users_max: config.users_max,
            ordered_at: now,
        }
    }

    pub(super) fn load_usage(&mut self, name: &str, usage: Usage) {
        self.user(name).usage = usage;
    }

    pub(super) fn user(&mut self, name: &str) -> &mut User {
        self.users.entry(name.to_string()).or_default()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &User)> {
        self.users.iter()
    }

    pub(super) fn open_of(&self, name: &str) -> usize {
        self.users.get(name).map_or(0, |user| user.open)
    }

    pub(super) fn bytes_of(&self, name: &str) -> u64 {
        self.users.get(name).map_or(0, |user| user.bytes)
    }

    pub(super) fn can_add(&self, name: &str) -> bool {
        self.users.len() < self.users_max
            || self.users.contains_key(name)
            || self.users.values().any(|user| user.open == 0)
    }

    /// Counts a new unfinished submission.
    pub(super) fn open(&mut self, name: &str, now: Wall, step: &mut Step) {
        if self.users.len() >= self.users_max && !self.users.contains_key(name) {
            let idle = self.users.iter().filter(|(_, user)| user.open == 0);
            let lightest = idle.min_by_key(|(_, user)| user.cpu_micros(now, self.half_life));
            if let Some(dropped) = lightest.map(|(name, _)| name.clone()) {
                self.users.remove(&dropped);
                storage::put_usage(&dropped, None, step);
            }
        }
        self.user(name).open += 1;
        self.ordered_at = now;
    }

    /// Adds to the weight of a user's running members. A negative weight subtracts.
    pub(super) fn add_weight(&mut self, name: &str, weight: i64, now: Wall, step: &mut Step) {
        self.ordered_at = now;
        let half_life = self.half_life;
        let user = self.user(name);
        user.usage = Usage {
            cpu_micros: user.cpu_micros(now, half_life),
            at: now,
        };
        user.weight += weight;
        storage::put_usage(name, Some(&user.usage), step);
    }

    /// The usage by which users are ordered.
    pub(super) fn rank(&self, name: &str) -> u64 {
        let user = self.users.get(name);
        user.map_or(0, |user| user.cpu_micros(self.ordered_at, self.half_life))
    }

    pub(super) fn statuses(&self, now: Wall) -> Vec<UserStatus> {
        let status = |(name, user): (&String, &User)| UserStatus {
            name: name.clone(),
            usage: user.cpu_micros(now, self.half_life) as f64 / 1e6,
            running_cpus: user.weight as f64 / 1e3,
            submissions: user.open,
        };
        self.users.iter().map(status).collect()
    }
}
