//! Predicts whether a run of a job would start now.

use super::subject;
use crate::named::NamedVolumes;
use crate::progress::Progress;
use crate::work::Work;
use crate::{Capacity, Error, Uncertainty, Verdict};
use alloc::format;
use alloc::vec::Vec;
use core::cell::RefCell;
use tepui_apps::ActionKind;
use tepui_core::ids::FrameworkId;
use tepui_jobs::Job;
use tepui_workload::Census;

impl Capacity<'_> {
    /// Whether one run of a job would start now. The job must be valid.
    ///
    /// # Errors
    /// If the scheduler is unknown.
    pub fn run(&self, scheduler: &FrameworkId, job: &Job) -> Result<Verdict, Error> {
        let subjects = Vec::from([self.subject_of_run(scheduler, job)?]);
        Ok(self.prediction(subjects).verdict)
    }

    /// Like [`Capacity::assume`], for a run that is still in progress during later predictions.
    ///
    /// # Errors
    /// If the scheduler is unknown.
    pub fn assume_run(&mut self, scheduler: &FrameworkId, job: &Job) -> Result<(), Error> {
        self.add_earlier(Vec::from([self.subject_of_run(scheduler, job)?]));
        Ok(())
    }

    fn subject_of_run(&self, scheduler: &FrameworkId, job: &Job) -> Result<Progress, Error> {
        let framework = self.framework(scheduler)?;
        let role = framework.info.roles.first().cloned().unwrap_or_default();
        let mut census = Census::new(&job.constraints);
        // Only a concurrent job's constraints count its running tasks. Other jobs wait until the
        // previous run has finished.
        if job.concurrent {
            for task in framework.tasks.iter().filter(|task| job.has_task(&task.id)) {
                if let Some(agent) = self.agents.index(&task.agent_id) {
                    census.add(&self.agents.all[agent].agent);
                }
            }
        }
        let mut work = Work::new(framework, job.name.as_str(), role, job.needs(), 1);
        work.census = RefCell::new(census);
        // A further run of a concurrent job competes with the run that waits.
        work.claim_name = (!job.concurrent).then(|| format!("job {}", job.name));
        if job.network_group.is_some() && work.uncertainty_if_fits.is_none() {
            let networks = &self.agents.networks;
            work.uncertainty_if_fits = networks.of_run(self.agents.export, &work.name, job);
        }
        if job.revocable {
            work.uncertainty_if_shortfall = Some(Uncertainty::Revocable(work.name.clone()));
        }
        work.check_secrets(&self.agents, job.secrets.names());
        work.check_gaps(&self.agents);
        self.bind_run(&mut work, job);
        Ok(subject(work, ActionKind::Scale, 0))
    }

    /// Binds the run of a job to the agent of its named volumes.
    fn bind_run(&self, work: &mut Work, job: &Job) {
        let Some(first) = job.mounts().first() else {
            return;
        };
        work.has_mounts = true;
        let mut all = self.volumes.iter();
        let Some((scheduler, volumes)) = all.find(|(_, own)| own.find(first).is_some()) else {
            return NamedVolumes::default().bind(work, job.mounts(), &self.agents);
        };
        volumes.bind(work, job.mounts(), &self.agents);
        if let Some(set) = work.new_set.take() {
            work.doubt(Uncertainty::NoVolumeHost(set.volumes[0].shown()));
        }
        let views = job.mounts().iter().filter_map(|mount| volumes.find(mount));
        for definition in views.filter_map(|view| view.definition.as_ref()) {
            let placement = self.schedulers[scheduler].placement_after(definition, None);
            if placement.is_searching {
                work.uncertainty_if_fits = Some(Uncertainty::Rescued(work.name.clone()));
            }
            if let Some(why) = placement.why_no_data {
                work.block(why);
            }
        }
    }
}
