//! Tests how hosts join the cluster network, and what happens when they have problems.

use super::network::{backends, deploy, joined, start};
use super::*;
use tepui_core::ids::AgentId;
use tepui_core::model::HostRef;
use tepui_network::{HostReport, Poll, Settings, Subnet, Tunnel, View};

/// A network for three hosts and 253 apps.
pub(super) fn settings() -> Settings {
    Settings {
        subnet: "10.9.0.0/22".parse().unwrap(),
        ..Settings::new(Tunnel::Vxlan)
    }
}

fn subnet(number: u8) -> Subnet {
    format!("10.9.{number}.0/24").parse().unwrap()
}

pub(super) fn report(number: u8) -> HostReport {
    HostReport {
        agent_id: AgentId::new(&format!("agent-{number}")).unwrap(),
        hostname: format!("host{number}"),
        address: format!("192.0.2.{number}"),
        public_key: String::new(),
        subnet: None,
        problem: None,
        unresponsive: [].into(),
        drop_large_packets: [].into(),
        balancer_problem: None,
    }
}

/// Polls as a host that has the current view, and returns the host's subnet.
pub(super) fn send(
    bench: &mut Bench,
    host: &HostRef,
    report: HostReport,
) -> Result<Option<Subnet>, Error> {
    let applied = Some(bench.services.network_update(host, None).version);
    bench.request(Request::Routing(RoutingRequest::Poll {
        host: host.clone(),
        poll: Poll { applied, report },
    }))?;
    Ok(bench.services.network_update(host, None).subnet)
}

/// Polls as a host of an insecure cluster.
fn join(bench: &mut Bench, report: HostReport) -> Subnet {
    let host = HostRef::Agent(report.agent_id.clone());
    send(bench, &host, report).unwrap().unwrap()
}

pub(super) fn poll(bench: &mut Bench, number: u8) -> Subnet {
    join(bench, report(number))
}

fn enabled() -> Bench {
    let mut bench = Bench::new();
    bench.route(RoutingRequest::SetNetwork(Some(settings())));
    bench
}

/// A bench whose three agents are on the network.
pub(super) fn with_hosts() -> Bench {
    let mut bench = enabled();
    for number in 0..3 {
        assert_eq!(poll(&mut bench, number), subnet(number));
    }
    bench
}

#[test]
fn a_host_keeps_its_subnet_and_an_unchanged_poll_changes_nothing() {
    let mut bench = with_hosts();
    bench.fail_over();
    assert!(bench.services.host_services().has_network);
    let before = (bench.entries.clone(), bench.events.len());
    for number in [2, 0, 1] {
        assert_eq!(poll(&mut bench, number), subnet(number));
    }
    assert_eq!((bench.entries.clone(), bench.events.len()), before);
}

#[test]
fn hosts_get_their_subnets_and_the_whole_view_back_after_an_older_backup_is_restored() {
    let mut bench = enabled();
    let backup = (bench.entries.clone(), bench.term);
    for number in 0..3 {
        poll(&mut bench, number);
    }
    deploy(&mut bench, &joined("/web", 0));
    let host = HostRef::Agent(report(0).agent_id);
    let mut view = View::default();
    let update = bench.services.network_update(&host, None);
    update.apply_to(&mut view);

    // The restored masters elect a leader for the same term again.
    (bench.entries, bench.term) = (backup.0, backup.1 - 1);
    bench.fail_over();
    for number in [2, 0, 1] {
        let mut report = report(number);
        report.subnet = Some(subnet(number));
        assert_eq!(join(&mut bench, report), subnet(number));
    }
    deploy(&mut bench, &joined("/other", 0));
    let update = bench.services.network_update(&host, Some(update.version));
    update.apply_to(&mut view);
    assert_eq!(view, *bench.services.network());
}

#[test]
fn a_host_does_not_get_a_subnet_that_is_taken_or_outside_the_network() {
    let mut bench = enabled();
    poll(&mut bench, 0);
    for (number, used) in [(1, subnet(0)), (2, subnet(3))] {
        let mut report = report(number);
        report.subnet = Some(used);
        assert_eq!(join(&mut bench, report), subnet(number));
    }
}

#[test]
fn a_full_network_admits_a_host_after_another_one_is_forgotten() {
    let mut bench = with_hosts();
    let error = send(&mut bench, &HostRef::Certificate(3), report(3)).unwrap_err();
    assert_eq!(paths(&error), ["/subnet"]);
    bench.route(RoutingRequest::ForgetHost(subnet(1)));
    assert_eq!(poll(&mut bench, 3), subnet(1));
}

#[test]
fn a_new_agent_or_a_certificate_inherits_the_subnet_of_its_host() {
    let mut bench = with_hosts();
    bench.agents = 1;
    deploy(&mut bench, &joined("/web", 1));
    let secured = send(&mut bench, &HostRef::Certificate(7), report(0));
    assert_eq!(secured, Ok(Some(subnet(0))));
    assert_eq!(backends(&bench, "/web").len(), 1);

    let renamed = |number, subnet| HostReport {
        agent_id: AgentId::new(&format!("new-{number}")).unwrap(),
        subnet,
        ..report(number)
    };
    assert_eq!(join(&mut bench, renamed(1, Some(subnet(1)))), subnet(1));
    bench.wait(15 * SECOND);
    assert_eq!(join(&mut bench, renamed(2, None)), subnet(2));
    // The tasks of the previous agent have ended with it.
    send(&mut bench, &HostRef::Certificate(7), renamed(0, None)).unwrap();
    assert!(backends(&bench, "/web").is_empty());
}

#[test]
fn two_agents_with_one_address_do_not_replace_each_other() {
    let mut bench = enabled();
    let second = HostReport {
        address: report(0).address,
        ..report(1)
    };
    for _ in 0..2 {
        assert_eq!(poll(&mut bench, 0), subnet(0));
        assert_eq!(join(&mut bench, second.clone()), subnet(1));
    }
}

#[test]
fn a_malformed_report_or_a_copied_key_is_refused() {
    let mut bench = enabled();
    let with_key = |number, key: &str| HostReport {
        public_key: key.into(),
        ..report(number)
    };
    let key = format!("{}=", "A".repeat(43));
    join(&mut bench, with_key(0, &key));
    let named = HostReport {
        address: "host1.example".into(),
        ..report(1)
    };
    for (report, field) in [
        (with_key(1, &key), "/public_key"),
        (with_key(1, "short="), "/public_key"),
        (named, "/address"),
    ] {
        let error = send(&mut bench, &HostRef::Certificate(1), report).unwrap_err();
        assert_eq!(paths(&error), [field]);
    }
    assert_eq!(bench.services.network().hosts().len(), 1);
}

#[test]
fn a_revoked_host_leaves_the_network_with_its_instances() {
    let mut bench = with_hosts();
    bench.agents = 1;
    deploy(&mut bench, &joined("/web", 1));
    send(&mut bench, &HostRef::Certificate(7), report(0)).unwrap();
    bench.route(RoutingRequest::Revoke([7].into()));
    assert!(backends(&bench, "/web").is_empty());
    bench.fail_over();
    assert!(!bench.services.network().hosts().contains_key(&subnet(0)));
}

#[test]
fn a_recovery_takes_the_earlier_hosts_off_the_network() {
    let mut bench = with_hosts();
    let now = tepui_core::wire::encode(&bench.now.wall);
    let key = tepui_core::scheduler::replicated::RESCUED;
    bench.entries.insert(key.into(), now.into());
    bench.fail_over();
    poll(&mut bench, 1);
    let url = "/mnt/place".into();
    let begin = RecoveryRequest::Begin { url, hosts: 1 };
    bench.request(Request::Recovery(begin)).unwrap();
    let hosts = bench.services.network().hosts();
    assert_eq!(Vec::from_iter(hosts.keys()), [&subnet(1)]);
}

#[test]
fn a_host_with_a_problem_gets_only_apps_that_are_not_on_the_network() {
    let mut bench = with_hosts();
    bench.agents = 1;
    let mut broken = report(0);
    broken.problem = Some("nft is missing.".into());
    join(&mut bench, broken);
    bench.deploy(&app("/plain", 1));
    bench.change(put(&joined("/web", 1)));
    bench.fail_over();
    assert_eq!(bench.offer(), []);
    let text = "The host host0 cannot use the cluster network: nft is missing.";
    assert_eq!(bench.alerts(), [text]);
    assert!(!bench.why("/web").is_empty());
    let why = |id| bench.services.why_not_reachable(bench.now, &path(id));
    assert_eq!([why("/web"), why("/plain")], [Some(text.into()), None]);
    poll(&mut bench, 0);
    assert_eq!(start(&mut bench).len(), 1);
    assert_eq!(bench.alerts(), [""; 0]);
}

#[test]
fn alerts_name_a_blocked_port_lost_packets_and_a_silent_host_with_instances() {
    let mut bench = with_hosts();
    bench.agents = 1;
    deploy(&mut bench, &joined("/web", 1));
    let mut observer = report(0);
    observer.unresponsive = [subnet(1), subnet(9)].into();
    observer.drop_large_packets = [subnet(2)].into();
    join(&mut bench, observer);
    let [blocked, large]: [String; 2] = bench.alerts().try_into().unwrap();
    assert!(blocked.starts_with("The host host1 does not respond to host0"));
    assert!(blocked.contains("UDP port 4793"));
    assert!(large.starts_with("Packets of 1370 bytes from host0 do not reach host2"));

    bench.wait(15 * SECOND);
    let [silent]: [String; 1] = bench.alerts().try_into().unwrap();
    assert!(silent.starts_with("The host host0 no longer receives updates"));
    bench.fail_over();
    assert_eq!(bench.alerts(), [""; 0]);
}
