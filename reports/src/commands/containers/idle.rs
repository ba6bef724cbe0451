//! Measures the CPU time and memory that idle containers cost.

use crate::commands::Error;
use crate::commands::driver::{Driver, Work};
use std::fs;
use std::time::{Duration, Instant};
use tepui_testkit::left::processes_with;

/// How long the CPU time is measured.
const TIME: Duration = Duration::from_secs(20);

/// How many containers are launched with one call.
const TOGETHER: usize = 50;

/// The measured overhead of many idle containers.
#[derive(Debug)]
pub(super) struct Idle {
    /// The share of one core that the agent and the containers' helper processes use, in percent.
    pub(super) cpu: f64,
    /// The memory of one container's helper processes, in KiB. Pages that they share count once.
    pub(super) beside_kib: f64,
    /// How much the agent's memory grows with each container, in KiB.
    pub(super) agent_kib: f64,
}

/// Starts `count` idle containers, measures their memory usage, and kills them.
pub(super) fn measure(driver: &mut Driver, count: usize, directory: &str) -> Result<Idle, Error> {
    let before = memory_kib(driver.agent());
    let work = Work::program(&["/bin/sleep", "1000000"]);
    let mut ids = Vec::new();
    while ids.len() < count {
        let more = TOGETHER.min(count - ids.len());
        let (launched, _) = driver.launch(&vec![work.clone(); more])?;
        for id in &launched {
            driver.until(id, "TASK_RUNNING")?;
        }
        ids.extend(launched);
    }
    let after = memory_kib(driver.agent());
    let all = processes_with(directory)?;
    let helpers: Vec<u32> = all
        .into_iter()
        .map(|(pid, _)| pid)
        .filter(|pid| is_helper(*pid))
        .collect();
    let beside: u64 = helpers.iter().map(|pid| memory_kib(*pid)).sum();
    let watched: Vec<u32> = helpers.into_iter().chain([driver.agent()]).collect();
    let start = Instant::now();
    let used = cpu_ticks(&watched);
    while start.elapsed() < TIME {
        driver.catch_up()?;
        std::thread::sleep(Duration::from_millis(100));
    }
    let used = cpu_ticks(&watched) - used;
    let cpu = used as f64 / start.elapsed().as_secs_f64();
    for id in &ids {
        driver.kill(id)?;
    }
    for id in &ids {
        driver.until(id, "TASK_KILLED")?;
    }
    Ok(Idle {
        // The kernel counts 100 ticks per second, so ticks per second equal percent of one core.
        cpu,
        beside_kib: beside as f64 / count as f64,
        agent_kib: after.saturating_sub(before) as f64 / count as f64,
    })
}

fn is_helper(pid: u32) -> bool {
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    ["tepui-container", "tepui-init"].contains(&name.trim_end())
}

/// The memory of a process. Each shared page is divided by the number of processes that share it.
fn memory_kib(pid: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("Pss:"));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.unwrap_or_default()
}

/// The CPU time of these processes in ticks.
fn cpu_ticks(pids: &[u32]) -> u64 {
    pids.iter().map(|pid| stat_numbers(*pid, 14, 2)).sum()
}

/// The sum of `count` consecutive fields of `/proc/PID/stat`, starting at field number `first` as
/// numbered in proc(5). Returns 0 if the process has exited.
pub(crate) fn stat_numbers(pid: u32, first: usize, count: usize) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The process name (field 2) may contain spaces, so split only the text after its closing
    // parenthesis.
    let fields = text
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split_whitespace();
    let numbers = fields.skip(first - 3).take(count);
    numbers
        .filter_map(|number| number.parse::<u64>().ok())
        .sum()
}
