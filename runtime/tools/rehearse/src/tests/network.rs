//! Tests rehearsals of apps on the cluster network.

use super::Directory;
use serde_json::{Value, json};
use tepui_apps::{Request, RoutingRequest};
use tepui_capacity::sample::{Cluster, agent_id};
use tepui_core::model::HostRef;
use tepui_network::{HostReport, Poll, Settings, Tunnel};

/// Two agents with 4 CPUs, of which the second cannot use the network.
fn saved() -> Directory {
    let mut cluster = Cluster::new(&[4, 4]);
    let settings = Some(Settings::new(Tunnel::Vxlan));
    cluster.request(Request::Routing(RoutingRequest::SetNetwork(settings)));
    for (number, problem) in [None, Some("nft is missing")].into_iter().enumerate() {
        let report = HostReport {
            agent_id: agent_id(number),
            hostname: format!("host{number}"),
            address: format!("192.0.2.{number}"),
            public_key: String::new(),
            subnet: None,
            problem: problem.map(String::from),
            unresponsive: [].into(),
            drop_large_packets: [].into(),
            balancer_problem: None,
        };
        let applied = None;
        cluster.request(Request::Routing(RoutingRequest::Poll {
            host: HostRef::Certificate(number as u64),
            poll: Poll { applied, report },
        }));
    }
    Directory::with(|copy| *copy = tepui_export::file::write(&cluster.export()))
}

/// An app whose health check needs the address of each task.
fn web(instances: u32) -> Value {
    json!({
        "id": "/shop/web", "cmd": "serve", "cpus": 1, "instances": instances,
        "networks": [{ "mode": "container" }], "publish": ["shop.example"],
        "container": { "type": "MESOS", "portMappings": [{ "containerPort": 80 }] },
        "healthChecks": [{ "protocol": "HTTP", "intervalSeconds": 2, "timeoutSeconds": 1 }],
    })
}

#[test]
fn only_hosts_that_can_use_the_network_count_and_added_ones_join_it() {
    let directory = saved();
    directory.write("web.json", &web(4));
    directory.expect("@web.json", 0, &["Fits."]);
    directory.write("web.json", &web(5));
    directory.expect("@web.json --within 2min", 1, &["Add 1 agent like"]);
}
