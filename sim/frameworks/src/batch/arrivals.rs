//! When jobs arrive, how long they run, and whether they fail. Each of these is drawn from its own
//! random stream.
//!
//! All of it is a function of the framework's seed and the job's number. A restarted scheduler
//! therefore gets the same jobs without having stored them.

use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::frameworks::Script;
use tepui_core::model::CommandInfo;
use tepui_core::resources::Resources;
use tepui_core::rng::Rng;
use tepui_core::scheduler::{ConfigError, ordered};

/// How many jobs a list may contain.
const LIST_MAX: usize = 1_000_000;
/// The maximum number of rounds in the loops of [`exponential`]. The chance of needing more is
/// below one in 2^64.
const ROUNDS_MAX: u32 = 64;

/// Where jobs come from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Arrivals {
    /// Jobs arrive at random times, as a Poisson process.
    Random(Random),
    /// These jobs, in order.
    List(Vec<Job>),
}

/// Jobs that arrive at random times and run for random durations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Random {
    /// How many jobs arrive in total; unlimited if absent.
    pub jobs: Option<u64>,
    /// The mean time between two arrivals.
    pub interval: Duration,
    /// The shortest run time of a job.
    pub duration_min: Duration,
    /// The longest run time of a job. Run times are uniformly distributed between `duration_min`
    /// and this value.
    pub duration_max: Duration,
    /// How many tasks in a thousand exit with status 1.
    pub failures_per_mille: u32,
}

impl Default for Random {
    fn default() -> Self {
        Random {
            jobs: None,
            interval: Duration::from_secs(1),
            duration_min: Duration::from_secs(1),
            duration_max: Duration::from_secs(10),
            failures_per_mille: 0,
        }
    }
}

/// One job in an explicit list of the jobs that arrive at the batch framework.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Job {
    /// How long after the previous job this one arrives. The first job arrives this long after the
    /// framework first subscribed.
    pub after: Duration,
    /// The command to run.
    pub command: CommandInfo,
    /// The job's resources as plain amounts, if they differ from those of the task template.
    #[serde(default)]
    pub resources: Option<Resources>,
}

impl Arrivals {
    /// Checks every field.
    ///
    /// # Errors
    /// If a field is invalid. The error identifies the first such field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        match self {
            Arrivals::Random(random) => {
                if random.failures_per_mille > 1_000 {
                    let why = format!("must be at most 1000, but is {}", random.failures_per_mille);
                    let field = "failures_per_mille";
                    return Err(ConfigError { field, why });
                }
                if random.jobs.is_none() && random.interval.is_zero() {
                    let why = "must be more than 0 if the number of jobs is unlimited";
                    return Err(ConfigError::new("interval", why));
                }
                ordered("duration_max", random.duration_min, random.duration_max)
            }
            Arrivals::List(jobs) if jobs.len() > LIST_MAX => {
                let why = format!("must have at most {LIST_MAX} jobs, but has {}", jobs.len());
                let field = "list";
                Err(ConfigError { field, why })
            }
            Arrivals::List(jobs) => {
                if jobs.iter().any(|job| job.command.value.is_empty()) {
                    return Err(ConfigError::new("command", "must say what to run"));
                }
                let mut own = jobs.iter().filter_map(|job| job.resources.as_ref());
                if own.any(|own| own.is_empty() || *own != own.flatten()) {
                    let why = "must be plain amounts, as in cpus:0.1;mem:32";
                    return Err(ConfigError::new("resources", why));
                }
                Ok(())
            }
        }
    }

    /// The total number of jobs; `None` if it is unlimited.
    pub(super) fn total(&self) -> Option<u64> {
        match self {
            Arrivals::Random(random) => random.jobs,
            Arrivals::List(jobs) => Some(jobs.len() as u64),
        }
    }

    /// The time between the arrivals of the previous job and job `number`; `None` after the last
    /// job.
    pub(super) fn gap(&self, number: u64, rng: &Rng) -> Option<Duration> {
        if self.total().is_some_and(|total| number >= total) {
            return None;
        }
        match self {
            Arrivals::Random(random) => {
                let mut rng = rng.fork(&format!("arrival-{number}"));
                Some(exponential(random.interval, &mut rng))
            }
            Arrivals::List(jobs) => {
                let job = jobs.get(usize::try_from(number).ok()?)?;
                Some(job.after)
            }
        }
    }

    /// A job's own resources, if they differ from those of the task template.
    pub(super) fn resources(&self, number: u64) -> Option<&Resources> {
        match self {
            Arrivals::Random(_) => None,
            Arrivals::List(jobs) => jobs.get(usize::try_from(number).ok()?)?.resources.as_ref(),
        }
    }

    /// Whether all jobs need the same resources.
    pub(super) fn are_alike(&self) -> bool {
        match self {
            Arrivals::Random(_) => true,
            Arrivals::List(jobs) => jobs.iter().all(|job| job.resources.is_none()),
        }
    }

    /// Returns the command for attempt number `attempt` of job `number`. All attempts of a job have
    /// the same run time, but each fails or succeeds independently.
    pub(super) fn command(&self, number: u64, attempt: u64, rng: &Rng) -> CommandInfo {
        match self {
            Arrivals::Random(random) => {
                let mut length = rng.fork(&format!("length-{number}"));
                let runs_for = length.between(random.duration_min, random.duration_max);
                let fails = random.failures_per_mille > 0 && {
                    let mut luck = rng.fork(&format!("luck-{number}-{attempt}"));
                    luck.chance(u64::from(random.failures_per_mille), 1_000)
                };
                Script::exit(runs_for, u8::from(fails)).to_command()
            }
            Arrivals::List(jobs) => {
                let job = usize::try_from(number).ok().and_then(|at| jobs.get(at));
                job.expect("only jobs of the list arrive").command.clone()
            }
        }
    }
}

/// Draws an exponentially distributed time with this mean. It is computed with comparisons only,
/// because `core` has no logarithm function, and the results of that function differ in the last
/// digit between platforms.
///
/// The method is from John von Neumann, "Various techniques used in connection with random digits",
/// 1951: a run of falling uniform numbers has odd length with probability e^-x, where x is its
/// first number; each failed round adds one mean.
fn exponential(mean: Duration, rng: &mut Rng) -> Duration {
    for whole in 0..ROUNDS_MAX {
        let first = rng.next_u64();
        let mut last = first;
        let mut length = 1;
        while length < ROUNDS_MAX {
            let next = rng.next_u64();
            if next >= last {
                break;
            }
            last = next;
            length += 1;
        }
        if length % 2 == 1 {
            let nanos = u64::try_from(mean.as_nanos()).unwrap_or(u64::MAX);
            let part = (u128::from(nanos) * u128::from(first)) >> 64;
            let part = Duration::from_nanos(u64::try_from(part).unwrap_or(u64::MAX));
            return mean.saturating_mul(whole).saturating_add(part);
        }
    }
    mean.saturating_mul(ROUNDS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exponential_times_have_the_right_mean_and_tail() {
        let mut rng = Rng::from_seed(1, "x");
        let mean = Duration::from_secs(1);
        let drawn: Vec<Duration> = (0..20_000).map(|_| exponential(mean, &mut rng)).collect();
        let sum: Duration = drawn.iter().sum();
        let average = sum / 20_000;
        assert!(average > Duration::from_millis(975) && average < Duration::from_millis(1_025));
        // Of exponentially distributed times, a share of e^-1 = 0.368 is longer than the mean, and
        // e^-3 = 0.0498 is longer than three times the mean.
        let longer = |secs| {
            drawn
                .iter()
                .filter(|d| **d > Duration::from_secs(secs))
                .count()
        };
        assert!((7_100..7_600).contains(&longer(1)), "{}", longer(1));
        assert!((880..1_120).contains(&longer(3)), "{}", longer(3));
    }

    #[test]
    fn a_job_is_the_same_whenever_it_is_asked_for() {
        let arrivals = Arrivals::Random(Random {
            failures_per_mille: 500,
            ..Random::default()
        });
        let mut rng = Rng::from_seed(1, "batch");
        let first = (arrivals.gap(7, &rng), arrivals.command(7, 1, &rng));
        rng.next_u64();
        assert_eq!((arrivals.gap(7, &rng), arrivals.command(7, 1, &rng)), first);
        let script = |attempt| Script::of(&arrivals.command(7, attempt, &rng)).unwrap();
        let fails = (0..1_000).filter(|n| script(*n).exit_code == 1).count();
        assert!((400..600).contains(&fails));
        assert!((0..9).all(|n| script(n).runs_for == script(0).runs_for));
    }
}
