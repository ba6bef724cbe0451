//! Tests `tepui master --libprocess`. The tests here build the messages themselves, while those in
//! [`real`] use libmesos' own driver.

mod driver;
mod real;
mod secure;

use crate::support::cluster::Cluster;
use crate::support::framework::{little, task};
use crate::support::{WAIT_TIMEOUT, free_ports, until};
use driver::{Driver, call, subscription};
use serde_json::{Value, json};
use std::io::{BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use tepui_libprocess::messages::{ResourceOffers, StatusUpdateMessage};
use tepui_testkit::http::Response;
use tepui_testkit::identity::Identity;

const ON: &str = "--libprocess";

fn info() -> Value {
    json!({ "user": "root", "name": "old", "failover_timeout": 3600, "checkpoint": true })
}

fn with_id(id: &str) -> Value {
    let mut info = info();
    info["id"] = json!({ "value": id });
    info
}

/// Waits until the leader has exactly one framework, with this value in a field.
fn until_framework(cluster: &Cluster, field: &str, value: &Value) {
    until(&format!("the framework's {field} is {value}"), || {
        let all = cluster.ask_masters("/frameworks")?;
        matches!(&all["frameworks"].as_array()?[..], [one] if one[field] == *value).then_some(())
    });
}

fn until_no_framework(cluster: &Cluster) {
    until("the framework has ended", || {
        (cluster.ask_masters("/frameworks")?["frameworks"] == json!([])).then_some(())
    });
}

fn until_status(cluster: &Cluster, text: &str) {
    until(&format!("the status has '{text}'"), || {
        let status = cluster.run(0, &["status"]).stdout;
        String::from_utf8_lossy(&status)
            .contains(text)
            .then_some(())
    });
}

#[test]
fn while_it_is_off_the_status_and_the_timeline_name_the_flag_once() {
    let cluster = Cluster::with_masters(1, &[]);
    // Run `status` once now, so that later calls read the leader's cached copy of the cluster
    // state.
    assert!(!cluster.says(0, &["status"]).contains(ON));
    let mut driver = Driver::new(cluster.master());
    for _ in 0..5 {
        assert_eq!(driver.try_subscribe(&info()), 400);
    }
    let text = "at 127.0.0.1 tries to register: start the masters with --libprocess";
    until_status(&cluster, text);
    until("the timeline has it", || {
        cluster.says(0, &["events"]).contains(text).then_some(())
    });
    assert_eq!(cluster.says(0, &["events"]).matches(text).count(), 1);
    assert_eq!(driver.links(), 0);
}

#[test]
fn a_refused_message_ends_its_connection_so_that_no_proxy_uses_it_again() {
    for (flags, from) in [(&[][..], "Libprocess-From: a@b:1\r\n"), (&[ON], "")] {
        let cluster = Cluster::with_masters(1, flags);
        let mut stream = TcpStream::connect(cluster.master()).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let request = format!("POST /master/mesos.scheduler.Call HTTP/1.1\r\n{from}\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut reader = BufReader::new(stream);
        let answer = Response::read(&mut reader).unwrap();
        assert_eq!(answer.status, 400);
        assert_eq!(answer.header("connection"), Some("close"));
        assert_eq!(reader.read(&mut [0]).unwrap(), 0);
    }
}

#[test]
fn a_scheduler_runs_a_task_and_is_aborted() {
    let mut cluster = Cluster::with_masters(1, &[ON]);
    let mut driver = Driver::new(cluster.master());
    let id = driver.subscribe(&info(), None, "FrameworkRegistered");
    assert_eq!(driver.subscribe(&info(), None, "FrameworkRegistered"), id);
    until_framework(&cluster, "id", &json!(id));

    cluster.add_agent(&[]);
    let offers = driver.next::<ResourceOffers>("ResourceOffers");
    assert_eq!(offers["pids"].as_array().unwrap().len(), 1);
    let offer = &offers["offers"][0];
    let mut launched = task("t", "true", &little());
    launched["agent_id"] = offer["agent_id"].clone();
    let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [launched] } });
    let accept = json!({ "offer_ids": [offer["id"]], "operations": [launch] });
    driver.call(&id, "ACCEPT", &accept);
    loop {
        let message = driver.next::<StatusUpdateMessage>("StatusUpdate");
        let update = &message["update"];
        let task_id = json!({ "value": "t" });
        assert!(message["pid"].is_string(), "{message}");
        let agent_id = &update["agent_id"];
        let uuid = &update["uuid"];
        let part = json!({ "agent_id": agent_id, "task_id": task_id, "uuid": uuid });
        driver.call(&id, "ACKNOWLEDGE", &part);
        if update["status"]["state"] == "TASK_FINISHED" {
            break;
        }
    }
    // A reconciliation update must have neither a `pid` nor a `uuid`, or the driver would
    // acknowledge it.
    let unknown = json!({ "tasks": [{ "task_id": { "value": "none" } }] });
    driver.call(&id, "RECONCILE", &unknown);
    let message = driver.next::<StatusUpdateMessage>("StatusUpdate");
    assert!(message["pid"].is_null() && message["update"]["uuid"].is_null());

    // A driver drops its offers when it loses ZooKeeper for a while, and then subscribes again.
    let has_offers = || {
        let all = cluster.ask_masters("/frameworks").unwrap();
        all["frameworks"][0]["offers"] != json!([])
    };
    driver.call(&id, "REVIVE", &json!({}));
    until("it has an offer", || has_offers().then_some(()));
    driver.subscribe(&with_id(&id), Some(false), "FrameworkReregistered");
    driver.body("RescindResourceOffer");

    until("it has an offer again", || has_offers().then_some(()));
    assert_eq!(driver.send("internal.DeactivateFrameworkMessage", b""), 202);
    until_framework(&cluster, "offers", &json!([]));
    until_framework(&cluster, "connected", &json!(true));
    driver.call(&id, "TEARDOWN", &json!({}));
    until_no_framework(&cluster);
}

#[test]
fn the_last_messages_of_a_driver_count_although_it_closes_at_once() {
    let cluster = Cluster::with_masters(1, &[ON]);
    let mut driver = Driver::new(cluster.master());
    let id = driver.subscribe(&info(), None, "FrameworkRegistered");
    let request = |kind| driver.request("scheduler.Call", &call(&id, kind, &json!({})));
    let last = [request("REVIVE").repeat(20), request("TEARDOWN")].concat();
    let mut stream = TcpStream::connect(cluster.master()).unwrap();
    stream.write_all(&last).unwrap();
    // Ignore errors, because the master may have reset the connection already.
    let _ = stream.shutdown(Shutdown::Both);
    until_no_framework(&cluster);
}

#[test]
fn only_a_new_scheduler_takes_a_framework_over() {
    let cluster = Cluster::with_masters(1, &[ON]);
    let [mut first, mut second, mut stale] = [(); 3].map(|()| Driver::new(cluster.master()));
    let id = first.subscribe(&info(), None, "FrameworkRegistered");
    second.subscribe(&with_id(&id), Some(true), "FrameworkRegistered");
    assert_eq!(first.error(), "Framework failed over");
    stale.send("scheduler.Call", &subscription(&with_id(&id), Some(false)));
    assert_eq!(stale.error(), "Framework failed over");

    // The master accepts a call only from the framework's own pid.
    let mut stranger = Driver::new(cluster.master());
    stranger.call(&id, "TEARDOWN", &json!({}));
    assert_eq!(stranger.error(), "Framework disconnected");
    until_framework(&cluster, "connected", &json!(true));

    second.break_links();
    assert_eq!(second.error(), "Framework disconnected");
    until_framework(&cluster, "connected", &json!(false));
    Driver::new(cluster.master()).subscribe(&with_id(&id), Some(false), "FrameworkReregistered");
}

#[test]
fn bad_input_is_refused_with_the_reason() {
    let cluster = Cluster::with_masters(1, &[ON]);
    let mut old = Driver::new(cluster.master());
    old.send("internal.RegisterFrameworkMessage", b"");
    assert!(old.error().contains("too old"));

    let mut driver = Driver::new(cluster.master());
    let invalid = json!({ "user": "root", "name": "x", "role": "-" });
    assert_eq!(driver.try_subscribe(&invalid), 202);
    assert!(driver.error().contains("'-'"));

    let mut driver = Driver::new(cluster.master());
    let id = driver.subscribe(&info(), None, "FrameworkRegistered");
    assert_eq!(driver.send("scheduler.Call", b"\xff\xff"), 202);
    until_status(&cluster, "has sent a message that was rejected");
    assert_eq!(driver.subscribe(&info(), None, "FrameworkRegistered"), id);
    assert_eq!(driver.send("internal.RegisterSlaveMessage", b""), 400);
    let long = [0; 5_000];
    assert_eq!(driver.send("internal.AuthenticateMessage", &long), 413);

    // Simulate a browser request from another site whose name resolves to the master.
    let headers = [("Origin", "http://a.example"), ("Libprocess-From", "a@b:1")];
    let path = "/master/mesos.scheduler.Call";
    let answer = Identity::default().send(cluster.master(), "POST", path, &headers, b"");
    assert_eq!(answer.status, 403);
}

#[test]
fn schedulers_that_cannot_be_reached_make_no_framework_and_are_bounded() {
    let cluster = Cluster::with_masters(1, &[ON]);
    let mut driver = Driver::new(cluster.master());
    let port = free_ports(1)[0];
    for number in 1..=257 {
        driver.pid = format!("s({number})@127.0.0.1:{port}");
        let expected = if number <= 256 { 202 } else { 503 };
        assert_eq!(driver.try_subscribe(&info()), expected, "{number}");
    }
    until_status(&cluster, "cannot be reached: set its LIBPROCESS_PORT");
    until_status(&cluster, "serves its maximum");
    until_no_framework(&cluster);
}

#[test]
fn a_scheduler_whose_events_exceed_the_backlog_is_disconnected() {
    let cluster = Cluster::with_masters(1, &[ON, "--max_stream_backlog_bytes=2000"]);
    let mut driver = Driver::new(cluster.master());
    let id = driver.subscribe(&info(), None, "FrameworkRegistered");
    let tasks = (0..5_000).map(|number| json!({ "task_id": { "value": format!("t{number}") } }));
    driver.call(&id, "RECONCILE", &json!({ "tasks": Vec::from_iter(tasks) }));
    until_framework(&cluster, "connected", &json!(false));
}

#[test]
fn a_master_answers_from_its_advertised_address_and_passes_updates_on() {
    let cluster = Cluster::with_masters(1, &[ON, "--advertise_ip=127.0.0.8"]);
    let mut driver = Driver::new(cluster.master());
    driver.answered_by = cluster.master().replace("127.0.0.1", "127.0.0.8");
    let id = driver.subscribe(&info(), None, "FrameworkRegistered");
    let mut info = with_id(&id);
    info["name"] = json!("renamed");
    driver.call(&id, "UPDATE_FRAMEWORK", &json!({ "framework_info": info }));
    until_framework(&cluster, "name", &info["name"]);
    info["user"] = json!("another");
    driver.call(&id, "UPDATE_FRAMEWORK", &json!({ "framework_info": info }));
    assert!(driver.error().contains("update is not valid"));
}

#[test]
fn named_networks_also_limit_an_insecure_cluster() {
    let cluster = Cluster::with_masters(1, &[ON, "--libprocess_networks=127.0.1.0/24,127.0.0.2"]);
    assert_eq!(Driver::new(cluster.master()).try_subscribe(&info()), 400);
    until_status(&cluster, "is not in the masters' --libprocess_networks");
}
