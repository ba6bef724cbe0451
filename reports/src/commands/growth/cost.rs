//! What work costs a process, without what the process costs anyway.

use crate::commands::{Error, at};
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fs;
use std::time::{Duration, Instant};

/// CPU time and memory.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(in crate::commands) struct Cost {
    /// The CPU time of all threads.
    pub seconds: f64,
    pub megabytes: f64,
}

/// One run of a row at one size.
pub(super) struct Sample {
    /// What the work cost each process, without its start-up and its idle cost.
    pub costs: Vec<(&'static str, Cost)>,
    /// The run as a user sees it, if it is a command of the planner.
    pub whole: Option<Finished>,
}

/// A command that has exited.
#[derive(Debug, Deserialize, Serialize)]
pub(in crate::commands) struct Finished {
    /// The CPU time and the peak of resident memory, including the start-up.
    pub cost: Cost,
    pub code: Option<i32>,
    pub output: String,
    pub errors: String,
}

/// Processes that are judged together, such as all agents.
pub(super) struct Process {
    pub name: &'static str,
    pub pids: Vec<u32>,
}

impl Process {
    /// The CPU time so far. Unlike the times in `/proc`, this clock is exact, and counts threads
    /// that have exited.
    fn seconds(&self) -> Result<f64, Error> {
        let mut sum = 0.0;
        for pid in &self.pids {
            let clock = clock_getcpuclockid(Pid::from_raw(pid.cast_signed()));
            let time = at(self.name, clock.and_then(nix::time::ClockId::now))?;
            sum += Duration::from(time).as_secs_f64();
        }
        Ok(sum)
    }

    /// The value of `VmRSS` or `VmHWM`, without the pages of the program's code. Those are loaded
    /// on first use, whatever the size of the work.
    fn megabytes(&self, field: &str) -> Result<f64, Error> {
        let mut sum = 0.0;
        for pid in &self.pids {
            let status = at(self.name, fs::read_to_string(format!("/proc/{pid}/status")))?;
            let kib = |field: &str| {
                let line = status.lines().find_map(|line| line.strip_prefix(field));
                let kib = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<f64>().ok());
                kib.ok_or_else(|| Error(format!("{} has exited", self.name)))
            };
            sum += (kib(field)? - kib("RssFile")?) * 1024.0 / 1e6;
        }
        Ok(sum)
    }

    fn reset_peak(&self) {
        for pid in &self.pids {
            // If this is not permitted, the peak includes the start-up, which overstates the cost.
            let _ = fs::write(format!("/proc/{pid}/clear_refs"), "5");
        }
    }
}

/// What one process used during some work, and during the pause after it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phase {
    /// The CPU time of the work and the pause, and how far the memory rose.
    cost: Cost,
    /// The duration of the work and the pause, in seconds.
    elapsed: f64,
    /// The share of a core that the process used in the pause.
    idle_rate: f64,
}

impl Phase {
    /// Runs `work` and then pauses for `settle`, so that deferred work counts too. Returns one
    /// phase for each process.
    pub(super) fn observe(
        processes: &[Process],
        settle: Duration,
        work: impl FnOnce() -> Result<(), Error>,
    ) -> Result<Vec<Phase>, Error> {
        let seconds = || -> Result<Vec<f64>, Error> {
            let all = processes.iter().map(Process::seconds);
            all.collect()
        };
        let mut resident = Vec::new();
        for process in processes {
            process.reset_peak();
            resident.push(process.megabytes("VmRSS")?);
        }
        let start = Instant::now();
        let at_start = seconds()?;
        work()?;
        // Work that was only deferred must not count as idle cost.
        std::thread::sleep(settle / 4);
        let at_pause = seconds()?;
        std::thread::sleep(settle);
        let at_end = seconds()?;
        let elapsed = start.elapsed().as_secs_f64();
        let mut phases = Vec::new();
        for (index, process) in processes.iter().enumerate() {
            let cost = Cost {
                seconds: at_end[index] - at_start[index],
                megabytes: process.megabytes("VmHWM")? - resident[index],
            };
            let idle_rate = if settle.is_zero() {
                0.0
            } else {
                (at_end[index] - at_pause[index]) / settle.as_secs_f64()
            };
            phases.push(Phase {
                cost,
                elapsed,
                idle_rate,
            });
        }
        Ok(phases)
    }

    /// What this phase cost more than `base`, a phase with hardly any work. This phase takes
    /// longer, so the idle cost of the additional time is subtracted too.
    pub(super) fn beyond(self, base: Phase) -> Cost {
        let idle = base.idle_rate * (self.elapsed - base.elapsed).max(0.0);
        Cost {
            seconds: (self.cost.seconds - base.cost.seconds - idle).max(0.0),
            // The rise was measured from the end of the base phase.
            megabytes: self.cost.megabytes.max(0.0),
        }
    }
}

impl Finished {
    /// What this run cost more than `base`, a run with the smallest input.
    pub(super) fn beyond(&self, base: &Finished) -> Cost {
        Cost {
            seconds: (self.cost.seconds - base.cost.seconds).max(0.0),
            megabytes: (self.cost.megabytes - base.cost.megabytes).max(0.0),
        }
    }

    /// The first line of the output, which is a JSON object.
    pub(super) fn result(&self) -> Value {
        let line = self.output.lines().next().unwrap_or_default();
        serde_json::from_str(line).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quadratic_cost_does_not_hide_behind_fixed_and_idle_costs() {
        let phase = |size: f64| {
            let elapsed = 1.0 + size;
            let seconds = 5.0 + 0.5 * elapsed + 0.125 * size * size;
            Phase {
                cost: Cost {
                    seconds,
                    megabytes: 0.0,
                },
                elapsed,
                idle_rate: 0.5,
            }
        };
        let seconds = |size| phase(size).beyond(phase(0.0)).seconds;
        assert_eq!(seconds(10.0) / seconds(1.0), 100.0);
    }
}
