//! Tests what happens when a changed secret breaks an app, and which warnings follow failed
//! deployments.

use super::*;
use tepui_core::access::SECRET_VERSION_LABEL;
use tepui_workload::SecretVersions;

const DEADLINE: Duration = Duration::from_secs(60);

fn web() -> App {
    let mut app = app("/web", 2);
    app.secrets.sources.insert("s".into(), "db".into());
    app.secrets.variables.insert("PASSWORD".into(), "s".into());
    app.labels
        .insert(SECRET_RESTART_LABEL.into(), "true".into());
    app.rollout.deadline = Some(DEADLINE);
    app.rollout.auto_revert = true;
    app
}

fn store(bench: &mut Bench, version: u64, history: &[u64]) {
    let versions = SecretVersions::new([("db".into(), version)].into());
    let versions = versions.with_history([("db".into(), history.to_vec())].into());
    bench.request(Request::Secrets(versions)).expect("accepted");
}

fn ready(app: &App) -> Bench {
    let mut bench = Bench::new();
    store(&mut bench, 1, &[]);
    bench.deploy(app);
    bench
}

/// Launches the two new tasks but never reports them as running, until the deployment has missed
/// its deadline.
fn miss_deadline(bench: &mut Bench) {
    assert_eq!(bench.offer().len(), 2);
    bench.wait(DEADLINE);
    bench.settle();
}

/// The version of the secret that the replacement of a task is pinned to.
fn next_pin(bench: &mut Bench) -> Option<String> {
    let task_id = bench.task_ids("/web").remove(0);
    bench.report(&task_id, TaskState::Killed);
    bench.settle();
    let mut labels = bench.launched.last().expect("replaced").labels.iter();
    let pin = labels.find(|one| one.key.starts_with(SECRET_VERSION_LABEL))?;
    pin.value.clone()
}

#[test]
fn an_app_returns_to_the_value_that_worked_until_the_secret_is_corrected() {
    let mut bench = ready(&web());
    for (version, history) in [(2, &[1][..]), (3, &[1, 2])] {
        store(&mut bench, version, history);
        miss_deadline(&mut bench);
        bench.fail_over();
        store(&mut bench, version, history);
        assert_eq!(next_pin(&mut bench).as_deref(), Some("1"));
        let why = bench.why("/web");
        assert!(
            why.contains("secret db: its tasks get the previous"),
            "{why}"
        );
    }
    bench.deploy(&web());
    assert!(bench.view("/web").secret_warning.is_some());
    store(&mut bench, 4, &[1, 2, 3]);
    bench.settle();
    assert_eq!(
        (next_pin(&mut bench), bench.why("/web")),
        (None, String::new())
    );
    store(&mut bench, 5, &[2, 3, 4]);
    miss_deadline(&mut bench);
    assert_eq!(next_pin(&mut bench).as_deref(), Some("4"));
}

#[test]
fn a_value_that_was_replaced_during_its_update_is_only_the_last_resort() {
    for (had_secret, expected) in [(true, "1"), (false, "2")] {
        let first = if had_secret { web() } else { app("/web", 2) };
        let mut bench = ready(&first);
        store(&mut bench, 2, &[1]);
        if !had_secret {
            bench.change(put(&web()));
        }
        store(&mut bench, 3, &[1, 2]);
        let update = bench.view("/web").deployment;
        for task in bench.offer() {
            bench.report(&task.task_id, TaskState::Running);
        }
        bench.wait(DEADLINE / 2);
        bench.reap();
        assert_ne!(bench.view("/web").deployment, update);
        miss_deadline(&mut bench);
        assert_eq!(next_pin(&mut bench).as_deref(), Some(expected));
    }
}

#[test]
fn tasks_that_started_with_the_failed_value_are_replaced() {
    let mut bench = ready(&web());
    store(&mut bench, 2, &[1]);
    let started = bench.offer()[0].task_id.clone();
    bench.report(&started, TaskState::Running);
    bench.reap();
    bench.wait(DEADLINE);
    bench.settle();
    let tasks = bench.task_ids("/web");
    assert!(tasks.len() == 2 && !tasks.contains(&started));
}

#[test]
fn without_a_history_the_message_names_the_secret_and_claims_no_recovery() {
    let mut bench = ready(&web());
    store(&mut bench, 2, &[]);
    miss_deadline(&mut bench);
    let why = bench.why("/web");
    assert!(why.contains("db: the secret was not reverted"), "{why}");
    assert!(!why.contains("was rolled back"), "{why}");
    assert_eq!(next_pin(&mut bench), None);
}

#[test]
fn a_failed_deployment_names_the_app_that_failed() {
    let mut bench = ready(&web());
    bench.change(put(&with_cmd(&web(), "two")));
    miss_deadline(&mut bench);
    let failed = bench.view("/web").failed_deployment.expect("it has failed");
    assert_eq!(failed.failed_in(), Some("/web"));
    assert!(failed.why.starts_with("The deployment failed in /web: "));
}

#[test]
fn no_other_rollback_and_no_label_revives_an_old_value() {
    let mut bench = ready(&web());
    store(&mut bench, 2, &[1]);
    bench.change(Change::Rollback(
        bench.view("/web").deployment.expect("set"),
    ));
    assert_eq!(next_pin(&mut bench), None);

    let mut manual = web();
    manual.labels = [(format!("{SECRET_VERSION_LABEL}db"), "1".into())].into();
    let mut bench = ready(&manual);
    store(&mut bench, 2, &[1]);
    bench.change(put(&with_cmd(&manual, "two")));
    miss_deadline(&mut bench);
    assert!(bench.why("/web").contains("The secret db has changed too"));
    assert_eq!(next_pin(&mut bench), None);
}

#[test]
fn a_restart_that_succeeds_or_a_deletion_ends_the_pin() {
    for is_deleted in [true, false] {
        let mut bench = ready(&web());
        store(&mut bench, 2, &[1]);
        miss_deadline(&mut bench);
        if is_deleted {
            let none = Request::Secrets(SecretVersions::new([].into()));
            bench.request(none).expect("accepted");
        } else {
            bench.change(Change::Restart(path("/web")));
            bench.settle();
            assert_eq!(next_pin(&mut bench), None);
        }
        assert_eq!(bench.view("/web").secret_warning, None);
    }
}

#[test]
fn the_good_definition_ends_the_warning_about_a_rollback() {
    let mut bench = ready(&web());
    bench.change(put(&with_cmd(&web(), "two")));
    miss_deadline(&mut bench);
    assert!(bench.why("/web").contains("was rolled back"));
    assert!(bench.change(put(&web())).steps.is_empty());
    bench.fail_over();
    assert_eq!(bench.why("/web"), "");
}
