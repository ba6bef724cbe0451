//! Tests which ports apps may publish, and on which addresses load balancers listen.

use super::ingress::{balancer, labelled, site};
use super::*;
use tepui_core::model::{BalancerHost, HostRef};

fn config(ports: Option<&str>) -> Config {
    Config {
        publishable_ports: ports.map(|text| text.parse().unwrap()),
        ..Config::default()
    }
}

fn on_port(id: &str, port: u16) -> App {
    let mut app = site(id, "unused.example");
    app.routing.published[0].listener = Listener::Tcp(port);
    app
}

#[test]
fn a_list_of_ports_is_read_and_written() {
    for text in ["none", "25", "25,1024-65535"] {
        assert_eq!(text.parse::<PortList>().unwrap().to_string(), text);
    }
    let long = ["1"; 101].join(",");
    for text in ["", "0", "2-1", "1,", "1-", "65536", "all", &long] {
        assert_eq!(text.parse::<PortList>(), Err(InvalidPortList), "{text}");
    }
}

#[test]
fn a_new_port_must_be_allowed() {
    let all = [
        22, 25, 443, 1023, 1024, 4400, 5050, 5051, 5354, 5432, 8080, 31_000,
    ];
    for (ports, expected) in [
        (None, &[443, 1024, 5432][..]),
        (Some("25,5400-5500"), &[25, 5432][..]),
        (Some("22"), &[22][..]),
        (Some("none"), &[][..]),
    ] {
        let mut bench = Bench::with(config(ports));
        for port in all {
            let by_label = labelled("/db", &[("HAPROXY_0_PORT", &port.to_string())]);
            for (app, field) in [(on_port("/db", port), "/publish"), (by_label, "/labels")] {
                if expected.contains(&port) {
                    bench.deploy(&app);
                } else {
                    let [problem]: [Problem; 1] = bench.refusal(put(&app)).try_into().unwrap();
                    assert_eq!(problem.path, field);
                    assert!(problem.message.contains("--publishable_ports"));
                }
            }
        }
    }
}

#[test]
fn an_app_that_has_a_forbidden_port_keeps_it_with_a_warning() {
    let mut bench = Bench::new();
    bench.config.publishable_ports = "1-65535".parse().ok();
    bench.fail_over();
    let mut mail = on_port("/mail", 25);
    let git = labelled("/git", &[("HAPROXY_0_PORT", "22")]);
    bench.deploy(&mail);
    bench.deploy(&git);
    bench.config.publishable_ports = None;
    bench.fail_over();
    let warnings = |bench: &Bench| {
        let alerts = bench.alerts().into_iter();
        alerts.filter(|text| text.contains("is reserved")).count()
    };
    assert_eq!(warnings(&bench), 2);
    let why = bench.services.why_not_reachable(bench.now, &git.id);
    assert!(why.unwrap().contains("Port 22 is reserved"));
    assert_eq!(bench.services.routes(&mail.id).len(), 1);

    mail.instances = 1;
    let hints = bench.try_change(put(&mail), false).unwrap().hints;
    assert!(hints.iter().any(|hint| hint.text.contains("Port 25")));
    bench.settle();
    bench.refusal(put(&on_port("/mail", 23)));

    // A failed move to another port can be undone, but a completed one cannot.
    let mut moved = with_cmd(&on_port("/mail", 2525), "two");
    moved.instances = 1;
    let changed = bench.try_change(put(&moved), false).unwrap();
    bench.change(Change::Rollback(changed.deployment.id.clone()));
    bench.settle();
    assert_eq!(warnings(&bench), 2);
    bench.deploy(&moved);
    assert_eq!(warnings(&bench), 1);
    bench.refusal(put(&mail));
}

#[test]
fn a_forbidden_service_port_is_closed_unless_it_can_be_assigned() {
    let mut web = app("/web", 0);
    web.ports = Vec::from([22, 5432, 10_000].map(|service_port| tepui_workload::Port {
        service_port,
        ..tepui_workload::Port::default()
    }));
    let closed = |config: Config| Vec::from_iter(config.closed_service_ports(&web));
    assert_eq!(closed(config(None)), [22]);
    assert_eq!(closed(config(Some("none"))), [22, 5432]);
}

#[test]
fn a_load_balancer_gets_ipv6_unless_it_has_an_address() {
    for (given, expected) in [(None, Some("::")), (Some("0.0.0.0"), Some("0.0.0.0"))] {
        let mut bench = Bench::with(config(None));
        let host = HostRef::Certificate(1);
        let settings = BalancerHost {
            ip: given.map(String::from),
            ..balancer()
        };
        bench.route(RoutingRequest::SetBalancer(host.clone(), Some(settings)));
        let stored = &bench.services.host_services().balancers[&host];
        assert_eq!(stored.ip.as_deref(), expected);
    }
}
