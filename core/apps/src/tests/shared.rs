//! Tests pauses of a deployment that the apps of one file share.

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
