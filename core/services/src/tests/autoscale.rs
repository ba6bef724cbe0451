//! Scaling by load.

use super::*;

fn scaling(min: u32) -> App {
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

/// Reports a rate every two seconds, and returns the instances afterwards.
fn load(bench: &mut Bench, rate: Option<u64>, seconds: u32) -> u32 {
    for _ in 0..seconds / 2 {
        bench.wait(2 * SECOND);
        let (name, removed) = (String::from("edge"), Vec::new());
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
fn the_use_of_cpus_counts_downwards_only_for_all_tasks() {
    let mut bench = Bench::new();
    let mut web = scaling(1);
    web.autoscale = web.autoscale.map(|rules| Autoscale {
        cpu: Some(Ratio::percent(50)),
        requests: None,
        ..rules
    });
    bench.deploy(&web);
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
