//! Starts attempts for the due certificates, a few at a time, and paces those that fail before the
//! CA is asked. The scheduler's state machine paces the others.

use super::attempt::{Attempt, Outcome, Setup};
use super::{Handle, is_same_account};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::time::Now;
use tepui_services::{CertificateOrder, Services};
use tepui_spawn::SpawnBoxed;
use tokio::task::{self, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

const ATTEMPTS_MAX: usize = 8;

/// Domains with an error start only below this number of attempts, so that their timeouts cannot
/// delay a new domain.
const ATTEMPTS_MAX_AFTER_ERROR: usize = 4;

/// How often the due certificates are read without an event.
const TICK: Duration = Duration::from_secs(1);

/// The shortest time between two reads, each of which visits all domains in the scheduler's loop.
const ROUND_MIN: Duration = Duration::from_millis(50);

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The pause before the next self-check. It is short while load balancers reload, and grows while
/// the operator corrects a DNS record.
pub(super) fn pause(due_for: Duration) -> Duration {
    (due_for / 8).clamp(PAUSE_MIN, PAUSE_MAX)
}

struct Snapshot {
    setup: Setup,
    /// The most urgent domain is first.
    due: Vec<(String, CertificateOrder)>,
}

/// Returns `None` while ACME is disabled.
fn snapshot(services: &Services, now: Now) -> Option<Snapshot> {
    let acme = services.acme()?.clone();
    let balancers = services.host_services().balancers.values();
    let balancers = balancers.cloned().collect();
    let mut due = Vec::new();
    for domain in services.due_certificates(now) {
        let record = services.certificate_orders().get(&domain);
        let record = record.cloned().unwrap_or_default();
        due.push((domain, record));
    }
    let setup = Setup { acme, balancers };
    Some(Snapshot { setup, due })
}

/// The attempts of one due domain.
struct Pace {
    due_since: Instant,
    next: Instant,
    has_read_secret: bool,
}

#[derive(Default)]
struct Queue {
    setup: Option<Arc<Setup>>,
    paces: BTreeMap<String, Pace>,
    /// Dropping the set cancels the attempts.
    attempts: JoinSet<Outcome>,
    running: HashMap<task::Id, String>,
}

/// Runs until it is dropped at the end of the leader's term.
pub async fn run(handle: &Handle) {
    let signals = &handle.signals;
    let mut queue = Queue::default();
    loop {
        let wake_at = match handle.instance.read(snapshot).await {
            Ok(Some(snapshot)) => queue.start_attempts(handle, snapshot),
            Ok(None) => {
                queue = Queue::default();
                signals.routes_changed.notified().await;
                continue;
            }
            Err(_) => Instant::now() + TICK,
        };
        sleep(ROUND_MIN).await;
        tokio::select! {
            () = sleep_until(wake_at) => {}
            () = signals.routes_changed.notified() => {}
            () = signals.retry_requested.notified() => queue.end_pauses(),
            Some(ended) = queue.attempts.join_next_with_id() => queue.on_end(ended),
        }
        while let Some(ended) = queue.attempts.try_join_next_with_id() {
            queue.on_end(ended);
        }
    }
}

impl Queue {
    fn use_setup(&mut self, setup: Setup) -> Arc<Setup> {
        if let Some(current) = &self.setup
            && **current == setup
        {
            return Arc::clone(current);
        }
        let previous = self.setup.as_ref().map(|previous| &previous.acme);
        if is_same_account(previous, &setup.acme) {
            // The change may be the fix, such as a new load balancer.
            self.paces.clear();
        } else {
            *self = Queue::default();
        }
        Arc::clone(self.setup.insert(Arc::new(setup)))
    }

    /// Returns when to call this again.
    fn start_attempts(&mut self, handle: &Handle, snapshot: Snapshot) -> Instant {
        let now = Instant::now();
        let setup = self.use_setup(snapshot.setup);
        let mut previous = std::mem::take(&mut self.paces);
        let mut wake_at = now + TICK;
        let mut waiting = Vec::new();
        for (domain, record) in snapshot.due {
            let pace = previous.remove(&domain).unwrap_or(Pace {
                due_since: now,
                next: now,
                has_read_secret: false,
            });
            let next = pace.next;
            self.paces.insert(domain.clone(), pace);
            if next > now {
                wake_at = wake_at.min(next);
            } else if !self.running.values().any(|running| *running == domain) {
                waiting.push((domain, record));
            }
        }
        // The longest wait goes first, or the same few domains would take all turns.
        waiting.sort_by_key(|(domain, record)| (record.error.is_some(), self.paces[domain].next));
        for (domain, record) in waiting {
            let attempts_max = match record.error {
                Some(_) => ATTEMPTS_MAX_AFTER_ERROR,
                None => ATTEMPTS_MAX,
            };
            if self.running.len() >= attempts_max {
                break;
            }
            let pace = &self.paces[&domain];
            let attempt = Attempt {
                handle: handle.clone(),
                setup: Arc::clone(&setup),
                domain: domain.clone(),
                record,
                due_since: pace.due_since,
                has_read_secret: pace.has_read_secret,
            };
            let id = self.attempts.spawn_boxed(attempt.run()).id();
            self.running.insert(id, domain);
        }
        wake_at
    }

    fn on_end(&mut self, ended: Result<(task::Id, Outcome), JoinError>) {
        let (id, outcome) = ended.unwrap_or_else(|panic| (panic.id(), Outcome::NotStarted));
        let domain = self.running.remove(&id).expect("every attempt is listed");
        if let Some(pace) = self.paces.get_mut(&domain) {
            pace.next = Instant::now() + pause(pace.due_since.elapsed());
            pace.has_read_secret = outcome == Outcome::NotReachable;
        }
    }

    fn end_pauses(&mut self) {
        let now = Instant::now();
        for pace in self.paces.values_mut() {
            pace.next = now;
            pace.has_read_secret = false;
        }
    }
}
