//! Predicts whether a change of apps fits into the cluster.

mod run;

use crate::available::Available;
use crate::named::NamedVolumes;
use crate::orders::Question;
use crate::progress::Progress;
use crate::work::Work;
use crate::{Capacity, Error, Name, Preempted, Uncertainty, Verdict};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::rc::Rc;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::placement::step::{Counts, Hold, Limits, Step, Tally, next_step};
use tepui_apps::placement::{AppPlacement, UpgradeLimits};
use tepui_apps::{
    ActionKind, AppDifference, Change, Changed, Definition, Intent, PathId, Services,
};
use tepui_core::access::Rights;
use tepui_core::ids::FrameworkId;
use tepui_core::resources::Resources;
use tepui_export::Framework;

/// The prediction for a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prediction {
    /// Whether the change fits.
    pub verdict: Verdict,
    /// How many instances the changed apps should have afterwards.
    pub instances: usize,
}

/// Whether to assume that users approve the rolling updates that wait for them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Approval {
    Pending,
    Given,
}

/// A change, and the deployment that its scheduler would start for it.
struct Planned<'a> {
    framework: &'a Framework,
    services: &'a Services,
    /// The named volumes after the change.
    volumes: &'a NamedVolumes,
    change: &'a Change,
    changed: &'a Changed,
    approval: Approval,
}

impl Planned<'_> {
    /// Returns the placement rules for the tasks of `app` during an action.
    fn placement(&self, app: &AppDifference, kind: ActionKind) -> AppPlacement {
        let definition = app
            .after
            .as_ref()
            .or(app.before.as_ref())
            .expect("an app exists before or after its change");
        let mut placement = self.services.placement_after(definition, Some(kind));
        let is_paused = self.changed.is_paused;
        let keeps_version = app
            .before
            .as_ref()
            .is_some_and(|before| before.app.same_tasks(&definition.app));
        // A held version is one whose rolling update waits for a user's approval. Scaling the app
        // does not approve it. A restart does, unless the restart begins paused.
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
            placement.paused_at = app
                .before
                .as_ref()
                .map(|definition| definition.app.instances as usize);
        }
        placement
    }
}

impl<'a> Capacity<'a> {
    /// Predicts whether there is capacity for all steps of a change's deployment.
    ///
    /// An export contains placeholders instead of commands, so a definition with its real command
    /// differs from the exported one and counts as a new version. To avoid that, pass the change
    /// through [`Capacity::keep_programs`] first.
    ///
    /// # Errors
    /// If the scheduler is unknown, or would reject the change.
    pub fn predict(
        &mut self,
        scheduler: &FrameworkId,
        change: &Change,
        force: bool,
    ) -> Result<Prediction, Error> {
        if let Some(work) = self.app_with_hidden_volume(scheduler, change) {
            // The scheduler of this export would refuse the change, unlike the real one.
            return Ok(Prediction {
                verdict: Verdict::CannotTell(Uncertainty::HiddenVolume(work.name.clone())),
                instances: work.wanted.max(1),
            });
        }
        let changed = self.plan(scheduler, change, force)?;
        let volumes = self.volumes_after(scheduler, change, &changed)?;
        let subjects = self.subjects(scheduler, change, &changed, &volumes, Approval::Pending)?;
        let is_held = subjects
            .iter()
            .any(|progress| progress.work.is_held || progress.stops_at_canaries);
        let refills = refills(&subjects);
        let mut prediction = self.prediction(subjects);
        if let Verdict::FitsByPreempting(victims) = &prediction.verdict {
            let definitions = changed.deployment.apps.iter().flat_map(|app| &app.after);
            if let Some(why) = Preempted::outlasting(victims, definitions.map(|one| &*one.app)) {
                prediction.verdict = Verdict::CannotTell(why);
            }
        }
        // The model keeps a service running during its step. Really the step may use its capacity,
        // and so may a waiting app, after which the service does not fit again.
        let stops = self.schedulers[scheduler].stops_for_steps(&changed.deployment);
        let depends_on_stop = match prediction.verdict {
            Verdict::CannotTell(_) => false,
            Verdict::Fits => !self.stuck.is_empty(),
            Verdict::FitsByPreempting(_) | Verdict::DoesNotFit(_) => true,
        };
        if depends_on_stop && !stops.is_empty() {
            prediction.verdict = Verdict::CannotTell(Uncertainty::Dependencies);
        }
        if !is_held || changed.is_paused || !prediction.verdict.fits() {
            return Ok(prediction);
        }
        let subjects = self.subjects(scheduler, change, &changed, &volumes, Approval::Given)?;
        let mut prediction = self.prediction(subjects.clone());
        if prediction.verdict.fits()
            && let Some(first) = refills.first()
        {
            // Instances of the previous version that start before the approval must be replaced
            // after it. This check counts them as if they never stopped, which overestimates the
            // demand. So if they do not fit, the verdict is "cannot tell" rather than "does not
            // fit".
            let name = first.work.name.clone();
            let mut both = [refills, subjects].concat();
            both.sort_by_key(|progress| progress.step);
            if !self.prediction(both).verdict.fits() {
                prediction.verdict = Verdict::CannotTell(Uncertainty::OpenDeployment(name));
            }
        }
        Ok(prediction)
    }

    /// Copies the export's placeholder commands into the definitions of a change, so that an app
    /// counts as unchanged unless something else differs. The apps in `replaced` are left as they
    /// are.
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

    /// Assumes that a change has been made, so that it takes its capacity first in all later
    /// predictions.
    ///
    /// # Errors
    /// As [`Capacity::predict`].
    pub fn assume(&mut self, scheduler: &FrameworkId, change: &Change) -> Result<(), Error> {
        let changed = self.plan(scheduler, change, true)?;
        let volumes = self.volumes_after(scheduler, change, &changed)?;
        let subjects = self.subjects(scheduler, change, &changed, &volumes, Approval::Given)?;
        self.add_earlier(subjects);
        self.volumes.insert(scheduler.clone(), volumes);
        Ok(())
    }

    /// An existing app that `change` names, and that mounts a volume which the export omits.
    fn app_with_hidden_volume(&self, scheduler: &FrameworkId, change: &Change) -> Option<&Work> {
        let is_named = |id: &str| match change {
            Change::Apps { apps, .. } => apps.iter().any(|(app, _)| app.as_str() == id),
            Change::Restart(app) => app.as_str() == id,
            _ => false,
        };
        let mut apps = self.apps.iter().map(|work| &**work);
        apps.find(|work| {
            work.has_hidden_volume && work.framework_id == *scheduler && is_named(&work.name.id)
        })
    }

    fn volumes_after(
        &self,
        scheduler: &FrameworkId,
        change: &Change,
        changed: &Changed,
    ) -> Result<Rc<NamedVolumes>, Error> {
        let current = &self.volumes[scheduler];
        let apps = changed.deployment.apps.iter();
        let mut definitions = apps.flat_map(|app| app.before.iter().chain(&app.after));
        if changed.volumes.is_empty() && !definitions.any(|one| one.app.has_mounts()) {
            return Ok(Rc::clone(current));
        }
        let after = self.schedulers[scheduler].with_volumes_after(change, self.agents.now());
        let after = after.map_err(Error::Refused)?;
        let volumes = NamedVolumes::of(self.framework(scheduler)?, &after);
        Ok(Rc::new(volumes))
    }

    pub(crate) fn plan(
        &self,
        id: &FrameworkId,
        change: &Change,
        force: bool,
    ) -> Result<Changed, Error> {
        let services = self
            .schedulers
            .get(id)
            .ok_or_else(|| Error::NoScheduler(id.clone()))?;
        let intent = Intent::of(change.clone(), force);
        let plan = services.plan(&intent, &Rights::all(), self.agents.now());
        let plan = plan.map_err(Error::Refused)?;
        match plan.blocked_by {
            Some(error) => Err(Error::Refused(error)),
            None => Ok(plan.changed.expect("the intent has a change")),
        }
    }

    /// Returns a progress record for each app that a planned change affects, in the order of the
    /// deployment's steps.
    fn subjects(
        &self,
        scheduler: &FrameworkId,
        change: &Change,
        changed: &Changed,
        volumes: &NamedVolumes,
        approval: Approval,
    ) -> Result<Vec<Progress>, Error> {
        let planned = Planned {
            framework: self.framework(scheduler)?,
            services: &self.schedulers[scheduler],
            volumes,
            change,
            changed,
            approval,
        };
        let deployment = &changed.deployment;
        let mut subjects = Vec::new();
        for (step, actions) in deployment.steps.iter().enumerate() {
            for action in actions.iter().filter(|one| one.kind != ActionKind::Start) {
                let found = deployment
                    .apps
                    .binary_search_by(|app| app.id.cmp(&action.app));
                let app = &deployment.apps[found.expect("each action has its app")];
                subjects.extend(self.subjects_of_action(&planned, app, action.kind, step));
            }
        }
        // Also include the submitted apps that the deployment does not change, because they may
        // still be waiting for capacity.
        if let Change::Apps { apps, .. } = change {
            for (id, _) in apps {
                let is_deployed = deployment.apps.iter().any(|app| app.id == *id);
                if !is_deployed && let Some(placement) = planned.services.placement(id) {
                    subjects.push(self.unchanged_subject(&planned, placement));
                }
            }
        }
        subjects.sort_by_key(|progress| progress.step);
        add_volumes(&planned, &mut subjects);
        Ok(subjects)
    }

    /// An app that a change names, but leaves as it is. Its open deployment continues.
    fn unchanged_subject(&self, planned: &Planned<'_>, placement: AppPlacement) -> Progress {
        let view = planned.services.app(&placement.definition.app.id);
        let is_deploying = view.is_some_and(|view| view.deployment.is_some());
        let mut work = self.work(planned, placement);
        // Only its missing instances are checked, not a rolling update or the other steps.
        if is_deploying {
            work.uncertainty_if_fits = Some(Uncertainty::OpenDeployment(work.name.clone()));
        }
        subject(work, ActionKind::Scale, 1)
    }

    /// Returns the placements that one deployment action requires. If the scheduler starts missing
    /// instances of the app's previous version before the canaries, the entry for the previous
    /// version comes first.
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
                planned
                    .services
                    .version_beside_canaries(planned.change, deployment, app, now);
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
            // The model cannot tell whether the previous or the new version gets each volume, so it
            // must not report a definite fit.
            Some(previous) if previous.has_volumes() || previous.has_mounts || work.has_mounts => {
                work.uncertainty_if_fits = Some(Uncertainty::OpenDeployment(previous.name));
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
        let Planned {
            framework,
            services,
            volumes,
            ..
        } = *planned;
        let rivals = volumes.rival_writers(services, &placement.definition.app);
        let mut work = Work::of_app(&self.agents, framework, services, volumes, placement);
        // The app waits for the previous writer, unless this change stops that without an approval.
        let is_stopped = |id: &PathId| {
            let mut apps = planned.changed.deployment.apps.iter();
            let has_canaries = |after: &Arc<Definition>| after.app.rollout.canaries > 0;
            apps.any(|app| app.id == *id && !app.after.as_ref().is_some_and(has_canaries))
        };
        if let Some(rival) = rivals.iter().find(|id| !is_stopped(id)) {
            work.uncertainty_if_fits = Some(Uncertainty::OpenDeployment(Name {
                id: rival.as_str().into(),
                scheduler: work.name.scheduler.clone(),
            }));
        }
        work
    }

    /// Returns the placement rules for an app's previous version, if the scheduler starts more
    /// instances of that version before it starts the canaries.
    fn refill(
        &self,
        planned: &Planned<'_>,
        previous: &Arc<Definition>,
        next: &AppPlacement,
    ) -> Option<Work> {
        // Count only the instances of the previous version as staying. Any other old instance is a
        // canary of an abandoned version, and will be replaced.
        let mut placement = planned.services.placement_after(previous, None);
        let all = placement.instances.iter();
        let staying = all.filter(|instance| !instance.task.is_outdated).count();
        let counts = Counts {
            old: Tally::all_ready(staying),
            ..Counts::default()
        };
        let limits = Limits {
            wanted: next.wanted,
            upgrade: UpgradeLimits::of(&next.definition.app, next.wanted),
            hold: Some(Hold::for_canaries(next.canaries)),
            ..Limits::default()
        };
        match next_step(&counts, &limits) {
            Step::Refill(lost) if !previous.app.every_agent => {
                placement.wanted = placement.instances.len() + lost;
            }
            _ => return None,
        }
        let work = self.work(planned, placement);
        // If the previous version cannot start at all, the canaries do not wait for it, so leave it
        // out.
        if work.why_blocked.is_none() {
            Some(work)
        } else {
            None
        }
    }

    /// Returns the apps of all changes passed to [`Capacity::assume`], followed by `subjects`, the
    /// apps of the new change. The steps of `subjects` are renumbered to come after all earlier
    /// steps. An app that is in both lists keeps only its new entry.
    fn after_earlier(&self, mut subjects: Vec<Progress>) -> Vec<Progress> {
        let first_step = self.earlier.last().map_or(0, |last| last.step + 1);
        for progress in &mut subjects {
            progress.step += first_step;
        }
        let mut all = self.earlier.clone();
        all.retain(|earlier| {
            !subjects
                .iter()
                .any(|progress| progress.work.is_same_app(&earlier.work))
        });
        all.extend(subjects);
        all
    }

    /// Predicts a deployment whose apps wait only for earlier steps of its plan, and keep what they
    /// take.
    pub(crate) fn prediction_by_ranks(&self, subjects: Vec<Progress>) -> Prediction {
        // An app can occur twice, once for its previous version and once for its new version. The
        // map keeps the later entry, which is for the new version.
        let goals = subjects
            .iter()
            .filter(|progress| !progress.work.is_volume)
            .map(|progress| (&progress.work.name, progress.work.wanted));
        let instances = BTreeMap::from_iter(goals).into_values().sum();
        let subjects = self.after_earlier(subjects);
        let mut available = Available::new(&self.agents);
        for set in subjects.iter().filter_map(|one| one.work.new_set.as_ref()) {
            available.placing.add(set);
        }
        // Apps that start waiting in the same step get offers in the order of their ids, unless
        // some must wait for their volumes first.
        let is_ordered = !available.placing.has_pending()
            && subjects.iter().all(|one| {
                let mut waiting = self.stuck.iter().chain(&self.advancing);
                !one.has_kills() && !waiting.any(|other| other.work.is_same_app(&one.work))
            });
        let mut hidden = Resources::EMPTY;
        // Tasks that are already waiting do not fit into the current free capacity, but they
        // compete for the resources that killed tasks release.
        if self.frees_for_others(&subjects) {
            hidden = self.waiting_before(&subjects);
        }
        let verdict = self.decide(Question {
            available,
            subjects,
            is_ordered,
            hidden,
            has_retries: false,
        });
        Prediction { verdict, instances }
    }

    fn add_earlier(&mut self, subjects: Vec<Progress>) {
        self.earlier = self.after_earlier(subjects);
        for progress in &mut self.earlier {
            progress.goal = None;
        }
    }

    fn framework(&self, id: &FrameworkId) -> Result<&'a Framework, Error> {
        let mut all = self.agents.export.frameworks.iter();
        let found = all.find(|framework| framework.info.id.as_ref() == Some(id));
        found.ok_or_else(|| Error::NoScheduler(id.clone()))
    }
}

/// Appends the changed named volumes that need space, unless an app in `subjects` waits for them.
/// They are no part of the deployment, so they may get their space until its last step.
fn add_volumes(planned: &Planned<'_>, subjects: &mut Vec<Progress>) {
    let launching = subjects.iter().filter(|one| one.missing() > 0);
    let awaited = launching.filter_map(|one| one.work.new_set.as_ref());
    let mut covered: BTreeSet<PathId> = awaited.flat_map(|set| set.volumes.clone()).collect();
    let step = subjects.last().map_or(0, |last| last.step + 2);
    for (index, volume) in planned.changed.volumes.iter().enumerate() {
        if let Some(set) = planned.volumes.set_of(&volume.id)
            && !covered.contains(&volume.id)
        {
            covered.extend(set.volumes.iter().cloned());
            // With a step for each, their order needs no trials.
            let work = set.as_work(planned.framework);
            subjects.push(subject(work, ActionKind::Scale, step + 2 * index));
        }
    }
}

/// Returns copies of those `subjects` that start missing instances of an app's previous version
/// while its update waits for approval. The copies have their goal removed, so their only effect is
/// to compete for capacity.
fn refills(subjects: &[Progress]) -> Vec<Progress> {
    let mut refills = Vec::new();
    for one in subjects {
        // A held app is described by its previous version, although it has the step of a new one.
        let first_half = step_of_previous(deployment_step(one.step));
        let is_previous_version = one.step == first_half || one.work.is_held;
        if is_previous_version && !one.work.is_volume && one.missing() > 0 {
            let mut refill = one.clone();
            refill.goal = None;
            refill.step = first_half;
            refills.push(refill);
        }
    }
    refills
}

/// Each deployment step is split into two steps. In the first, the missing instances of the
/// previous app versions start. In the second, the new versions start. Returns the number of the
/// first of these two steps.
const fn step_of_previous(step: usize) -> usize {
    2 * step
}

const fn step_of_own(step: usize) -> usize {
    2 * step + 1
}

/// The reverse of [`step_of_previous`] and [`step_of_own`].
const fn deployment_step(half: usize) -> usize {
    half / 2
}

fn subject(mut work: Work, action: ActionKind, step: usize) -> Progress {
    if action == ActionKind::Stop {
        work.wanted = 0;
        work.limits = UpgradeLimits::default();
        work.canaries = 0;
        work.why_blocked = None;
        work.new_set = None;
        work.uncertainty_if_fits = None;
    }
    let goal = work.wanted;
    let mut progress = Progress::new(&Rc::new(work));
    progress.step = step;
    progress.goal = Some(goal);
    // Scaling is complete even if some tasks still wait to be moved off their agents, so such tasks
    // count towards its goal.
    progress.accepts_old = action == ActionKind::Scale;
    progress
}
