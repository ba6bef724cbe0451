//! Whether a change of apps, or a run of a job, fits.

use crate::orders::Question;
use crate::progress::Progress;
use crate::room::Room;
use crate::work::Work;
use crate::{Capacity, Error, Verdict};
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;
use tepui_core::ids::FrameworkId;
use tepui_core::resources::Resources;
use tepui_export::Framework;
use tepui_jobs::Job;
use tepui_services::placement::{AppPlacement, UpgradeLimits};
use tepui_services::{ActionKind, Change, Changed, Definition, PathId, Services};
use tepui_workload::Census;

/// The answer about a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prediction {
    /// Whether it fits.
    pub verdict: Verdict,
    /// How many instances its apps should have afterwards.
    pub instances: usize,
}

/// How far the upgrades go that wait for a person.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Approval {
    Pending,
    Given,
}

impl<'a> Capacity<'a> {
    /// Whether the deployment of a change would find room for all its steps.
    ///
    /// An export has no commands, so a whole definition counts as a new version, unless it has gone
    /// through [`Capacity::keep_programs`].
    ///
    /// # Errors
    /// If the scheduler is unknown, or would refuse the change.
    pub fn predict(
        &mut self,
        scheduler: &FrameworkId,
        change: &Change,
        force: bool,
    ) -> Result<Prediction, Error> {
        let changed = self.plan(scheduler, change, force)?;
        let subjects = self.subjects(scheduler, change, &changed, Approval::Pending)?;
        let is_held = (subjects.iter()).any(|one| one.work.is_held || one.stops_at_canaries);
        let prediction = self.prediction(subjects);
        if !is_held || changed.is_paused || prediction.verdict != Verdict::Fits {
            return Ok(prediction);
        }
        let subjects = self.subjects(scheduler, change, &changed, Approval::Given)?;
        Ok(self.prediction(subjects))
    }

    /// Gives the definitions in a change the commands of the export, so that an app counts as
    /// unchanged unless something else differs. `replaced` are left as they are.
    pub fn keep_programs(&self, scheduler: &FrameworkId, change: &mut Change, replaced: &[PathId]) {
        let Some(services) = self.schedulers.get(scheduler) else {
            return;
        };
        change.each_app(&mut |app| {
            let current = services.app(&app.id);
            let program = current
                .as_ref()
                .and_then(|one| one.definition.app.program());
            if let Some(program) = program
                && !replaced.contains(&app.id)
            {
                app.take_program();
                app.set_program(program);
            }
        });
    }

    /// Lets a change take its room before the changes and runs of all later questions.
    ///
    /// # Errors
    /// As [`Capacity::predict`].
    pub fn assume(&mut self, scheduler: &FrameworkId, change: &Change) -> Result<(), Error> {
        let changed = self.plan(scheduler, change, true)?;
        let subjects = self.subjects(scheduler, change, &changed, Approval::Given)?;
        self.add_earlier(subjects);
        Ok(())
    }

    fn plan(&mut self, id: &FrameworkId, change: &Change, force: bool) -> Result<Changed, Error> {
        let services = self.schedulers.get_mut(id);
        let services = services.ok_or_else(|| Error::NoScheduler(id.clone()))?;
        let planned = services.plan(change, force, self.agents.now());
        planned.map_err(Error::Refused)
    }

    /// The apps of a planned change.
    fn subjects(
        &self,
        scheduler: &FrameworkId,
        change: &Change,
        changed: &Changed,
        approval: Approval,
    ) -> Result<Vec<Progress>, Error> {
        let (framework, deployment) = (self.framework(scheduler)?, &changed.deployment);
        let services = &self.schedulers[scheduler];
        let mut subjects = Vec::new();
        for (step, actions) in deployment.steps.iter().enumerate() {
            for action in actions.iter().filter(|one| one.kind != ActionKind::Start) {
                let found = (deployment.apps).binary_search_by(|app| app.id.cmp(&action.app));
                let app = &deployment.apps[found.expect("each action has its app")];
                let definition = app.after.as_ref().or(app.before.as_ref());
                let definition = definition.expect("an app exists before or after its change");
                let mut placement = services.placement_after(definition, Some(action.kind));
                let keeps_version = (app.before.as_ref())
                    .is_some_and(|before| before.app.same_tasks(&definition.app));
                if approval == Approval::Pending
                    && action.kind == ActionKind::Restart
                    && keeps_version
                    && (changed.is_paused || !matches!(change, Change::Restart(_)))
                    && let Some(mut held) = services.placement_until_approval(&app.id)
                {
                    held.wanted = placement.wanted;
                    placement = held;
                }
                self.agents.spend(placement.instances.len() as u64);
                if changed.is_paused && action.kind == ActionKind::Scale {
                    placement.paused_at = app.before.as_ref().map(|one| one.app.instances as usize);
                }
                let mut refill = None;
                if action.kind == ActionKind::Restart && !placement.is_held {
                    let now = self.agents.now();
                    let previous = services.version_beside_canaries((change, deployment), app, now);
                    let canaries = previous
                        .as_ref()
                        .map_or(0, |_| definition.app.rollout.canaries);
                    placement.canaries = placement.wanted.min(canaries as usize);
                    if approval == Approval::Pending
                        && let Some(previous) = previous
                    {
                        refill = self.refill(framework, services, &previous, &placement);
                    }
                }
                let work = Work::of_app(&self.agents, framework, services, placement);
                let mut own = subject(work, action.kind, 2 * step + 1);
                if let Some(refill) = refill {
                    subjects.push(subject(refill, ActionKind::Scale, 2 * step));
                    own.stops_at_canaries = true;
                }
                subjects.push(own);
            }
        }
        // Nothing changes for these apps, but they may be waiting for room.
        if let Change::Apps { apps, .. } = change {
            for (id, _) in apps {
                let is_deployed = deployment.apps.iter().any(|app| app.id == *id);
                if !is_deployed && let Some(placement) = services.placement(id) {
                    let work = Work::of_app(&self.agents, framework, services, placement);
                    subjects.push(subject(work, ActionKind::Scale, 1));
                }
            }
        }
        subjects.sort_by_key(|one| one.step);
        Ok(subjects)
    }

    /// The previous version of an app, if that gets further instances before the canaries start.
    fn refill(
        &self,
        framework: &Framework,
        services: &Services,
        previous: &Arc<Definition>,
        next: &AppPlacement,
    ) -> Option<Work> {
        let capacity = UpgradeLimits::of(&next.definition.app, next.wanted).capacity;
        let wanted = next.wanted.min(capacity.saturating_sub(next.canaries));
        // Other old instances are the canaries of an abandoned version, and are replaced.
        let mut placement = services.placement_after(previous, None);
        let all = placement.instances.iter();
        let staying = all.filter(|one| !one.task.is_outdated).count();
        if staying >= wanted || previous.app.is_resident() || previous.app.every_agent {
            return None;
        }
        placement.wanted = wanted + (placement.instances.len() - staying);
        let work = Work::of_app(&self.agents, framework, services, placement);
        // The canaries do not wait for a version that cannot start.
        work.why_blocked.is_none().then_some(work)
    }

    /// Puts the steps of `subjects` after those of the changes that are assumed.
    fn after_earlier(&self, mut subjects: Vec<Progress>) -> Vec<Progress> {
        let first_step = self.earlier.last().map_or(0, |last| last.step + 1);
        for progress in &mut subjects {
            progress.step += first_step;
        }
        let mut all = self.earlier.clone();
        all.retain(|earlier| {
            !subjects
                .iter()
                .any(|one| one.work.is_same_app(&earlier.work))
        });
        all.extend(subjects);
        all
    }

    fn prediction(&self, subjects: Vec<Progress>) -> Prediction {
        // An app's own entry follows that of its previous version.
        let goals = subjects.iter().map(|one| (&one.work.name, one.work.wanted));
        let instances = BTreeMap::from_iter(goals).into_values().sum();
        let subjects = self.after_earlier(subjects);
        // Apps that begin to wait in the same step are served in the order of their ids.
        let is_ordered = subjects.iter().all(|one| {
            let mut waiting = self.stuck.iter().chain(&self.advancing);
            !one.has_kills() && !waiting.any(|other| other.work.is_same_app(&one.work))
        });
        let mut hidden = Resources::EMPTY;
        // What waits has no use for the room that is free now.
        if subjects.iter().any(Progress::has_kills) {
            hidden = crate::quota::plain(&self.agents.export.waiting);
        }
        let verdict = self.decide(&Question {
            room: Room::new(&self.agents),
            subjects,
            is_ordered,
            hidden,
        });
        Prediction { verdict, instances }
    }

    /// Whether one run of a job would start now. The job must be valid.
    ///
    /// # Errors
    /// If the scheduler is unknown.
    pub fn run(&self, scheduler: &FrameworkId, job: &Job) -> Result<Verdict, Error> {
        let subjects = Vec::from([self.subject_of_run(scheduler, job)?]);
        Ok(self.prediction(subjects).verdict)
    }

    /// Like [`Capacity::assume`], for a run that has not ended by then.
    ///
    /// # Errors
    /// If the scheduler is unknown.
    pub fn assume_run(&mut self, scheduler: &FrameworkId, job: &Job) -> Result<(), Error> {
        self.add_earlier(Vec::from([self.subject_of_run(scheduler, job)?]));
        Ok(())
    }

    fn add_earlier(&mut self, subjects: Vec<Progress>) {
        self.earlier = self.after_earlier(subjects);
        for progress in &mut self.earlier {
            progress.goal = None;
        }
    }

    fn subject_of_run(&self, scheduler: &FrameworkId, job: &Job) -> Result<Progress, Error> {
        let framework = self.framework(scheduler)?;
        let role = framework.info.roles.first().cloned().unwrap_or_default();
        let mut census = Census::new(&job.constraints);
        // Otherwise the run waits until the previous one has ended.
        if job.concurrent {
            for task in framework.tasks.iter().filter(|task| job.has_task(&task.id)) {
                if let Some(agent) = self.agents.index(&task.agent_id) {
                    census.add(&self.agents.all[agent].agent);
                }
            }
        }
        let mut work = Work::new(framework, job.name.as_str(), role, job.needs(), 1);
        work.census = RefCell::new(census);
        work.note_secrets(&self.agents, job.secrets.names());
        work.note_gaps(&self.agents);
        Ok(subject(work, ActionKind::Scale, 0))
    }

    fn framework(&self, id: &FrameworkId) -> Result<&'a Framework, Error> {
        let mut all = self.agents.export.frameworks.iter();
        let found = all.find(|framework| framework.info.id.as_ref() == Some(id));
        found.ok_or_else(|| Error::NoScheduler(id.clone()))
    }
}

fn subject(mut work: Work, action: ActionKind, step: usize) -> Progress {
    if action == ActionKind::Stop {
        work.wanted = 0;
        work.limits = UpgradeLimits::default();
        work.canaries = 0;
        work.why_blocked = None;
        work.doubt_if_fits = None;
    }
    let goal = work.wanted;
    let mut progress = Progress::new(&Rc::new(work));
    progress.step = step;
    progress.goal = Some(goal);
    // A task that only waits to leave its agent does not hold a scaling up.
    progress.accepts_old = action == ActionKind::Scale;
    progress
}
