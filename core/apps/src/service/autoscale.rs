//! Autoscaling: adjusts the number of instances to the load.
//!
//! An app scales up immediately, even if some measurements are missing, because the rest are a
//! lower bound. It scales down only after all measurements have been fresh and low for a while.
//! Each decision is triggered by a report, so an app without reports stays as it is. The chosen
//! number is stored, but does not create a version of the app.

use super::tasks::Class;
use super::{Context, Service};
use crate::api::{LoadView, Traffic};
use crate::definition::{Autoscale, Definition};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::time::{Now, Time};

/// Measurements that are older than this are ignored.
const FRESH: Duration = Duration::from_secs(20);
/// How long an unregistered load balancer that had traffic blocks scaling down. HAProxy keeps
/// running without the process that reports for it, but a retired load balancer must not block
/// forever.
const UNREGISTERED_MAX: Duration = Duration::from_secs(3600);
/// If more load balancers than this have reported traffic, those that are no longer registered are
/// forgotten immediately.
const REPORTERS_MAX: usize = 200;
/// The load may exceed the target by this percentage before the app scales up, so that noise adds
/// no instance.
const TOLERANCE_PERCENT: u64 = 10;

const LOAD_IS_SUITED: &str = "Its instances suit its load.";

/// Who measures the load of one app, and what they have reported.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Metrics {
    /// The load balancers that have reported traffic for the app. All of them must report before it
    /// scales down.
    reporters: BTreeSet<Arc<str>>,
    load: Option<Box<Load>>,
}

impl Metrics {
    pub fn restore(reporters: BTreeSet<Arc<str>>) -> Metrics {
        Metrics {
            reporters,
            load: None,
        }
    }

    pub fn reporters(&self) -> &BTreeSet<Arc<str>> {
        &self.reporters
    }
}

/// The CPU and traffic measurements by which one app is autoscaled. They are held only in memory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Load {
    cpu: BTreeMap<TaskId, (u64, Time)>,
    traffic: BTreeMap<Arc<str>, (Traffic, Time)>,
    /// When each load balancer that may still have traffic was first found to be unregistered.
    #[serde(rename = "silent")]
    unregistered_since: BTreeMap<Arc<str>, Time>,
    /// Since when fewer instances would be enough, and the highest number needed since then.
    low: Option<(Time, u32)>,
    idle_since: Option<Time>,
    #[serde(rename = "judged_at")]
    evaluated_at: Time,
}

/// The sum of the recent measurements of one autoscaling metric.
#[derive(Clone, Copy, Default)]
struct Sum {
    milli: u64,
    parts: u64,
    is_complete: bool,
}

/// The sums of all metrics of an app.
#[derive(Default)]
struct Sums {
    cpu: Sum,
    request_rate: Sum,
    open_requests: Sum,
}

impl Sum {
    /// Adds up the measurements that are fresh. Each item is one source's value and its time, or
    /// `None` if that source has not reported. The sum is complete only if there are sources, and
    /// all of them have a fresh value.
    ///
    /// Autoscaling may scale up on an incomplete sum, but scales down only on a complete one.
    fn of(values: impl Iterator<Item = Option<(u64, Time)>>, now: Now) -> Sum {
        let mut sum = Sum::default();
        let mut all = 0;
        for value in values {
            all += 1;
            if let Some((milli, _)) = value.filter(|(_, at)| now.mono.since(*at) <= FRESH) {
                sum.milli = sum.milli.saturating_add(milli);
                sum.parts += 1;
            }
        }
        sum.is_complete = all > 0 && sum.parts == all;
        sum
    }

    /// Returns how many instances this load needs if each handles `percent` percent of `target`.
    /// Like the sum, `target` is in thousandths.
    fn instances(self, target: u64, percent: u64) -> u32 {
        assert!(percent > 0, "an instance must handle some load");
        let each = u128::from(target.max(1)) * u128::from(percent);
        u32::try_from((u128::from(self.milli) * 100).div_ceil(each)).unwrap_or(u32::MAX)
    }
}

/// The rules under which an autoscaled number outlives a new version. `None` if the app was or is
/// suspended, or does not autoscale: it then gets the number in its definition.
fn carried_rules(before: &Definition, after: &Definition) -> Option<Autoscale> {
    if before.app.instances > 0 && after.app.instances > 0 {
        after.app.autoscale
    } else {
        None
    }
}

impl Service {
    /// Returns how many instances the app should have now: the number that autoscaling chose, or
    /// else the number in its active definition.
    pub fn wanted(&self) -> usize {
        let defined = self
            .active
            .as_ref()
            .map_or(0, |definition| definition.app.instances);
        self.scaled.unwrap_or(defined - self.completed()) as usize
    }

    /// Returns the autoscaling rules, or `None` if the app has none or is suspended.
    ///
    /// A suspended app is one whose definition has zero instances. Load must not start it again.
    fn autoscale(&self) -> Option<Autoscale> {
        let app = &self.active.as_ref()?.app;
        if app.instances > 0 {
            app.autoscale
        } else {
            None
        }
    }

    /// Carries the number of instances that autoscaling chose (`self.scaled`) over to a newly
    /// activated version, within the new bounds, and discards the load measurements. `before` is
    /// the previously active version. The caller must store the service.
    ///
    /// Without this, a deployment would shrink a busy app to the number in its definition.
    pub(super) fn adapt_autoscaling(&mut self, before: Option<&Definition>) {
        self.metrics.load = None;
        let (Some(before), Some(after)) = (before, self.active.as_deref()) else {
            self.scaled = None;
            self.metrics.reporters.clear();
            return;
        };
        // Labels select the load balancers of an app, so different ones may report from now on.
        if carried_rules(before, after).is_none() || before.app.labels != after.app.labels {
            self.metrics.reporters.clear();
        }
        self.scaled = self.scaled_in(before, after);
    }

    /// The number that autoscaling keeps when `after` replaces the active version `before`.
    fn scaled_in(&self, before: &Definition, after: &Definition) -> Option<u32> {
        let rules = carried_rules(before, after)?;
        if before.app.instances != after.app.instances {
            // No measurement supports scaling down yet, so keep the higher number.
            let current = self.scaled.unwrap_or(before.app.instances);
            return Some(rules.bounded(current.max(after.app.instances)));
        }
        // A new version wakes a sleeping app, so that the deployment shows whether the version
        // works. `adopts` is true if the tasks of `before` can keep running under `after`.
        let may_sleep = rules.min == 0 && after.adopts(before);
        self.scaled.map(|count| match count {
            0 if may_sleep => 0,
            count => rules.bounded(count),
        })
    }

    /// Like [`Self::wanted`], but with the instances that have completed.
    pub fn instances(&self) -> u32 {
        let defined = self.active.as_ref().map_or(0, |one| one.app.instances);
        self.scaled.unwrap_or(defined)
    }

    /// What [`Self::instances`] would be if `after` were activated now.
    pub fn instances_in(&self, after: &Definition) -> u32 {
        let before = self.active.as_deref();
        let scaled = before.and_then(|before| self.scaled_in(before, after));
        scaled.unwrap_or(after.app.instances)
    }

    /// Resets an autoscaled app to the number of instances in its definition.
    pub fn rescale(&mut self, cx: &mut Context<'_>) {
        self.metrics.load = None;
        if self.scaled.take().is_some() {
            self.store(cx);
        }
    }

    pub fn measures_cpu(&self) -> bool {
        self.autoscale().is_some_and(|rules| rules.cpu.is_some())
    }

    /// Records a task's CPU usage, in thousandths of a CPU. Call [`Self::autoscale_to_load`] after
    /// the last task of a report.
    pub fn on_cpu_use(&mut self, task_id: TaskId, milli: u64, now: Now) {
        if self.measures_cpu() && self.tasks.get(&task_id).is_some() {
            let load = self.metrics.load.get_or_insert_default();
            load.cpu.insert(task_id, (milli, now.mono));
        }
    }

    /// Records a load balancer's traffic report, and autoscales the app. A load balancer that
    /// reports for the first time is stored, because the app scales down only while all such load
    /// balancers report. Does nothing for an app without autoscaling.
    pub fn on_traffic(&mut self, balancer: &Arc<str>, traffic: Traffic, cx: &mut Context<'_>) {
        if self.autoscale().is_some() {
            let load = self.metrics.load.get_or_insert_default();
            load.traffic
                .insert(Arc::clone(balancer), (traffic, cx.now.mono));
            if self.metrics.reporters.insert(Arc::clone(balancer)) {
                self.store(cx);
            }
            self.autoscale_to_load(cx);
        }
    }

    /// How many of the wanted instances have a task. The others may never fit on any agent.
    fn placed(&self) -> u32 {
        self.tasks.count(Class::is_instance).min(self.wanted()) as u32
    }

    /// Sums up the recent measurements for autoscaling: CPU usage over the ready tasks, and the
    /// request rate and open requests over the load balancers. Each sum also says whether every
    /// source has reported.
    fn sums(&self, now: Now) -> Sums {
        let Some(load) = &self.metrics.load else {
            return Sums::default();
        };
        // Count only ready tasks: a starting task uses its CPU for startup, not for requests.
        let ready = self.tasks.all().values().filter(|task| task.is_ready());
        let mut cpu = Sum::of(ready.map(|task| load.cpu.get(&task.id).copied()), now);
        // The CPU sum is incomplete unless it covers all placed instances, because the load of an
        // instance that is not ready is unknown.
        cpu.is_complete &= cpu.parts >= u64::from(self.placed());
        let sum_traffic = |metric: fn(&Traffic) -> u64| {
            let values = self.metrics.reporters.iter().map(|name| {
                let (traffic, at) = load.traffic.get(name)?;
                Some((metric(traffic), *at))
            });
            Sum::of(values, now)
        };
        Sums {
            cpu,
            request_rate: sum_traffic(|traffic| traffic.rate_milli),
            open_requests: sum_traffic(|traffic| traffic.open),
        }
    }

    /// Removes load balancers that have unregistered from `reporters`, the set whose reports
    /// the app needs before it may scale down. A load balancer that may still have traffic stays
    /// for up to [`UNREGISTERED_MAX`], unless the set is too large.
    ///
    /// Without this, a retired load balancer would prevent scaling down forever.
    fn forget_reporters(&mut self, cx: &mut Context<'_>) {
        let Some(load) = &mut self.metrics.load else {
            return;
        };
        let count = self.metrics.reporters.len();
        let balancers = &cx.shared.balancers;
        let now = cx.now.mono;
        self.metrics.reporters.retain(|name| {
            if balancers.has(name) {
                return true;
            }
            let last = load.traffic.get(name);
            let was_idle = last.is_some_and(|(last, _)| last.rate_milli == 0 && last.open == 0);
            let since = *load
                .unregistered_since
                .entry(Arc::clone(name))
                .or_insert(now);
            !was_idle && now.since(since) < UNREGISTERED_MAX && count <= REPORTERS_MAX
        });
        load.traffic
            .retain(|name, _| self.metrics.reporters.contains(name));
        load.unregistered_since
            .retain(|name, _| self.metrics.reporters.contains(name) && !balancers.has(name));
        if self.metrics.reporters.len() < count {
            self.store(cx);
        }
    }

    /// Chooses the number of instances from the latest load measurements, and stores it if it has
    /// changed. Call this after each report of CPU usage or traffic.
    ///
    /// The app scales up at once if it is overloaded. It scales down only after the load has been
    /// low for `down_after`, and goes to sleep (zero instances) after `sleep_after` without
    /// requests.
    pub fn autoscale_to_load(&mut self, cx: &mut Context<'_>) {
        self.forget_reporters(cx);
        let Some(rules) = self.autoscale() else {
            return;
        };
        let Some(load) = &mut self.metrics.load else {
            return;
        };
        load.cpu.retain(|id, _| self.tasks.get(id).is_some());

        let now = cx.now.mono;
        let current = self.wanted() as u32;
        let sums = self.sums(cx.now);
        let needed = self.instances_for_load(rules, &sums, 100);
        let is_overloaded =
            self.instances_for_load(rules, &sums, 100 + TOLERANCE_PERCENT) > current;
        let is_deploying = self.action.is_some();
        // During a deployment, do not scale below the number of instances that are already placed,
        // because they must stay to show that they become ready.
        let enough = if is_deploying {
            // `placed` counts the wanted instances that have a task.
            needed.max(self.placed())
        } else {
            needed
        };

        let has_all_reports = (rules.cpu.is_none() || sums.cpu.is_complete)
            && (rules.requests.is_none() || sums.request_rate.is_complete);
        let may_scale_down = has_all_reports && cx.shared.is_reconciled;
        let may_sleep = may_scale_down && rules.min == 0 && !is_deploying && enough <= 1;
        let has_requests = sums.request_rate.milli > 0 || sums.open_requests.milli > 0;

        let Some(load) = &mut self.metrics.load else {
            return;
        };
        if now.since(load.evaluated_at) > FRESH {
            // The load between two distant reports is unknown, so the waiting periods restart.
            load.low = None;
            load.idle_since = None;
        }
        load.evaluated_at = now;
        // Record when the app began to need fewer instances than it has, and the highest number
        // that it has needed since then.
        if may_scale_down && enough < current {
            let (since, peak) = load.low.unwrap_or((now, 0));
            load.low = Some((since, peak.max(enough)));
        } else {
            load.low = None;
        }
        if may_sleep && sums.request_rate.is_complete && !has_requests {
            load.idle_since.get_or_insert(now);
        } else {
            load.idle_since = None;
        }

        let next = if current == 0 {
            // Only a request wakes a sleeping app.
            if has_requests { needed } else { 0 }
        } else if is_overloaded {
            needed
        } else if let Some(since) = load.idle_since
            && now.since(since) >= rules.sleep_after
        {
            0
        } else if let Some((since, peak)) = load.low
            && now.since(since) >= rules.down_after
        {
            peak
        } else {
            current
        };
        if next != current {
            load.low = None;
            load.idle_since = None;
            self.scaled = Some(next);
            self.store(cx);
        }
    }

    /// Returns how many instances keep every metric at or below `percent` percent of its target,
    /// within the bounds of `rules`.
    ///
    /// Autoscaling passes 100 to get the number to scale to, and a higher `percent` to test whether
    /// the app is overloaded by more than the tolerance.
    fn instances_for_load(&self, rules: Autoscale, sums: &Sums, percent: u64) -> u32 {
        let mut needed = 0;
        if let Some(share) = rules.cpu {
            let cpus_milli = self
                .active
                .as_ref()
                .map_or(0, |active| active.app.cpus.milli());
            let target = share.floor(cpus_milli.unsigned_abs());
            needed = sums.cpu.instances(target, percent);
        }
        if let Some(requests_per_second) = rules.requests {
            let target = requests_per_second.floor(1000);
            needed = needed.max(sums.request_rate.instances(target, percent));
        }
        rules.bounded(needed)
    }

    /// Returns the sentence from [`Self::load`] that explains the autoscaled number of instances.
    /// Returns `None` if there is nothing to explain: the app does not autoscale, runs with its
    /// minimum, or has the number that its load needs.
    ///
    /// The sentence is shown to users who ask why the app differs from its definition.
    pub fn why_scaled(&self, now: Now) -> Option<String> {
        let minimum = self.autoscale()?.bounded(0);
        let sentence = self.load(now)?.sentence;
        if self.wanted() as u32 == minimum || sentence == LOAD_IS_SUITED {
            return None;
        }
        Some(sentence)
    }

    /// Returns the measured load, and a sentence that explains the number of instances. `None`
    /// without autoscaling.
    ///
    /// This is only for display to users. [`Self::autoscale_to_load`] decides on scaling.
    pub fn load(&self, now: Now) -> Option<LoadView> {
        let rules = self.autoscale()?;
        let wanted = self.wanted() as u32;
        let Sums {
            cpu,
            request_rate: rate,
            ..
        } = self.sums(now);
        // Since when fewer instances would be enough, and the most that were needed since then.
        let low = self.metrics.load.as_ref().and_then(|load| load.low);
        let sentence: String = match low {
            _ if wanted == 0 => "It sleeps, and the next request starts it.".into(),
            _ if rules.cpu.is_some() && !cpu.is_complete => {
                "CPU usage is not known for all instances, so none is removed.".into()
            }
            _ if (rules.requests.is_some() || rules.min == 0) && !rate.is_complete => {
                "A report of tepui haproxy is missing, so no instance is removed.".into()
            }
            Some((since, peak)) => {
                let left = rules.down_after.saturating_sub(now.mono.since(since));
                let seconds = left.as_secs();
                format!("It scales down to {peak} in {seconds} s, if the load stays low.")
            }
            None if wanted == rules.max => "It has its maxInstances.".into(),
            None => LOAD_IS_SUITED.into(),
        };
        Some(LoadView {
            is_sleeping: wanted == 0,
            cpu_milli: cpu.milli.checked_div(cpu.parts),
            rate_milli: (rate.parts > 0).then_some(rate.milli),
            sentence,
        })
    }
}
