//! Predictions for apps on the cluster network.

use super::*;
use crate::Uncertainty;
use alloc::format;
use tepui_apps::{Request, RoutingRequest};
use tepui_core::model::HostRef;
use tepui_network::{HostReport, Poll, Settings, Tunnel};
use tepui_workload::Network;

fn joined(id: &str, instances: u32, cpus: f64) -> App {
    App {
        network: Network::cluster(),
        ports: Vec::new(),
        mem: Scalar::from_units(1),
        ..app(id, instances, cpus)
    }
}

fn poll(cluster: &mut Cluster, number: usize, problem: Option<&str>) {
    let report = HostReport {
        agent_id: agent_id(number),
        hostname: format!("host{number}"),
        address: format!("192.0.2.{number}"),
        public_key: "".into(),
        subnet: None,
        problem: problem.map(Into::into),
        unresponsive: [].into(),
        drop_large_packets: [].into(),
        balancer_problem: None,
    };
    let applied = None;
    cluster.request(Request::Routing(RoutingRequest::Poll {
        host: HostRef::Agent(agent_id(number)),
        poll: Poll { applied, report },
    }));
}

/// Agents with 4 CPUs, of which only the first has joined the network.
fn with_network(agents: usize) -> Cluster {
    let mut cluster = Cluster::new(&alloc::vec![4; agents]);
    let settings = Some(Settings::new(Tunnel::Vxlan));
    cluster.request(Request::Routing(RoutingRequest::SetNetwork(settings)));
    poll(&mut cluster, 0, None);
    cluster
}

#[test]
fn a_host_that_cannot_use_the_network_has_no_capacity_for_its_apps() {
    let mut cluster = with_network(2);
    poll(&mut cluster, 1, Some("nft is missing"));
    let export = cluster.export();
    assert_eq!(predict(&export, &put(&[app("/a", 8, 1.0)])), Verdict::Fits);
    let daemon = App {
        every_agent: true,
        ..joined("/daemon", 1, 1.0)
    };
    assert_eq!(predict(&export, &put(&[daemon])), Verdict::Fits);
    let web = |instances| put(&[joined("/web", instances, 1.0)]);
    assert_eq!(predict(&export, &web(4)), Verdict::Fits);
    cluster.deploy(&web(4));

    let export = cluster.export();
    for verdict in [
        predict(&export, &web(5)),
        predict_outage(&export, 0, Outage::Loss),
    ] {
        let Verdict::DoesNotFit(shortfalls) = verdict else {
            panic!("{verdict:?}");
        };
        let why = &shortfalls[0].why;
        assert!(
            why.contains("host1 cannot use the cluster network"),
            "{why}"
        );
    }
    assert_eq!(cluster.carry_out(&web(5)), Some(false));
}

#[test]
fn a_host_that_has_not_joined_makes_a_prediction_uncertain() {
    let mut cluster = with_network(2);
    let web = put(&[joined("/web", 1, 1.0)]);
    assert!(matches!(
        predict(&cluster.export(), &web),
        Verdict::CannotTell(Uncertainty::NotOnNetwork(_, host)) if host == "host1"
    ));
    poll(&mut cluster, 1, None);
    assert_eq!(predict(&cluster.export(), &web), Verdict::Fits);
}

#[test]
fn more_instances_than_a_host_has_addresses_make_a_prediction_uncertain() {
    let mut cluster = with_network(1);
    cluster.deploy(&put(&[joined("/db", 3, 0.01)]));
    let export = cluster.export();
    let apps = |count| put(&[joined("/a", 200, 0.01), joined("/b", count, 0.01)]);
    assert_eq!(predict(&export, &apps(50)), Verdict::Fits);
    assert!(matches!(
        predict(&export, &apps(51)),
        Verdict::CannotTell(Uncertainty::NoAddress(name, _)) if name.id == "/a"
    ));
}
