//! The test with Jepsen's original jobs and timing: a new job every 30 s for 450 s, a network
//! partition into random halves from 200 s to 400 s, and the check at 850 s.
//! `TEPUI_JEPSEN_SIDE=0,3` selects the hosts of the smaller half. Hosts 0 to 2 run the masters.

use super::hosts::{HOSTS, Hosts, MASTERS, Program};
use super::job::{Job, Run, results};
use super::now;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_testkit::network::Network;

/// A run must start if its window contains this many milliseconds in which nothing prevents it.
const CALM: i64 = 10_000;
/// The maximum time for the end of a run to be reported to the scheduler, in milliseconds.
const REPORT_TAKES: i64 = 1_000;
/// How long a master keeps offering a partitioned agent before their connection times out, in
/// milliseconds.
const NOTICED_AFTER: i64 = 25_000;
/// How long, in milliseconds, an agent may take to register again after the partition. A job that
/// was blocked by the partition continues only then.
const RETURN_TAKES: i64 = 6_000;

struct Split {
    time: Range<i64>,
    /// The host names of the agents that are partitioned from the majority of the masters.
    cut_off: Vec<String>,
}

impl Split {
    /// Returns a reason why even a correct scheduler could not have started a run for this
    /// scheduled time, if there is one.
    fn excuse(&self, job: &Job, due: i64, runs: &[Run], status: &Value) -> Option<&'static str> {
        let Range {
            start: cut,
            end: healed,
        } = self.time;
        let window = job.window(due);
        let lacks_calm = |until: i64| cut - window.start < CALM && window.end - until < CALM;
        if self.cut_off.len() == HOSTS - MASTERS && lacks_calm(healed) {
            return Some("not run: no agent was with the majority");
        }
        if !lacks_calm(healed + RETURN_TAKES) {
            return None;
        }
        let was_going = |run: &Run| {
            let is_unreported = run.end.is_none_or(|end| end > cut - REPORT_TAKES);
            self.cut_off.contains(&run.hostname) && run.start < healed && is_unreported
        };
        if runs.iter().any(was_going) {
            return Some("not run: an earlier run was on an agent when that was cut off");
        }
        let is_lost = |result: &Value| result["why"] == "the launch did not reach the agent";
        let mut blind = job.due_times().filter(|earlier| {
            let is_unnoticed = (cut - REPORT_TAKES..cut + NOTICED_AFTER).contains(earlier);
            is_unnoticed && *earlier <= due
        });
        let was_blind = blind.any(|earlier| results(status, earlier).any(is_lost));
        was_blind.then_some("not run: a launch went to an agent before the split was noticed")
    }
}

#[test]
#[ignore = "takes 15 minutes, and needs root"]
fn a_partition_causes_no_miss_that_can_be_avoided() {
    let network = Network::new().expect("network namespaces need root, and ip of iproute2");
    let hub = network.hub().clone();
    let test = || {
        run(&mut Hosts::start(Some(network)));
        Ok(())
    };
    hub.enter(test).unwrap();
}

fn smaller_half(rng: &mut Rng) -> Vec<usize> {
    match std::env::var("TEPUI_JEPSEN_SIDE") {
        Ok(hosts) => hosts.split(',').map(|one| one.parse().unwrap()).collect(),
        Err(_) => {
            let mut hosts: Vec<usize> = (0..HOSTS).collect();
            rng.shuffle(&mut hosts);
            hosts[..HOSTS / 2].to_vec()
        }
    }
}

fn new_job(rng: &mut Rng, number: usize) -> Job {
    let mut seconds = |bound: u64| rng.below(bound).cast_signed() * 1_000;
    let duration = seconds(10);
    let epsilon = 10_000 + seconds(20);
    Job {
        name: format!("job-{number}"),
        start: now() + 10_000,
        period: duration + epsilon + 6_000 + seconds(30),
        count: 1 + rng.below(99).cast_signed(),
        epsilon,
        duration,
    }
}

fn run(hosts: &mut Hosts) {
    let begin = now();
    let mut rng = Rng::from_seed(begin.unsigned_abs(), "jepsen");
    let side = smaller_half(&mut rng);
    let mut jobs = Vec::new();
    let mut time = 0..0;
    let mut next_job = 0;
    for second in 0..=850 {
        let left = (begin + second * 1_000 - now()).max(0);
        std::thread::sleep(Duration::from_millis(left.unsigned_abs()));
        if second == 200 {
            time.start = now();
            hosts.set_partition(&side, true);
        } else if second == 400 {
            hosts.set_partition(&side, false);
            time.end = now();
        } else if (next_job..450).contains(&second) {
            let job = new_job(&mut rng, jobs.len());
            job.post(hosts);
            jobs.push(job);
            next_job = second + 10 + rng.below(41).cast_signed();
        }
    }
    let has_majority = side.iter().filter(|host| **host < MASTERS).count() * 2 > MASTERS;
    let cut_off = (MASTERS..HOSTS)
        .filter(|host| side.contains(host) != has_majority)
        .map(super::hosts::hostname)
        .collect();
    let counts = judge(hosts, &jobs, &Split { time, cut_off });
    println!("With the hosts {side:?} on one side: {counts:#?}");
}

/// Checks each scheduled time that must have a result by now, and returns how many had each kind of
/// result.
fn judge(hosts: &Hosts, jobs: &[Job], split: &Split) -> BTreeMap<&'static str, usize> {
    let api = hosts.api(0, Program::Cron);
    let read = now();
    let mut counts = BTreeMap::new();
    for job in jobs {
        let path = format!("/scheduler/status/{}", job.name);
        let status = api.until(&path, "the job is shown", |_| true);
        let runs = job.runs(hosts);
        let is_over = |due: &i64| job.window(*due).end + job.duration + REPORT_TAKES < read;
        for due in job.due_times().take_while(is_over) {
            let result = match job.check(due, &runs, &status) {
                true => Some("ran once, in time"),
                false => split.excuse(job, due, &runs, &status),
            };
            let Some(result) = result else {
                panic!(
                    "{due} is missed, with a split at {:?}: {status}",
                    split.time
                );
            };
            *counts.entry(result).or_default() += 1;
        }
    }
    counts
}
