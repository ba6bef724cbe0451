//! Apps that wait for secrets, and restarts after changes of secrets.

use super::*;
use tepui_workload::SecretVersions;

fn user(id: &str, restarts: bool) -> App {
    let mut app = app(id, 2);
    app.secrets.sources.insert("s".into(), "/db".into());
    app.secrets.variables.insert("PASSWORD".into(), "s".into());
    app.labels
        .insert(SECRET_RESTART_LABEL.into(), restarts.to_string());
    app
}

fn store(bench: &mut Bench, version: Option<u64>) {
    let versions = version.map(|version| ("db".into(), version));
    let versions = SecretVersions::new(versions.into_iter().collect());
    bench.request(Request::Secrets(versions)).unwrap();
}

#[test]
fn an_app_waits_for_its_secret_and_keeps_its_old_tasks_meanwhile() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 2));
    let old = bench.task_ids("/web");
    let mut web = user("/web", true);
    web.upgrade.minimum_health_capacity = Ratio::ZERO;
    store(&mut bench, None);
    let hints = bench.try_change(put(&web), false).unwrap().hints;
    assert!(
        hints[0]
            .text
            .starts_with("/web: it waits for the secret db")
    );
    bench.settle();
    assert_eq!(bench.task_ids("/web"), old);
    assert!(bench.why("/web").ends_with("tepui secret set db"));

    store(&mut bench, Some(1));
    bench.launched.clear();
    bench.settle();
    assert_eq!(
        (bench.launched.len(), bench.services.deployments().len()),
        (2, 0)
    );
}

#[test]
fn a_changed_secret_restarts_an_app_once_whenever_the_leader_changes() {
    for moment in 0..3 {
        let mut bench = Bench::new();
        store(&mut bench, Some(1));
        bench.deploy(&user("/asks", true));
        bench.deploy(&user("/other", false));
        let before = ["/asks", "/other"].map(|id| bench.task_ids(id));
        bench.launched.clear();
        for now in 0..3 {
            if now == moment {
                bench.fail_over();
            }
            store(&mut bench, Some(5));
            if now == 1 {
                bench.settle();
            }
        }
        bench.settle();
        assert_eq!(bench.launched.len(), 2, "{moment}");
        assert_ne!(bench.task_ids("/asks"), before[0]);
        assert_eq!(bench.task_ids("/other"), before[1]);
    }
}

#[test]
fn the_restart_waits_for_a_running_deployment_and_a_deletion_causes_none() {
    let mut bench = Bench::new();
    store(&mut bench, Some(1));
    let web = user("/web", true);
    bench.deploy(&web);
    let first = bench.task_ids("/web");
    store(&mut bench, None);
    bench.settle();
    assert_eq!(bench.task_ids("/web"), first);

    let scaling = bench.change(put(&App {
        instances: 3,
        ..web
    }));
    store(&mut bench, Some(2));
    assert_eq!(bench.services.deployments()[0].deployment, scaling);
    bench.settle();
    let last = bench.task_ids("/web");
    assert!(last.len() == 3 && !last.iter().any(|id| first.contains(id)));
}

#[test]
fn a_changed_secret_does_not_deploy_a_version_whose_canaries_were_cancelled() {
    let mut bench = Bench::new();
    store(&mut bench, Some(1));
    let mut web = user("/web", true);
    web.rollout.canaries = 1;
    bench.deploy(&web);
    let upgrade = bench.change(put(&with_cmd(&web, "two")));
    bench.settle();
    bench
        .request(Request::command(Command::Cancel(upgrade.id.clone())))
        .unwrap();
    store(&mut bench, Some(2));
    bench.settle();
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn a_list_of_changed_secrets_starts_the_apps_that_use_them() {
    let mut bench = Bench::new();
    store(&mut bench, None);
    bench.change(put(&user("/web", false)));
    for (name, tasks) in [("other", 0), ("db", 2)] {
        let changes = SecretVersions::new([(name.into(), 1)].into());
        bench.request(Request::ChangedSecrets(changes)).unwrap();
        bench.settle();
        assert_eq!(bench.task_ids("/web").len(), tasks);
    }
}
