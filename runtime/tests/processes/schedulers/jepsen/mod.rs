//! Jepsen's test of Chronos (2015). Each scheduled time must have exactly one complete run that
//! began within its window, and one stored result. No two runs of a job may overlap.
//!
//! The test in this module uses short intervals, and kills leaders. The test in `partition` uses
//! Jepsen's original timing.

mod hosts;
mod job;
mod partition;

use crate::support::until;
use hosts::{Hosts, Program};
use job::Job;
use nix::sys::signal::Signal;
use std::time::{SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970.
fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    since.as_millis().try_into().unwrap()
}

fn starts(jobs: &[Job], hosts: &Hosts) -> usize {
    jobs.iter().map(|job| job.runs(hosts).len()).sum()
}

/// Kills or pauses the leader of `program`, and waits for a new leader.
fn depose(hosts: &mut Hosts, program: Program, signal: Signal) {
    let leader = hosts.leader(program, None);
    hosts.node(leader, program).signal(signal);
    hosts.leader(program, Some(leader));
    match signal {
        Signal::SIGSTOP => hosts.node(leader, program).signal(Signal::SIGCONT),
        _ => hosts.node(leader, program).start(),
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
        // Allow each run to start very late, so that the test also passes on an overloaded machine.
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
        let api = hosts.api(0, Program::Cron);
        let name = &job.name;
        let path = format!("/scheduler/status/{name}");
        let status = api.until(&path, "the job is used up", |status| {
            status["waiting"][0]["reason"] == "usedUp"
        });
        let runs = job.runs(&hosts);
        for due in job.due_times() {
            assert!(job.check(due, &runs, &status), "{due} is missed: {status}");
        }
    }
}
