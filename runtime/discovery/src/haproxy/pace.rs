//! Decides when a changed catalog is applied.
//!
//! Each update renders all apps. While thousands of apps are added, updating after each of them
//! would take time in proportion to the square of their number. So such changes are collected.

use crate::catalog::{App, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// During a long series of changes that can wait, each update is followed by a pause of this many
/// times the time that it took to render.
const PAUSE_PER_WORK: u32 = 30;
/// The sum of the pauses that are skipped after a quiet time.
const BURST: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// With fewer apps, no change waits.
const APPS_MIN: usize = 500;

pub struct Pace {
    applied: Snapshot,
    /// The apps in `applied` that could have traffic in any update. An app whose only instance is
    /// being replaced still has clients.
    in_use: BTreeSet<String>,
    /// When the pauses for all updates so far would be over, if none had been skipped.
    paid_at: Instant,
}

impl Pace {
    pub fn new(applied: &Snapshot, now: Instant) -> Pace {
        let mut pace = Pace {
            applied: Snapshot::default(),
            in_use: BTreeSet::new(),
            paid_at: now,
        };
        pace.on_applied(applied, Duration::ZERO, now);
        pace
    }

    /// Records an update that has ended at `now`.
    pub fn on_applied(&mut self, snapshot: &Snapshot, took: Duration, now: Instant) {
        self.applied = snapshot.clone();
        let before = std::mem::take(&mut self.in_use);
        for app in &snapshot.catalog.apps {
            if can_have_traffic(app) || before.contains(&app.id) {
                self.in_use.insert(app.id.clone());
            }
        }
        let paid_at = self.paid_at.max(now) + took * PAUSE_PER_WORK;
        self.paid_at = paid_at.min(now + BURST + PAUSE_MAX);
    }

    pub fn allows(&self, snapshot: &Snapshot, now: Instant) -> bool {
        snapshot.catalog.apps.len() < APPS_MIN
            || self.paid_at <= now + BURST
            || self.is_urgent(snapshot)
    }

    /// Whether anything has changed that can have traffic now.
    fn is_urgent(&self, snapshot: &Snapshot) -> bool {
        let mut hosts = self.applied.hosts.iter();
        let apps = snapshot.catalog.apps.iter();
        let apps: BTreeMap<&str, _> = apps.map(|app| (app.id.as_str(), app)).collect();
        let before = self.applied.catalog.apps.iter();
        let mut in_use = before.filter(|app| self.in_use.contains(&app.id));
        // A new instance that is already draining holds up its own kill.
        let is_draining = apps.values().any(|app| !app.draining.is_empty());
        is_draining
            || hosts.any(|(name, addresses)| snapshot.hosts.get(name) != Some(addresses))
            || in_use.any(|app| apps.get(app.id.as_str()) != Some(&app))
    }
}

/// Requests wait for an app that scales to zero.
fn can_have_traffic(app: &App) -> bool {
    !app.tasks.is_empty() || !app.draining.is_empty() || app.instances_min == Some(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Catalog, Task};
    use std::sync::Arc;

    /// A snapshot with `count` more apps than [`APPS_MIN`].
    fn with_apps(count: usize) -> Snapshot {
        let app = |number: usize| {
            Arc::new(App {
                id: format!("/{number}"),
                tasks: vec![Task::default()],
                ..App::default()
            })
        };
        let catalog = Catalog {
            apps: (0..APPS_MIN + count).map(app).collect(),
            ..Catalog::default()
        };
        Snapshot {
            catalog: Arc::new(catalog),
            ..Snapshot::default()
        }
    }

    #[test]
    fn only_new_apps_wait_and_only_after_many_slow_updates() {
        let now = Instant::now();
        let took = Duration::from_millis(100);
        let mut pace = Pace::new(&with_apps(1), now);
        pace.on_applied(&with_apps(2), took, now);
        assert!(pace.allows(&with_apps(3), now));
        for _ in 0..100 {
            pace.on_applied(&with_apps(2), took, now);
        }
        assert!(!pace.allows(&with_apps(3), now));
        assert!(pace.allows(&with_apps(1), now));
        assert!(pace.allows(&with_apps(3), now + PAUSE_MAX));
    }

    #[test]
    fn the_replacement_of_an_only_instance_does_not_wait() {
        let now = Instant::now();
        let running = with_apps(0);
        let mut stopped = running.clone();
        let first = &mut Arc::make_mut(&mut stopped.catalog).apps[0];
        Arc::make_mut(first).tasks.clear();
        let mut pace = Pace::new(&running, now);
        pace.on_applied(&stopped, PAUSE_MAX, now);
        assert!(!pace.allows(&stopped, now));
        assert!(pace.allows(&running, now));
    }
}
