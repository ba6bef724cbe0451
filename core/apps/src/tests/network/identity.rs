//! Tests the numbers of instances.

use super::*;
use crate::tests::hosts::{self, Host, agent_id, sized};
use alloc::collections::{BTreeMap, BTreeSet};
use tepui_network::Lookup;

fn numbered(mut app: App, instances: u32) -> App {
    app.instances = instances;
    app.naming.has_identity = true;
    app.upgrade = UpgradeStrategy::ONE_AT_A_TIME;
    app.unreachable = UnreachableStrategy::Disabled;
    app
}

fn db(instances: u32) -> App {
    numbered(sized("/db", 100, 50), instances)
}

fn tasks(bench: &Bench, id: &str) -> BTreeMap<u32, Arc<Task>> {
    let view = bench.view(id);
    let all = view.tasks.values();
    all.map(|task| (task.number.expect("numbered"), Arc::clone(task)))
        .collect()
}

fn stopping(bench: &Bench, id: &str) -> Vec<u32> {
    let mut all = tasks(bench, id);
    all.retain(|_, task| task.kill.is_some());
    all.into_keys().collect()
}

/// The volume of each instance of `/db`, which must have the numbers from 0 without a gap.
#[track_caller]
fn volumes(host: &Host) -> Vec<Arc<str>> {
    let all = tasks(&host.bench, "/db");
    assert!(all.keys().copied().eq(0..all.len() as u32), "{all:?}");
    let keys = all.values().map(|task| task.reservation.clone());
    keys.map(|key| key.expect("resident")).collect()
}

fn with_health_check(mut app: App) -> App {
    app.health_checks = vec![HealthCheck {
        protocol: HealthProtocol::MesosTcp,
        ..HealthCheck::default()
    }];
    app
}

fn set_health(bench: &mut Bench, number: u32, is_healthy: bool) {
    let task_id = tasks(bench, "/ring")[&number].id.clone();
    bench.report_health(&task_id, TaskState::Running, Some(is_healthy));
}

#[test]
fn an_update_replaces_the_highest_number_first_and_waits_for_each() {
    let mut bench = Bench::new();
    let ring = with_health_check(numbered(app("/ring", 0), 3));
    bench.change(put(&ring));
    assert_eq!(bench.start().len(), 3, "all start before any is ready");
    (0..3).for_each(|number| set_health(&mut bench, number, true));
    bench.change(put(&with_cmd(&ring, "two")));
    for number in [2, 1, 0] {
        assert_eq!(stopping(&bench, "/ring"), [number]);
        assert_eq!(bench.start(), [], "the number is still in use");
        bench.fail_over();
        assert_eq!(bench.reap(), 1);
        assert_eq!(bench.start().len(), 1);
        assert!(stopping(&bench, "/ring").is_empty());
        set_health(&mut bench, number, true);
    }
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn instances_that_never_formed_a_quorum_are_replaced_together() {
    let mut bench = Bench::new();
    let ring = with_health_check(numbered(app("/ring", 0), 3));
    bench.change(put(&ring));
    bench.start();
    let fixed = put(&with_cmd(&ring, "fixed"));
    bench.try_change(fixed, true).expect("forced");
    assert_eq!(stopping(&bench, "/ring"), [0, 1, 2]);
    bench.reap();
    bench.start();
    (0..3).for_each(|number| set_health(&mut bench, number, true));

    // The others fail their checks while they elect a leader. That must not stop them too.
    bench.change(put(&with_cmd(&ring, "next")));
    (0..2).for_each(|number| set_health(&mut bench, number, false));
    assert_eq!(stopping(&bench, "/ring"), [2]);
}

#[test]
fn instances_that_have_all_lost_their_quorum_are_replaced_together() {
    let mut bench = Bench::new();
    let ring = with_health_check(numbered(app("/ring", 0), 3));
    bench.change(put(&ring));
    bench.start();
    for is_healthy in [true, false] {
        (0..3).for_each(|number| set_health(&mut bench, number, is_healthy));
    }
    bench.change(put(&with_cmd(&ring, "fixed")));
    assert_eq!(stopping(&bench, "/ring"), [0, 1, 2]);
}

#[test]
fn an_unreachable_instance_keeps_its_number_through_a_scale_down_until_it_is_killed() {
    let mut bench = Bench::new();
    let ring = |instances| numbered(app("/ring", 0), instances);
    bench.deploy(&ring(3));
    let absent = tasks(&bench, "/ring")[&2].id.clone();
    bench.report(&absent, TaskState::Unreachable);
    bench.change(put(&ring(2)));
    bench.wait(Duration::from_secs(1));
    assert_eq!(bench.services.deployments(), []);
    bench.change(put(&ring(3)));
    bench.wait(Duration::from_secs(1));
    assert_eq!(bench.start(), []);
    let why = bench.why("/ring");
    assert!(why.contains("holding a number"), "{why}");
    let tasks = Selection::Tasks(vec![absent]);
    let kill = Request::Kill { tasks, wipe: false };
    bench.request(kill).expect("accepted");
    bench.wait(Duration::from_secs(1));
    assert_eq!(bench.start().len(), 1);
}

#[test]
fn a_canary_has_the_highest_number() {
    let mut bench = Bench::new();
    let mut ring = numbered(app("/ring", 0), 3);
    ring.rollout.canaries = 1;
    bench.deploy(&ring);
    bench.change(put(&with_cmd(&ring, "two")));
    bench.settle();
    let lost = tasks(&bench, "/ring")[&0].id.clone();
    bench.report(&lost, TaskState::Killed);
    bench.settle();
    let all = tasks(&bench, "/ring");
    let outdated = Vec::from_iter(all.values().map(|task| task.is_outdated));
    assert_eq!(outdated, [true, true, false]);
}

#[test]
fn a_running_app_gains_an_identity_one_instance_at_a_time() {
    let mut bench = Bench::new();
    bench.deploy(&app("/ring", 3));
    bench.change(put(&numbered(app("/ring", 0), 3)));
    assert_eq!(stopping(&bench, "/ring"), [2]);
    bench.settle();
    assert_eq!(bench.services.deployments(), []);
    assert!(tasks(&bench, "/ring").into_keys().eq(0..3));
}

#[test]
fn numbers_follow_their_volumes() {
    let mut host = Host::with(&db(3));
    let first = volumes(&host);
    for instances in [1, 0, 2, 3] {
        host.change(put(&db(instances)));
        assert_eq!(volumes(&host), first[..instances as usize]);
        host.bench.fail_over();
    }
    host.change(Change::Restart(path("/db")));
    host.run(6);
    assert_eq!(volumes(&host), first);

    host.change(Change::DeleteApp(path("/db")));
    host.bench.fail_over();
    host.change(Change::Attach {
        volumes: first.iter().cloned().collect(),
        replace: BTreeSet::new(),
    });
    assert_eq!(volumes(&host), first);

    // A restore attaches a spare in place of the volume.
    let spare = replace_by_spare(&mut host, &first[1]);
    assert_eq!(volumes(&host), [first[0].clone(), spare, first[2].clone()]);
}

fn replace_by_spare(host: &mut Host, old: &Arc<str>) -> Arc<str> {
    let spare = host.bench.request(Request::Spare(path("/db"), agent_id()));
    let Ok(Reply::Spare(spare)) = spare else {
        panic!("{spare:?}");
    };
    host.run(2);
    host.change(Change::Attach {
        volumes: [Arc::clone(&spare)].into(),
        replace: [Arc::clone(old)].into(),
    });
    spare
}

fn kill_and_scale(host: &mut Host, number: u32) {
    let task_id = tasks(&host.bench, "/db")[&number].id.clone();
    host.change(Change::KillAndScale(Selection::Tasks(vec![task_id])));
}

fn numbers(host: &Host) -> Vec<u32> {
    tasks(&host.bench, "/db").into_keys().collect()
}

#[test]
fn a_move_stops_only_its_own_instance() {
    let mut host = Host::with(&db(3));
    let first = volumes(&host);
    let others = tasks(&host.bench, "/db").split_off(&1);
    kill_and_scale(&mut host, 0);
    host.bench.fail_over();
    let spare = replace_by_spare(&mut host, &first[0]);
    assert_eq!(tasks(&host.bench, "/db"), others);
    host.change(put(&db(3)));
    assert_eq!(volumes(&host), [spare, first[1].clone(), first[2].clone()]);
    host.change(put(&db(2)));
    assert_eq!(numbers(&host), [0, 1]);
}

#[test]
fn a_gap_in_the_numbers_outlasts_a_deletion() {
    let mut host = Host::with(&db(3));
    kill_and_scale(&mut host, 0);
    kill_and_scale(&mut host, 2);
    host.change(put(&db(2)));
    assert_eq!(numbers(&host), [1, 2]);
    host.change(Change::DeleteApp(path("/db")));
    host.change(Change::Attach {
        volumes: host.keys(VolumeState::Kept),
        replace: BTreeSet::new(),
    });
    assert_eq!(numbers(&host), [1, 2]);
}

#[test]
fn a_scale_down_removes_the_highest_number_even_if_a_lower_one_is_down() {
    let mut host = Host::with(&db(3));
    let first = volumes(&host);
    let lowest = tasks(&host.bench, "/db")[&0].id.clone();
    let tasks = Selection::Tasks(vec![lowest]);
    let kill = Request::Kill { tasks, wipe: false };
    host.bench.request(kill).expect("accepted");
    host.change(put(&db(2)));
    assert_eq!(volumes(&host), first[..2]);
}

#[test]
fn a_wiped_instance_starts_empty_instead_of_on_the_volume_of_another() {
    let mut host = Host::with(&db(3));
    let first = volumes(&host);
    host.change(put(&db(2)));
    let lowest = tasks(&host.bench, "/db")[&0].id.clone();
    let tasks = Selection::Tasks(vec![lowest]);
    let wipe = Request::Kill { tasks, wipe: true };
    host.bench.request(wipe).expect("accepted");
    host.run(6);
    let after = volumes(&host);
    assert!(!first.contains(&after[0]));
    assert_eq!(after[1..], first[1..2]);
}

#[test]
fn an_app_with_unused_volumes_cannot_gain_an_identity() {
    let mut plain = sized("/db", 100, 50);
    plain.instances = 2;
    let config = hosts::config();
    let mut host = Host::with_config(config, &plain);
    assert_eq!(host.bench.refusal(put(&db(1)))[0].path, "/stableIdentity");
    let before = host.keys(VolumeState::Attached);
    host.change(put(&db(2)));
    assert_eq!(BTreeSet::from_iter(volumes(&host)), before);
}

#[test]
fn peers_resolve_each_other_before_they_are_ready() {
    let mut bench = with_hosts();
    let mut ring = with_health_check(numbered(joined("/shop/ring", 0), 2));
    let url = "http://${TEPUI_INSTANCE_DNS_NAME}:80";
    ring.env.insert("URL".into(), url.into());
    bench.change(put(&ring));
    start(&mut bench);
    bench.fail_over();
    assert!(backends(&bench, "/shop/ring").is_empty());
    for (number, task) in tasks(&bench, "/shop/ring") {
        let name = format!("ring-{number}.shop.tepui.internal");
        let own = Lookup::Addresses(vec![bench.addresses[&task.id]]);
        assert_eq!(bench.services.network().lookup("/shop", &name), own);
        let launched = bench.launched.iter().find(|one| one.task_id == task.id);
        let command = launched.and_then(|one| one.command.as_ref()).expect("sent");
        for (variable, value) in [
            ("TEPUI_INSTANCE_NUMBER", number.to_string()),
            ("TEPUI_INSTANCE_NAME", format!("ring-{number}")),
            ("URL", format!("http://{name}:80")),
        ] {
            assert!(command.environment.contains(&(variable.into(), value)));
        }
    }
}

#[test]
fn settings_that_could_start_a_number_twice_are_refused() {
    let mut ring = app("/ring.v2", 1_001);
    ring.naming.has_identity = true;
    let problems = Bench::new().refusal(put(&ring));
    let paths = Vec::from_iter(problems.iter().map(|problem| &*problem.path));
    let expected = [
        "/id",
        "/instances",
        "/upgradeStrategy",
        "/unreachableStrategy",
    ];
    assert_eq!(paths, expected);
}

#[test]
fn an_absent_instance_delays_neither_a_deletion_nor_the_removal_of_the_identity() {
    let ring = |instances| numbered(app("/ring", 0), instances);
    for change in [put(&app("/ring", 2)), Change::DeleteApp(path("/ring"))] {
        let mut bench = Bench::new();
        bench.deploy(&ring(3));
        let absent = tasks(&bench, "/ring")[&2].id.clone();
        bench.report(&absent, TaskState::Unreachable);
        bench.change(put(&ring(2)));
        bench.wait(Duration::from_secs(1));
        bench.change(change);
        bench.wait(Duration::from_secs(1));
        bench.settle();
        assert_eq!(bench.services.deployments(), []);
    }
}
