//! Generates the random test inputs that create and change jobs.

use super::{Input, Inputs};
use crate::jobs::draw::pick;
use crate::jobs::lockstep::definitions;
use crate::jobs::reference::{Plan, Plans, Reference};
use std::collections::BTreeSet;
use tepui_core::time::Wall;
use tepui_jobs::{Counters, Intent, Job, JobName, Post, Trigger};

impl Inputs<'_> {
    pub(super) fn create(&mut self, reference: &Reference, name: &JobName) -> Input {
        let post = match self.posted.get(name) {
            Some(earlier) if self.rng.chance(2, 3) => earlier.clone(),
            _ => self.new_job(reference, name),
        };
        self.post(vec![post])
    }

    fn new_job(&mut self, reference: &Reference, name: &JobName) -> (Job, Option<Plan>) {
        let mut job = definitions::plain(name.clone());
        for feature in &self.mix.features {
            if self.rng.chance(2, 3) {
                feature(self.rng, &mut job);
            }
        }
        (self.mix.prepare)(self.rng, &mut job);
        let plan = self.set_trigger(reference, &mut job);
        (job, plan)
    }

    /// Gives the job a random trigger. Returns the plan if the trigger is a schedule.
    fn set_trigger(&mut self, reference: &Reference, job: &mut Job) -> Option<Plan> {
        // Choosing parents only among earlier names creates acyclic graphs with common ancestors.
        // Choosing among all names may create a cycle.
        let earlier = self.mix.names.iter().position(|name| *name == job.name)?;
        let mut candidates = &self.mix.names[..earlier];
        if !self.mix.is_stable && self.rng.chance(1, 6) {
            candidates = &self.mix.names;
        }
        job.trigger = Trigger::Manual;
        if !candidates.is_empty() && self.rng.chance(self.mix.children, 4) {
            let parents = (0..=self.rng.below(3)).map(|_| pick(self.rng, candidates).clone());
            job.trigger = Trigger::Parents(BTreeSet::from_iter(parents));
            return None;
        }
        let now = reference.shared.wall();
        self.rng
            .chance(4, 5)
            .then(|| definitions::plan(self.rng, now))
    }

    /// Reads a job as a client does, and changes one feature, its trigger, or nothing.
    pub(super) fn change(
        &mut self,
        reference: &Reference,
        name: &JobName,
        is_rescheduled: bool,
    ) -> Option<(Job, Option<Plan>)> {
        let model = reference.jobs.get(name)?;
        let mut job = Job::clone(&model.job);
        let plan = model.timetable.map(|all| match self.rng.below(3) {
            0 => all.plan,
            1 => all.shown(all.spent),
            _ => all.shown(self.rng.below(all.spent + 1)),
        });
        if !is_rescheduled {
            job.disabled &= self.rng.chance(1, 2);
            pick(self.rng, &self.mix.features)(self.rng, &mut job);
            return Some((job, plan));
        }
        let plan = match plan {
            Some(plan) if self.rng.chance(1, 2) => Some(definitions::similar_plan(self.rng, plan)),
            _ => self.set_trigger(reference, &mut job),
        };
        Some((job, plan))
    }

    pub(super) fn post_several(&mut self, reference: &Reference) -> Input {
        let mut names = self.mix.names.clone();
        if self.rng.chance(1, 6) {
            names.push(names[0].clone());
        }
        self.rng.shuffle(&mut names);
        names.truncate(2 + self.rng.below(4) as usize);
        let posts = names
            .iter()
            .map(|name| self.new_job(reference, name))
            .collect();
        self.post(posts)
    }

    pub(super) fn post(&mut self, jobs: Vec<(Job, Option<Plan>)>) -> Input {
        let mut posts = Vec::new();
        let mut plans = Plans::new();
        for (mut job, plan) in jobs {
            if let Some(plan) = plan {
                job.trigger = Trigger::Schedule(plan.schedule());
                plans.insert(job.name.clone(), plan);
            }
            self.posted.insert(job.name.clone(), (job.clone(), plan));
            let mut post = Post::from(job);
            if self.rng.chance(1, 6) {
                post.counters = Counters {
                    success_count: self.rng.below(2),
                    error_count: 4,
                    errors_since_last_success: self.rng.below(4),
                    last_success: None,
                    last_error: Some(Wall(1)),
                };
            }
            posts.push(post);
        }
        Input::Intent(Intent::Post(posts), plans)
    }
}
