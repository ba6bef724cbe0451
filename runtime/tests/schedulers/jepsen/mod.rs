//! Jepsen's test of Chronos (2015) with shorter times. Each run writes its start and its end to a
//! file. At the end, each due time must have exactly one complete run that began in its window, and
//! one stored result. No two runs of a job may overlap.

mod hosts;

use crate::support::until;
use hosts::{HOSTS, Hosts, Program};
use nix::sys::signal::Signal;
use serde_json::json;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};
use tepui_core::rng::Rng;
use tepui_core::time::Wall;
use tepui_faults::network::Network;
use tepui_jobs::format_utc;

/// Milliseconds since 1970.
fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    since.as_millis().try_into().unwrap()
}

/// All times are in milliseconds.
struct Job {
    name: String,
    start: i64,
    period: i64,
    count: i64,
    epsilon: i64,
    duration: i64,
}

/// A line of a job's file: `start` or `end`, the run's due time, and the time.
type Line = (String, i64, i64);

impl Job {
    /// Posts the job to one instance after the other, until one acknowledges it.
    fn post(&self, hosts: &Hosts) {
        let file = hosts.path().join(&self.name);
        let note = |what| format!("echo {what} $CHRONOS_JOB_RUN_TIME $(date +%s%3N) >> {file:?}");
        let [period, epsilon, duration] =
            [self.period, self.epsilon, self.duration].map(|millis| millis as f64 / 1e3);
        let start = format_utc(Wall(self.start));
        let job = json!({
            "name": self.name,
            "command": format!("{}; sleep {duration}; {}", note("start"), note("end")),
            "schedule": format!("R{}/{start}/PT{period}S", self.count),
            "epsilon": format!("PT{epsilon}S"),
        });
        let mut instances = (0..HOSTS)
            .cycle()
            .map(|host| hosts.api(host, Program::Cron));
        until("an instance stores the job", || {
            let reply = instances.next()?.post("/scheduler/iso8601", &job);
            (reply.status == 204).then_some(())
        });
    }

    fn lines(&self, hosts: &Hosts) -> Vec<Line> {
        let text = std::fs::read_to_string(hosts.path().join(&self.name)).unwrap_or_default();
        let line = |line: &str| {
            let mut words = line.split(' ');
            let what = words.next()?.to_owned();
            Some((
                what,
                words.next()?.parse().ok()?,
                words.next()?.parse().ok()?,
            ))
        };
        text.lines().filter_map(line).collect()
    }

    /// Waits for all results and checks them. A due time may be without a run only if its window
    /// overlaps `outage`. Returns how many have none.
    fn check(&self, hosts: &Hosts, outage: &Range<i64>) -> i64 {
        let (name, api) = (&self.name, hosts.api(0, Program::Cron));
        let path = format!("/scheduler/status/{name}");
        let status = api.until(&path, "the job is used up", |status| {
            status["waiting"][0]["reason"] == "usedUp"
        });
        let lines = self.lines(hosts);
        let mut runs = Vec::new();
        for pair in lines.chunks(2) {
            let is_run = matches!(pair, [a, b] if a.0 == "start" && b.0 == "end" && a.1 == b.1);
            assert!(is_run, "runs of {name} overlap or are cut short: {lines:?}");
            runs.push((pair[0].1, pair[0].2));
        }
        let mut without = 0;
        for due in (0..self.count).map(|index| self.start + index * self.period) {
            let end = due + self.epsilon + 5_000;
            let starts = runs.iter().filter(|run| run.0 == due).map(|run| run.1);
            let starts: Vec<i64> = starts.collect();
            let is_excused = due < outage.end && outage.start < end;
            let is_right = match starts[..] {
                [] => is_excused,
                [start] => due <= start && (start <= end || is_excused),
                _ => false,
            };
            assert!(is_right, "{name} at {due} started at {starts:?}: {status}");
            without += i64::from(starts.is_empty());
        }
        assert_eq!(runs.len() as i64, self.count - without, "{name}: {lines:?}");
        let total = |key: &str| status["totals"][key].as_i64().unwrap();
        let stored = (total("succeeded"), total("missed") + total("skipped"));
        assert_eq!(stored, (self.count - without, without), "{status}");
        assert_eq!(total("failed"), 0, "{status}");
        without
    }
}

fn starts(jobs: &[Job], hosts: &Hosts) -> usize {
    let lines = jobs.iter().flat_map(|job| job.lines(hosts));
    lines.filter(|line| line.0 == "start").count()
}

/// Ends the leader of `program`, or pauses it, until another one leads.
fn depose(hosts: &mut Hosts, program: Program, signal: Signal) {
    let leader = hosts.leader(program, None);
    hosts.signal(leader, program, signal);
    hosts.leader(program, Some(leader));
    match signal {
        Signal::SIGSTOP => hosts.signal(leader, program, Signal::SIGCONT),
        _ => hosts.restart(leader, program),
    }
}

#[test]
fn no_run_is_missed_or_doubled_while_leaders_die() {
    let mut hosts = Hosts::start(None);
    let start = now() + 500;
    let job = |number: i64| Job {
        name: format!("job-{number}"),
        start: start + 300 * number,
        period: 2_000,
        count: 6,
        // The test must also pass on a machine that is overloaded.
        epsilon: 100_000,
        duration: 400 * number,
    };
    let jobs = [0, 1, 2].map(job);
    jobs.iter().for_each(|job| job.post(&hosts));
    let wait = |hosts: &Hosts, count| {
        until("runs start", || {
            (starts(&jobs, hosts) >= count).then_some(())
        });
    };
    wait(&hosts, 2);
    depose(&mut hosts, Program::Cron, Signal::SIGKILL);
    wait(&hosts, 5);
    depose(&mut hosts, Program::Node, Signal::SIGKILL);
    wait(&hosts, 9);
    depose(&mut hosts, Program::Cron, Signal::SIGSTOP);
    for job in &jobs {
        assert_eq!(job.check(&hosts, &(0..0)), 0);
    }
}

/// Every split into halves cuts at least one agent off from the majority of the masters. So due
/// times in that period may be missed, but each must have its result.
#[test]
#[ignore = "takes three minutes, and needs root"]
fn partitions_cause_no_doubled_run_and_no_silent_miss() {
    let network = Network::new().expect("network namespaces need root, and ip of iproute2");
    let hub = network.hub().clone();
    let test = || {
        partitions(&mut Hosts::start(Some(network)));
        Ok(())
    };
    hub.enter(test).unwrap();
}

fn partitions(hosts: &mut Hosts) {
    let begin = now();
    let mut rng = Rng::from_seed(begin.unsigned_abs(), "jepsen");
    let mut below = |bound: u64| rng.below(bound).cast_signed();
    let job = |number: i64| {
        let (duration, epsilon) = (below(3_000), 10_000 + below(3_000));
        let period = duration + epsilon + 6_000 + below(3_000);
        Job {
            name: format!("job-{number}"),
            start: begin + 5_000 + 1_000 * number,
            period,
            count: 140_000 / period,
            epsilon,
            duration,
        }
    };
    let jobs: Vec<Job> = (0..20).map(job).collect();
    jobs.iter().for_each(|job| job.post(hosts));
    let at = |second: i64| {
        let is_time = || (now() >= begin + second * 1_000).then_some(());
        until("the next fault is due", is_time);
    };
    at(15);
    let leader = hosts.leader(Program::Node, None);
    hosts.set_partition(&[leader], true);
    at(35);
    hosts.set_partition(&[leader], false);
    at(45);
    depose(hosts, Program::Cron, Signal::SIGKILL);
    at(65);
    let mut side: Vec<usize> = (0..HOSTS).collect();
    rng.shuffle(&mut side);
    side.truncate(HOSTS / 2);
    let cut = now();
    hosts.set_partition(&side, true);
    at(105);
    hosts.set_partition(&side, false);
    // Connections that were retransmitting need a while to notice the healing.
    let outage = cut..now() + 20_000;
    let without: i64 = jobs.iter().map(|job| job.check(hosts, &outage)).sum();
    let all: i64 = jobs.iter().map(|job| job.count).sum();
    println!("{without} of {all} due times had no run while hosts {side:?} were cut off");
}
