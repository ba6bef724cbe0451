//! Service ports: the ports on which load balancers offer the apps.

use crate::definition::{App, Definition};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use serde::{Deserialize, Serialize};

/// The service ports in use. Assigned ports are unique, but users may give one port to several
/// apps, as blue-green deployments do, so uses are counted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ServicePorts {
    range: RangeInclusive<u16>,
    used: BTreeMap<u16, u32>,
    free: BTreeSet<u16>,
}

impl ServicePorts {
    pub fn new(range: RangeInclusive<u16>) -> ServicePorts {
        ServicePorts {
            used: BTreeMap::new(),
            free: range.clone().filter(|port| *port != 0).collect(),
            range,
        }
    }

    /// Marks the app's service ports as used.
    pub fn add(&mut self, app: &App) {
        for port in app.service_ports() {
            *self.used.entry(port).or_default() += 1;
            self.free.remove(&port);
        }
    }

    /// Releases the app's service ports. A port becomes free when no app uses it any more. Call
    /// this when the app's definition is replaced or removed, so that its ports can be assigned to
    /// other apps. Uses are counted because users may give one port to several apps.
    pub fn remove(&mut self, app: &App) {
        for port in app.service_ports() {
            let count = self.used.entry(port).or_insert(1);
            *count -= 1;
            if *count == 0 {
                self.used.remove(&port);
                if self.range.contains(&port) {
                    self.free.insert(port);
                }
            }
        }
    }

    /// Returns the app of an `earlier` version, for reverting to it, with the service ports that it
    /// can still have. A port that the scheduler had assigned is reset to 0, so that it is assigned
    /// again, if another app now has it, or if the `current` version was assigned a different port
    /// at that index.
    pub fn reclaim(&self, earlier: &Definition, current: Option<&Definition>) -> App {
        let current_ports: Vec<u16> =
            current.map_or_else(Vec::new, |c| c.app.service_ports().collect());
        let previous: Vec<u16> = earlier.app.service_ports().collect();
        let is_newly_assigned = |port: &u16| {
            current.is_some_and(|definition| definition.assigned_ports.contains(port))
                && !previous.contains(port)
        };
        let mut app = App::clone(&earlier.app);
        for (index, port) in app.ports.iter_mut().enumerate() {
            let number = port.service_port;
            let is_lost = self.used.contains_key(&number)
                || current_ports.get(index).is_some_and(is_newly_assigned);
            if is_lost
                && earlier.assigned_ports.contains(&number)
                && !current_ports.contains(&number)
            {
                port.service_port = 0;
            }
        }
        app
    }

    /// Returns how many ports of apps have this service port number.
    pub fn users(&self, port: u16) -> u32 {
        self.used.get(&port).copied().unwrap_or(0)
    }

    /// The free ports, lowest first.
    pub fn free(&self) -> impl Iterator<Item = u16> {
        self.free.iter().copied()
    }
}

/// Replaces each service port 0 of `app`. In order of preference, it uses the port that `before`
/// had at the same index, another port that was assigned to `before`, or the next one from `free`.
/// A service port is the port on which load balancers offer the app, and 0 requests any free one.
/// Reusing previous ports keeps the app's address stable across updates.
///
/// Returns all assigned ports of the app, or `None` if too few are free. `reclaimed` contains the
/// assigned ports of the version that `app` reverts to.
pub fn assign(
    app: &mut App,
    before: Option<&Definition>,
    reclaimed: &[u16],
    free: &mut impl Iterator<Item = u16>,
) -> Option<Vec<u16>> {
    let previous: Vec<u16> = before.map_or_else(Vec::new, |b| b.app.service_ports().collect());
    let was_assigned = |port: &u16| {
        reclaimed.contains(port) || before.is_some_and(|b| b.assigned_ports.contains(port))
    };
    let mut ports: Vec<u16> = app.service_ports().collect();
    let mut assigned: Vec<u16> = ports.iter().copied().filter(was_assigned).collect();
    for index in 0..ports.len() {
        if ports[index] != 0 {
            continue;
        }
        let unused = |port: &u16| !ports.contains(port);
        let same_place = previous.get(index).copied().filter(unused);
        let moved = || previous.iter().copied().filter(was_assigned).find(unused);
        ports[index] = same_place.or_else(moved).or_else(|| free.next())?;
        assigned.push(ports[index]);
    }
    app.set_service_ports(&ports);
    assigned.sort_unstable();
    Some(assigned)
}
