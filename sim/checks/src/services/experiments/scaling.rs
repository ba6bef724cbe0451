//! Experiments on autoscaling.

use super::super::bench::{Bench, Checked, HOUR, MINUTE, Program, SECOND, require};
use super::Experiment;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{
    App, AppChange, Autoscale, Change, Control, HealthProtocol, Mode, PathId, Ratio, Request,
    Traffic,
};
use tepui_core::resources::Scalar;

pub(super) const ALL: &[Experiment] = &[
    instances_follow_the_load,
    idle_apps_sleep_until_a_request,
    silent_load_balancers_are_awaited,
    some_times_allow_no_scaling_down,
    changes_keep_the_current_number,
    gaps_between_reports_restart_the_wait,
    apps_sleep_only_with_all_reports,
    a_pause_does_not_stop_autoscaling,
];

/// The autoscaler's target load for one instance. `RATE_EACH` is in requests per 1,000 s, and
/// `CPU_EACH` is in thousandths of a CPU.
const RATE_EACH: u64 = 10_000;
const CPU_EACH: u64 = 500;
const FRESH: Duration = Duration::from_secs(20);

fn scaled_app(bench: &mut Bench, min: u32, max: u32) -> (App, Autoscale) {
    let mut app = bench.app("/web", min.max(1));
    let rules = Autoscale {
        min,
        max,
        cpu: None,
        requests: Some(Ratio::percent(1_000)),
        down_after: 2 * bench.seconds(2, 5) + SECOND,
        sleep_after: 2 * bench.seconds(7, 12) + SECOND,
    };
    app.autoscale = Some(rules);
    (app, rules)
}

/// Sends a load balancer's traffic report, which also confirms all kills.
fn send(bench: &mut Bench, app: &App, name: &str, traffic: Traffic) -> Checked {
    let killed = bench
        .tasks(app)
        .into_iter()
        .filter(|task| task.kill.is_some());
    let removed = killed.map(|task| task.id.clone()).collect();
    bench
        .ask(Request::Balancer {
            name: name.into(),
            removed,
        })?
        .ok();
    let apps = vec![(app.id.clone(), traffic)];
    bench
        .order(Request::Traffic {
            name: name.into(),
            apps,
        })
        .map(drop)
}

/// Sends a traffic report for `app` with a request rate for which the app needs `need` instances.
fn report(bench: &mut Bench, app: &App, name: &str, need: u64) -> Checked {
    send(
        bench,
        app,
        name,
        Traffic {
            rate_milli: need * RATE_EACH,
            open: 0,
        },
    )
}

/// Sends a load balancer's report of `traffic` every 2 s, until the app's instance count changes.
/// Returns the elapsed time, or `most` if the count does not change.
fn time_to_change(
    bench: &mut Bench,
    app: &App,
    traffic: Traffic,
    most: Duration,
) -> Checked<Duration> {
    let start = bench.now;
    let before = bench.view(app).instances;
    while bench.now < start + most {
        send(bench, app, "edge", traffic)?;
        if bench.view(app).instances != before {
            return Ok(bench.now - start);
        }
        bench.wait(2 * SECOND)?;
    }
    Ok(most)
}

fn require_change(bench: &mut Bench, app: &App, wait: Duration, rule: &str) -> Checked {
    let waited = time_to_change(bench, app, Traffic::default(), wait + MINUTE)?;
    require(
        wait <= waited && waited < wait + 3 * SECOND,
        &format!("{rule}: not after {waited:?}"),
    )
}

/// A model of the autoscaler: the latest measurement from each load balancer or task, and the
/// instance count that they require.
#[derive(Default)]
struct Demand {
    latest: BTreeMap<String, (Duration, u64)>,
    balancers: Vec<String>,
    /// The latest consecutive reports that allowed fewer instances: the time of each, and the
    /// instance count that it needed.
    low: Vec<(Duration, u32)>,
}

impl Demand {
    /// The sum of the fresh measurements from `sources`, and whether every source has a fresh
    /// measurement.
    fn sum(&self, sources: &[String], now: Duration) -> (u64, bool) {
        let known = sources.iter().filter_map(|name| self.latest.get(name));
        let fresh: Vec<u64> = known
            .filter(|(at, _)| now - *at <= FRESH)
            .map(|one| one.1)
            .collect();
        (
            fresh.iter().sum(),
            !fresh.is_empty() && fresh.len() == sources.len(),
        )
    }

    /// Computes the expected instance count. Call this before each report is sent, with its
    /// measurements in `latest`.
    fn instances(&mut self, bench: &Bench, app: &App, rules: Autoscale) -> u32 {
        let now = bench.now;
        let count = bench.view(app).instances;
        let tasks = Vec::from_iter(bench.instances(app).iter().map(|task| task.id.to_string()));
        let mut loads = Vec::new();
        loads.extend(rules.cpu.map(|_| (self.sum(&tasks, now), CPU_EACH)));
        loads.extend(
            rules
                .requests
                .map(|_| (self.sum(&self.balancers, now), RATE_EACH)),
        );
        let each = loads
            .iter()
            .map(|((sum, _), each)| sum.div_ceil(*each) as u32);
        let need = each.max().unwrap_or(0).clamp(rules.min, rules.max);
        let is_high = loads
            .iter()
            .any(|((sum, _), each)| 10 * sum > 11 * each * u64::from(count));
        let is_complete = loads.iter().all(|((_, is_complete), _)| *is_complete);
        if !is_complete || need >= count {
            self.low.clear();
            return if is_high { need } else { count };
        }
        if self.low.last().is_some_and(|(at, _)| now - *at > FRESH) {
            self.low.clear();
        }
        self.low.push((now, need));
        if now - self.low[0].0 < rules.down_after {
            return count;
        }
        self.low
            .drain(..)
            .map(|(_, need)| need)
            .max()
            .unwrap_or(count)
    }
}

fn instances_follow_the_load(bench: &mut Bench) -> Checked {
    let min = bench.number(1, 2);
    let max = bench.number(4, 7);
    let (mut app, mut rules) = scaled_app(bench, min, max);
    let sources = bench.pick(&[
        &["edge"][..],
        &["edge", "inner"],
        &["cpu"],
        &["cpu", "edge"],
    ]);
    app.cpus = Scalar::from_units(2);
    rules.cpu = sources.contains(&"cpu").then_some(Ratio::percent(25));
    if !sources.contains(&"edge") {
        rules.requests = None;
    }
    app.autoscale = Some(rules);
    bench.deploy(&app)?;
    let mut demand = Demand::default();
    let mut percent = 100 * bench.number(3, 8);
    for _ in 0..24 {
        match bench.number(0, 19) {
            0 => percent = 100 * bench.view(&app).instances + bench.number(0, 70),
            1 => percent = bench.number(0, 800),
            2 => bench.wait(FRESH + SECOND)?,
            3 => {
                bench.fail_over()?;
                demand.latest.clear();
                demand.low.clear();
            }
            _ => percent = percent.saturating_sub(bench.number(0, 70)),
        }
        for source in sources {
            let expected = measure(bench, &app, &mut demand, source, u64::from(percent))?;
            require(
                bench.view(&app).instances == expected,
                &format!("the app has {expected}"),
            )?;
            require(
                bench.alive(&app) == expected as usize,
                "the tasks follow the instances",
            )?;
        }
        bench.wait(2 * SECOND)?;
    }
    require(
        bench
            .services
            .app_versions(&app.id)
            .is_some_and(|all| all.len() == 1),
        "no version",
    )
}

/// Sends one report with a load of `percent` percent of one instance's target. Returns the expected
/// instance count.
fn measure(
    bench: &mut Bench,
    app: &App,
    demand: &mut Demand,
    source: &str,
    percent: u64,
) -> Checked<u32> {
    let rules = app.autoscale.expect("the app scales");
    if source != "cpu" {
        let rate_milli = RATE_EACH * percent / if source == "edge" { 100 } else { 400 };
        demand.latest.insert(source.into(), (bench.now, rate_milli));
        if !demand.balancers.iter().any(|name| name == source) {
            demand.balancers.push(source.into());
        }
        let expected = demand.instances(bench, app, rules);
        send(
            bench,
            app,
            source,
            Traffic {
                rate_milli,
                open: 1,
            },
        )?;
        return Ok(expected);
    }
    let mut tasks = bench.services.measured_tasks();
    require(
        tasks.len() == bench.serving(app),
        "all ready tasks are measured",
    )?;
    let each = CPU_EACH * percent / 110 / tasks.len() as u64;
    if tasks.len() > 1 && bench.rng.chance(1, 6) {
        tasks.pop();
    }
    for task in &tasks {
        demand.latest.insert(task.id.to_string(), (bench.now, each));
    }
    let expected = demand.instances(bench, app, rules);
    bench.order(Request::CpuUse(
        tasks.iter().map(|task| (task.id.clone(), each)).collect(),
    ))?;
    Ok(expected)
}

fn idle_apps_sleep_until_a_request(bench: &mut Bench) -> Checked {
    let (mut app, rules) = scaled_app(bench, 0, 3);
    app.health_checks = bench.checked_app("/web", 1).health_checks;
    app.health_checks[0].protocol = bench.pick(&[HealthProtocol::Http, HealthProtocol::MesosHttp]);
    bench.program(&app).healthy_after = SECOND / 10;
    bench.put(&app)?;
    bench.at_once("an app that can sleep is probed at once", |b| {
        b.serving(&app) == 1
    })?;
    let busy = bench.pick(&[
        Traffic {
            rate_milli: 1,
            open: 0,
        },
        Traffic {
            rate_milli: 0,
            open: 1,
        },
    ]);
    let most = rules.sleep_after + 5 * SECOND;
    time_to_change(bench, &app, Traffic::default(), 10 * SECOND)?;
    require(
        time_to_change(bench, &app, busy, most)? == most,
        "an app in use stays awake",
    )?;
    require_change(
        bench,
        &app,
        rules.sleep_after,
        "an app sleeps after sleepAfterSeconds",
    )?;
    bench.maybe_fail_over()?;
    time_to_change(bench, &app, Traffic::default(), 8 * SECOND)?;
    require(bench.tasks(&app).is_empty(), "a sleeping app has no tasks")?;
    app.labels.insert("note".into(), "changed".into());
    bench.put(&app)?;
    require(
        bench.alive(&app) == 0,
        "a change that replaces no task wakes no app",
    )?;
    match bench.number(0, 2) {
        0 => send(bench, &app, "edge", busy)?,
        1 => {
            app = bench.rebuilt(&app, Program::GOOD);
            bench.put(&app)?;
        }
        _ => {
            bench.scale(&mut app, 0)?;
            send(bench, &app, "edge", busy)?;
            return require(bench.alive(&app) == 0, "no request wakes a suspended app");
        }
    }
    require(
        bench.alive(&app) == 1,
        "a request or a new version wakes the app",
    )
}

fn silent_load_balancers_are_awaited(bench: &mut Bench) -> Checked {
    let (mut app, rules) = scaled_app(bench, 1, 4);
    bench.deploy(&app)?;
    let was_idle = bench.toss();
    report(bench, &app, "edge", 3)?;
    report(bench, &app, "inner", if was_idle { 0 } else { 1 })?;
    if was_idle {
        bench.wait(FRESH + SECOND)?;
        let wait = 9 * SECOND + rules.down_after;
        let waited = time_to_change(bench, &app, Traffic::default(), MINUTE)?;
        let is_right = wait <= waited && waited < wait + 5 * SECOND;
        return require(
            is_right,
            "a load balancer without traffic is awaited for 30 s",
        );
    }
    if !bench.maybe_fail_over()? {
        bench.wait(FRESH + SECOND)?;
    }
    let rule = "a load balancer that had traffic is awaited";
    require(
        time_to_change(bench, &app, Traffic::default(), MINUTE)? == MINUTE,
        rule,
    )?;
    if bench.toss() {
        app.labels.insert("HAPROXY_GROUP".into(), "edge".into());
        bench.put(&app)?;
    } else {
        app.kill_grace = Some(SECOND);
        bench.put(&app)?;
        time_to_change(bench, &app, Traffic::default(), SECOND)?;
        bench.wait(HOUR - 3 * MINUTE)?;
        require(
            time_to_change(bench, &app, Traffic::default(), FRESH)? == FRESH,
            rule,
        )?;
        bench.wait(3 * MINUTE)?;
    }
    require_change(
        bench,
        &app,
        rules.down_after,
        "other labels, or an hour, end that wait",
    )
}

fn some_times_allow_no_scaling_down(bench: &mut Bench) -> Checked {
    let (app, rules) = scaled_app(bench, 1, 4);
    bench.deploy(&app)?;
    report(bench, &app, "edge", 3)?;
    let most = rules.down_after + 6 * SECOND;
    match bench.number(0, 2) {
        0 => bench.disconnect()?,
        1 => {
            let new = bench.rebuilt(&app, Program::STUCK);
            bench.put(&new)?;
        }
        _ => {
            // Scale by CPU usage, and replace a task with one that never becomes ready, so that its
            // CPU usage is unknown.
            let mut app = app;
            app.autoscale = Some(Autoscale {
                cpu: Some(Ratio::ONE),
                requests: None,
                ..rules
            });
            bench.deploy(&app)?;
            *bench.program(&app) = Program::STUCK;
            let id = bench.any_task(&app)?.id.clone();
            bench.kill(&id)?;
            for _ in 0..10 {
                let tasks = bench.services.measured_tasks();
                bench.order(Request::CpuUse(
                    tasks.iter().map(|one| (one.id.clone(), 1)).collect(),
                ))?;
                bench.wait(2 * SECOND)?;
            }
            return require(
                bench.view(&app).instances == 3,
                "every instance must be measured",
            );
        }
    }
    let waited = time_to_change(bench, &app, Traffic::default(), most)?;
    require(
        waited == most,
        "a deployment, or a leader that is cut off, removes no instance",
    )?;
    bench.subscribe()?;
    bench.reconcile()
}

fn changes_keep_the_current_number(bench: &mut Bench) -> Checked {
    let (mut app, rules) = scaled_app(bench, 1, 6);
    bench.deploy(&app)?;
    report(bench, &app, "edge", 4)?;
    bench.maybe_fail_over()?;
    let mut expected = 4;
    let way = bench.number(0, 6);
    match way {
        0 => app = bench.rebuilt(&app, Program::GOOD),
        1 => app.instances = 2,
        2 => (app.instances, expected) = (5, 5),
        3 => (app.autoscale, expected) = (Some(Autoscale { max: 3, ..rules }), 3),
        4 => (app.autoscale, expected) = (None, 1),
        5 => {
            expected = 1;
            bench.change(Change::Apps {
                apps: vec![(app.id.clone(), AppChange::Scale(1))],
                mode: Mode::Update,
            })?;
        }
        _ => {
            (app.instances, expected) = (6, 6);
            bench.change(Change::ScaleGroup(PathId::root(), Ratio::percent(900)))?;
        }
    }
    bench.put(&app)?;
    bench.maybe_fail_over()?;
    let counts = (bench.view(&app).instances, bench.alive(&app) as u32);
    require(
        counts == (expected, expected),
        "a change lowers the number only as far as it must",
    )
}

fn gaps_between_reports_restart_the_wait(bench: &mut Bench) -> Checked {
    let (app, rules) = scaled_app(bench, 1, 4);
    bench.deploy(&app)?;
    report(bench, &app, "edge", 3)?;
    report(bench, &app, "edge", 1)?;
    bench.wait(FRESH + SECOND)?;
    require_change(
        bench,
        &app,
        rules.down_after,
        "the wait begins again after a gap",
    )
}

fn apps_sleep_only_with_all_reports(bench: &mut Bench) -> Checked {
    let (mut app, rules) = scaled_app(bench, 0, 2);
    app.autoscale = Some(Autoscale {
        cpu: Some(Ratio::ONE),
        requests: None,
        ..rules
    });
    bench.deploy(&app)?;
    let is_deploying = bench.toss();
    if is_deploying {
        let new = bench.rebuilt(&app, Program::GOOD);
        bench.put(&new)?;
        bench.control(&new, Control::Pause)?;
    }
    for _ in 0..20 {
        let tasks = bench.services.measured_tasks();
        bench.order(Request::CpuUse(
            tasks.iter().map(|one| (one.id.clone(), 0)).collect(),
        ))?;
        if is_deploying {
            report(bench, &app, "edge", 0)?;
        }
        bench.wait(2 * SECOND)?;
    }
    require(
        bench.view(&app).instances == 1,
        "missing reports and deployments keep an app awake",
    )
}

fn a_pause_does_not_stop_autoscaling(bench: &mut Bench) -> Checked {
    let (mut app, _) = scaled_app(bench, 1, 6);
    bench.deploy(&app)?;
    *bench.program(&app) = Program::STUCK;
    bench.scale(&mut app, 2)?;
    bench.control(&app, Control::Pause)?;
    report(bench, &app, "edge", 4)?;
    require(bench.alive(&app) == 4, "the load adds instances in a pause")
}
