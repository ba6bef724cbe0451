//! Whether a change of apps, or a run of a job, fits.

use crate::orders::Question;
use crate::progress::Progress;
use crate::room::Room;
use crate::work::Work;
use crate::{Capacity, Doubt, Error, Verdict};
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::cell::RefCell;
use tepui_core::ids::FrameworkId;
use tepui_core::resources::Resources;
use tepui_export::Framework;
use tepui_jobs::Job;
use tepui_services::placement::UpgradeLimits;
use tepui_services::{ActionKind, Change, Changed};
use tepui_workload::Census;

/// The answer about a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prediction {
    /// Whether it fits.
    pub verdict: Verdict,
    /// How many instances its apps should have afterwards.
    pub instances: usize,
}

impl<'a> Capacity<'a> {
    /// Whether the deployment of a change would find room for all its steps.
    ///
    /// An export has no commands, so a whole definition counts as a new version even if only its
    /// instances differ. A caller that knows better asks about scaling instead.
    ///
    /// # Errors
    /// If the scheduler is unknown, or would refuse the change.
    pub fn predict(
        &mut self,
        scheduler: &FrameworkId,
        change: &Change,
        force: bool,
    ) -> Result<Prediction, Error> {
        let framework = self.framework(scheduler)?;
        let services = self.schedulers.get_mut(scheduler);
        let services = services.ok_or_else(|| Error::NoScheduler(scheduler.clone()))?;
        let planned = services.plan(change, force, self.agents.now());
        let Changed {
            deployment,
            is_paused,
            ..
        } = planned.map_err(Error::Refused)?;
        let mut subjects = Vec::new();
        for (step, actions) in deployment.steps.iter().enumerate() {
            for action in actions.iter().filter(|one| one.kind != ActionKind::Start) {
                let found = (deployment.apps).binary_search_by(|app| app.id.cmp(&action.app));
                let app = &deployment.apps[found.expect("each action has its app")];
                let definition = app.after.as_ref().or(app.before.as_ref());
                let definition = definition.expect("an app exists before or after its change");
                let placement = services.placement_after(definition, Some(action.kind));
                self.agents.spend(placement.instances.len() as u64);
                let mut work = Work::of_app(&self.agents, framework, placement);
                if is_paused {
                    work.doubt_if_fits = Some(Doubt::OpenDeployment(work.name.clone()));
                }
                subjects.push(subject(work, action.kind, step));
            }
        }
        // Apps that begin to wait in the same step are served in the order of their ids.
        let is_ordered = subjects.iter().all(|one| {
            let mut waiting = self.stuck.iter().chain(&self.advancing);
            !one.has_kills() && !waiting.any(|other| other.work.is_same_app(&one.work))
        });
        let instances = subjects.iter().map(|one| one.work.wanted).sum();
        let verdict = self.decide(&Question {
            room: Room::new(&self.agents),
            subjects,
            is_ordered,
            hidden: Resources::EMPTY,
        });
        Ok(Prediction { verdict, instances })
    }

    /// Whether one run of a job would start now. The job must be valid.
    ///
    /// # Errors
    /// If the scheduler is unknown.
    pub fn run(&self, scheduler: &FrameworkId, job: &Job) -> Result<Verdict, Error> {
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
        Ok(self.decide(&Question {
            room: Room::new(&self.agents),
            subjects: Vec::from([subject(work, ActionKind::Scale, 0)]),
            is_ordered: true,
            hidden: Resources::EMPTY,
        }))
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
    }
    let goal = work.wanted;
    let mut progress = Progress::new(&Rc::new(work));
    progress.step = step;
    progress.goal = Some(goal);
    progress
}
