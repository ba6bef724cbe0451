//! Tests scheduler failover: every instance handles requests, a new leader is elected, and no
//! acknowledged change is lost.

use crate::support::cluster::{Cluster, leader_of};
use crate::support::{alone, until};
use nix::sys::signal::Signal;
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};
use tepui_testkit::client::Api;
use tepui_testkit::node::Node;

const POST: &str = "/scheduler/iso8601";

/// A job that is not due while the test runs.
fn job(name: &str) -> Value {
    json!({ "name": name, "command": "true", "schedule": "R/2999-01-01T00:00:00Z/P1D" })
}

fn names(api: &Api) -> BTreeSet<String> {
    let summary = api.until("/scheduler/jobs/summary", "jobs are listed", |_| true);
    let jobs = summary["jobs"].as_array().unwrap().iter();
    jobs.map(|job| job["name"].as_str().unwrap().to_owned())
        .collect()
}

/// Sends `signal` to the leading instance. Returns that instance's index, and how long it took
/// until another instance had stored a job.
fn depose(instances: &[Node], signal: Signal, name: &str) -> (usize, Duration) {
    let leader = leader_of(instances);
    let other = &instances[(leader + 1) % instances.len()].api;
    let began = Instant::now();
    instances[leader].signal(signal);
    until("another instance stores a job", || {
        (other.post(POST, &job(name)).status == 204).then_some(())
    });
    (leader, began.elapsed())
}

#[test]
fn every_instance_answers_and_the_leadership_moves() {
    let site = Cluster::start(1, 0);
    let mut instances = [site.cron(&[]), site.cron(&[]), site.cron(&[])];
    for (number, instance) in instances.iter().enumerate() {
        instance
            .api
            .post(POST, &job(&format!("{number}")))
            .expect(204);
        for reader in &instances {
            assert_eq!(names(&reader.api).len(), number + 1);
        }
    }
    let (killed, _) = depose(&instances, Signal::SIGKILL, "after kill");
    instances[killed].kill();
    instances[killed].start();
    names(&instances[killed].api);

    let (paused, _) = depose(&instances, Signal::SIGSTOP, "during pause");
    // The paused leader receives this request when it resumes, and must not answer it from its
    // stale state.
    let read = instances[paused]
        .api
        .begin("GET", "/scheduler/job/during%20pause", &[], "");
    instances[paused].signal(Signal::SIGCONT);
    read.unwrap().response().unwrap().expect(200);

    let (stopped, _) = depose(&instances, Signal::SIGTERM, "after stop");
    assert_eq!(instances[stopped].wait(), 0);
    let leader = &instances[leader_of(&instances)].api;
    assert_eq!(names(leader).len(), 6);
    let frameworks = site.masters[0]
        .api
        .until("/frameworks", "the leader is named", |all| {
            all["frameworks"][0]["webui_url"] == format!("http://{}", leader.0)
        });
    assert_eq!(frameworks["frameworks"].as_array().unwrap().len(), 1);
    leader.get("/debug/invariants").expect(200);
}

#[test]
#[ignore = "measures times: run it on an idle host"]
fn the_leadership_moves_in_time() {
    let mut site = Cluster::start(3, 0);
    let mut instances = [site.cron(&[]), site.cron(&[]), site.cron(&[])];
    let mut are_in_time = true;
    for (signal, limit_ms) in [(Signal::SIGKILL, 1_000), (Signal::SIGSTOP, 5_000)] {
        // `with_master` simulates the failure of a host that ran both the leading scheduler
        // instance and the leading master.
        for (what, with_master) in [("instance", false), ("instance and master", true)] {
            let mut times = Vec::new();
            for _ in 0..4 {
                let master = with_master.then(|| site.leader());
                master.inspect(|master| site.masters[*master].signal(signal));
                let (previous, time) = depose(&instances, signal, "job");
                times.push(time.as_millis());
                let master = master.map(|master| &mut site.masters[master]);
                for node in master.into_iter().chain([&mut instances[previous]]) {
                    node.kill();
                    node.start();
                }
                names(&instances[previous].api);
                for master in &site.masters {
                    master
                        .api
                        .until("/tepui/v1/masters", "the master follows", |_| true);
                }
            }
            println!("from {signal} of the leading {what} to the next stored job: {times:?} ms");
            are_in_time &= times.iter().all(|time| *time < limit_ms);
        }
    }
    assert!(are_in_time);
}

#[test]
fn acknowledged_jobs_survive_the_death_of_all_processes() {
    let mut site = Cluster::start(3, 0);
    let mut cron = site.cron(&[]);
    let api = cron.api.clone();
    let stored = AtomicUsize::new(0);
    let post_until_failure = |client: usize| {
        let names = (0..).map(|number| format!("{client}.{number}"));
        let acknowledged = names.take_while(|name| api.post(POST, &job(name)).status == 204);
        let counted = acknowledged.inspect(|_| _ = stored.fetch_add(1, Ordering::Relaxed));
        counted.collect::<Vec<String>>()
    };
    let acknowledged: BTreeSet<String> = std::thread::scope(|scope| {
        let post = &post_until_failure;
        let clients = [0, 1, 2, 3].map(|client| scope.spawn(move || post(client)));
        until("jobs are stored", || {
            let have_ended = clients.iter().all(ScopedJoinHandle::is_finished);
            (have_ended || stored.load(Ordering::Relaxed) >= 100).then_some(())
        });
        site.masters.iter_mut().for_each(Node::kill);
        cron.kill();
        clients
            .into_iter()
            .flat_map(|client| client.join().unwrap())
            .collect()
    });
    assert!(!acknowledged.is_empty());
    site.masters.iter_mut().for_each(Node::start);
    cron.start();
    let found = names(&cron.api);
    let lost: Vec<_> = acknowledged.difference(&found).collect();
    assert!(lost.is_empty(), "lost: {lost:?}");
}

/// Sends all requests before reading any response. Every tenth request goes through a follower, and
/// every hundredth is invalid.
#[test]
fn ten_thousand_posts_at_once_are_all_answered() {
    let count = 10_000;
    let _alone = alone();
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    // Use at most three quarters of the open file limit, because other tests in this process need
    // files too.
    let at_once = count.min(files as usize / 4 * 3);
    let site = Cluster::start(1, 0);
    let instances = [site.cron(&[]), site.cron(&[])];
    let leader = leader_of(&instances);
    let began = Instant::now();
    let numbers: Vec<usize> = (0..count).collect();
    for numbers in numbers.chunks(at_once) {
        let begin = |number: &usize| {
            let mut job = job(&format!("job-{number}"));
            if number % 100 == 99 {
                job["schedule"] = json!("never");
            }
            let api = &instances[(leader + usize::from(number.is_multiple_of(10))) % 2].api;
            api.begin("POST", POST, &[], &job.to_string()).unwrap()
        };
        let streams: Vec<_> = numbers.iter().map(begin).collect();
        for (number, mut stream) in numbers.iter().zip(streams) {
            stream
                .response()
                .unwrap()
                .expect(if number % 100 == 99 { 400 } else { 204 });
        }
    }
    println!("{count} posts, {at_once} at once: {:.1?}", began.elapsed());
    assert_eq!(names(&instances[leader].api).len(), count - count / 100);
    instances[leader].api.get("/debug/invariants").expect(200);
}

#[test]
fn a_huge_preview_does_not_cost_the_leadership() {
    let site = Cluster::start(1, 0);
    let instances = [site.service(&[]), site.service(&[])];
    let leader = leader_of(&instances);
    let app = |number| json!({ "id": format!("a{number}"), "cmd": "true", "portDefinitions": [] });
    let group = json!({ "id": "/huge", "apps": Value::from_iter((0..40_000).map(app)) });
    let api = &instances[leader].api;
    // On a busy host, the request may time out before the scheduler is done.
    let status = api.put("/v2/groups/huge?dryRun=true", &group).status;
    assert!(matches!(status, 200 | 503), "{status}");
    api.until("/v2/apps", "the scheduler answers again", |_| true);
    assert_eq!(leader_of(&instances), leader);
}
