//! What one leader has seen, and when that is worth a message.

use crate::Notifier;
use crate::message::{Change, Key, Message, Problem};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::time::{Now, Time, Wall, doubled};
use tepui_core::words::cut;

/// How long a critical problem must last, so that the restart of a component causes no message.
/// Two messages are at least this far apart.
pub const CRITICAL_DELAY: Duration = Duration::from_secs(9);

/// The pauses after a receiver has failed.
const RETRY_FIRST: Duration = Duration::from_secs(4);
const RETRY_MAX: Duration = Duration::from_secs(5 * 60);

/// These keep the stored state below the size of a secret. Further problems are announced once
/// others have ended.
const OPEN_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 700;
const SUBJECT_BYTES_MAX: usize = 300;
const HOSTS_MAX: usize = 8;
const HOST_BYTES_MAX: usize = 100;

/// The result of one check of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The problems, most severe first. Those with the same condition and subject count as one.
    pub problems: Vec<Problem>,
    /// The conditions that could not be checked. Their problems do not end.
    pub unchecked: BTreeSet<String>,
}

impl Findings {
    fn by_key(&self) -> BTreeMap<Key, Problem> {
        let mut all: BTreeMap<Key, Problem> = BTreeMap::new();
        for problem in &self.problems {
            let mut problem = problem.clone();
            cut(&mut problem.text, TEXT_BYTES_MAX);
            cut(&mut problem.subject, SUBJECT_BYTES_MAX);
            problem.hosts.truncate(HOSTS_MAX);
            for host in &mut problem.hosts {
                cut(host, HOST_BYTES_MAX);
            }
            match all.get_mut(&problem.key()) {
                Some(first) => {
                    first.size += problem.size;
                    first.is_critical |= problem.is_critical;
                }
                None => drop(all.insert(problem.key(), problem)),
            }
        }
        all
    }

    /// Whether a problem that is not listed may still hold: it was not checked, it may be among
    /// those that are only counted, or its app has an even worse one that hides it.
    fn may_hide(&self, problem: &Problem) -> bool {
        let hides = |other: &Problem| {
            let is_count = other.subject == Problem::MORE && other.condition == problem.condition;
            let is_worse =
                other.is_critical && !other.subject.is_empty() && other.subject == problem.subject;
            is_count || is_worse
        };
        self.unchecked.contains(&problem.condition) || self.problems.iter().any(hides)
    }
}

#[derive(Clone, Debug)]
struct Retry {
    failures: u32,
    at: Time,
    why: String,
}

/// The state of one leader, which is not stored.
#[derive(Clone, Debug, Default)]
pub struct Watch {
    /// Since when each problem is new or worse than announced, and whether it is critical.
    worse: BTreeMap<Key, (Now, bool)>,
    /// Since when each announced problem is smaller or absent, and its size.
    better: BTreeMap<Key, (Now, u64)>,
    /// The size to which an announced problem has shrunk for good.
    shrunk: BTreeMap<Key, u64>,
    /// Since when a problem that was announced as critical is a warning, and whether that has
    /// lasted for the delay.
    eased: BTreeMap<Key, (Time, bool)>,
    quiet_until: Time,
    retries: BTreeMap<String, Retry>,
    next_ping: Time,
}

impl Watch {
    /// The pause between two checks of the cluster.
    #[must_use]
    pub fn period(notifier: &Notifier) -> Duration {
        (notifier.delay / 2).clamp(Duration::from_secs(1), Duration::from_secs(5))
    }

    /// Takes the result of a check. Returns the message that is due, which the caller passes to
    /// [`Notifier::add_message`]. If that cannot be stored, a later call returns it again.
    pub fn review(
        &mut self,
        notifier: &Notifier,
        findings: &Findings,
        now: Now,
    ) -> Option<Message> {
        let current = findings.by_key();
        let open = BTreeMap::from_iter(notifier.open.iter().map(|one| (one.problem.key(), one)));
        let mut changes = self.review_open(notifier, findings, &current, now);
        let mut is_due = !changes.is_empty();
        self.review_severities(notifier, &current, now.mono);
        let critical_delay = CRITICAL_DELAY.min(notifier.delay);
        let mut places = OPEN_MAX.saturating_sub(open.len());
        let mut worse = BTreeMap::new();
        let mut problems = Vec::from_iter(current);
        problems.sort_by_key(|(_, problem)| !problem.is_critical);
        for (key, mut problem) in problems {
            let known = open.get(&key);
            if known.is_some_and(|known| !self.is_worse(&problem, &known.problem)) {
                continue;
            }
            let earlier = self
                .worse
                .get(&key)
                .filter(|(_, was_critical)| *was_critical || !problem.is_critical);
            let since = earlier.map_or(now, |(since, _)| *since);
            worse.insert(key, (since, problem.is_critical));
            let lasted = now.mono.since(since.mono);
            // A problem that has lasted as long as a critical one joins a message that is due.
            let is_listed = lasted >= critical_delay && !notifier.is_silenced(&problem, now.wall);
            if !is_listed || (known.is_none() && places == 0) {
                continue;
            }
            if known.is_none() {
                places -= 1;
            }
            is_due |= problem.is_critical || lasted >= notifier.delay;
            // A receiver of only critical problems must get the end of each one.
            problem.is_critical |= known.is_some_and(|known| known.problem.is_critical);
            changes.push(Change {
                problem,
                since: known.map_or(since.wall, |known| known.since),
                ended_at: None,
            });
        }
        self.worse = worse;
        if !is_due || now.mono < self.quiet_until {
            return None;
        }
        self.quiet_until = now.mono + critical_delay;
        for change in &changes {
            self.shrunk.remove(&change.problem.key());
            self.eased.remove(&change.problem.key());
        }
        Some(Message::new(notifier.last_number + 1, now.wall, changes))
    }

    fn size_of(&self, announced: &Problem) -> u64 {
        self.shrunk
            .get(&announced.key())
            .copied()
            .unwrap_or(announced.size)
    }

    fn is_worse(&self, problem: &Problem, announced: &Problem) -> bool {
        let has_eased = matches!(self.eased.get(&announced.key()), Some((_, true)));
        let was_critical = announced.is_critical && !has_eased;
        let is_new = |host| !announced.hosts.contains(host);
        // Once the list is full, other hosts move into it when the problem shrinks.
        let has_moved = announced.hosts.len() < HOSTS_MAX && problem.hosts.iter().any(is_new);
        has_moved
            || problem.size > self.size_of(announced)
            || (problem.is_critical && !was_critical)
    }

    fn review_severities(
        &mut self,
        notifier: &Notifier,
        current: &BTreeMap<Key, Problem>,
        now: Time,
    ) {
        let mut eased = BTreeMap::new();
        for open in notifier.open.iter().filter(|one| one.problem.is_critical) {
            let key = open.problem.key();
            let earlier = self.eased.get(&key).copied();
            if current
                .get(&key)
                .is_some_and(|problem| !problem.is_critical)
            {
                let since = earlier.map_or(now, |(since, _)| since);
                eased.insert(key, (since, now.since(since) >= notifier.delay));
            } else if let Some(lasting @ (_, true)) = earlier {
                eased.insert(key, lasting);
            }
        }
        self.eased = eased;
    }

    /// Follows the announced problems. Returns those that have ended.
    fn review_open(
        &mut self,
        notifier: &Notifier,
        findings: &Findings,
        current: &BTreeMap<Key, Problem>,
        now: Now,
    ) -> Vec<Change> {
        let mut ended = Vec::new();
        let mut better = BTreeMap::new();
        for open in &notifier.open {
            let key = open.problem.key();
            let size = match current.get(&key) {
                Some(problem) => problem.size.max(1),
                None if findings.may_hide(&open.problem) => continue,
                None => 0,
            };
            if size >= self.size_of(&open.problem).max(1) {
                continue;
            }
            let earlier = self
                .better
                .get(&key)
                .filter(|(_, earlier)| *earlier == size);
            let since = earlier.map_or(now, |(since, _)| *since);
            better.insert(key.clone(), (since, size));
            if now.mono.since(since.mono) < notifier.delay {
                continue;
            }
            if size > 0 {
                self.shrunk.insert(key, size);
            } else {
                ended.push(Change {
                    ended_at: Some(since.wall),
                    ..open.clone()
                });
            }
        }
        self.better = better;
        ended
    }

    /// Whether the receiver `name` is not in a pause after a failure.
    #[must_use]
    pub fn may_send(&self, name: &str, now: Time) -> bool {
        self.retries.get(name).is_none_or(|retry| retry.at <= now)
    }

    /// Records the result of an attempt, or with `Ok` that the receiver was changed.
    pub fn on_sent(&mut self, name: &str, result: Result<(), String>, now: Time) {
        let failures = self.retries.remove(name).map_or(0, |retry| retry.failures);
        if let Err(why) = result {
            let retry = Retry {
                failures: failures.saturating_add(1),
                at: now + doubled(RETRY_FIRST, failures, RETRY_MAX),
                why,
            };
            self.retries.insert(name.into(), retry);
        }
    }

    /// Why the last attempt to reach the receiver `name` has failed.
    #[must_use]
    pub fn failure(&self, name: &str) -> Option<&str> {
        self.retries.get(name).map(|retry| retry.why.as_str())
    }

    /// Whether the regular request must be made now. The next one is then due after its period.
    pub fn take_ping(&mut self, notifier: &Notifier, now: Time) -> bool {
        let Some(ping) = &notifier.ping else {
            return false;
        };
        // The period may have been shortened.
        if now < self.next_ping && self.next_ping <= now + ping.every {
            return false;
        }
        self.next_ping = now + ping.every;
        true
    }

    /// Makes the regular request due.
    pub const fn ping_at_once(&mut self) {
        self.next_ping = Time::ZERO;
    }

    /// The message of a master that has had no leader since `since`, unless it is silenced.
    #[must_use]
    pub fn without_leader(
        notifier: &Notifier,
        problem: Problem,
        since: Wall,
        now: Wall,
    ) -> Option<Message> {
        if notifier.is_silenced(&problem, now) {
            return None;
        }
        let change = Change {
            problem,
            since,
            ended_at: None,
        };
        // Only a leader can number messages.
        Some(Message::new(0, now, Vec::from([change])))
    }
}
