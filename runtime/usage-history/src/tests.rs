use crate::series::SERIES_BYTES_MAX;
use crate::{
    APP_INSTANCES_MAX, APPS_MAX, AppSample, AppUsage, Fit, History, InstanceSample, Page, Period,
    Range, Requested, Subject, VolumeUsage,
};
use std::collections::BTreeMap;
use tepui_core::wire;

/// The beginning of a long step.
const START: u64 = 1_800_000_000;
const HOUR: u64 = 3_600;

const REQUESTED: Requested = Requested {
    cpus: 1.0,
    mem: 1024.0,
    mem_limit: Some(1024.0),
};

const WEB: Subject<'static> = Subject {
    id: "/web",
    requested: REQUESTED,
    changed_at: 0,
};

fn instance(task_id: &str, cpus: f32, mem: f32) -> InstanceSample {
    InstanceSample {
        task_id: task_id.to_owned(),
        cpus: Some(cpus),
        mem: Some(mem),
        rss: Some(mem),
        ..InstanceSample::default()
    }
}

fn sample(instances: impl IntoIterator<Item = InstanceSample>) -> AppSample {
    AppSample {
        requested: REQUESTED,
        instances: instances.into_iter().collect(),
        ..AppSample::default()
    }
}

const fn at(now: u64) -> Period {
    Period { after: now, now }
}

fn record(history: &mut History, period: Period, sample: AppSample) {
    history.record(period, &BTreeMap::from([(WEB.id.to_owned(), sample)]));
}

/// Records one sample every 15 seconds from `START` on. `measure` receives the seconds since then.
fn run(seconds: u64, measure: impl Fn(u64) -> AppSample) -> History {
    let mut history = History::default();
    for passed in (0..seconds).step_by(15) {
        record(&mut history, at(START + passed), measure(passed));
    }
    history
}

fn read(history: &History, range: Range, now: u64) -> AppUsage {
    history.usage(&WEB, None, Some(range), now)
}

fn present(values: &[Option<f32>]) -> Vec<f32> {
    values.iter().flatten().copied().collect()
}

#[test]
fn a_long_step_has_the_mean_the_peak_and_the_sum_of_its_short_steps() {
    let history = run(600, |passed| {
        let mem = if passed == 45 { 500.0 } else { 100.0 };
        AppSample {
            restarts: u32::from(passed < 30),
            ..sample([instance("a", 0.2, mem), instance("b", 0.4, 100.0)])
        }
    });
    let day = read(&history, Range::Day, START + 599);
    assert_eq!(day.start + 287 * day.step_secs, START + 300);
    assert_eq!(day.series.cpus[285..], [None, Some(0.3), Some(0.3)]);
    assert_eq!(present(&day.series.mem), [110.0, 100.0]);
    assert_eq!(present(&day.series.mem_max), [500.0, 100.0]);
    assert_eq!(present(&day.series.restarts), [2.0, 0.0]);
    assert_eq!(day.restarts_last_day, 2);
    assert_eq!(day.series.requests, [None; 288]);
    let hour = history.usage(&WEB, None, None, START + 599);
    assert_eq!(hour.range, Range::Hour);
    assert_eq!(present(&hour.instances[0].mem)[2..5], [100.0, 500.0, 100.0]);
    let later = history.usage(&WEB, None, None, START + 2 * HOUR);
    assert_eq!(later.range, Range::Day);
}

#[test]
fn a_slow_round_fills_its_steps_and_an_outage_leaves_a_gap() {
    let mut history = History::default();
    let one = || AppSample {
        restarts: 1,
        ..sample([instance("a", 0.5, 1.0)])
    };
    record(&mut history, at(START), one());
    let slow = Period {
        after: START,
        now: START + 45,
    };
    record(&mut history, slow, one());
    record(&mut history, at(START + 75), one());
    let usage = read(&history, Range::Hour, START + 75);
    let used = Some(0.5);
    assert_eq!(
        usage.series.cpus[234..],
        [used, used, used, used, None, used]
    );
    assert_eq!(usage.restarts_last_day, 3);
}

#[test]
fn recording_continues_after_the_clock_jumps() {
    let mut history = run(60, |_| sample([instance("a", 0.5, 1.0)]));
    for now in [START + 1_000 * HOUR, START - 1_000 * HOUR, START - 60, 0] {
        record(&mut history, at(now), sample([instance("a", 0.7, 1.0)]));
        let usage = read(&history, Range::Hour, now);
        assert_eq!(present(&usage.series.cpus), [0.7], "{now}");
    }
}

#[test]
fn memory_is_bounded_however_long_an_app_keeps_crashing() {
    let history = run(26 * HOUR, |passed| AppSample {
        requests: Some(1.0),
        volumes: vec![VolumeUsage::default()],
        restarts: 1,
        ..sample([InstanceSample {
            requests: Some(1.0),
            volume_used: Some(1.0),
            ..instance(&format!("task-{passed}"), 0.1, 1.0)
        }])
    });
    // The app's rings are full. Each task has had only one value.
    let of_tasks = 4 * APP_INSTANCES_MAX * 2 * size_of::<[f32; 4]>();
    assert_eq!(history.allocated_bytes(), 12 * SERIES_BYTES_MAX + of_tasks);
    let usage = read(&history, Range::Day, START + 26 * HOUR - 1);
    assert_eq!(usage.restarts_last_day, 24 * HOUR / 15);
    assert!(usage.instances[0].is_running && !usage.instances[1].is_running);
    let before_last = format!("task-{}", 26 * HOUR - 30);
    assert_eq!(usage.instances[1].task_id, before_last);
}

#[test]
fn many_apps_and_instances_share_the_memory() {
    let large = sample((0..30).map(|number| instance(&number.to_string(), 0.1, 1.0)));
    let mut history = History::default();
    record(&mut history, at(START), large.clone());
    let usage = history.usage(&WEB, Some(&large), None, START);
    assert_eq!((usage.instances.len(), usage.instances_omitted), (20, 10));
    assert_eq!(usage.current.instances, Some(30.0));

    let others = (0..APPS_MAX).map(|number| (format!("/a{number:04}"), sample([])));
    let mut samples = BTreeMap::from_iter(others);
    samples.insert(WEB.id.to_owned(), large);
    history.record(at(START + 15), &samples);
    assert_eq!(read(&history, Range::Hour, START + 15).instances.len(), 2);
    let last = Subject {
        id: "/a4999",
        ..WEB
    };
    let usage = history.usage(&last, None, None, START + 15);
    assert_eq!(usage.series.instances, [None; 240]);
}

fn copy(from: &History, to: &mut History, since: u64) {
    let mut after = Some(String::new());
    while let Some(id) = after {
        let page: Page = wire::decode(&wire::encode(&from.page(since, &id))).unwrap();
        after = page.next.clone();
        to.merge(page);
    }
}

#[test]
fn a_follower_has_the_history_of_the_leader() {
    let (mut leader, mut follower) = (History::default(), History::default());
    let mut since = 0;
    for round in 0..30_u16 {
        let now = START + 15 * u64::from(round);
        // One app is destroyed in each round, and every task is replaced in each fifth.
        let task = instance(&format!("task-{}", round / 5), 0.1, round.into());
        let apps = (round..150).map(|number| (format!("/a{number}"), sample([task.clone()])));
        leader.record(at(now), &apps.collect());
        if round > 10 {
            copy(&leader, &mut follower, since);
            since = now;
        }
    }
    copy(&History::default(), &mut follower, 0);
    for id in ["/a15", "/a29", "/a149", "/a99"] {
        for range in [Range::Hour, Range::Day] {
            let app = Subject { id, ..WEB };
            let usage = |history: &History| history.usage(&app, None, Some(range), since);
            assert_eq!(usage(&follower), usage(&leader), "{id}");
            assert_eq!(usage(&follower).instances.is_empty(), id == "/a15");
        }
    }
}

fn fits(history: &History, app: &Subject<'_>, now: u64) -> Vec<(Fit, Option<f32>)> {
    let verdicts = history.verdicts(app, now).into_iter();
    verdicts.map(|one| (one.fit, one.suggested)).collect()
}

#[test]
fn a_request_is_too_high_only_after_an_hour_and_despite_a_busy_start() {
    let idle = |passed| sample([instance("a", if passed < 60 { 1.0 } else { 0.02 }, 40.0)]);
    let early = fits(&run(HOUR - 300, idle), &WEB, START + HOUR);
    assert_eq!(early, [(Fit::TooLittleData, None); 2]);
    let history = run(3 * HOUR, idle);
    let now = START + 3 * HOUR;
    let expected = [(Fit::TooHigh, Some(0.05)), (Fit::TooHigh, Some(96.0))];
    assert_eq!(fits(&history, &WEB, now), expected);
    assert_eq!(
        history.verdicts(&WEB, now)[1].text,
        "The app requests 1024 MiB of memory, but an instance used at most 40 MiB in 3 measured \
         hours. Lower mem to 96 to free capacity."
    );
    // Small requests are not worth a warning.
    let requested = Requested {
        cpus: 0.1,
        mem: 200.0,
        mem_limit: Some(200.0),
    };
    let small = Subject { requested, ..WEB };
    assert_eq!(fits(&history, &small, now), [(Fit::Fits, None); 2]);
}

#[test]
fn a_leak_is_reported_at_once_and_forgotten_with_the_next_deployment() {
    let history = run(120, |passed| {
        let mem = if passed < 60 { 1000.0 } else { 50.0 };
        sample([instance("a", 0.5, mem)])
    });
    let now = START + 120;
    assert_eq!(fits(&history, &WEB, now)[1], (Fit::TooLow, Some(1504.0)));
    let changed_at = START + 50;
    let fixed = Subject { changed_at, ..WEB };
    assert_eq!(fits(&history, &fixed, now)[1], (Fit::TooLittleData, None));
}

#[test]
fn cached_files_do_not_make_a_request_too_low() {
    let history = run(HOUR, |_| {
        sample([InstanceSample {
            rss: Some(100.0),
            ..instance("a", 2.0, 1024.0)
        }])
    });
    let expected = [(Fit::TooLow, Some(2.0)), (Fit::Fits, None)];
    assert_eq!(fits(&history, &WEB, START + HOUR), expected);
    let requested = Requested {
        mem: 64.0,
        mem_limit: None,
        ..REQUESTED
    };
    let unlimited = Subject { requested, ..WEB };
    let verdict = fits(&history, &unlimited, START + HOUR)[1];
    assert_eq!(verdict, (Fit::TooLow, Some(160.0)));
}

#[test]
fn the_schema_only_grows() {
    let mut tracer = tepui_schema::Tracer::default();
    tracer.trace::<Page>("usage");
    let schema = tracer.schema(Some(wire::VERSION));
    schema.pin(concat!(env!("CARGO_MANIFEST_DIR"), "/src"));
}
