//! The scheduler API of a real master, tested with raw HTTP requests.

use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, little, task};
use crate::support::{WAIT_TIMEOUT, shared, until};
use serde_json::{Value, json};
use tepui_testkit::http::{Connection, IN_JSON, JSON, Response};

const PATH: &str = "/api/v1/scheduler";

/// The next event of this type. Other events are skipped.
fn event_of(stream: &mut Exchange, kind: &str) -> Value {
    let mut events = std::iter::from_fn(|| stream.event());
    events
        .find(|event| event["type"] == kind)
        .expect("the stream goes on")
}

fn ask(address: &str, method: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
    Exchange::begin(address, method, PATH, headers, body).finish()
}

/// The test's client of the scheduler API, after it has subscribed as a framework.
struct Scheduler {
    address: String,
    stream: Exchange,
    stream_id: String,
    framework_id: String,
}

impl Scheduler {
    fn subscribe(address: &str, info: &Value) -> Scheduler {
        let mut call = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info } });
        if let Some(id) = info.get("id") {
            call["framework_id"] = id.clone();
        }
        let mut stream = Exchange::call(address, PATH, &call);
        assert_eq!(stream.status, 200);
        assert_eq!(stream.header("transfer-encoding").unwrap(), "chunked");
        assert_eq!(stream.header("content-type").unwrap(), JSON);
        let first = stream.event().unwrap();
        assert_eq!(first["type"], "SUBSCRIBED");
        let id = &first["subscribed"]["framework_id"]["value"];
        Scheduler {
            address: address.to_owned(),
            stream_id: stream.header("mesos-stream-id").unwrap().to_owned(),
            framework_id: id.as_str().unwrap().to_owned(),
            stream,
        }
    }

    fn call(&self, mut call: Value) -> Response {
        call["framework_id"] = json!({ "value": self.framework_id });
        let headers = [("Content-Type", JSON), ("Mesos-Stream-Id", &self.stream_id)];
        ask(&self.address, "POST", &headers, call.to_string().as_bytes())
    }

    /// Reconciles tasks that do not exist. Each causes an update.
    fn reconcile(&self, count: usize) -> Response {
        let task = |n: usize| json!({ "task_id": { "value": format!("unknown-{n}") } });
        let tasks: Vec<Value> = (0..count).map(task).collect();
        self.call(json!({ "type": "RECONCILE", "reconcile": { "tasks": tasks } }))
    }
}

fn info(name: &str) -> Value {
    json!({ "user": "root", "name": name, "roles": ["*"], "failover_timeout": 600,
            "capabilities": [{ "type": "MULTI_ROLE" }] })
}

/// The framework id and the stream id that appear in the captured calls. The test replaces them
/// with the ids of its own subscription.
const GOLDEN_FRAMEWORK: &str = "f981f135-5d3b-418d-ac44-3312c433fac3-0003";
const GOLDEN_STREAM: &str = "c6b30809-9581-4a2a-a148-04e70de38f7d";

#[test]
fn malformed_calls_are_answered_as_captured() {
    let Some(golden) = shared("golden") else {
        return;
    };
    let text = std::fs::read_to_string(golden.join("scheduler.calls.json")).unwrap();
    let cluster = Cluster::with_masters(1, &[]);
    let scheduler = Scheduler::subscribe(cluster.master(), &info("golden"));
    let text = text
        .replace(GOLDEN_FRAMEWORK, &scheduler.framework_id)
        .replace(GOLDEN_STREAM, &scheduler.stream_id);
    let calls: Vec<Value> = serde_json::from_str(&text).unwrap();
    let mut tried = 0;
    for call in calls {
        let label = call["label"].as_str().unwrap();
        if !label.starts_with("err_") {
            continue;
        }
        let method = if label.starts_with("err_get") {
            "GET"
        } else {
            "POST"
        };
        let headers: Vec<(&str, &str)> = call["request_headers"]
            .as_object()
            .unwrap()
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str().unwrap()))
            .collect();
        let body = match &call["request"] {
            // This is not JSON: it was captured in Python's notation.
            Value::String(raw) => raw.trim_matches('\'').to_owned(),
            value => value.to_string(),
        };
        let answer = ask(cluster.master(), method, &headers, body.as_bytes());
        let expected = (
            call["status"].as_u64().unwrap(),
            call["body"].as_str().unwrap(),
        );
        assert_eq!(
            (u64::from(answer.status), answer.text().as_str()),
            expected,
            "{label}"
        );
        for pair in call["headers"].as_array().unwrap() {
            let name = pair[0].as_str().unwrap().to_lowercase();
            let value = match name.as_str() {
                "date" => continue,
                // The body's length differs from the capture, because our ids have a different
                // length.
                "content-length" => expected.1.len().to_string(),
                _ => pair[1].as_str().unwrap().to_owned(),
            };
            assert_eq!(answer.header(&name), Some(&*value), "{label}");
        }
        tried += 1;
    }
    assert!(tried > 20, "only {tried} captures of malformed calls");
}

#[test]
fn a_subscription_streams_one_record_in_each_chunk() {
    let cluster = Cluster::with_masters(1, &[]);
    let mut scheduler = Scheduler::subscribe(cluster.master(), &info("stream"));
    assert_eq!(
        scheduler.stream.event().unwrap(),
        json!({ "type": "HEARTBEAT" })
    );
    assert_eq!(scheduler.reconcile(2).status, 202);
    let update = event_of(&mut scheduler.stream, "UPDATE");
    assert_eq!(update["update"]["status"]["state"], "TASK_LOST");

    // The same framework subscribes again, through another connection.
    let mut again = info("stream");
    again["id"] = json!({ "value": scheduler.framework_id });
    let mut taker = Scheduler::subscribe(cluster.master(), &again);
    assert_eq!(taker.framework_id, scheduler.framework_id);
    let error = event_of(&mut scheduler.stream, "ERROR");
    assert_eq!(error["error"]["message"], "Framework failed over");
    assert_eq!(scheduler.stream.event(), None, "the old stream ends");
    assert_eq!(
        scheduler.reconcile(1).status,
        400,
        "the old stream takes no calls"
    );

    let torn = taker.call(json!({ "type": "TEARDOWN" }));
    assert_eq!((torn.status, torn.text().as_str()), (202, ""));
    while let Some(event) = taker.stream.event() {
        assert_ne!(
            event["type"], "ERROR",
            "a teardown ends the stream without an event"
        );
    }

    let call = json!({ "type": "SUBSCRIBE", "framework_id": again["id"],
                       "subscribe": { "framework_info": again } });
    let mut refused = Exchange::call(cluster.master(), PATH, &call);
    assert_eq!(refused.status, 200);
    let error = refused.event().unwrap();
    assert_eq!(error["error"]["message"], "Framework has been removed");
    assert_eq!(refused.event(), None);
}

#[test]
fn a_slow_reader_is_disconnected_and_does_not_delay_others() {
    let cluster = Cluster::with_masters(1, &[]);
    let slow = Scheduler::subscribe(cluster.master(), &info("slow"));
    let mut quick = Scheduler::subscribe(cluster.master(), &info("quick"));
    let refused = until("the slow reader is cut off", || {
        let answer = slow.reconcile(10_000);
        // Other schedulers are not affected.
        assert_eq!(quick.reconcile(1).status, 202);
        event_of(&mut quick.stream, "UPDATE");
        (answer.status != 202).then_some(answer)
    });
    assert_eq!(
        (refused.status, refused.text().as_str()),
        (403, "Framework is not subscribed")
    );
    // The disconnected scheduler may subscribe again.
    let mut again = info("slow");
    again["id"] = json!({ "value": slow.framework_id });
    let back = Scheduler::subscribe(cluster.master(), &again);
    assert_eq!(back.reconcile(1).status, 202);
}

#[test]
fn a_chunked_body_and_a_large_one() {
    let cluster = Cluster::with_masters(1, &[]);
    let call = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info("chunked") } });
    let mut stream = Connection::open(cluster.master(), WAIT_TIMEOUT).unwrap();
    let body = call.to_string();
    let (first, second) = body.split_at(body.len() / 2);
    let request = format!(
        "POST /master{PATH} HTTP/1.1\r\nHost: x\r\nContent-Type: {JSON}\r\n\
         Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{first}\r\n{:x}\r\n{second}\r\n0\r\n\r\n",
        first.len(),
        second.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut exchange = Exchange::answered(stream);
    assert_eq!(exchange.status, 200);
    assert_eq!(exchange.event().unwrap()["type"], "SUBSCRIBED");

    let mut stream = Connection::open(cluster.master(), WAIT_TIMEOUT).unwrap();
    let head = format!(
        "POST {PATH} HTTP/1.1\r\nHost: x\r\nContent-Type: {JSON}\r\nContent-Length: {}\r\n\r\n",
        1_u64 << 40
    );
    stream.write_all(head.as_bytes()).unwrap();
    assert_eq!(Exchange::answered(stream).status, 413);
}

#[test]
fn schedulers_built_on_libmesos_are_refused_with_the_reason() {
    let cluster = Cluster::with_masters(1, &[]);
    let path = "/master/mesos.scheduler.Call";
    let answer = Exchange::begin(cluster.master(), "POST", path, &[], b"").finish();
    assert_eq!(answer.status, 400);
    assert!(
        answer.text().contains("only Mesos' v1 HTTP API"),
        "{answer:?}"
    );
}

#[test]
fn operators_hear_of_a_framework_once_and_then_of_its_changes() {
    let cluster = Cluster::with_masters(1, &[]);

    let body = br#"{"type":"SUBSCRIBE"}"#;
    let mut callback_lines = Exchange::begin(cluster.master(), "POST", "/api/v1", IN_JSON, body);
    assert_eq!(callback_lines.event().unwrap()["type"], "SUBSCRIBED");
    let mut next = || loop {
        let event = callback_lines.event().expect("the stream goes on");
        let kind = event["type"].as_str().unwrap().to_owned();
        if kind.starts_with("FRAMEWORK") {
            let name = |field: &str| event[field]["framework"]["framework_info"]["name"].clone();
            return (kind.clone(), name(&kind.to_lowercase()));
        }
    };
    let first = Scheduler::subscribe(cluster.master(), &info("first"));
    assert_eq!(next(), ("FRAMEWORK_ADDED".to_owned(), json!("first")));
    let mut again = info("second");
    again["id"] = json!({ "value": first.framework_id });
    let second = Scheduler::subscribe(cluster.master(), &again);
    assert_eq!(next(), ("FRAMEWORK_UPDATED".to_owned(), json!("second")));
    again["name"] = json!("third");
    let call = json!({ "type": "UPDATE_FRAMEWORK",
                       "update_framework": { "framework_info": again } });
    assert_eq!(second.call(call).status, 200);
    assert_eq!(next(), ("FRAMEWORK_UPDATED".to_owned(), json!("third")));
}

#[test]
fn malformed_calls_are_rejected_with_their_reason() {
    let cluster = Cluster::with_masters(1, &[]);
    let scheduler = Scheduler::subscribe(cluster.master(), &info("malformed"));
    let rejected = |headers: &[(&str, &str)], body: &str, status: u16, reason: &str| {
        let answer = ask(cluster.master(), "POST", headers, body.as_bytes()).expect(status);
        assert!(answer.text().contains(reason), "{body}: {}", answer.text());
    };
    let subscribe = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info("x") } });
    let json = ("Content-Type", JSON);
    let text = subscribe.to_string();
    rejected(&[], &text, 400, "'Content-Type' to be present");
    rejected(&[("Content-Type", "text/csv")], &text, 415, JSON);
    rejected(&[json, ("Accept", "text/csv")], &text, 406, "'Accept'");
    for body in ["", "{\"type\""] {
        rejected(&[json], body, 400, "Failed to parse body into JSON");
    }
    let get = ask(cluster.master(), "GET", &[], b"").expect(405);
    assert_eq!(get.header("allow"), Some("POST"));

    let own = json!({ "value": scheduler.framework_id });
    let revive = json!({ "type": "REVIVE", "framework_id": own }).to_string();
    rejected(
        &[json],
        &revive,
        400,
        "should include the 'Mesos-Stream-Id'",
    );
    rejected(
        &[json, ("Mesos-Stream-Id", "7")],
        &revive,
        400,
        "didn't match",
    );
    let mut named = subscribe.clone();
    named["framework_id"] = own.clone();
    rejected(&[json], &named.to_string(), 400, "'framework_id' differs");
    for (call, reason) in [
        (subscribe, "should not include the 'Mesos-Stream-Id'"),
        (json!({ "framework_id": own }), "'type' to be present"),
        (json!({ "type": "DANCE" }), "'type' to be present"),
        (json!({ "type": "REVIVE" }), "'framework_id' to be present"),
        (
            json!({ "type": "KILL", "framework_id": own }),
            "'kill' to be",
        ),
    ] {
        let headers = [json, ("Mesos-Stream-Id", &scheduler.stream_id)];
        rejected(&headers, &call.to_string(), 400, reason);
    }
    assert_eq!(scheduler.reconcile(1).status, 202, "it is still subscribed");
}

/// Imitates a Mesos client that has the address of only one master.
#[test]
fn a_scheduler_follows_redirects_and_keeps_its_tasks_when_the_leader_dies() {
    let mut cluster = Cluster::start(3, 1);
    let subscribe = |cluster: &Cluster, info: &Value| {
        let leader = cluster.leader();
        let mut others = cluster.masters.iter().enumerate();
        let follower = others.find(|(index, node)| *index != leader && node.running.is_some());
        let api = &follower.unwrap().1.api;
        let call = json!({ "type": "REVIVE", "framework_id": { "value": "any" } });
        let location = format!("//{}{PATH}", cluster.address(leader));
        until("the follower redirects to the leader", || {
            let answer = api.post(PATH, &call);
            (answer.status == 307 && answer.header("location")? == location).then_some(())
        });
        Framework::subscribe(cluster.address(leader), info)
    };
    let mut info = info("moves");
    let mut first = subscribe(&cluster, &info);
    let go = cluster.path("go");
    let line = format!("until [ -e {} ]; do sleep 0.05; done", go.display());
    first.launch(&[task("before", &line, &little())]);
    first.until("before", "TASK_RUNNING");

    let leader = cluster.leader();
    cluster.masters[leader].kill();
    cluster.until_agents();
    info["id"] = json!({ "value": first.id });
    let mut second = subscribe(&cluster, &info);
    assert_eq!(second.call("RECONCILE", json!({ "tasks": [] })), 202);
    second.until("before", "TASK_RUNNING");
    second.launch(&[task("after", "true", &little())]);
    second.until("after", "TASK_FINISHED");
    std::fs::write(go, "").unwrap();
    second.until("before", "TASK_FINISHED");
}
