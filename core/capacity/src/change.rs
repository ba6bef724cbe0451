//! Whether a change of apps, or a run of a job, fits.

use crate::orders::Question;
use crate::progress::Progress;
use crate::room::Room;
use crate::work::Work;
use crate::{Capacity, Doubt, Error, Verdict};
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
use tepui_services::{ActionKind, AppDifference, Change, Changed, Definition, PathId, Services};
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

/// A change, and the deployment that its scheduler would start for it.
struct Planned<'a> {
    framework: &'a Framework,
    services: &'a Services,
    change: &'a Change,
    changed: &'a Changed,
    approval: Approval,
}

impl Planned<'_> {
    /// The rules for the tasks of `app` during an action.
    fn placement(&self, app: &AppDifference, kind: ActionKind) -> AppPlacement {
        let definition = app
            .after
            .as_ref()
            .or(app.before.as_ref())
            .expect("an app exists before or after its change");
        let mut placement = self.services.placement_after(definition, Some(kind));
        let is_paused = self.changed.is_paused;
        let keeps_version =
            (app.before.as_ref()).is_some_and(|before| before.app.same_tasks(&definition.app));
        // Scaling does not approve a held version. A restart does, unless it begins paused.
        let is_restart = matches!(self.change, Change::Restart(_));
        let stays_held = keeps_version && (is_paused || !is_restart);
        if self.approval == Approval::Pending
            && kind == ActionKind::Restart
            && stays_held
            && let Some(mut held) = self.services.placement_until_approval(&app.id)
        {
            held.wanted = placement.wanted;
            placement = held;
        }
        if is_paused && kind == ActionKind::Scale {
            placement.paused_at = app.before.as_ref().map(|one| one.app.instances as usize);
        }
        placement
    }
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
        let refills = refills(&subjects);
        let prediction = self.prediction(subjects);
        if !is_held || changed.is_paused || prediction.verdict != Verdict::Fits {
            return Ok(prediction);
        }
        let subjects = self.subjects(scheduler, change, &changed, Approval::Given)?;
        let mut prediction = self.prediction(subjects.clone());
        if prediction.verdict == Verdict::Fits
            && let Some(first) = refills.first()
        {
            // The instances that start before the approval must be replaced after it. They are
            // counted as if they never stopped, so a lack of capacity is only possible.
            let name = first.work.name.clone();
            let mut both = [refills, subjects].concat();
            both.sort_by_key(|one| one.step);
            if self.prediction(both).verdict != Verdict::Fits {
                prediction.verdict = Verdict::CannotTell(Doubt::OpenDeployment(name));
            }
        }
        Ok(prediction)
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
        let services = self
            .schedulers
            .get_mut(id)
            .ok_or_else(|| Error::NoScheduler(id.clone()))?;
        let planned = services.plan(change, force, self.agents.now());
        planned.map_err(Error::Refused)
    }

    /// The apps of a planned change, in the order of their steps.
    fn subjects(
        &self,
        scheduler: &FrameworkId,
        change: &Change,
        changed: &Changed,
        approval: Approval,
    ) -> Result<Vec<Progress>, Error> {
        let planned = Planned {
            framework: self.framework(scheduler)?,
            services: &self.schedulers[scheduler],
            change,
            changed,
            approval,
        };
        let deployment = &changed.deployment;
        let mut subjects = Vec::new();
        for (step, actions) in deployment.steps.iter().enumerate() {
            for action in actions.iter().filter(|one| one.kind != ActionKind::Start) {
                let found = (deployment.apps).binary_search_by(|app| app.id.cmp(&action.app));
                let app = &deployment.apps[found.expect("each action has its app")];
                subjects.extend(self.subjects_of_action(&planned, app, action.kind, step));
            }
        }
        // Nothing changes for these apps, but they may be waiting for capacity.
        if let Change::Apps { apps, .. } = change {
            for (id, _) in apps {
                let is_deployed = deployment.apps.iter().any(|app| app.id == *id);
                if !is_deployed && let Some(placement) = planned.services.placement(id) {
                    subjects.push(subject(
                        self.work(&planned, placement),
                        ActionKind::Scale,
                        1,
                    ));
                }
            }
        }
        subjects.sort_by_key(|one| one.step);
        Ok(subjects)
    }

    /// The app of one action. Its previous version comes first, if the scheduler starts missing
    /// instances of that before the canaries.
    fn subjects_of_action(
        &self,
        planned: &Planned<'_>,
        app: &AppDifference,
        kind: ActionKind,
        step: usize,
    ) -> Vec<Progress> {
        let mut placement = planned.placement(app, kind);
        self.agents.spend(placement.instances.len() as u64);
        let mut refill = None;
        if kind == ActionKind::Restart && !placement.is_held {
            let deployment = &planned.changed.deployment;
            let now = self.agents.now();
            let previous =
                (planned.services).version_beside_canaries(planned.change, deployment, app, now);
            placement.canaries = 0;
            if let Some(previous) = previous {
                let canaries = placement.definition.app.rollout.canaries as usize;
                placement.canaries = placement.wanted.min(canaries);
                if planned.approval == Approval::Pending {
                    refill = self.refill(planned, &previous, &placement);
                }
            }
        }
        let mut work = self.work(planned, placement);
        match refill {
            None => Vec::from([subject(work, kind, step_of_own(step))]),
            // Which version gets which volume is not modelled.
            Some(previous) if previous.has_volumes() => {
                work.doubt_if_fits = Some(Doubt::OpenDeployment(previous.name));
                Vec::from([subject(work, kind, step_of_own(step))])
            }
            Some(previous) => {
                let mut own = subject(work, kind, step_of_own(step));
                own.stops_at_canaries = true;
                Vec::from([
                    subject(previous, ActionKind::Scale, step_of_previous(step)),
                    own,
                ])
            }
        }
    }

    fn work(&self, planned: &Planned<'_>, placement: AppPlacement) -> Work {
        Work::of_app(&self.agents, planned.framework, planned.services, placement)
    }

    /// The previous version of an app, if that gets further instances before the canaries start.
    fn refill(
        &self,
        planned: &Planned<'_>,
        previous: &Arc<Definition>,
        next: &AppPlacement,
    ) -> Option<Work> {
        let capacity = UpgradeLimits::of(&next.definition.app, next.wanted).capacity;
        let wanted = next.wanted.min(capacity.saturating_sub(next.canaries));
        // Other old instances are the canaries of an abandoned version, and are replaced.
        let mut placement = planned.services.placement_after(previous, None);
        let all = placement.instances.iter();
        let staying = all.filter(|one| !one.task.is_outdated).count();
        if staying >= wanted || previous.app.every_agent {
            return None;
        }
        placement.wanted = wanted + (placement.instances.len() - staying);
        let work = self.work(planned, placement);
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
            hidden = self.waiting.clone();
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

/// The subjects that start instances of a previous version before an approval, as mere rivals.
fn refills(subjects: &[Progress]) -> Vec<Progress> {
    let mut refills = Vec::new();
    for one in subjects {
        let is_previous = one.work.is_held || one.step == step_of_previous(one.step / 2);
        if is_previous && one.missing() > 0 {
            let mut refill = one.clone();
            refill.goal = None;
            refill.step = step_of_previous(one.step / 2);
            refills.push(refill);
        }
    }
    refills
}

/// In each step of a deployment, previous versions get their missing instances first.
const fn step_of_previous(step: usize) -> usize {
    2 * step
}

const fn step_of_own(step: usize) -> usize {
    2 * step + 1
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
