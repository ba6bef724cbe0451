//! The random actions that the simulated owners of jobs take on their jobs.

use super::{Owners, RequestKind};
use crate::jobs::model::{BY_HAND, Change, Model};
use crate::jobs::{Context, draw, plans, report, words};
use tepui_jobs::{Intent, Job, JobName, Orphans, Schedule, Trigger};

/// Checks the plan of `intent` on a copy of the leader, and sends it. Returns the request's id.
fn send(cx: &mut Context<'_>, intent: Intent) -> u64 {
    if let Some((jobs, now)) = cx.leader().zip(cx.leader_now()) {
        let result = plans::check(jobs, now, &intent);
        cx.probe("jobs.plan-compared");
        report(cx, result);
    }
    cx.request(intent.into())
}

impl Owners {
    pub(super) fn act(&mut self, cx: &mut Context<'_>) {
        let idle = self.names(|one| one.exists() && one.pending.is_none());
        let is_unused = |name: &JobName| self.open.values().all(|(other, _)| other != name);
        let deleted = self.names(|one| one.is_deleted && is_unused(&one.job.name));
        let missing = self.settings.jobs - self.models.len();
        let is_eager = self.settings.jepsen || self.settings.zoned || idle.is_empty();
        if missing > 0 && (is_eager || self.rng.chance(2, 3)) {
            for _ in 0..if self.settings.zoned { missing } else { 1 } {
                let name = JobName::new(&format!("job-{}", self.models.len()));
                self.create(cx, name.expect("it is a name"), &idle);
            }
        } else if !deleted.is_empty() && self.rng.chance(2, 3) {
            let name = draw::pick(&mut self.rng, &deleted).clone();
            self.create(cx, name, &idle);
        } else if !self.settings.jepsen && !idle.is_empty() {
            // Prefer jobs with a running task, because changes to them are the most likely to
            // expose bugs.
            let busy = self.names(|one| one.running > 0 && idle.contains(&one.job.name));
            let is_busy = !busy.is_empty() && self.rng.chance(1, 2);
            let name = draw::pick(&mut self.rng, if is_busy { &busy } else { &idle });
            self.change(cx, name);
        }
    }

    fn names(&self, is_chosen: impl Fn(&Model) -> bool) -> Vec<JobName> {
        let chosen = self.models.values().filter(|model| is_chosen(model));
        chosen.map(|model| model.job.name.clone()).collect()
    }

    /// Creates a job. `name` is either new, or the name of a deleted job.
    fn create(&mut self, cx: &mut Context<'_>, name: JobName, parents: &[JobName]) {
        let rng = &mut self.rng;
        let now = cx.wall().0;
        let hosts: Vec<&str> = cx.usable_agents().into_values().collect();
        let mut model = match (self.settings.jepsen, self.settings.zoned) {
            (true, _) => draw::jepsen(rng, name.clone(), now),
            (false, true) => draw::zoned(rng, name.clone(), now),
            (false, false) => draw::any(rng, name.clone(), now, parents, &hosts),
        };
        if let Some(previous) = self.models.remove(&name) {
            cx.probe("jobs.posted-again");
            model.generation = previous.generation + 1;
            model.launches = previous.launches;
        }
        model.label();
        cx.note(|| format!("create {}", words::job(&model.job)));
        self.models.insert(name, model);
    }

    fn change(&mut self, cx: &mut Context<'_>, name: &JobName) {
        let is_child = |model: &Model| model.job.trigger.parents().any(|one| one == name);
        // A job with a time zone can only be created while the clocks are correct, so never delete
        // one.
        let is_kept = self.settings.zoned || self.models.values().any(is_child);
        let model = self.models.get_mut(name).expect("the job was created");
        match self.rng.below(12) {
            choice if model.job.disabled || choice == 0 => {
                cx.note(|| format!("set disabled of {name} to {}", !model.job.disabled));
                model.job.disabled = !model.job.disabled;
                model.was_disabled = true;
                model.pending = Some(Change::Switch);
            }
            1 | 2 if !is_kept => {
                cx.note(|| format!("delete {name}"));
                model.pending = Some(Change::Delete);
            }
            3 => {
                cx.note(|| format!("kill {name}"));
                model.kills = (model.kills.0 + 1, model.kills.1 + 1);
                let leader = if cx.is_stored() { cx.leader() } else { None };
                let status = leader.and_then(|jobs| jobs.job(name.as_str()));
                let run = status
                    .and_then(|status| status.runs().last())
                    .map(|run| run.id);
                let id = send(cx, Intent::Kill { name: name.clone() });
                self.open.insert(id, (name.clone(), RequestKind::Kill(run)));
            }
            4..=6 => {
                cx.note(|| format!("run {name} by hand"));
                model.manual.0 += 1;
                let job = name.clone();
                let arguments = BY_HAND.to_owned();
                let id = send(
                    cx,
                    Intent::Run {
                        name: job,
                        arguments,
                    },
                );
                self.open.insert(id, (name.clone(), RequestKind::Run));
            }
            choice => {
                // Simulate a client that reads a job and posts it back, with or without changes.
                if choice > 8 {
                    draw::revise(&mut self.rng, &mut model.job);
                    model.label();
                    cx.note(|| format!("change {}", words::job(&model.job)));
                }
                let leader = if cx.is_stored() { cx.leader() } else { None };
                let status = leader.and_then(|jobs| jobs.job(name.as_str()));
                let shown = status.and_then(|status| status.schedule_text());
                let zone = model.job.trigger.schedule().map_or("", Schedule::zone);
                let shown = shown.map(|text| Schedule::parse(&text, zone).expect("it was shown"));
                model.pending = Some(Change::Post(shown));
            }
        }
    }

    /// Sends the changes that are neither acknowledged nor in flight.
    pub(super) fn send_changes(&mut self, cx: &mut Context<'_>) {
        for (name, model) in &self.models {
            let is_open = |(job, asked): &(JobName, RequestKind)| {
                job == name && *asked == RequestKind::Change
            };
            let intent = match &model.pending {
                None => continue,
                Some(_) if self.open.values().any(is_open) => continue,
                Some(Change::Switch) if model.created.is_none() => {
                    Intent::Post(vec![model.job.clone().into()])
                }
                Some(Change::Switch) => Intent::SetDisabled {
                    name: name.clone(),
                    disabled: model.job.disabled,
                },
                Some(Change::Post(shown)) => {
                    let job = model.job.clone();
                    let trigger = shown.clone().map_or(job.trigger.clone(), Trigger::Schedule);
                    Intent::Post(vec![Job { trigger, ..job }.into()])
                }
                Some(Change::Delete) => Intent::Delete {
                    name: name.clone(),
                    orphans: Orphans::Refuse,
                },
            };
            self.open
                .insert(send(cx, intent), (name.clone(), RequestKind::Change));
        }
    }
}
