//! Which versions have had a ready task, and which one a rollback deploys.

use super::*;

fn history(bench: &Bench) -> (Vec<Version>, Option<Version>) {
    let history = bench
        .services
        .app_history(bench.now, &path("/web"))
        .expect("exists");
    (history.never_ready, history.rollback_to)
}

fn force(bench: &mut Bench, cmd: &str) -> Arc<Deployment> {
    let change = put(&with_cmd(&app("/web", 1), cmd));
    bench.try_change(change, true).expect("forced").deployment
}

fn upgrade(bench: &mut Bench, cmd: &str) -> Version {
    let version = force(bench, cmd).version;
    bench.start();
    bench.wait(5 * SECOND);
    bench.reap();
    version
}

#[test]
fn a_second_rollback_skips_the_broken_version_and_the_equal_one() {
    let mut bench = Bench::with(Config::default());
    let one = upgrade(&mut bench, "one");
    let two = upgrade(&mut bench, "two");
    assert_eq!(history(&bench), (vec![], Some(one)));
    let broken = force(&mut bench, "exit 1");
    let task = bench.start().remove(0);
    bench.report(&task, TaskState::Failed);
    assert_eq!(history(&bench), (vec![broken.version], Some(two)));
    bench.change(Change::Rollback(broken.id.clone()));
    bench.fail_over();
    assert_eq!(history(&bench), (vec![broken.version], Some(one)));
}

#[test]
fn a_first_version_is_proven_unless_its_tasks_exit_early() {
    for (lives, was_ready) in [(SECOND, false), (5 * SECOND, true)] {
        let mut bench = Bench::with(Config::default());
        let first = force(&mut bench, "one").version;
        let task = bench.start().remove(0);
        assert_eq!(history(&bench), (vec![], None));
        bench.wait(lives);
        bench.report(&task, TaskState::Failed);
        bench.fail_over();
        bench.wait(5 * SECOND);
        assert_eq!(bench.start().len(), 1);
        upgrade(&mut bench, "two");
        let expected = if was_ready {
            (vec![], Some(first))
        } else {
            (vec![first], None)
        };
        assert_eq!(history(&bench), expected);
    }
}

#[test]
fn a_version_whose_health_check_never_passed_is_unproven() {
    let mut bench = Bench::with(Config::default());
    let sick = bench.change(put(&App {
        health_checks: vec![HealthCheck::default()],
        ..app("/web", 1)
    }));
    bench.start();
    bench.wait(10 * SECOND);
    bench.answer_probes(500);
    upgrade(&mut bench, "two");
    assert_eq!(history(&bench), (vec![sick.version], None));
}
