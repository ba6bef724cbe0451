//! A container's check result is cleared when that container stops.

use super::pods::{launch, pod};
use super::*;

fn checked() -> App {
    let mut app = pod("/p", 1, "one");
    app.pod.as_mut().expect("a pod").containers[1].has_health_check = true;
    app.health_checks.push(HealthCheck {
        protocol: HealthProtocol::Command,
        command: Some("true".into()),
        ..HealthCheck::default()
    });
    app
}

#[test]
fn an_instance_is_replaced_when_a_container_with_a_health_check_finishes() {
    for has_passed in [true, false] {
        let mut bench = Bench::new();
        let [sidecar, server] = launch(&mut bench, &checked());
        bench.report(&sidecar, TaskState::Running);
        bench.report_health(&server, TaskState::Running, has_passed.then_some(true));
        bench.report(&server, TaskState::Finished);
        assert_eq!(bench.count("/p", Task::is_ready), 0);
        assert_eq!(bench.offer(), [], "the replacement is delayed");
        bench.fail_over();
        assert_eq!(bench.reap(), 1);
        let failure = bench.view("/p").last_failure.expect("recorded");
        assert!(failure.message.contains("the container b has exited"));
        assert_eq!(bench.start().len(), 2);
    }
}

#[test]
fn a_failed_container_is_not_shown_as_healthy() {
    let mut bench = Bench::new();
    let [sidecar, server] = launch(&mut bench, &checked());
    bench.report(&sidecar, TaskState::Running);
    bench.report_health(&server, TaskState::Running, Some(true));
    bench.report(&server, TaskState::Failed);
    assert_eq!(bench.count("/p", |task| task.is_healthy().is_none()), 1);
}
