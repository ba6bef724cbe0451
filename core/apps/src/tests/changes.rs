//! Tests changes to apps, and the versions that these changes create.

use super::*;
use tepui_workload::Port;

#[test]
fn storing_what_was_read_changes_nothing() {
    let mut bench = Bench::new();
    let posted = App {
        health_checks: vec![HealthCheck::default()],
        ..app("/web", 2)
    };
    bench.deploy(&posted);
    let read = bench.view("/web").definition;
    let entries = bench.entries.clone();
    for same in [&*read.app, &posted] {
        let deployment = bench.change(put(same));
        assert_eq!(
            (deployment.version, deployment.steps.len()),
            (read.version, 0)
        );
    }
    assert_eq!(bench.entries, entries);
}

#[test]
fn a_change_that_tasks_cannot_see_replaces_none() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 2));
    let first = bench.view("/web").definition;
    let tasks = bench.task_ids("/web");
    bench.deploy(&App {
        labels: [("team".into(), "shop".into())].into(),
        upgrade: UpgradeStrategy::RESIDENT,
        kill_selection: KillSelection::OldestFirst,
        kill_grace: Some(SECOND),
        dependencies: vec![path("/db")],
        ..app("/web", 2)
    });
    let second = bench.view("/web").definition;
    assert_eq!(bench.task_ids("/web"), tasks);
    assert!(second.version > first.version);
    assert_eq!(second.last_config_change_at, first.version);
    assert_eq!(second.last_scaling_at, first.version);
}

#[test]
fn service_ports_are_unique_and_stay_with_their_apps() {
    let mut bench = Bench::with(Config {
        service_ports: 10_000..=10_002,
        ..Config::default()
    });
    let with_ports = |id, numbers: &[u16]| {
        let port = |number: &u16| Port {
            service_port: *number,
            ..Port::default()
        };
        App {
            ports: numbers.iter().map(port).collect(),
            ..app(id, 0)
        }
    };
    let ports =
        |bench: &Bench, id| -> Vec<u16> { bench.view(id).definition.app.service_ports().collect() };
    bench.deploy(&with_ports("/a", &[0, 10_000]));
    bench.fail_over();
    bench.deploy(&with_ports("/b", &[0]));
    bench.deploy(&with_cmd(&with_ports("/a", &[0, 0]), "two"));
    assert_eq!(ports(&bench, "/a"), [10_001, 10_000]);
    assert_eq!(ports(&bench, "/b"), [10_002]);
    let error = bench.try_change(put(&with_ports("/c", &[0])), false);
    assert_eq!(paths(&error.expect_err("none is free")), ["/ports"]);
    bench.change(Change::DeleteApp(path("/b")));
    bench.deploy(&with_ports("/c", &[0]));
    assert_eq!(ports(&bench, "/c"), [10_002]);
}

#[test]
fn old_versions_are_deleted_unless_a_task_runs_from_them() {
    let mut bench = Bench::with(Config {
        versions_max: 3,
        ..Config::default()
    });
    for instances in 1..=8 {
        bench.deploy(&app("/web", instances.min(2 + instances % 2)));
    }
    bench.fail_over();
    let versions = bench.services.app_versions(&path("/web")).expect("exists");
    assert_eq!(versions.len(), 3);
    let revert = AppChange::Revert(versions[1]);
    bench.change(Change::Apps {
        apps: vec![(path("/web"), revert)],
        mode: Mode::Update,
    });
    assert_eq!(bench.view("/web").definition.app.instances, 3);
    bench.settle();
    bench.change(Change::DeleteApp(path("/web")));
    bench.settle();
    assert!(bench.events.contains(&Event::AppTerminated(path("/web"))));
    for instances in 0..3 {
        bench.deploy(&app("/other", instances));
    }
    assert!(!bench.entries.keys().any(|key| key.contains("web")));
}

#[test]
fn several_apps_are_changed_together_or_not_at_all() {
    let mut bench = Bench::new();
    let replace = |app: App| (app.id.clone(), AppChange::Replace(Arc::new(app)));
    let change = Change::Apps {
        apps: vec![replace(app("/a", 1)), replace(with_cmd(&app("/b", 1), ""))],
        mode: Mode::Put,
    };
    let error = bench.try_change(change, false).expect_err("invalid");
    assert_eq!(paths(&error), ["/(1)/cmd"]);
    assert_eq!(bench.services.apps(&PathId::root()), []);
}

#[test]
fn a_dry_run_plans_and_stores_nothing() {
    let mut bench = Bench::new();
    let answer = bench.request(Request::plan(Intent::of(put(&app("/a", 1)), false)));
    let changed = answer.unwrap().into_changed().unwrap();
    assert_eq!(changed.deployment.steps.len(), 2);
    assert!(bench.entries.is_empty());
}

#[test]
fn deployments_are_limited_and_callbacks_are_stored() {
    let mut bench = Bench::with(Config {
        deployments_max: 1,
        ..Config::default()
    });
    bench.change(put(&app("/a", 1)));
    let second = bench.try_change(put(&app("/b", 1)), true);
    assert_eq!(second, Err(Error::TooManyDeployments(1)));
    assert!(bench.try_change(put(&app("/a", 2)), true).is_ok());
    assert!(
        bench
            .request(Request::Subscribe("http://lb".into()))
            .is_ok()
    );
    bench.fail_over();
    assert_eq!(bench.services.callbacks(), ["http://lb"]);
}

#[test]
fn more_instances_than_the_store_can_hold_are_refused() {
    let mut bench = Bench::new();
    bench.change(put(&app("/one", 300_000)));
    bench.fail_over();
    let two = put(&app("/two", 300_000));
    let error = bench.try_change(two.clone(), false).expect_err("refused");
    assert_eq!(paths(&error), ["/"]);
    bench.try_change(put(&app("/one", 1)), true).expect("fewer");
    bench.change(two);
}

#[test]
fn tasks_that_are_killed_to_scale_are_not_replaced_while_a_dependency_scales() {
    let mut bench = Bench::new();
    bench.deploy(&app("/db", 2));
    bench.deploy(&App {
        dependencies: vec![path("/db")],
        ..app("/web", 2)
    });
    let tasks = ["/db", "/web"].map(|id| bench.task_ids(id).remove(0));
    bench.change(Change::KillAndScale(Selection::Tasks(tasks.into())));
    assert_eq!(bench.offer(), []);
}

#[test]
fn the_limit_of_the_stored_state_holds_for_callers_with_few_rights_too() {
    use tepui_core::scheduler::replicated::Replicated;
    let request = Request::apply_as(Intent::of(put(&app("/web", 1)), false), Default::default());
    assert!(Services::grows_state(&request));
}
