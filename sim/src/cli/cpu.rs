//! Measures the CPU time of a thread. Wall time is a poor measure of a thread's work when other
//! processes compete for the CPUs.

use std::fs;
use std::time::{Duration, Instant};

/// A stopwatch for the CPU time of one thread.
#[derive(Debug)]
pub struct Stopwatch {
    started: Instant,
    cpu: Option<u64>,
}

impl Stopwatch {
    /// Starts a stopwatch for the current thread.
    #[must_use]
    pub fn start() -> Stopwatch {
        Stopwatch {
            started: Instant::now(),
            cpu: cpu_nanos(),
        }
    }

    /// The CPU time since the start, or wall time if the system does not report the CPU time.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        match (self.cpu, cpu_nanos()) {
            (Some(before), Some(now)) => Duration::from_nanos(now - before),
            _ => self.started.elapsed(),
        }
    }
}

/// The CPU time of this thread, as Linux reports it. `None` on other systems.
fn cpu_nanos() -> Option<u64> {
    let text = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split_whitespace().next()?.parse().ok()
}
