//! Runs each test in its own process.
//!
//! Tests that start processes spend most of their time waiting, but fail if a master is delayed
//! past its lease, so they run at normal priority. Pure tests, which start no processes, run
//! alongside them at the lowest priority and use the remaining CPU time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, thread};

/// These two tests run alone, apart from pure tests. The first needs free cores for a busy leader's
/// heartbeats, and the second would starve all other tests of CPU.
const ALONE: [&str; 2] = ["no_client_can_depose_the_leader", "a_fork_bomb_is_ended"];

/// These tests start early even in the first run, in which no durations are known. As unit tests,
/// they would start last and then run alone.
const LONG: [&str; 1] = ["no_tool_says_wrongly_that_a_change_fits"];

/// A test that runs for longer is killed. The slowest needs a few minutes on a busy host.
const TIME_MAX: Duration = Duration::from_secs(20 * 60);

/// By default, at most this many of the tests that start processes run concurrently. Each of these
/// tests can run a cluster of ten processes.
const JOBS_MAX: usize = 8;

pub struct Test {
    /// The test's package, followed by its name within its test program.
    pub name: String,
    pub command: Command,
    pub is_pure: bool,
    /// Text that the output must contain, because a test could exit early with the status 0.
    pub success: &'static str,
}

impl Test {
    pub const PURE_NICENESS: u8 = 19;
}

pub struct Outcome {
    pub name: String,
    pub time: Duration,
    /// The CPU time of the test, and of the processes that it has waited for.
    pub cpu: Duration,
    pub failure: Option<Failure>,
    /// The reasons that the test gave to `skip`.
    pub skips: Vec<String>,
}

pub struct Failure {
    pub cause: String,
    pub output: String,
    /// The file with the output.
    pub log: PathBuf,
}

/// A command with a lower priority, if `niceness` is not zero and the host has `nice`.
pub fn command(niceness: u8, program: &Path) -> Command {
    static HAS_NICE: LazyLock<bool> = LazyLock::new(|| {
        let status = Command::new("nice").arg("true").status();
        status.is_ok_and(|status| status.success())
    });
    let mut command = Command::new(program);
    if niceness > 0 && *HAS_NICE {
        command = Command::new("nice");
        command.args(["-n", &niceness.to_string()]).arg(program);
    }
    // Remove the variables that `cargo run` set for this package. Build scripts such as ring's
    // rerun whenever these change, so `cargo tests` and `cargo test` would invalidate each other's
    // builds.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null());
    command
}

/// The CPU time of all processes that this one has waited for, and of those that they have waited
/// for. Zero on a host without `/proc`.
pub fn cpu_of_children() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    // These are `cutime` and `cstime` of proc_pid_stat(5), in hundredths of a second.
    let fields = after_name.split_whitespace().skip(13).take(2);
    let ticks: u64 = fields.filter_map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(10 * ticks)
}

struct Started {
    test: Test,
    child: Child,
    began: Instant,
    /// When the test is killed.
    deadline: Instant,
    log: PathBuf,
}

impl Started {
    fn new(mut test: Test, log: PathBuf) -> io::Result<Started> {
        // Write the output to a file. A pipe would stay open until every process that the test left
        // behind has exited.
        let file = File::create(&log)?;
        let child = test
            .command
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()?;
        Ok(Started {
            test,
            child,
            began: Instant::now(),
            deadline: Instant::now() + TIME_MAX,
            log,
        })
    }

    fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        if Instant::now() > self.deadline {
            self.child.kill()?;
        }
        self.child.try_wait()
    }

    fn outcome(self, status: ExitStatus, cpu: Duration) -> io::Result<Outcome> {
        let time = self.began.elapsed();
        let is_late = Instant::now() > self.deadline;
        let output = String::from_utf8_lossy(&fs::read(&self.log)?).into_owned();
        let skips = output
            .lines()
            .filter_map(|line| {
                let (_, reason) = line.split_once(tepui_needs::SKIPPED)?.1.split_once(": ")?;
                Some(reason.to_owned())
            })
            .collect();
        let cause = match status.success() {
            true if output.contains(self.test.success) => None,
            true => Some(String::from("it ended without a result")),
            false if is_late => Some(format!("killed after {} s", time.as_secs())),
            false => Some(status.to_string()),
        };
        if cause.is_none() {
            fs::remove_file(&self.log)?;
        }
        let log = self.log;
        Ok(Outcome {
            name: self.test.name,
            time,
            cpu,
            failure: cause.map(|cause| Failure { cause, output, log }),
            skips,
        })
    }
}

/// Tests that share a limit for how many run at the same time.
struct Lane {
    waiting: VecDeque<Test>,
    /// The running tests, oldest first.
    started: Vec<Started>,
    limit: usize,
}

fn is_alone(name: &str) -> bool {
    ALONE.iter().any(|part| name.contains(part))
}

fn may_start(next: &str, started: &[&str], limit: usize) -> bool {
    let is_shared = !is_alone(next) && !started.iter().any(|name| is_alone(name));
    started.is_empty() || is_shared && started.len() < limit
}

impl Lane {
    fn next(&mut self) -> Option<Test> {
        let started: Vec<&str> = self.started.iter().map(|one| &*one.test.name).collect();
        let may = may_start(&self.waiting.front()?.name, &started, self.limit);
        may.then(|| self.waiting.pop_front())?
    }

    /// `counted` is the CPU time of all children that have ended so far.
    fn collect(&mut self, outcomes: &mut Vec<Outcome>, counted: &mut Duration) -> io::Result<()> {
        for index in (0..self.started.len()).rev() {
            if let Some(status) = self.started[index].status()? {
                let before = std::mem::replace(counted, cpu_of_children());
                let ended = self.started.remove(index);
                outcomes.push(ended.outcome(status, *counted - before)?);
            }
        }
        Ok(())
    }
}

/// Runs all tests. `directory` stores the output of failed tests, each test's duration for ordering
/// the next run, and each test's CPU time in this run.
pub fn all(
    mut tests: Vec<Test>,
    jobs: Option<NonZero<usize>>,
    directory: &Path,
) -> Result<Vec<Outcome>, String> {
    let kept = fs::read_to_string(directory.join("times")).unwrap_or_default();
    let kept = kept.lines().filter_map(|line| line.split_once(' '));
    let mut times: BTreeMap<&str, u64> = kept
        .filter_map(|(seconds, name)| Some((name, seconds.parse().ok()?)))
        .collect();
    // Start the slowest tests first. A slow test that started last would run alone while the other
    // cores were idle.
    tests.sort_by_key(|test| {
        let time = times.get(&*test.name).copied();
        let is_long = LONG.iter().any(|part| test.name.contains(part));
        Reverse((is_alone(&test.name), time, is_long))
    });

    let cores = thread::available_parallelism().map_or(1, usize::from);
    let jobs = jobs.map_or(JOBS_MAX.min(2 * cores), usize::from);
    let (pure, others) = tests.into_iter().partition(|test| test.is_pure);
    let lanes = [(others, jobs), (pure, cores)].map(|(waiting, limit)| Lane {
        waiting,
        started: Vec::new(),
        limit,
    });
    let failed = |error| {
        format!(
            "cannot run tests with output in {}: {error}",
            directory.display()
        )
    };
    let outcomes = drive(lanes, directory).map_err(failed)?;

    times.extend(outcomes.iter().map(|one| (&*one.name, one.time.as_secs())));
    let slow = times.iter().filter(|(_, seconds)| **seconds > 0);
    let lines = slow.map(|(name, seconds)| format!("{seconds} {name}\n"));
    fs::write(directory.join("times"), lines.collect::<String>()).map_err(failed)?;
    let line = |one: &Outcome| format!("{:.2} {}\n", one.cpu.as_secs_f64(), one.name);
    let lines = outcomes.iter().map(line);
    fs::write(directory.join("cpu"), lines.collect::<String>()).map_err(failed)?;
    Ok(outcomes)
}

fn drive(mut lanes: [Lane; 2], directory: &Path) -> io::Result<Vec<Outcome>> {
    fs::create_dir_all(directory)?;
    let total = lanes.iter().map(|lane| lane.waiting.len()).sum();
    println!("Running {total} tests");
    let is_terminal = io::stderr().is_terminal();
    let (every, erase, end) = match is_terminal {
        true => (Duration::from_millis(200), "\r\x1b[K", ""),
        false => (Duration::from_secs(20), "", "\n"),
    };
    let began = Instant::now();
    let mut shown = Instant::now();
    let mut outcomes = Vec::new();
    let mut counted = cpu_of_children();
    let mut number = 0;
    while outcomes.len() < total {
        let known = outcomes.len();
        for lane in &mut lanes {
            lane.collect(&mut outcomes, &mut counted)?;
            while let Some(test) = lane.next() {
                // The log's name includes the process id, so that concurrent test runs in the same
                // checkout do not overwrite each other's logs.
                number += 1;
                let log = directory.join(format!("{}-{number}.log", std::process::id()));
                lane.started.push(Started::new(test, log)?);
            }
        }
        // Pure tests may get no CPU time while other tests run, so their time limit starts later.
        let [others, pure] = &mut lanes;
        if !others.started.is_empty() {
            let deadline = Instant::now() + TIME_MAX;
            for test in &mut pure.started {
                test.deadline = deadline;
            }
        }
        for outcome in outcomes[known..].iter().filter(|one| one.failure.is_some()) {
            eprintln!("{erase}FAILED {}", outcome.name);
        }
        if shown.elapsed() >= every {
            shown = Instant::now();
            let oldest = lanes.iter().find_map(|lane| lane.started.first());
            let line = format!(
                "{:>4} s  {} of {total} done  {}",
                began.elapsed().as_secs(),
                outcomes.len(),
                oldest.map_or("", |oldest| &oldest.test.name)
            );
            // Truncate the progress line on a terminal, because a line that wraps could not be
            // erased.
            let width = if is_terminal { 79 } else { 200 };
            eprint!("{erase}{line:.width$}{end}");
        }
        thread::sleep(Duration::from_millis(4));
    }
    eprint!("{erase}");
    Ok(outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_holds_and_some_tests_run_alone() {
        assert!(may_start("c", &["a", "b"], 3));
        assert!(!may_start("c", &["a", "b"], 2));
        assert!(may_start(ALONE[0], &[], 3));
        assert!(!may_start(ALONE[0], &["a"], 3));
        assert!(!may_start("a", &[ALONE[1]], 3));
    }
}
