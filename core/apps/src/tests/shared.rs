//! Tests pauses, failures and repetitions of a deployment that the apps of one file share.

use super::ingress::site;
use super::*;

/// Forces one change for each app, and returns whether their deployment is paused.
fn force(bench: &mut Bench, apps: &[App]) -> bool {
    let intent = Intent {
        changes: apps.iter().map(put).collect(),
        force: Force::Always,
        ..Intent::default()
    };
    let reply = bench.request(Request::apply(intent)).unwrap();
    reply.into_changed().unwrap().is_paused
}

fn version(id: &str, cmd: &str) -> App {
    with_cmd(&app(id, 1), cmd)
}

fn pause(bench: &mut Bench) {
    let id = bench.services.deployments()[0].deployment.id.clone();
    let pause = Request::command(Command::Control(id, Control::Pause));
    bench.request(pause).unwrap();
}

/// The commands of the app's tasks.
fn commands(bench: &Bench, id: &str) -> Vec<String> {
    let tasks = bench.view(id).tasks;
    let commands = tasks.values().map(|task| task.definition.app.cmd.clone());
    commands.flatten().collect()
}

/// The apps run version "one", and their deployment of version "two" is paused.
fn paused(ids: &[&str]) -> Bench {
    let mut bench = Bench::new();
    for id in ids {
        bench.deploy(&version(id, "one"));
    }
    let file = Vec::from_iter(ids.iter().map(|id| version(id, "two")));
    force(&mut bench, &file);
    pause(&mut bench);
    bench
}

#[test]
fn a_pause_ends_when_its_last_version_is_replaced() {
    let mut bench = paused(&["/a", "/b", "/c"]);
    for id in ["/a", "/b"] {
        assert!(force(&mut bench, &[version(id, "three")]));
        bench.fail_over();
        bench.settle();
        assert_eq!(commands(&bench, "/c"), ["one"]);
    }
    assert!(!force(&mut bench, &[version("/c", "three")]));
    bench.settle();
    assert_eq!(bench.services.deployments(), []);
    for id in ["/a", "/b", "/c"] {
        assert_eq!(commands(&bench, id), ["three"]);
    }
}

#[test]
fn another_pause_applies_to_the_versions_that_came_after_the_first() {
    let mut bench = paused(&["/a", "/b"]);
    assert!(force(&mut bench, &[version("/a", "three")]));
    pause(&mut bench);
    assert!(force(&mut bench, &[version("/b", "three")]));
    bench.settle();
    assert_eq!(commands(&bench, "/a"), ["one"]);
}

/// Deploys a file of which the first app becomes ready, and the second one misses its deadline.
fn fail_in_second(bench: &mut Bench, first: App, mut second: App) {
    second.rollout.deadline = Some(10 * SECOND);
    second.rollout.auto_revert = true;
    // No agent is in this rack.
    second.constraints = constraint(&["rack", "IS", "none"]);
    force(bench, &[first, second]);
    bench.settle();
    bench.wait(11 * SECOND);
    bench.settle();
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn an_automatic_rollback_leaves_the_earlier_definitions() {
    let mut bench = Bench::new();
    bench.deploy(&version("/db", "one"));
    bench.deploy(&version("/web", "one"));
    fail_in_second(&mut bench, version("/db", "two"), version("/web", "two"));
    assert_eq!(commands(&bench, "/db"), ["two"]);
    assert_eq!(
        bench.view("/web").definition.app.cmd.as_deref(),
        Some("one")
    );
}

#[test]
fn an_automatic_rollback_returns_a_domain_that_an_earlier_definition_gave_up() {
    let publisher = |id: &str| App {
        instances: 1,
        ..site(id, "shop.example/")
    };
    let mut bench = Bench::new();
    bench.deploy(&publisher("/old"));
    bench.deploy(&app("/new", 1));
    let new = with_cmd(&publisher("/new"), "two");
    fail_in_second(&mut bench, app("/old", 1), new);
    let served = ["/old", "/new"].map(|id| bench.services.balancer_routes(&path(id)).len());
    assert_eq!(served, [1, 0]);
}

#[test]
fn a_repeated_file_is_refused_until_its_deployment_ends() {
    let mut bench = Bench::new();
    let file = [version("/a", "one"), version("/b", "one")];
    force(&mut bench, &file);
    let id = bench.services.deployments()[0].deployment.id.clone();
    let repeat = |bench: &mut Bench, force: Force| {
        let intent = Intent {
            changes: file.iter().map(put).collect(),
            force,
            ..Intent::default()
        };
        bench.request(Request::apply(intent)).err()
    };
    let refusal = repeat(&mut bench, Force::ToStop);
    assert_eq!(refusal, Some(Error::Locked(vec![id])));
    assert_eq!(repeat(&mut bench, Force::Never), None);
    assert_eq!(repeat(&mut bench, Force::Always), None);
    bench.settle();
    assert_eq!(repeat(&mut bench, Force::ToStop), None);
}
