//! Decides when the scheduler may kill a task that was removed from HAProxy's configuration: once
//! its open requests have finished, or its app's `drainSeconds` have passed.

use super::model::{self, Model};
use super::sessions::Open;
use super::sockets::Socket;
use crate::catalog::{App, Snapshot, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tepui_apps::DRAIN_TIMEOUT_MAX;

/// The wait for an app without `drainSeconds`. The scheduler waits 30 seconds for a confirmation.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(25);

/// The draining tasks that the loaded configuration no longer contains, by id.
#[derive(Default)]
pub struct Drains(BTreeMap<String, Drain>);

struct Drain {
    addresses: BTreeSet<SocketAddr>,
    removed_at: Instant,
    /// The app's `drainSeconds`. Only with it does the task wait for WebSockets and TCP
    /// connections, which would otherwise delay every update by the full time.
    timeout: Option<Duration>,
    /// Whether HAProxy forwards only HTTP to the task's app.
    is_http: bool,
    is_over: bool,
}

fn addresses(snapshot: &Snapshot, app: &App, task: &Task) -> BTreeSet<SocketAddr> {
    let indexes = 0..task.ports.len();
    let ports = indexes.filter_map(|index| model::port_address(snapshot, task, index));
    let upstreams = app.routing.upstreams().filter(|one| one.task == task.id);
    let published = upstreams.filter_map(|one| model::upstream_address(snapshot, one));
    ports.chain(published).collect()
}

impl Drains {
    /// Call this after HAProxy has loaded `model`, which was built from `snapshot`.
    pub fn update(&mut self, snapshot: &Snapshot, model: &Model, now: Instant) {
        let mut earlier = std::mem::take(&mut self.0);
        let tcp = model.services.iter().filter(|one| one.mode != "http");
        let tcp_apps = BTreeSet::from_iter(tcp.map(|service| &service.id));
        for app in &snapshot.catalog.apps {
            for task in &app.draining {
                let mut drain = earlier.remove(&task.id).unwrap_or(Drain {
                    addresses: BTreeSet::new(),
                    removed_at: now,
                    timeout: None,
                    is_http: !tcp_apps.contains(&app.id),
                    is_over: false,
                });
                drain.addresses.extend(addresses(snapshot, app, task));
                drain.timeout = app.routing.drain_timeout;
                self.0.insert(task.id.clone(), drain);
            }
        }
    }

    pub fn is_waiting(&self) -> bool {
        self.0.values().any(|drain| !drain.is_over)
    }

    /// Ends the drains that have nothing left to wait for, or whose time has passed. `open` is
    /// `None` if HAProxy's counters could not be read.
    pub fn settle(&mut self, open: Option<&BTreeMap<SocketAddr, Open>>, now: Instant) {
        for (id, drain) in self.0.iter_mut().filter(|(_, drain)| !drain.is_over) {
            let is_busy = |open: &Open| {
                open.requests > 0 || (open.connections > 0 && drain.timeout.is_some())
            };
            let is_idle = open.is_some_and(|open| {
                let mut own = drain.addresses.iter().filter_map(|one| open.get(one));
                !own.any(is_busy)
            });
            let timeout = drain.timeout.unwrap_or(DEFAULT_TIMEOUT);
            let is_late = now - drain.removed_at >= timeout.min(DRAIN_TIMEOUT_MAX);
            if is_late && !is_idle {
                tracing::warn!(
                    "the task {id:?} is still in use after {timeout:?}, and will be stopped. To \
                     wait longer, set timeouts.drainSeconds in its app"
                );
            }
            drain.is_over = is_idle || is_late;
        }
    }

    /// Estimates what is open from this host's sockets, for an HAProxy whose workers cannot be
    /// asked. An idle connection to an HTTP app then counts as a request.
    pub fn estimate(&self, sockets: &[Socket]) -> BTreeMap<SocketAddr, Open> {
        let peers = BTreeSet::from_iter(sockets.iter().map(|socket| socket.peer));
        let mut all = BTreeMap::new();
        for drain in self.0.values() {
            for address in drain.addresses.intersection(&peers) {
                let open: &mut Open = all.entry(*address).or_default();
                if drain.is_http {
                    open.requests += 1;
                } else {
                    open.connections += 1;
                }
            }
        }
        all
    }

    /// The ids of the tasks that may be killed.
    pub fn finished(&self) -> Vec<String> {
        let finished = self.0.iter().filter(|(_, drain)| drain.is_over);
        finished.map(|(id, _)| id.clone()).collect()
    }
}

#[test]
fn a_task_waits_for_requests_and_only_on_request_for_connections() {
    let address: SocketAddr = "10.0.0.1:80".parse().unwrap();
    let is_over = |timeout: Option<u64>, open: Option<(u64, u64)>, seconds| {
        let removed_at = Instant::now();
        let drain = Drain {
            addresses: [address].into(),
            removed_at,
            timeout: timeout.map(Duration::from_secs),
            is_http: true,
            is_over: false,
        };
        let mut drains = Drains([(String::from("task"), drain)].into());
        let open = open.map(|(requests, connections)| {
            BTreeMap::from([(
                address,
                Open {
                    requests,
                    connections,
                },
            )])
        });
        drains.settle(open.as_ref(), removed_at + Duration::from_secs(seconds));
        drains.finished() == ["task"]
    };
    assert!(is_over(None, Some((0, 5)), 0));
    assert!(!is_over(None, Some((1, 0)), 24) && is_over(None, Some((1, 0)), 25));
    assert!(!is_over(None, None, 24) && is_over(None, None, 25));
    assert!(!is_over(Some(60), Some((0, 1)), 59) && is_over(Some(60), Some((0, 1)), 60));
    assert!(is_over(Some(60), Some((0, 0)), 0) && is_over(Some(0), Some((1, 1)), 0));
}
