//! Tests how apps are scaled automatically according to their load.

use super::*;

pub(super) fn scaling(min: u32) -> App {
    App {
        autoscale: Some(Autoscale {
            min,
            max: 5,
            cpu: None,
            requests: Some(Ratio::percent(1000)),
            down_after: 30 * SECOND,
            sleep_after: 60 * SECOND,
        }),
        ..app("/web", 1)
    }
}

/// Acts as a load balancer that reports `rate` requests per second for `/web`, every two seconds
/// for `seconds` seconds. Returns the app's number of instances afterwards.
pub(super) fn load(bench: &mut Bench, rate: Option<u64>, seconds: u32) -> u32 {
    for _ in 0..seconds / 2 {
        bench.wait(2 * SECOND);
        let name = String::from("edge");
        let removed = Vec::new();
        let traffic = rate.map(|rate| Traffic {
            rate_milli: rate * 1000,
            open: 0,
        });
        let apps = Vec::from_iter(traffic.map(|traffic| (path("/web"), traffic)));
        let balancer = Request::Balancer {
            name: name.clone(),
            removed,
        };
        for request in [balancer, Request::Traffic { name, apps }] {
            bench.request(request).expect("accepted");
        }
    }
    bench.view("/web").instances
}

#[test]
fn instances_rise_at_once_and_fall_to_the_peak_of_a_low_period() {
    let mut bench = Bench::new();
    bench.deploy(&scaling(1));
    assert_eq!(load(&mut bench, Some(11), 2), 1);
    assert_eq!(load(&mut bench, Some(900), 2), 5);
    bench.fail_over();
    assert_eq!(bench.start().len(), 4);
    assert_eq!(load(&mut bench, Some(25), 2), 5);
    assert_eq!(load(&mut bench, Some(0), 28), 5);
    assert_eq!(load(&mut bench, Some(0), 2), 3);
    assert_eq!(load(&mut bench, Some(0), 200), 1);
    assert_eq!(
        bench
            .services
            .app_versions(&path("/web"))
            .expect("exists")
            .len(),
        1
    );
}

#[test]
fn missing_measurements_never_scale_down() {
    let mut bench = Bench::new();
    bench.deploy(&scaling(0));
    load(&mut bench, Some(50), 2);
    for _ in 0..10 {
        load(&mut bench, Some(0), 4);
        assert_eq!(load(&mut bench, None, 40), 5);
    }
}

#[test]
fn a_new_leader_waits_for_each_balancer_before_it_scales_down() {
    let mut bench = Bench::new();
    let mut web = scaling(1);
    web.autoscale.as_mut().expect("set").down_after = 4 * SECOND;
    bench.deploy(&web);
    assert_eq!(load(&mut bench, Some(50), 2), 5);
    let name = String::from("other");
    let removed = Vec::new();
    let rate_milli = 40_000;
    let open = 0;
    let apps = vec![(path("/web"), Traffic { rate_milli, open })];
    let other = Request::Balancer {
        name: name.clone(),
        removed,
    };
    for request in [other, Request::Traffic { name, apps }] {
        bench.request(request).expect("accepted");
    }
    bench.fail_over();
    bench.start();
    assert_eq!(load(&mut bench, Some(0), 20), 5);
    assert!(
        bench.why("/web").contains("is missing"),
        "{}",
        bench.why("/web")
    );
    assert_eq!(load(&mut bench, Some(0), 3600), 5);
    assert_eq!(load(&mut bench, Some(0), 20), 1);
}

#[test]
fn a_silent_balancer_is_forgotten_soon_only_if_it_was_idle() {
    for (rate_milli, instances) in [(0, 0), (1_000, 1)] {
        let mut bench = Bench::new();
        bench.deploy(&scaling(0));
        let name = String::from("other");
        let removed = Vec::new();
        let apps = vec![(
            path("/web"),
            Traffic {
                rate_milli,
                open: 0,
            },
        )];
        let other = Request::Balancer {
            name: name.clone(),
            removed,
        };
        for request in [other, Request::Traffic { name, apps }] {
            bench.request(request).expect("accepted");
        }
        assert_eq!(load(&mut bench, Some(0), 600), instances);
    }
}

#[test]
fn the_use_of_cpus_counts_downwards_only_for_all_tasks() {
    let mut bench = Bench::new();
    bench.deploy(&by_cpu(1));
    for (milli, skipped, instances) in [(1400, 0, 3), (100, 1, 3), (100, 0, 1)] {
        for _ in 0..if milli > 1000 { 1 } else { 10 } {
            let tasks = bench.services.measured_tasks().into_iter().skip(skipped);
            let uses = tasks.map(|task| (task.id.clone(), milli)).collect();
            bench.request(Request::CpuUse(uses)).expect("accepted");
            bench.wait(4 * SECOND);
        }
        bench.settle();
        assert_eq!(bench.task_ids("/web").len(), instances);
    }
}

fn by_cpu(min: u32) -> App {
    let mut web = scaling(min);
    web.autoscale = web.autoscale.map(|rules| Autoscale {
        cpu: Some(Ratio::percent(50)),
        requests: None,
        ..rules
    });
    web
}

#[test]
fn instances_that_found_no_room_are_given_up_when_the_load_falls() {
    let mut bench = Bench::new();
    bench.deploy(&by_cpu(1));
    // The test sends no more offers after the first task, so the additional instances cannot start.
    for (milli, instances) in [(9_000, 5), (100, 1)] {
        for _ in 0..10 {
            let uses = vec![(bench.task_ids("/web")[0].clone(), milli)];
            bench.request(Request::CpuUse(uses)).expect("accepted");
            bench.wait(4 * SECOND);
        }
        assert_eq!(bench.view("/web").instances, instances);
    }
}

#[test]
fn a_deployment_does_not_wait_for_instances_that_are_no_longer_needed() {
    let mut bench = Bench::new();
    bench.deploy(&scaling(1));
    bench.change(put(&with_cmd(&scaling(1), "two")));
    assert_eq!(load(&mut bench, Some(50), 2), 5);
    assert_eq!(load(&mut bench, Some(0), 40), 1);
}

#[test]
fn an_app_whose_cpus_are_not_measured_does_not_sleep() {
    let mut bench = Bench::new();
    bench.deploy(&by_cpu(0));
    assert_eq!(load(&mut bench, Some(0), 100), 1);
}

#[test]
fn a_higher_minimum_removes_no_instance() {
    let mut bench = Bench::new();
    bench.deploy(&scaling(1));
    assert_eq!(load(&mut bench, Some(50), 2), 5);
    bench.deploy(&App {
        instances: 2,
        ..scaling(2)
    });
    assert_eq!(bench.task_ids("/web").len(), 5);
}

#[test]
fn a_sleeping_app_is_woken_by_a_request_or_a_new_version_unless_it_is_suspended() {
    let mut bench = Bench::new();
    bench.deploy(&scaling(0));
    assert_eq!(load(&mut bench, Some(0), 60), 1);
    assert_eq!(load(&mut bench, Some(0), 2), 0);
    assert_eq!(load(&mut bench, Some(1), 2), 1);
    assert_eq!(load(&mut bench, Some(0), 62), 0);
    bench.change(put(&with_cmd(&scaling(0), "two")));
    assert_eq!(load(&mut bench, Some(0), 100), 1);
    let suspended = App {
        instances: 0,
        ..scaling(0)
    };
    bench.try_change(put(&suspended), true).expect("forced");
    assert_eq!(load(&mut bench, Some(100), 2), 0);
}

#[test]
fn contradicting_settings_are_refused() {
    let mut web = App {
        instances: 6,
        ..scaling(1)
    };
    web.rollout.auto_revert = true;
    web.rollout.auto_promote = Some(SECOND);
    let error = Bench::new()
        .try_change(put(&web), false)
        .expect_err("refused");
    let expected = [
        "/rollout/autoRevert",
        "/rollout/autoPromoteSeconds",
        "/instances",
    ];
    assert_eq!(paths(&error), expected);
}

#[test]
fn the_first_result_of_an_app_that_can_sleep_does_not_wait_for_the_agent() {
    let checked = |min| App {
        health_checks: vec![HealthCheck {
            protocol: HealthProtocol::MesosHttp,
            grace_period: Duration::ZERO,
            ..HealthCheck::default()
        }],
        ..scaling(min)
    };
    let mut bench = Bench::new();
    bench.change(put(&checked(0)));
    bench.start();
    for _ in 0..4 {
        bench.wait(SECOND / 2);
        assert_eq!(bench.probes.len(), 1);
        bench.answer_probes(500);
    }
    assert_eq!(bench.count("/web", |task| task.is_healthy().is_none()), 1);
    bench.wait(SECOND);
    bench.answer_probes(200);
    assert_eq!(bench.view("/web").counts.healthy, 1);
    bench.fail_over();
    bench.wait(120 * SECOND);
    assert_eq!(bench.probes.len(), 0);

    let mut bench = Bench::new();
    bench.change(put(&checked(1)));
    bench.start();
    bench.wait(SECOND);
    assert_eq!(bench.probes.len(), 0);
}
