//! Simulates a changing load with missing reports, and checks autoscaling.

use crate::operator::model::Verdict;
use crate::plans::change_of;
use crate::site::driver::watched::Call;
use crate::site::invariants::deployments::adaptive::reaction::{Accepted, Reactions};
use crate::site::{Context, services};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{AppChange, AppView, Change, PathId, Request, Services, Traffic, Version};
use tepui_core::ids::TaskId;
use tepui_core::rng::Rng;

pub const DOWN_AFTER: Duration = Duration::from_secs(4);
pub const SLEEP_AFTER: Duration = Duration::from_secs(8);
/// The autoscaling target for one instance, in requests per second. `CPU_EACH` is the corresponding
/// CPU target, in thousandths of a CPU.
pub const REQUESTS_EACH: u32 = 10;
const CPU_EACH: u64 = 500;

const PROMISE: &str = "services.scaling-follows-the-load";
pub const EVERY: Duration = Duration::from_secs(2);
/// The age at which a load report is stale, plus a margin for the drift of the leader's clock.
const STALE: Duration = Duration::from_millis(20_300);

#[derive(Debug)]
struct Report {
    sent_at: Duration,
    answered_at: Option<Duration>,
    is_accepted: bool,
    /// For a report of request rates: the number of instances that the load needs.
    level: Option<u32>,
    /// If this report is about CPU usage: the tasks whose usage was measured.
    tasks: Vec<TaskId>,
    term: u64,
    /// For each app that had no deployment in progress at the time of this report, its version at
    /// that time.
    settled: BTreeMap<PathId, Version>,
}

#[derive(Debug)]
pub struct Load {
    rng: Rng,
    /// How many instances each app needs.
    level: u32,
    /// The end times of two simulated gaps in the reports. Until the first, no request rates are
    /// reported. Until the second, the CPU usage of the oldest task is not reported.
    gaps: [Duration; 2],
    /// The reports that may still be fresh, by request id.
    reports: BTreeMap<u64, Report>,
    /// The app whose number of instances the latest request of a user sets.
    rescaled: Option<PathId>,
    reactions: Reactions,
    /// When the load balancer first confirmed the removal of each task.
    pub confirmed_at: BTreeMap<TaskId, Duration>,
}

impl Load {
    pub fn new(rng: Rng) -> Load {
        Load {
            rng,
            level: 1,
            gaps: [Duration::ZERO; 2],
            reports: BTreeMap::new(),
            rescaled: None,
            reactions: Reactions::default(),
            confirmed_at: BTreeMap::new(),
        }
    }

    /// Sends a load report. Call this at the interval [`EVERY`].
    pub fn on_wake(&mut self, cx: &mut Context<'_>) {
        if let Some((leader, term)) = services(cx).zip(cx.term()) {
            if !cx.is_healed() {
                self.vary(cx);
            }
            self.report(cx, leader, term);
        }
    }

    fn vary(&mut self, cx: &mut Context<'_>) {
        if self.rng.chance(1, 5) {
            self.level = self.rng.below(8).saturating_sub(2) as u32;
            cx.note(|| format!("the load needs {} instances", self.level));
        }
        for (until, what) in self.gaps.iter_mut().zip(["requests", "one task"]) {
            if self.rng.chance(1, 15) {
                *until = cx.now() + self.rng.between(EVERY, 2 * STALE);
                cx.note(|| format!("reports of {what} are missing until {until:?}"));
            }
        }
    }

    fn report(&mut self, cx: &mut Context<'_>, leader: &Services, term: u64) {
        let now = cx.now();
        (self.reports).retain(|_, one| one.answered_at.is_none_or(|at| at + STALE >= now));
        let views = leader.apps(&PathId::root());
        let scaled = views
            .iter()
            .filter(|v| v.definition.app.autoscale.is_some());
        if scaled.clone().next().is_none() && leader.balancers().is_empty() {
            return;
        }
        let tasks = views.iter().flat_map(|view| view.tasks.values());
        let removed: Vec<TaskId> = tasks
            .filter(|task| task.kill.is_some())
            .map(|task| task.id.clone())
            .collect();
        for id in &removed {
            self.confirmed_at.entry(id.clone()).or_insert(now);
        }
        let settled = views
            .iter()
            .filter(|view| view.deployment.is_none())
            .map(|view| (view.definition.app.id.clone(), view.definition.version));
        let name = String::from("edge");
        let balancer = name.clone();
        cx.request_in(term, Call::of(Request::Balancer { name, removed }));
        let mut send = |request, level, tasks| {
            let report = Report {
                sent_at: now,
                answered_at: None,
                is_accepted: false,
                level,
                tasks,
                term,
                settled: settled.clone().collect(),
            };
            self.reports
                .insert(cx.request_in(term, Call::of(request)), report);
        };
        if now >= self.gaps[0] {
            let rate_milli = u64::from(self.level * REQUESTS_EACH) * 1000;
            let open = 0;
            let apps = scaled.map(|v| (v.definition.app.id.clone(), Traffic { rate_milli, open }));
            let name = balancer;
            let apps = apps.collect();
            send(
                Request::Traffic { name, apps },
                Some(self.level),
                Vec::new(),
            );
        }
        let mut tasks = leader.measured_tasks();
        tasks.sort_by_key(|task| task.staged_at);
        let each = u64::from(self.level) * CPU_EACH / tasks.len().max(1) as u64;
        // During a simulated gap in the measurements, leave the oldest task out of the CPU report.
        let unmeasured = if now < self.gaps[1] { 1 } else { 0 };
        let measured = tasks.iter().skip(unmeasured);
        let ids: Vec<TaskId> = measured.map(|task| task.id.clone()).collect();
        if !ids.is_empty() {
            let uses = ids.iter().map(|id| (id.clone(), each)).collect();
            send(Request::CpuUse(uses), None, ids);
        }
    }

    pub fn on_answer(&mut self, id: u64, is_accepted: bool, now: Duration) {
        if let Some(report) = self.reports.get_mut(&id) {
            (report.answered_at, report.is_accepted) = (Some(now), is_accepted);
        }
    }

    /// Checks that autoscaling reacted to a report. Call this after [`Self::on_answer`], if the
    /// leader has reconciled its tasks.
    pub fn check_reaction(&mut self, cx: &Context<'_>, id: u64) -> Verdict {
        let (Some(report), Some(leader)) = (self.reports.get(&id), services(cx)) else {
            return Ok(());
        };
        // Check only a report that was answered promptly. Otherwise, later reports may already have
        // changed the instance count.
        let is_prompt = cx.now() < report.sent_at + EVERY / 2 && cx.term() == Some(report.term);
        if !report.is_accepted || !is_prompt {
            return Ok(());
        }
        let Some(level) = report.level else {
            return Ok(());
        };
        let accepted = Accepted {
            term: report.term,
            sent_at: report.sent_at,
            answered_at: cx.now(),
            level,
        };
        for (id, version) in &report.settled {
            if let Some(view) = leader.app(id)
                && view.definition.version == *version
            {
                self.reactions.on_report(&view, accepted)?;
            }
        }
        Ok(())
    }

    pub fn on_request(&mut self, request: &Request) {
        self.rescaled = match change_of(request) {
            Some(Change::Apps { apps, .. }) if let [(id, AppChange::Scale(_))] = &apps[..] => {
                Some(id.clone())
            }
            _ => None,
        };
    }

    /// Checks a change of the instance count, unless a new version has set it. Call this after each
    /// step.
    pub fn check_scaling(
        &self,
        cx: &mut Context<'_>,
        view: &AppView,
        before: Option<&AppView>,
    ) -> Verdict {
        let app = &view.definition.app;
        let count = view.instances;
        let now = cx.now();
        let Some(rules) = app.autoscale else {
            return Ok(());
        };
        let broken = |why: &str| Err((PROMISE, format!("{} scales to {count}, {why}", app.id)));
        let is_allowed = match count {
            0 => rules.min == 0 || app.instances == 0,
            _ => app.instances > 0 && (rules.min..=rules.max).contains(&count),
        };
        if !is_allowed {
            return broken("beyond its bounds");
        }
        let is_same =
            |old: &&AppView| old.definition == view.definition && old.deployment.is_none();
        let Some(before) = before.filter(|old| old.instances != count).filter(is_same) else {
            return Ok(());
        };
        if self.rescaled.as_ref() == Some(&app.id) && count == app.instances {
            return Ok(());
        }
        cx.probe(match count {
            0 => "services.app-sleeps",
            _ if before.instances == 0 => "services.app-woken",
            _ if before.instances < count => "services.scaled-up",
            _ => "services.scaled-down",
        });
        if count > before.instances {
            return Ok(());
        }
        let all = self.reports.values();
        let fresh = all.filter(|one| one.answered_at.is_none_or(|at| at + STALE >= now));
        let is_counted = count == 0 || rules.requests.is_some();
        if is_counted && fresh.clone().all(|one| one.level.is_none()) {
            return broken("although no requests were counted");
        }
        let is_measured = |id: &&TaskId| fresh.clone().any(|one| one.tasks.contains(id));
        let measured = before.tasks.keys().filter(is_measured).count();
        // An instance without a task has no CPU usage to measure, so require measurements only for
        // existing tasks.
        let placed = before
            .tasks
            .values()
            .filter(|task| task.kill.is_none() && !task.is_inactive)
            .count()
            .clamp(1, before.instances as usize);
        if rules.cpu.is_some() && measured < placed {
            return broken(&format!("although only {measured} tasks were measured"));
        }
        let window = if count == 0 { SLEEP_AFTER } else { DOWN_AFTER }.mul_f64(0.99);
        let recent = fresh.filter(|one| one.is_accepted && one.sent_at + window > now);
        match recent.filter_map(|one| one.level).max() {
            Some(level) if is_counted && level > count => broken(&format!("and needs {level}")),
            _ => Ok(()),
        }
    }

    /// Describes the app if its instance count does not match the load, which is constant after all
    /// faults are healed.
    pub fn difference(&self, view: &AppView) -> Option<String> {
        let app = &view.definition.app;
        // An app that is suspended (scaled to zero) is not autoscaled.
        if app.instances == 0 {
            return None;
        }
        let rules = app.autoscale?;
        let needed = self.level.clamp(rules.min, rules.max);
        let found = || format!("{} has {} instances, not {needed}", app.id, view.instances);
        (view.instances != needed).then(found)
    }
}
