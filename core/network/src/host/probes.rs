//! Decides when to probe each host, and what the missing replies mean.
//!
//! Verdicts count unanswered probes, and not the time since the last reply. If this process is
//! stalled, it sends no probes, and so it does not blame the other hosts.

use crate::Subnet;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::time::Time;

/// How often [`Schedule::due`] is called.
pub const TICK: Duration = Duration::from_millis(100);

/// Limits the probes to 4,000 per second. Those that have waited longest are sent first.
const HOSTS_PER_TICK_MAX: usize = 400;

/// These times are half a tick short of 1 s and 0.5 s, so that jitter does not add a tick. A host
/// with instances is therefore unresponsive at most 1 + 5 × 0.5 = 3.5 s after its last reply.
const BUSY_INTERVAL: Duration = Duration::from_millis(950);
const TIMEOUT: Duration = Duration::from_millis(450);
const MISSES_MAX: u32 = 5;

/// For hosts without instances, to which no connection goes.
const IDLE_INTERVAL: Duration = Duration::from_secs(15);

/// A host that has never replied is reported only after about 12 s. It may still be setting up its
/// tunnel, and WireGuard repeats a lost handshake after 5 s.
const MISSES_OF_NEW_HOST_MAX: u32 = 15;

const LARGE_INTERVAL: Duration = Duration::from_secs(30);
const LARGE_MISSES_MAX: u32 = 4;
/// While full-size probes are lost.
const LARGE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The size of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Size {
    /// Without a payload.
    Small,
    /// As large as the network's MTU.
    Full,
}

/// The probes of one size to one host.
#[derive(Debug, Default)]
struct Series {
    sent_at: Option<Time>,
    is_waiting: bool,
    /// How many probes in a row were not answered in time.
    misses: u32,
}

impl Series {
    fn has_age(&self, age: Duration, now: Time) -> bool {
        self.sent_at.is_none_or(|sent_at| now.since(sent_at) >= age)
    }

    fn expire(&mut self, now: Time) {
        if self.is_waiting && self.has_age(TIMEOUT, now) {
            self.is_waiting = false;
            self.misses = self.misses.saturating_add(1);
        }
    }

    fn send(&mut self, now: Time) {
        self.sent_at = Some(now);
        self.is_waiting = true;
    }
}

#[derive(Debug, Default)]
struct Target {
    has_instances: bool,
    has_replied: bool,
    small: Series,
    full: Series,
}

impl Target {
    fn is_small_due(&self, now: Time) -> bool {
        let interval = match self.small.misses {
            0 if !self.has_instances => IDLE_INTERVAL,
            1..MISSES_MAX => TIMEOUT,
            _ => BUSY_INTERVAL,
        };
        !self.small.is_waiting && self.small.has_age(interval, now)
    }

    /// A lost full-size probe means something only while small ones are answered.
    fn is_full_due(&self, now: Time) -> bool {
        let interval = match self.full.misses {
            0 => LARGE_INTERVAL,
            1..LARGE_MISSES_MAX => BUSY_INTERVAL,
            _ => LARGE_RETRY_INTERVAL,
        };
        let responds = self.has_replied && self.small.misses == 0 && !self.small.is_waiting;
        responds && self.full.has_age(interval, now)
    }
}

/// A change of the hosts that a [`Schedule`] probes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Targets {
    /// The new and the changed hosts, and whether each has instances.
    pub(super) present: BTreeMap<Subnet, bool>,
    pub(super) removed: Vec<Subnet>,
}

/// The probes' state for all other hosts, by their subnets.
#[derive(Debug, Default)]
pub struct Schedule {
    targets: BTreeMap<Subnet, Target>,
}

impl Schedule {
    /// Adds, updates and removes hosts.
    pub fn retarget(&mut self, targets: &Targets) {
        for (host, has_instances) in &targets.present {
            self.targets.entry(*host).or_default().has_instances = *has_instances;
        }
        for host in &targets.removed {
            self.targets.remove(host);
        }
    }

    /// The probes to send now. The caller must first pass all waiting replies to
    /// [`Self::on_reply`].
    pub fn due(&mut self, now: Time) -> Vec<(Subnet, Size)> {
        let mut waiting = Vec::new();
        for (host, target) in &mut self.targets {
            target.small.expire(now);
            target.full.expire(now);
            if target.is_small_due(now) || target.is_full_due(now) {
                waiting.push((*host, target));
            }
        }
        waiting.sort_by_key(|(_, target)| target.small.sent_at);
        let mut probes = Vec::new();
        for (host, target) in waiting.into_iter().take(HOSTS_PER_TICK_MAX) {
            if target.is_full_due(now) {
                target.full.send(now);
                probes.push((host, Size::Full));
            }
            target.small.send(now);
            probes.push((host, Size::Small));
        }
        probes
    }

    /// A late reply counts too, so a host with a long round trip is not unresponsive.
    pub fn on_reply(&mut self, host: Subnet, size: Size) {
        let Some(target) = self.targets.get_mut(&host) else {
            return;
        };
        target.has_replied = true;
        let series = match size {
            Size::Small => &mut target.small,
            Size::Full => &mut target.full,
        };
        series.is_waiting = false;
        series.misses = 0;
    }

    /// The hosts that must not get new connections.
    #[must_use]
    pub fn avoided(&self) -> BTreeSet<Subnet> {
        self.select(|target| target.small.misses >= MISSES_MAX)
    }

    /// The avoided hosts that the operator should be told about.
    #[must_use]
    pub fn unresponsive(&self) -> BTreeSet<Subnet> {
        self.select(|target| match target.has_replied {
            true => target.small.misses >= MISSES_MAX,
            false => target.small.misses >= MISSES_OF_NEW_HOST_MAX,
        })
    }

    /// The hosts that respond only to small packets.
    #[must_use]
    pub fn drop_large_packets(&self) -> BTreeSet<Subnet> {
        self.select(|target| {
            target.full.misses >= LARGE_MISSES_MAX && target.small.misses < MISSES_MAX
        })
    }

    fn select(&self, is_selected: impl Fn(&Target) -> bool) -> BTreeSet<Subnet> {
        let selected = self.targets.iter().filter(|(_, one)| is_selected(one));
        selected.map(|(host, _)| *host).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    struct Case {
        schedule: Schedule,
        now: Time,
    }

    impl Case {
        fn new(hosts: u32, has_instances: bool) -> Case {
            let mut targets = Targets::default();
            for index in 0..hosts {
                let address = Settings::DEFAULT_SUBNET.address(index * 256);
                let host = Settings::host_subnet_of(address);
                targets.present.insert(host, has_instances);
            }
            let mut schedule = Schedule::default();
            schedule.retarget(&targets);
            let now = Time::ZERO;
            Case { schedule, now }
        }

        /// Answers the probes of these sizes. Returns how many probes were sent.
        fn run(&mut self, ticks: u32, answered: &[Size]) -> usize {
            let mut sent = 0;
            for _ in 0..ticks {
                self.now = self.now + TICK;
                for (host, size) in self.schedule.due(self.now) {
                    sent += 1;
                    if answered.contains(&size) {
                        self.schedule.on_reply(host, size);
                    }
                }
            }
            sent
        }
    }

    const BOTH: &[Size] = &[Size::Small, Size::Full];

    #[test]
    fn a_lost_host_is_avoided_within_three_and_a_half_seconds() {
        for phase in 0..10 {
            let mut case = Case::new(1, true);
            case.run(20 + phase, BOTH);
            case.run(24, &[]);
            assert!(case.schedule.avoided().is_empty());
            case.run(11, &[]);
            assert_eq!(case.schedule.unresponsive().len(), 1);
            case.run(600, &[]);
            assert!(case.schedule.drop_large_packets().is_empty());
            case.run(10, BOTH);
            assert!(case.schedule.avoided().is_empty());
        }
    }

    #[test]
    fn a_stall_of_this_process_blames_nobody() {
        let mut case = Case::new(1, true);
        case.run(20, BOTH);
        case.run(10, &[]);
        case.now = case.now + Duration::from_secs(60);
        case.run(1, &[]);
        assert!(case.schedule.avoided().is_empty());
    }

    #[test]
    fn a_new_host_is_reported_later_than_it_is_avoided() {
        let mut case = Case::new(1, false);
        case.run(100, &[]);
        assert_eq!(case.schedule.avoided().len(), 1);
        assert!(case.schedule.unresponsive().is_empty());
        case.run(30, &[]);
        assert_eq!(case.schedule.unresponsive().len(), 1);
    }

    #[test]
    fn lost_full_size_probes_are_reported_until_one_is_answered() {
        let mut case = Case::new(1, false);
        case.run(50, &[Size::Small]);
        assert_eq!(case.schedule.drop_large_packets().len(), 1);
        assert!(case.schedule.avoided().is_empty());
        case.run(50, BOTH);
        assert!(case.schedule.drop_large_packets().is_empty());
    }

    #[test]
    fn the_largest_network_is_probed_at_a_bounded_rate() {
        let mut case = Case::new(3_072, true);
        assert_eq!(case.run(1, BOTH), HOSTS_PER_TICK_MAX);
        case.run(30, BOTH);
        assert!(case.run(10, BOTH) <= 3_072);
        assert!(case.schedule.avoided().is_empty());
        // Even if all hosts are lost at once.
        case.run(48, &[]);
        assert_eq!(case.schedule.avoided().len(), 3_072);
    }
}
