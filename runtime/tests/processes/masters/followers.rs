//! Tests the behaviour of masters that are not the leader.

use crate::masters::cluster::Masters;
use crate::support::cluster::{Cluster, leads};
use crate::support::{http_json, until};
use nix::sys::signal::Signal;
use serde_json::json;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use tepui_testkit::client::Client;

#[test]
fn a_master_that_does_not_lead_reports_the_metrics_of_a_leader_as_zero() {
    let mut masters = Masters::new(3);
    // Without the other two masters, this one cannot become the leader.
    masters.start(1, &[1, 2, 3]);
    let metrics = until("the master answers", || {
        http_json(masters.address(1), "/metrics/snapshot")
    });
    for name in [
        "master/elected",
        "master/slave_unreachable_scheduled",
        "master/operations/pending",
        "master/operations/reserve/finished",
        "allocator/mesos/allocation_runs",
        "allocator/mesos/allocation_run_ms/p99",
        "registrar/state_store_ms",
    ] {
        assert_eq!(metrics[name], 0.0, "{name}");
    }
}

#[test]
fn a_follower_asks_the_next_leader_when_the_leader_stops() {
    let cluster = Cluster::with_masters(3, &[]);
    cluster.until_replicated();
    let leader = cluster.leader();
    let followers = [1, 2].map(|step| cluster.address((leader + step) % 3));
    let answers = AtomicUsize::new(0);
    let ask = |follower: &str, body: Option<serde_json::Value>| {
        // The errors that the client must not see. Only a change that has already reached the old
        // leader may fail.
        let faults: &[&str] = match body {
            Some(_) => &["Connection refused"],
            None => &["does not answer", "is shutting down"],
        };
        until("another master leads", || {
            for _ in 0..20 {
                let answer = Client::default().ask(follower, "/tepui/v1/agents", body.as_ref());
                let text = String::from_utf8(answer.unwrap().body).unwrap();
                assert!(!faults.iter().any(|fault| text.contains(fault)), "{text}");
                answers.fetch_add(1, Relaxed);
            }
            followers.into_iter().any(leads).then_some(())
        });
    };
    std::thread::scope(|scope| {
        for n in 0..8 {
            scope.spawn(move || ask(followers[n % 2], (n < 4).then(|| json!({}))));
        }
        until("the requests have begun", || {
            (answers.load(Relaxed) > 8).then_some(())
        });
        cluster.masters[leader].signal(Signal::SIGTERM);
    });
}
