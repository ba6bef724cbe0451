//! Tests the addresses and instances on the cluster network, and the kills that wait for hosts.

mod identity;
mod names;

use super::network_hosts::{poll, settings, with_hosts};
use super::*;
use core::net::Ipv4Addr;
use tepui_core::ids::TaskId;
use tepui_core::model::TaskInfo;
use tepui_network::Zone;
use tepui_workload::{Network, Port};

/// An app on the cluster network whose container listens on port 80, without a host port.
pub(super) fn joined(id: &str, instances: u32) -> App {
    App {
        network: Network::cluster(),
        ports: vec![Port {
            container_port: 80,
            host_port: None,
            name: Some("http-api".into()),
            ..Port::default()
        }],
        ..app(id, instances)
    }
}

/// Launches the missing tasks, and reports them as running with new addresses of their hosts.
pub(super) fn start(bench: &mut Bench) -> Vec<TaskId> {
    let mut ids = Vec::new();
    for task in bench.offer() {
        let hosts = bench.services.network_hosts(bench.now);
        let host = hosts.iter().find(|host| host.agent_id == task.agent_id);
        let offset = 2 + bench.addresses.len() as u32;
        let address = host.expect("it has polled").subnet.address(offset);
        bench.addresses.insert(task.task_id.clone(), address);
        bench.report(&task.task_id, TaskState::Running);
        ids.push(task.task_id.clone());
    }
    ids
}

/// Lets each of the three hosts report that it has the current view.
fn catch_up(bench: &mut Bench) {
    for host in 0..3 {
        poll(bench, host);
    }
}

/// Continues all deployments until nothing starts or stops any more.
fn settle(bench: &mut Bench) {
    for _ in 0..20 {
        let started = start(bench).len();
        catch_up(bench);
        if started + bench.reap() == 0 {
            return;
        }
    }
    panic!("the scheduler keeps starting or stopping tasks");
}

pub(super) fn deploy(bench: &mut Bench, app: &App) {
    bench.change(put(app));
    settle(bench);
    assert_eq!(bench.services.deployments(), []);
}

fn address(bench: &Bench, id: &str) -> Option<Ipv4Addr> {
    Some(bench.services.network().apps().get(id)?.address())
}

pub(super) fn backends(bench: &Bench, id: &str) -> Vec<Ipv4Addr> {
    bench.services.network().backends(id, &[].into())
}

/// Scales an app to zero, so that its only task is to be killed.
fn draining(app: &App, balancers: &[&str]) -> (Bench, Vec<TaskId>) {
    let mut bench = with_hosts();
    deploy(&mut bench, app);
    for name in balancers {
        confirm(&mut bench, name, &[]);
    }
    let ids = bench.task_ids(app.id.as_str());
    let mut suspended = app.clone();
    suspended.instances = 0;
    bench.change(put(&suspended));
    assert!(backends(&bench, app.id.as_str()).is_empty());
    (bench, ids)
}

fn confirm(bench: &mut Bench, name: &str, removed: &[TaskId]) {
    let request = Request::Balancer {
        name: name.into(),
        removed: removed.to_vec(),
    };
    bench.request(request).expect("accepted");
}

#[test]
fn an_address_outlasts_deployments_failovers_and_another_app_with_the_same_first_choice() {
    let first_choice = |id| settings().app_addresses(id).next();
    assert_eq!(first_choice("/shop/web"), first_choice("/blog/cart"));
    let mut bench = with_hosts();
    let web = joined("/shop/web", 2);
    deploy(&mut bench, &web);
    deploy(&mut bench, &joined("/blog/cart", 1));
    let both = |bench: &Bench| ["/shop/web", "/blog/cart"].map(|id| address(bench, id));
    let before = both(&bench);
    assert_eq!(before[0], first_choice("/shop/web"));
    assert!(before[1].is_some() && before[0] != before[1]);

    bench.change(put(&with_cmd(&web, "two")));
    start(&mut bench);
    let view = bench.services.network().clone();
    bench.fail_over();
    assert_eq!(*bench.services.network(), view);
    settle(&mut bench);
    assert_eq!(both(&bench), before);
    assert_eq!(backends(&bench, "/shop/web").len(), 2);

    bench.change(Change::DeleteApp(web.id.clone()));
    settle(&mut bench);
    bench.fail_over();
    assert_eq!(both(&bench), [None, before[1]]);
    deploy(&mut bench, &web);
    assert_eq!(both(&bench), before);
}

#[test]
fn an_app_that_leaves_the_network_is_reachable_until_its_last_instance_there_stops() {
    let mut bench = with_hosts();
    deploy(&mut bench, &joined("/web", 1));
    let view = bench.services.network().clone();
    bench.change(put(&app("/web", 1)));
    assert_eq!(*bench.services.network(), view);
    // Hosts must not see a gap, even before a new leader's first step.
    assert_eq!(*bench.successor().network(), view);
    settle(&mut bench);
    assert_eq!(address(&bench, "/web"), None);
    assert!(!bench.entries.contains_key("address:/web"));
}

#[test]
fn an_app_needs_an_enabled_network_with_a_free_address() {
    let mut bench = Bench::new();
    let problems = bench.refusal(put(&joined("/web", 0)));
    assert_eq!(problems[0].path, "/networks");
    assert!(problems[0].message.contains("tepui network enable"));

    bench.route(RoutingRequest::SetNetwork(Some(settings())));
    let many = |count: usize| {
        let entry = |number| {
            let mut app = joined(&format!("/app{number}"), 0);
            app.ports.clear();
            (app.id.clone(), AppChange::Replace(Arc::new(app)))
        };
        Change::Apps {
            apps: (0..count).map(entry).collect(),
            mode: Mode::Put,
        }
    };
    let problems = bench.refusal(many(254));
    assert!(problems[0].message.ends_with("for only 253 apps."));
    bench.change(many(253));
    assert_eq!(bench.services.network().apps().len(), 253);
    let disable = Request::Routing(RoutingRequest::SetNetwork(None));
    assert_eq!(paths(&bench.request(disable).unwrap_err()), ["/subnet"]);
}

#[test]
fn an_app_that_a_rollback_restores_gets_its_address_when_the_network_is_enabled_again() {
    let mut bench = with_hosts();
    deploy(&mut bench, &joined("/web", 0));
    let elsewhere = bench.change(put(&app("/web", 1)));
    bench.route(RoutingRequest::SetNetwork(None));
    bench.change(Change::Rollback(elsewhere.id.clone()));
    let why = bench.services.why_not_reachable(bench.now, &path("/web"));
    assert!(why.unwrap().contains("tepui network enable"));
    bench.change(put(&with_cmd(&joined("/web", 0), "two")));
    assert_eq!(address(&bench, "/web"), None);
    bench.route(RoutingRequest::SetNetwork(Some(settings())));
    assert!(address(&bench, "/web").is_some());
}

#[test]
fn allow_from_applies_without_replacing_a_task() {
    let mut bench = with_hosts();
    let mut db = joined("/shop/db", 1);
    deploy(&mut bench, &db);
    let instance = backends(&bench, "/shop/db")[0];
    let admitted = |bench: &Bench| {
        let view = bench.services.network();
        ["/shop/eu", "/blog", "/"].map(|group| view.admits(&Zone::of_group(group), instance))
    };
    assert_eq!(admitted(&bench), [true, false, false]);
    db.routing.allowed = vec![path("/blog")];
    deploy(&mut bench, &db);
    assert_eq!(admitted(&bench), [true, true, false]);
    db.routing.is_open = true;
    deploy(&mut bench, &db);
    assert_eq!(admitted(&bench), [true, true, true]);
    assert_eq!(bench.launched.len(), 1);
}

#[test]
fn a_replacement_outside_a_deployment_gets_connections_only_after_its_readiness_check() {
    let mut bench = with_hosts();
    let mut web = joined("/web", 1);
    web.readiness_checks = vec![ReadinessCheck {
        interval: 2 * SECOND,
        timeout: SECOND,
        ..ReadinessCheck::default()
    }];
    bench.change(put(&web));
    let first = start(&mut bench).remove(0);
    bench.wait(SECOND / 10);
    bench.answer_probes(200);
    assert_eq!(bench.services.deployments(), []);

    bench.report(&first, TaskState::Failed);
    bench.wait(2 * SECOND);
    let second = start(&mut bench).remove(0);
    bench.wait(SECOND / 10);
    assert_eq!(bench.probes.len(), 1);
    bench.answer_probes(503);
    bench.fail_over();
    assert!(backends(&bench, "/web").is_empty());
    bench.wait(SECOND / 10);
    bench.events.clear();
    bench.answer_probes(200);
    assert_eq!(backends(&bench, "/web"), [bench.addresses[&second]]);
    assert!(bench.events.contains(&Event::NetworkChanged));
    assert!(bench.events.contains(&Event::RoutesChanged(Some(web.id))));
}

#[test]
fn an_unreachable_instance_gets_no_connections_until_it_returns() {
    let mut bench = with_hosts();
    let mut web = joined("/web", 1);
    web.unreachable = UnreachableStrategy::Disabled;
    deploy(&mut bench, &web);
    let task = bench.task_ids("/web").remove(0);
    bench.report(&task, TaskState::Unreachable);
    assert!(backends(&bench, "/web").is_empty());
    bench.report(&task, TaskState::Running);
    assert_eq!(backends(&bench, "/web"), [bench.addresses[&task]]);
}

#[test]
fn a_kill_waits_for_every_host_also_under_a_new_leader() {
    let mut web = joined("/web", 1);
    web.ports.clear();
    let (mut bench, _) = draining(&web, &[]);
    poll(&mut bench, 0);
    poll(&mut bench, 1);
    bench.wait(3 * SECOND);
    let why = bench.why("/web");
    assert!(why.ends_with("the hosts of the cluster network."), "{why}");
    bench.fail_over();
    poll(&mut bench, 2);
    bench.wait(3 * SECOND);
    assert!(bench.signalled.is_empty());
    catch_up(&mut bench);
    bench.wait(SECOND / 2);
    assert!(bench.signalled.is_empty());
    bench.wait(SECOND / 2);
    assert_eq!(bench.signalled.len(), 1);
}

#[test]
fn a_lost_host_delays_a_kill_by_five_seconds_and_later_kills_not_at_all() {
    let (mut bench, _) = draining(&joined("/web", 1), &[]);
    bench.wait(4 * SECOND);
    assert_eq!([bench.reap(), bench.reap()], [0, 1]);

    bench.wait(15 * SECOND);
    bench.change(put(&joined("/web", 1)));
    start(&mut bench);
    poll(&mut bench, 0);
    bench.change(put(&joined("/web", 0)));
    poll(&mut bench, 0);
    assert_eq!(bench.reap(), 1);
}

#[test]
fn a_decoded_scheduler_keeps_its_network_and_stops_waiting_for_a_lost_host() {
    let (mut bench, _) = draining(&joined("/web", 1), &[]);
    let view = bench.services.network().clone();
    stored::decode_again(&mut bench);
    assert_eq!(*bench.services.network(), view);
    bench.wait(4 * SECOND);
    assert_eq!([bench.reap(), bench.reap()], [0, 1]);
}

#[test]
fn a_kill_waits_for_both_the_hosts_and_the_load_balancers() {
    let (mut bench, ids) = draining(&joined("/web", 1), &["lb"]);
    confirm(&mut bench, "lb", &ids);
    assert_eq!([bench.reap(), bench.reap()], [0, 0]);
    catch_up(&mut bench);
    assert_eq!(bench.reap(), 1);

    let (mut bench, ids) = draining(&joined("/web", 1), &["lb"]);
    catch_up(&mut bench);
    bench.wait(10 * SECOND);
    assert!(bench.signalled.is_empty());
    confirm(&mut bench, "lb", &ids);
    assert_eq!(bench.reap(), 1);
}

#[test]
fn the_drain_timeout_extends_the_wait_for_a_load_balancer() {
    let mut web = joined("/web", 1);
    web.routing.drain_timeout = Some(60 * SECOND);
    let (mut bench, _) = draining(&web, &["busy"]);
    for _ in 0..9 {
        bench.wait(10 * SECOND);
        confirm(&mut bench, "busy", &[]);
    }
    assert!(bench.signalled.is_empty());
    assert_eq!(bench.reap(), 1);
}

#[test]
fn a_reused_address_belongs_to_the_newer_task_before_the_end_of_the_older_one_is_known() {
    let mut bench = with_hosts();
    bench.agents = 1;
    deploy(&mut bench, &joined("/shop/db", 1));
    let old = bench.task_ids("/shop/db").remove(0);
    let reused = bench.addresses[&old];
    bench.change(put(&joined("/blog/db", 1)));
    let new = bench.offer()[0].task_id.clone();
    bench.addresses.insert(new.clone(), reused);
    bench.report(&new, TaskState::Running);
    let check = |bench: &Bench| {
        assert!(backends(bench, "/shop/db").is_empty());
        assert_eq!(backends(bench, "/blog/db"), [reused]);
    };
    check(&bench);
    bench.fail_over();
    check(&bench);
    bench.report(&old, TaskState::Failed);
    check(&bench);
}

#[test]
fn only_an_address_for_containers_of_the_tasks_own_host_is_published() {
    let mut bench = with_hosts();
    bench.agents = 1;
    bench.change(put(&joined("/web", 1)));
    let task = bench.offer()[0].task_id.clone();
    for (address, count) in [("10.9.1.2", 0), ("10.9.0.1", 0), ("10.9.0.2", 1)] {
        let address = address.parse().unwrap();
        bench.addresses.insert(task.clone(), address);
        bench.report(&task, TaskState::Running);
        assert_eq!(backends(&bench, "/web").len(), count, "{address}");
    }
}

fn port_variable(task: &TaskInfo) -> u16 {
    let variables = &task.command.as_ref().unwrap().environment;
    let (_, value) = variables.iter().find(|(name, _)| name == "PORT").unwrap();
    value.parse().unwrap()
}

#[test]
fn port_is_the_container_port_in_pods_and_on_the_cluster_network() {
    for (is_pod, network, is_inside) in [
        (true, Network::Host, false),
        (true, Network::Bridge, true),
        (true, Network::cluster(), true),
        (false, Network::Bridge, false),
        (false, Network::cluster(), true),
    ] {
        let mut app = match is_pod {
            true => pods::pod("/web", 1, "one"),
            false => app("/web", 1),
        };
        app.ports[0].container_port = if network == Network::Host { 0 } else { 3_000 };
        app.ports[0].host_port = Some(0);
        app.network = network;
        let mut bench = with_hosts();
        bench.change(put(&app));
        let port = port_variable(bench.offer().last().unwrap());
        let task = bench.services.task(&bench.task_ids("/web")[0]).unwrap();
        let expected = if is_inside { 3_000 } else { task.host_ports[0] };
        assert_eq!(port, expected, "pod: {is_pod}, {:?}", app.network);
    }
}

#[test]
fn a_pod_is_one_instance_that_is_ready_when_all_its_containers_run() {
    let mut bench = with_hosts();
    bench.agents = 1;
    let mut pod = pods::pod("/shop/pod", 1, "one");
    pod.network = Network::cluster();
    let ids = pods::launch(&mut bench, &pod);
    for (id, ready) in ids.iter().zip([0, 1]) {
        let address = Ipv4Addr::new(10, 9, 0, 2);
        bench.addresses.insert(id.clone(), address);
        bench.report(id, TaskState::Running);
        assert_eq!(backends(&bench, "/shop/pod").len(), ready);
    }
    pod.instances = 0;
    bench.change(put(&pod));
    assert_eq!([bench.reap(), bench.reap()], [0, 0]);
    catch_up(&mut bench);
    assert_eq!(bench.reap(), 2);
}
