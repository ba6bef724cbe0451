//! The usage of all apps during the last day, in a bounded amount of memory.

use crate::report::{
    AppSeries, AppUsage, InstanceUsage, Range, Requested, VOLUMES_MAX, Values, Verdict,
};
use crate::sample::{AppSample, InstanceSample};
use crate::series::{Fold, SERIES_BYTES_MAX, Series, first_step};
use crate::verdict::{self, Evidence};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The most apps that have a history.
pub const APPS_MAX: usize = 5_000;

/// The most tasks of one app that have a history of their own.
pub const APP_INSTANCES_MAX: usize = 20;

/// The most tasks that have a history of their own. All apps get the same share.
const INSTANCES_MAX: usize = 10_000;

/// The most memory that the history takes.
pub const BYTES_MAX: usize = 256 << 20;

/// An allowance for the names and the map nodes of one app or task.
const OVERHEAD_BYTES: usize = 3 << 10;

const _: () = assert!(
    APPS_MAX * (12 * SERIES_BYTES_MAX + OVERHEAD_BYTES)
        + INSTANCES_MAX * (4 * SERIES_BYTES_MAX + OVERHEAD_BYTES)
        <= BYTES_MAX
);

/// The most apps in one [`Page`].
const PAGE_APPS_MAX: usize = 100;

const HOUR_SECS: u64 = 3_600;
const DAY_SECS: u64 = 24 * HOUR_SECS;

/// The series of [`AppSeries`] and [`InstanceUsage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Metric {
    Instances,
    Cpus,
    CpusMax,
    CpusRequested,
    Mem,
    MemMax,
    RssMax,
    MemRequested,
    VolumeUsed,
    VolumeSize,
    Requests,
    Restarts,
}

impl Metric {
    const fn fold(self) -> Fold {
        match self {
            Metric::Instances | Metric::Cpus | Metric::Mem | Metric::Requests => Fold::Mean,
            Metric::CpusMax
            | Metric::CpusRequested
            | Metric::MemMax
            | Metric::RssMax
            | Metric::MemRequested
            | Metric::VolumeUsed
            | Metric::VolumeSize => Fold::Max,
            Metric::Restarts => Fold::Sum,
        }
    }
}

/// The time that one round of samples stands for, in seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Period {
    /// When the previous round began, or `now` if there was none.
    pub after: u64,
    /// When this round began.
    pub now: u64,
}

/// The series of an app or a task. A metric takes memory only once it has a value.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Table(BTreeMap<Metric, Series>);

impl Table {
    fn put(&mut self, metric: Metric, period: Period, value: Option<f32>) {
        let Some(value) = value.filter(|value| value.is_finite()) else {
            return;
        };
        let series = self.0.entry(metric).or_default();
        // In a large cluster, a round takes several steps. Fill them all, unless that would count
        // something twice.
        if metric.fold() != Fold::Sum {
            let step = Range::Hour.step_secs();
            let first = period.after.max(period.now.saturating_sub(HOUR_SECS)) / step + 1;
            for skipped in first..period.now / step {
                series.put(skipped * step, value, metric.fold());
            }
        }
        series.put(period.now, value, metric.fold());
    }

    fn values(&self, metric: Metric, range: Range, now: u64) -> Values {
        match self.0.get(&metric) {
            Some(series) => series.values(range, now),
            None => vec![None; range.steps()],
        }
    }

    fn values_since(&self, metric: Metric, range: Range, since: u64, now: u64) -> Vec<f32> {
        let series = self.0.get(&metric).into_iter();
        series
            .flat_map(|series| series.values_since(range, since, now))
            .collect()
    }

    fn since(&self, time: u64) -> Table {
        let all = self.0.iter();
        Table(
            all.map(|(metric, all)| (*metric, all.since(time)))
                .collect(),
        )
    }

    fn merge(&mut self, other: &Table) {
        for (metric, series) in &other.0 {
            self.0.entry(*metric).or_default().merge(series);
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct InstanceHistory {
    host: String,
    is_running: bool,
    /// The time of the last sample in which the task was running.
    seen_at: u64,
    table: Table,
}

impl InstanceHistory {
    fn record(&mut self, period: Period, sample: &InstanceSample) {
        self.host.clone_from(&sample.host);
        self.seen_at = period.now;
        self.table.put(Metric::Cpus, period, sample.cpus);
        self.table.put(Metric::MemMax, period, sample.mem);
        self.table
            .put(Metric::VolumeUsed, period, sample.volume_used);
        self.table.put(Metric::Requests, period, sample.requests);
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct AppHistory {
    table: Table,
    /// By task id.
    instances: BTreeMap<String, InstanceHistory>,
}

impl AppHistory {
    fn record(&mut self, period: Period, sample: &AppSample, instances_max: usize) {
        let current = sample.current();
        let rss = sample.instances.iter().filter_map(|one| one.rss);
        let fullest = sample.fullest_volumes().first().copied();
        for (metric, value) in [
            (Metric::Instances, current.instances),
            (Metric::Cpus, current.cpus),
            (Metric::CpusMax, current.cpus_max),
            (Metric::CpusRequested, Some(sample.requested.cpus)),
            (Metric::Mem, current.mem),
            (Metric::MemMax, current.mem_max),
            (Metric::RssMax, Fold::Max.of(rss)),
            (Metric::MemRequested, Some(sample.requested.mem)),
            (Metric::VolumeUsed, fullest.map(|volume| volume.used)),
            (Metric::VolumeSize, fullest.map(|volume| volume.size)),
            (Metric::Requests, current.requests),
            (Metric::Restarts, Some(sample.restarts as f32)),
        ] {
            self.table.put(metric, period, value);
        }
        self.choose_instances(period.now, sample, instances_max);
        for instance in &sample.instances {
            if let Some(history) = self.instances.get_mut(&instance.task_id) {
                history.record(period, instance);
            }
        }
    }

    /// Decides which tasks have a history: running tasks that have one already, then other running
    /// tasks, and then those that stopped last.
    fn choose_instances(&mut self, now: u64, sample: &AppSample, instances_max: usize) {
        let running = BTreeSet::from_iter(sample.instances.iter().map(|one| one.task_id.as_str()));
        let (still_running, mut stopped): (Vec<_>, Vec<_>) = std::mem::take(&mut self.instances)
            .into_iter()
            .partition(|(id, _)| running.contains(id.as_str()));
        self.instances
            .extend(still_running.into_iter().take(instances_max));
        for id in &running {
            if self.instances.len() >= instances_max {
                break;
            }
            self.instances.entry((*id).to_owned()).or_default();
        }
        stopped.retain(|(_, one)| now.saturating_sub(one.seen_at) < DAY_SECS);
        stopped.sort_by_key(|(_, one)| Reverse(one.seen_at));
        stopped.truncate(instances_max - self.instances.len());
        self.instances.extend(stopped);
        for (id, one) in &mut self.instances {
            one.is_running = running.contains(id.as_str());
        }
    }

    fn since(&self, time: u64) -> AppHistory {
        let instances = self.instances.iter().map(|(id, one)| {
            let copy = InstanceHistory {
                host: one.host.clone(),
                table: one.table.since(time),
                ..*one
            };
            (id.clone(), copy)
        });
        AppHistory {
            table: self.table.since(time),
            instances: instances.collect(),
        }
    }

    fn merge(&mut self, other: AppHistory) {
        self.table.merge(&other.table);
        let mut own = std::mem::take(&mut self.instances);
        for (id, instance) in other.instances.into_iter().take(APP_INSTANCES_MAX) {
            let mut table = own.remove(&id).unwrap_or_default().table;
            table.merge(&instance.table);
            let merged = InstanceHistory { table, ..instance };
            self.instances.insert(id, merged);
        }
    }

    fn series(&self, range: Range, now: u64) -> AppSeries {
        let values = |metric| self.table.values(metric, range, now);
        AppSeries {
            instances: values(Metric::Instances),
            cpus: values(Metric::Cpus),
            cpus_max: values(Metric::CpusMax),
            cpus_requested: values(Metric::CpusRequested),
            mem: values(Metric::Mem),
            mem_max: values(Metric::MemMax),
            rss_max: values(Metric::RssMax),
            mem_requested: values(Metric::MemRequested),
            volume_used: values(Metric::VolumeUsed),
            volume_size: values(Metric::VolumeSize),
            requests: values(Metric::Requests),
            restarts: values(Metric::Restarts),
        }
    }

    /// The tasks that ran during the range, running ones first.
    fn instances(&self, range: Range, now: u64) -> Vec<InstanceUsage> {
        let start = first_step(range, now) * range.step_secs();
        let mut all = Vec::from_iter(&self.instances);
        all.retain(|(_, one)| one.seen_at >= start);
        all.sort_by_key(|(_, one)| (!one.is_running, Reverse(one.seen_at)));
        let usages = all.into_iter().map(|(id, one)| InstanceUsage {
            task_id: id.clone(),
            host: one.host.clone(),
            is_running: one.is_running,
            cpus: one.table.values(Metric::Cpus, range, now),
            mem: one.table.values(Metric::MemMax, range, now),
            volume_used: one.table.values(Metric::VolumeUsed, range, now),
            requests: one.table.values(Metric::Requests, range, now),
        });
        usages.collect()
    }

    fn verdicts(&self, app: &Subject<'_>, now: u64) -> Vec<Verdict> {
        let since = |metric, range| self.table.values_since(metric, range, app.changed_at, now);
        let mut rss = since(Metric::RssMax, Range::Day);
        rss.extend(since(Metric::RssMax, Range::Hour));
        let evidence = Evidence {
            cpus: since(Metric::Cpus, Range::Day),
            cpus_max: since(Metric::CpusMax, Range::Day),
            mem_max: since(Metric::MemMax, Range::Day),
            rss_peak: Fold::Max.of(rss.into_iter()),
        };
        vec![
            verdict::of_cpus(app.requested, &evidence),
            verdict::of_mem(app.requested, &evidence),
        ]
    }
}

/// The current definition of the app that a reader asks about.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The app's id.
    pub id: &'a str,
    /// What it requests for each instance.
    pub requested: Requested,
    /// When a change last replaced its tasks. Earlier usage says little about the current version,
    /// so verdicts ignore it.
    pub changed_at: u64,
}

/// The recent values of some apps. Followers copy the leader's [`History`] in pages, and an
/// instance saves it as pages when it stops.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    /// The page has all apps whose id is greater than this one, up to `next`.
    after: String,
    /// The `after` of the next page. `None` on the last page.
    pub next: Option<String>,
    /// The time of the newest round in the history, for the next request's `since`.
    pub recorded_at: u64,
    apps: BTreeMap<String, AppHistory>,
}

/// The usage of all apps during the last day. It takes at most [`BYTES_MAX`].
#[derive(Debug, Default)]
pub struct History {
    apps: BTreeMap<String, AppHistory>,
    recorded_at: u64,
}

impl History {
    /// Adds one round of samples, by app id. It must contain all apps: the others are forgotten.
    pub fn record(&mut self, period: Period, samples: &BTreeMap<String, AppSample>) {
        self.recorded_at = period.now;
        self.apps.retain(|id, _| samples.contains_key(id));
        let share = INSTANCES_MAX / samples.len().clamp(1, APPS_MAX);
        for (id, sample) in samples {
            if let Some(app) = self.app_mut(id) {
                app.record(period, sample, share.min(APP_INSTANCES_MAX));
            }
        }
    }

    /// The history of an app, which is created unless too many apps have one.
    fn app_mut(&mut self, id: &str) -> Option<&mut AppHistory> {
        if self.apps.len() < APPS_MAX && !self.apps.contains_key(id) {
            self.apps.insert(id.to_owned(), AppHistory::default());
        }
        self.apps.get_mut(id)
    }

    /// The verdicts on an app's requests for CPU and for memory.
    #[must_use]
    pub fn verdicts(&self, app: &Subject<'_>, now: u64) -> Vec<Verdict> {
        match self.apps.get(app.id) {
            Some(history) => history.verdicts(app, now),
            None => AppHistory::default().verdicts(app, now),
        }
    }

    /// Everything about an app except its marks. `latest` is its newest sample. Without a `range`,
    /// uses the shortest one that covers the app's history.
    #[must_use]
    pub fn usage(
        &self,
        app: &Subject<'_>,
        latest: Option<&AppSample>,
        range: Option<Range>,
        now: u64,
    ) -> AppUsage {
        let empty = AppHistory::default();
        let history = self.apps.get(app.id).unwrap_or(&empty);
        let table = &history.table;
        let oldest = table.0.get(&Metric::Instances).and_then(Series::oldest);
        let range = range.unwrap_or(match oldest {
            Some(oldest) if now.saturating_sub(oldest) > HOUR_SECS => Range::Day,
            _ => Range::Hour,
        });
        let instances = history.instances(range, now);
        let listed = instances.iter().filter(|one| one.is_running).count();
        let running = latest.map_or(0, |sample| sample.instances.len());
        let volumes = latest.into_iter().flat_map(AppSample::fullest_volumes);
        let restarts = table.values_since(Metric::Restarts, Range::Day, 0, now);
        AppUsage {
            app: app.id.to_owned(),
            range,
            start: first_step(range, now) * range.step_secs(),
            step_secs: range.step_secs(),
            requested: app.requested,
            current: latest.map(AppSample::current).unwrap_or_default(),
            restarts_last_day: restarts.iter().sum::<f32>() as u64,
            series: history.series(range, now),
            instances,
            instances_omitted: running.saturating_sub(listed),
            volumes: volumes.take(VOLUMES_MAX).cloned().collect(),
            marks: Vec::new(),
            verdicts: history.verdicts(app, now),
        }
    }

    /// The values from the time `since` on, for the first apps whose id is greater than `after`.
    #[must_use]
    pub fn page(&self, since: u64, after: &str) -> Page {
        let bounds = (Bound::Excluded(after), Bound::Unbounded);
        let mut later = self.apps.range::<str, _>(bounds);
        let own = later.by_ref().take(PAGE_APPS_MAX);
        let apps = BTreeMap::from_iter(own.map(|(id, app)| (id.clone(), app.since(since))));
        let mut next = None;
        if later.next().is_some() {
            next = apps.keys().next_back().cloned();
        }
        Page {
            after: after.to_owned(),
            next,
            recorded_at: self.recorded_at,
            apps,
        }
    }

    /// Adds the values of a page, and forgets the apps and tasks that it no longer lists.
    pub fn merge(&mut self, page: Page) {
        // A new leader knows no apps until its first round. That does not mean that they are gone.
        if page.recorded_at == 0 {
            return;
        }
        self.recorded_at = page.recorded_at;
        let covers =
            |id: &String| *id > page.after && page.next.as_ref().is_none_or(|last| id <= last);
        self.apps
            .retain(|id, _| !covers(id) || page.apps.contains_key(id));
        for (id, other) in page.apps {
            if let Some(app) = self.app_mut(&id) {
                app.merge(other);
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn allocated_bytes(&self) -> usize {
        let tables = self.apps.values().flat_map(|app| {
            let instances = app.instances.values().map(|one| &one.table);
            instances.chain([&app.table])
        });
        let series = tables.flat_map(|table| table.0.values());
        series.map(Series::allocated_bytes).sum()
    }
}
