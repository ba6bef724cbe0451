//! Decides when to kill containers that use revocable resources.

use std::fs;
use std::time::{Duration, Instant};
use tepui_core::ids::ContainerId;

/// The minimum time between two kills, so that the first can take effect. The kernel's pressure
/// values are averages over 10 s.
const PAUSE_MIN: Duration = Duration::from_secs(5);

/// How long the host must stay within all thresholds before it lends again. A kill relieves the
/// host at once, so the same task would otherwise return and be killed again.
const RECOVERY_TIME: Duration = Duration::from_secs(60);

/// The thresholds at which the host reclaims revocable resources.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Thresholds {
    /// The maximum fraction of time, from 0 to 1, that processes may stall waiting for memory.
    pub memory_pressure: f64,
    /// The minimum fraction of memory, from 0 to 1, that must be available.
    pub memory_available: f64,
    /// The maximum 5-minute load average. `None` for no limit.
    pub load_5min: Option<f64>,
    /// The maximum 15-minute load average. `None` for no limit.
    pub load_15min: Option<f64>,
    /// The minimum time between two kills of containers with revocable resources.
    pub pause: Duration,
}

/// Kills containers one at a time, newest first, because the newest has done the least work.
#[derive(Debug)]
pub(super) struct Controller {
    thresholds: Thresholds,
    /// Containers with revocable resources, the oldest first.
    known: Vec<ContainerId>,
    ended: Option<Instant>,
    /// When a threshold was last exceeded.
    exceeded: Option<Instant>,
}

/// Measurements of the host's memory and CPU load.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Host {
    /// The share of the time for which processes wait for memory. `None` if the kernel does not
    /// measure it.
    memory_pressure: Option<f64>,
    memory_available: Option<f64>,
    /// The load averages of 5 and 15 minutes.
    loads: Option<[f64; 2]>,
}

/// Memory pressure counts only while less than this fraction of the host's memory is available.
const MEMORY_SCARCE: f64 = 0.2;

impl Controller {
    pub(super) fn new(thresholds: Thresholds) -> Controller {
        Controller {
            thresholds,
            known: Vec::new(),
            ended: None,
            exceeded: None,
        }
    }

    /// Whether the host may offer revocable resources, by what [`Controller::choose`] has measured.
    pub(super) fn may_lend(&self, now: Instant) -> bool {
        self.exceeded
            .is_none_or(|at| now.duration_since(at) >= RECOVERY_TIME)
    }

    /// The container to kill now, if any, and the reason. `revocable` lists all candidates.
    pub(super) fn choose(
        &mut self,
        revocable: &[ContainerId],
        now: Instant,
    ) -> Option<(ContainerId, String)> {
        self.known.retain(|id| revocable.contains(id));
        let new: Vec<ContainerId> = revocable
            .iter()
            .filter(|id| !self.known.contains(id))
            .cloned()
            .collect();
        self.known.extend(new);
        let why = self.thresholds.exceeded(&Host::read())?;
        self.exceeded = Some(now);
        let pause = self.thresholds.pause.max(PAUSE_MIN);
        if self.ended.is_some_and(|at| now.duration_since(at) < pause) {
            return None;
        }
        let newest = self.known.last()?.clone();
        self.ended = Some(now);
        // Move this container to the other end of the list, so that another one is chosen next time
        // if this one does not exit.
        self.known.rotate_right(1);
        Some((newest, why))
    }
}

impl Thresholds {
    /// Describes a threshold that the host exceeds, or returns `None` if it exceeds none.
    fn exceeded(&self, host: &Host) -> Option<String> {
        if let Some(pressure) = host
            .memory_pressure
            .filter(|now| *now > self.memory_pressure)
            // Containers that hit their own limits also cause pressure, so require that the host is
            // low on memory.
            && host.memory_available.is_none_or(|now| now < MEMORY_SCARCE)
        {
            let share = pressure * 100.0;
            return Some(format!(
                "processes wait for memory {share:.0} % of the time"
            ));
        }
        if let Some(free) = host
            .memory_available
            .filter(|now| *now < self.memory_available)
        {
            return Some(format!("{:.1} % of the memory is available", free * 100.0));
        }
        let [five, fifteen] = host.loads?;
        for (minutes, load, threshold) in
            [(5, five, self.load_5min), (15, fifteen, self.load_15min)]
        {
            if threshold.is_some_and(|threshold| load > threshold) {
                return Some(format!("the load average of {minutes} minutes is {load}"));
            }
        }
        None
    }
}

impl Host {
    fn read() -> Host {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        Host::parse(
            &read("/proc/pressure/memory"),
            &read("/proc/meminfo"),
            &read("/proc/loadavg"),
        )
    }

    fn parse(pressure: &str, memory: &str, loads: &str) -> Host {
        // For example `some avg10=0.89 avg60=0.51 avg300=1.89 total=411648229`.
        let some = pressure
            .lines()
            .find_map(|line| line.strip_prefix("some avg10="));
        let percent: Option<f64> = some.and_then(|rest| rest.split(' ').next()?.parse().ok());
        let kilobytes = |name: &str| -> Option<f64> {
            let line = memory.lines().find_map(|line| line.strip_prefix(name))?;
            line.split_ascii_whitespace().next()?.parse().ok()
        };
        let available = kilobytes("MemAvailable:").zip(kilobytes("MemTotal:"));
        let mut loads = loads.split(' ').skip(1).map(|load| load.parse().ok());
        let mut next = || loads.next().flatten();
        Host {
            memory_pressure: percent.map(|percent| percent / 100.0),
            memory_available: available.map(|(available, total)| available / total),
            loads: next().zip(next()).map(|(five, fifteen)| [five, fifteen]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALM: Thresholds = Thresholds {
        memory_pressure: 1.0,
        memory_available: 0.0,
        load_5min: None,
        load_15min: None,
        pause: Duration::from_secs(60),
    };

    #[test]
    fn the_newest_container_ends_first_and_the_others_only_if_necessary() {
        let id = |name| ContainerId::new(name).unwrap();
        let always = Thresholds {
            memory_available: 2.0,
            ..CALM
        };
        let mut controller = Controller::new(always);
        let now = Instant::now();
        assert_eq!(controller.choose(&[], now), None);
        let mut calm = Controller::new(CALM);
        assert_eq!(calm.choose(&[id("z")], now), None);
        calm.thresholds = always;
        let chosen = |controller: &mut Controller, ids: &[ContainerId], secs| {
            let at = now + Duration::from_secs(secs);
            controller.choose(ids, at).map(|(id, _)| id)
        };
        let all = [id("a"), id("z")];
        assert_eq!(chosen(&mut calm, &all, 0), Some(id("a")));
        assert_eq!(chosen(&mut calm, &all, 59), None);
        assert_eq!(chosen(&mut calm, &all[1..], 60), Some(id("z")));
    }

    #[test]
    fn a_host_lends_again_a_minute_after_its_last_pressure() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut controller = Controller::new(CALM);
        controller.choose(&[], at(0));
        assert!(controller.may_lend(at(0)));
        controller.thresholds.memory_available = 2.0;
        controller.choose(&[], at(1));
        assert!(!controller.may_lend(at(1)));
        controller.choose(&[], at(10));
        controller.thresholds = CALM;
        controller.choose(&[], at(11));
        assert!(!controller.may_lend(at(69)));
        assert!(controller.may_lend(at(70)));
    }

    #[test]
    fn thresholds_are_compared_with_the_figures_of_the_kernel() {
        let host = Host::parse(
            "some avg10=12.50 avg60=0.51 avg300=1.89 total=4\nfull avg10=0.08\n",
            "MemTotal:  1000 kB\nMemFree: 10 kB\nMemAvailable:  150 kB\n",
            "0.10 2.50 3.50 1/200 1234\n",
        );
        let expected = Host {
            memory_pressure: Some(0.125),
            memory_available: Some(0.15),
            loads: Some([2.5, 3.5]),
        };
        assert_eq!(host, expected);
        assert_eq!(CALM.exceeded(&host), None);
        assert_eq!(CALM.exceeded(&Host::default()), None);
        for (thresholds, text) in [
            (
                Thresholds {
                    memory_pressure: 0.1,
                    ..CALM
                },
                "12 %",
            ),
            (
                Thresholds {
                    memory_available: 0.3,
                    ..CALM
                },
                "15.0 %",
            ),
            (
                Thresholds {
                    load_5min: Some(2.0),
                    ..CALM
                },
                "2.5",
            ),
            (
                Thresholds {
                    load_15min: Some(2.0),
                    ..CALM
                },
                "3.5",
            ),
        ] {
            let why = thresholds.exceeded(&host).unwrap();
            assert!(why.contains(text), "{why}");
        }
    }
}
