//! Version 2.0 of the plugin, which sends protobuf over HTTP and chooses its own framework id.

use super::{secure_cluster, serve_agent};
use crate::support::WAIT_TIMEOUT;
use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, little};
use crate::support::outcomes::{encoded, kinds, record};
use serde_json::{Value, json};
use std::sync::mpsc::Receiver;
use tepui_mesos::media::Codec::Protobuf;
use tepui_mesos::v1::scheduler::{Call, Event};
use tepui_testkit::identity::Identity;

const PATH: &str = "/api/v1/scheduler";

/// The framework id. The plugin generates a UUID unless its settings specify an id.
const INVENTED: &str = "0b9c6f4e-52d1-4c7a-9e35-7d1f20a8c6b3";

fn description(id: &str) -> Value {
    let capabilities = ["MULTI_ROLE", "REGION_AWARE", "PARTITION_AWARE"];
    let user = nix::unistd::User::from_uid(nix::unistd::getuid());
    json!({
        "id": { "value": id }, "name": "Jenkins Scheduler", "user": user.unwrap().unwrap().name,
        "roles": ["*"], "failover_timeout": 604_800,
        "capabilities": capabilities.map(|name| json!({ "type": name })),
    })
}

fn body(id: &str, kind: &str, part: &Value) -> Vec<u8> {
    let call = json!({ "type": kind, "framework_id": { "value": id }, kind.to_lowercase(): part });
    encoded::<Call>(Protobuf, &call.to_string())
}

fn subscribe(who: &Identity, master: &str, id: &str) -> Exchange {
    let call = body(
        id,
        "SUBSCRIBE",
        &json!({ "framework_info": description(id) }),
    );
    Exchange::begin_as(who, master, "POST", PATH, &kinds(Protobuf), &call)
}

struct Session<'a> {
    who: &'a Identity,
    master: &'a str,
    id: &'a str,
    stream: String,
    events: Receiver<Value>,
}

impl<'a> Session<'a> {
    fn open(who: &'a Identity, master: &'a str, id: &'a str) -> Session<'a> {
        let exchange = subscribe(who, master, id);
        assert_eq!(exchange.status, 200);
        let stream = exchange.header("mesos-stream-id").unwrap().to_owned();
        let events = exchange.events(|stream| record::<Event>(stream, Protobuf));
        // The Jenkins plugin requires SUBSCRIBED as the first event, and a master version of 1.9 or
        // later.
        let first = &events.recv_timeout(WAIT_TIMEOUT).unwrap()["subscribed"];
        assert_eq!(first["framework_id"]["value"], id, "{first}");
        let version = first["master_info"]["version"].as_str().unwrap().split('.');
        let version: Vec<u32> = version.take(2).map(|part| part.parse().unwrap()).collect();
        assert!(version >= vec![1, 9], "{first}");
        Session {
            who,
            master,
            id,
            stream,
            events,
        }
    }

    /// Sends a call without an `Accept` header, as the plugin does. It must succeed, because any
    /// failure would end the plugin's session.
    fn call(&self, kind: &str, part: &Value) {
        let headers = [kinds(Protobuf)[0], ("Mesos-Stream-Id", &self.stream)];
        let call = body(self.id, kind, part);
        let response = self.who.send(self.master, "POST", PATH, &headers, &call);
        assert!([200, 202].contains(&response.status), "{}", response.text());
    }

    fn suppress(&self, roles: &[&str]) {
        let part = json!({ "framework_info": description(self.id), "suppressed_roles": roles });
        self.call("UPDATE_FRAMEWORK", &part);
    }

    /// Declines offers and acknowledges updates, until the task is in `state`.
    fn until(&self, state: &str) -> Value {
        loop {
            let event = self.events.recv_timeout(WAIT_TIMEOUT).unwrap();
            for offer in event["offers"]["offers"].as_array().into_iter().flatten() {
                self.call("DECLINE", &json!({ "offer_ids": [offer["id"]] }));
            }
            let status = &event["update"]["status"];
            if status["uuid"].is_string() {
                let [agent, task, uuid] = ["agent_id", "task_id", "uuid"].map(|key| &status[key]);
                let part = json!({ "agent_id": agent, "task_id": task, "uuid": uuid });
                self.call("ACKNOWLEDGE", &part);
            }
            match status["state"].as_str() {
                Some(found) if found == state => return status.clone(),
                None | Some("TASK_STARTING" | "TASK_RUNNING") => {}
                Some(_) => panic!("{status}"),
            }
        }
    }

    /// Launches a Jenkins agent that exits after `seconds`.
    fn launch(&self, name: &str, seconds: u32) {
        self.suppress(&[]);
        self.call("REVIVE", &json!({ "roles": ["*"] }));
        let offer = loop {
            let mut event = self.events.recv_timeout(WAIT_TIMEOUT).unwrap();
            if event["type"] == "OFFERS" {
                break event["offers"]["offers"][0].take();
            }
        };
        let mut resources = little();
        for resource in &mut resources {
            resource["allocation_info"] = offer["allocation_info"].clone();
        }
        let uri = json!({ "value": serve_agent("agent.jar"), "extract": false, "cache": false });
        let line = format!("sh ${{MESOS_SANDBOX-.}}/agent.jar {seconds}");
        let task = json!({
            "name": name, "task_id": { "value": name }, "agent_id": offer["agent_id"],
            "resources": resources, "command": { "shell": true, "value": line, "uris": [uri] },
        });
        let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [task] } });
        self.call(
            "ACCEPT",
            &json!({ "offer_ids": [offer["id"]], "operations": [launch] }),
        );
        self.suppress(&["*"]);
    }

    fn kill(&self, status: &Value) {
        let part = json!({ "task_id": status["task_id"], "agent_id": status["agent_id"] });
        self.call("KILL", &part);
        self.until("TASK_KILLED");
    }
}

#[test]
fn it_is_redirected_runs_agents_and_finds_them_after_a_failover() {
    let mut cluster = Cluster::start(3, 1);
    let anyone = Identity::default();
    let leader = cluster.until_agents();
    let follower = cluster.address((leader + 1) % 3);
    let expected = format!("//{}{PATH}", cluster.address(leader));
    crate::support::until("a follower redirects", || {
        let response = subscribe(&anyone, follower, INVENTED);
        (response.status == 307 && response.header("location")? == expected).then_some(())
    });
    let session = Session::open(&anyone, cluster.address(leader), INVENTED);
    session.launch("idle", 1_000);
    let idle = session.until("TASK_RUNNING");

    cluster.masters[leader].kill();
    let session = Session::open(&anyone, cluster.address(cluster.until_agents()), INVENTED);
    session.kill(&idle);
    session.launch("short", 0);
    session.until("TASK_FINISHED");
}

/// The plugin can authenticate only to DC/OS. The token in this test stands in for a proxy that
/// adds the `Authorization` header.
#[test]
fn in_a_secure_cluster_it_needs_admin_or_an_id_from_the_master() {
    let (cluster, token) = secure_cluster();
    let master = cluster.master();
    let jenkins = cluster.bearer(&token);
    assert_eq!(
        subscribe(&cluster.anonymous(), master, INVENTED).status,
        401
    );
    let mut refused = subscribe(&jenkins, master, INVENTED);
    let why = String::from_utf8_lossy(&refused.rest()).into_owned();
    assert!(why.contains("Subscribe without an id"), "{why}");

    let mut without_id = description("");
    without_id.as_object_mut().unwrap().remove("id");
    let drawn = Framework::subscribe_as(&jenkins, master, &without_id)
        .id
        .clone();
    for (who, id) in [(&jenkins, &*drawn), (&cluster.operator(), INVENTED)] {
        let session = Session::open(who, master, id);
        session.launch("short", 0);
        session.until("TASK_FINISHED");
    }
}
