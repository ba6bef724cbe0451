//! Lets the number of instances follow the load.
//!
//! It rises at once, even by a part of the measurements, which is a lower bound. It falls only
//! after all measurements were fresh and low for a while. Each decision follows a report, so an app
//! without reports stays as it is. The number is stored, but is no version of the app.

use super::tasks::Class;
use super::{Context, Service};
use crate::api::{LoadView, Traffic};
use crate::definition::{Autoscale, Definition};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::time::{Now, Time};

const FRESH: Duration = Duration::from_secs(20);
/// For how long a load balancer that had traffic counts as missing. HAProxy goes on without the
/// process that reports for it, but a retired one must not keep the instances forever.
const SILENT_MAX: Duration = Duration::from_secs(3600);
/// With more load balancers than this, silent ones are forgotten at once.
const REPORTERS_MAX: usize = 200;
/// The load may exceed the target by this many percent. So noise at a boundary adds no instance.
const TOLERANCE_PERCENT: u64 = 10;

const SUITED: &str = "Its instances suit its load.";

/// The measurements of one app. They are not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Load {
    cpu: BTreeMap<TaskId, (u64, Time)>,
    traffic: BTreeMap<Arc<str>, (Traffic, Time)>,
    /// Since when load balancers that may still have traffic are no longer registered.
    silent: BTreeMap<Arc<str>, Time>,
    /// Since when fewer instances are enough, and the most that were needed since.
    low: Option<(Time, u32)>,
    idle_since: Option<Time>,
    judged_at: Time,
}

/// A sum of fresh measurements.
#[derive(Clone, Copy, Default)]
struct Sum {
    milli: u64,
    parts: u64,
    is_complete: bool,
}

impl Sum {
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

    /// The instances that are needed if each takes `percent` of `target` thousandths.
    fn instances(self, target: u64, percent: u64) -> u32 {
        let each = u128::from(target.max(1)) * u128::from(percent);
        u32::try_from((u128::from(self.milli) * 100).div_ceil(each)).unwrap_or(u32::MAX)
    }
}

impl Service {
    /// How many instances the app should have now.
    pub fn wanted(&self) -> usize {
        let defined = self.active.as_ref().map_or(0, |one| one.app.instances);
        self.scaled.unwrap_or(defined) as usize
    }

    /// `None` also for a suspended app.
    fn autoscale(&self) -> Option<Autoscale> {
        let app = &self.active.as_ref()?.app;
        app.autoscale.filter(|_| app.instances > 0)
    }

    /// Call this when a version was activated. The caller stores the service.
    pub(super) fn rebound(&mut self, before: Option<&Definition>) {
        self.load = None;
        let both = before
            .zip(self.active.as_deref())
            .filter(|(before, _)| before.app.instances > 0);
        let (Some((before, after)), Some(rules)) = (both, self.autoscale()) else {
            self.scaled = None;
            self.reporters.clear();
            return;
        };
        // Labels choose the load balancers of an app.
        if before.app.labels != after.app.labels {
            self.reporters.clear();
        }
        if before.app.instances != after.app.instances {
            // Nothing was measured that would allow fewer.
            let present = self.scaled.unwrap_or(before.app.instances);
            self.scaled = Some(rules.bounded(present.max(after.app.instances)));
            return;
        }
        // A sleeping app wakes for a new version, so that the deployment shows whether that works.
        let may_sleep = rules.min == 0 && after.adopts(before);
        self.scaled = self.scaled.map(|count| match count {
            0 if may_sleep => 0,
            count => rules.bounded(count),
        });
    }

    /// Returns to the number of instances in the definition.
    pub fn rescale(&mut self, cx: &mut Context<'_>) {
        self.load = None;
        if self.scaled.take().is_some() {
            self.store(cx);
        }
    }

    pub fn measures_cpu(&self) -> bool {
        self.autoscale().is_some_and(|rules| rules.cpu.is_some())
    }

    /// Call [`Self::follow_load`] after all tasks of a report.
    pub fn on_cpu_use(&mut self, task_id: TaskId, milli: u64, now: Now) {
        if self.measures_cpu() && self.tasks.get(&task_id).is_some() {
            let load = self.load.get_or_insert_default();
            load.cpu.insert(task_id, (milli, now.mono));
        }
    }

    pub fn on_traffic(&mut self, balancer: &Arc<str>, traffic: Traffic, cx: &mut Context<'_>) {
        if self.autoscale().is_some() {
            let load = self.load.get_or_insert_default();
            (load.traffic).insert(Arc::clone(balancer), (traffic, cx.now.mono));
            if self.reporters.insert(Arc::clone(balancer)) {
                self.store(cx);
            }
            self.follow_load(cx);
        }
    }

    /// How many of the wanted instances have a task. The others may never find room.
    fn placed(&self) -> u32 {
        self.tasks.count(Class::is_instance).min(self.wanted()) as u32
    }

    /// The use of CPUs, the rate of requests, and the open requests.
    fn sums(&self, now: Now) -> [Sum; 3] {
        let Some(load) = &self.load else {
            return Default::default();
        };
        // A task that starts is busy with that, and not with requests.
        let serving = self.tasks.all().values().filter(|task| task.is_serving());
        let mut cpu = Sum::of(serving.map(|task| load.cpu.get(&task.id).copied()), now);
        // The load of an instance that does not serve is unknown.
        cpu.is_complete &= cpu.parts >= u64::from(self.placed());
        let traffic = |part: fn(&Traffic) -> u64| {
            let reports = self.reporters.iter().map(|name| load.traffic.get(name));
            Sum::of(
                reports.map(|one| one.map(|(one, at)| (part(one), *at))),
                now,
            )
        };
        [cpu, traffic(|one| one.rate_milli), traffic(|one| one.open)]
    }

    fn forget_reporters(&mut self, cx: &mut Context<'_>) {
        let (Some(load), count) = (&mut self.load, self.reporters.len()) else {
            return;
        };
        let balancers = &cx.shared.balancers;
        let now = cx.now.mono;
        self.reporters.retain(|name| {
            if balancers.has(name) {
                return true;
            }
            let last = load.traffic.get(name);
            let was_idle = last.is_some_and(|(last, _)| last.rate_milli == 0 && last.open == 0);
            let since = *load.silent.entry(Arc::clone(name)).or_insert(now);
            !was_idle && now.since(since) < SILENT_MAX && count <= REPORTERS_MAX
        });
        (load.traffic).retain(|name, _| self.reporters.contains(name));
        (load.silent).retain(|name, _| self.reporters.contains(name) && !balancers.has(name));
        if self.reporters.len() < count {
            self.store(cx);
        }
    }

    pub fn follow_load(&mut self, cx: &mut Context<'_>) {
        self.forget_reporters(cx);
        let (Some(rules), Some(load)) = (self.autoscale(), &mut self.load) else {
            return;
        };
        load.cpu.retain(|id, _| self.tasks.get(id).is_some());
        let wanted = self.wanted() as u32;
        let now = cx.now.mono;
        let [cpu, rate, open] = self.sums(cx.now);
        let cpus = self.active.as_ref().map_or(0, |one| one.app.cpus.milli());
        let targets = [
            (rules.cpu).map(|share| (cpu, share.floor(cpus.unsigned_abs()))),
            (rules.requests).map(|each| (rate, each.floor(1000))),
        ];
        let needed = |percent| {
            let all = targets.iter().flatten();
            let each = all.map(|(sum, target)| sum.instances(*target, percent));
            rules.bounded(each.max().unwrap_or(0))
        };
        // A deployment needs its instances to show that they serve.
        let enough = needed(100).max(self.action.as_ref().map_or(0, |_| self.placed()));
        let is_complete = targets.iter().flatten().all(|(sum, _)| sum.is_complete);
        let may_fall = is_complete && cx.shared.is_informed;
        let is_low = may_fall && enough < wanted;
        let is_asked = rate.milli > 0 || open.milli > 0;
        let may_sleep = may_fall && rules.min == 0 && self.action.is_none() && enough <= 1;
        let is_idle = may_sleep && rate.is_complete && !is_asked;
        let Some(load) = &mut self.load else { return };
        // What happened between two distant reports is unknown.
        if now.since(core::mem::replace(&mut load.judged_at, now)) > FRESH {
            (load.low, load.idle_since) = (None, None);
        }
        let (since, peak) = load.low.unwrap_or((now, 0));
        load.low = is_low.then(|| (since, peak.max(enough)));
        load.idle_since = load.idle_since.or(Some(now)).filter(|_| is_idle);
        let next = match (load.idle_since, load.low) {
            _ if wanted == 0 => needed(100) * u32::from(is_asked),
            _ if needed(100 + TOLERANCE_PERCENT) > wanted => needed(100),
            (Some(since), _) if now.since(since) >= rules.sleep_after => 0,
            (_, Some((since, peak))) if now.since(since) >= rules.down_after => peak,
            _ => wanted,
        };
        if next != wanted {
            (load.low, load.idle_since) = (None, None);
            self.scaled = Some(next);
            self.store(cx);
        }
    }

    /// Why the app sleeps, or has instances that its load may not ask for.
    pub fn why_scaled(&self, now: Now) -> Option<String> {
        let is_least = self.wanted() as u32 == self.autoscale()?.bounded(0);
        let sentence = self.load(now).map(|load| load.sentence);
        sentence.filter(|sentence| !is_least && sentence != SUITED)
    }

    pub fn load(&self, now: Now) -> Option<LoadView> {
        let rules = self.autoscale()?;
        let wanted = self.wanted() as u32;
        let [cpu, rate, _] = self.sums(now);
        let low = self.load.as_ref().and_then(|load| load.low);
        let sentence: String = match low {
            _ if wanted == 0 => "It sleeps, and the next request starts it.".into(),
            _ if rules.cpu.is_some() && !cpu.is_complete => {
                "The use of CPUs is not known for all instances, so none is removed.".into()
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
            None => SUITED.into(),
        };
        Some(LoadView {
            is_sleeping: wanted == 0,
            cpu_milli: cpu.milli.checked_div(cpu.parts),
            rate_milli: (rate.parts > 0).then_some(rate.milli),
            sentence,
        })
    }
}
