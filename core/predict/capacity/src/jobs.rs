//! Finds the agents that are able to run each job, and the jobs that a change would harm.

use crate::{Capacity, Error, Verdict};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use tepui_apps::Change;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::resources::Scalar;
use tepui_export::{Export, Framework};
use tepui_jobs::{Job, Trigger};
use tepui_workload::{Census, Constraint};

/// The maximum number of combinations of size and constraints that are examined, because each
/// requires a pass over all agents.
pub const JOB_KINDS_MAX: usize = 1000;

/// A preview examines this many jobs that start by themselves, the largest first.
const CROWDED_JOBS_MAX: usize = 100;

/// A job and the agents on which it can run. The job stands for all jobs of its scheduler that have
/// the same size and constraints, and their named volumes on the same agent.
#[derive(Clone, Debug)]
pub struct JobAgents<'a> {
    /// The job whose suitable agents are listed.
    pub job: &'a Job,
    /// The framework of the scheduler that runs the job.
    pub framework: &'a Framework,
    /// The agents that accept tasks, and on which a run would fit if they were empty.
    pub agents: Vec<&'a AgentId>,
}

/// The agents of the visible named volumes, by their full names.
fn volume_agents(export: &Export) -> BTreeMap<String, AgentId> {
    let mut agents = BTreeMap::new();
    let schedulers = export.frameworks.iter().filter_map(Framework::apps);
    // Each caller reports damaged entries when it restores the schedulers itself.
    for services in schedulers.filter_map(|apps| apps.restore(export.taken_at).ok()) {
        for view in services.named_volumes() {
            agents.extend(view.agent.map(|agent| (view.id.shown(), agent.id.clone())));
        }
    }
    agents
}

/// Lists one enabled job of each size and set of constraints, with its agents. The list has at most
/// [`JOB_KINDS_MAX`] entries.
#[must_use]
pub fn job_agents(export: &Export) -> Vec<JobAgents<'_>> {
    let mut all = Vec::new();
    let mut volumes = None;
    for framework in &export.frameworks {
        let Some((jobs, role)) = framework.jobs().zip(framework.info.roles.first()) else {
            continue;
        };
        let mut open = Vec::new();
        for (id, agent) in &export.agents {
            if export.takes_tasks(id) {
                let resources = agent.info.resources.allocatable_to(role);
                open.push((id, export.described(id, agent), resources));
            }
        }
        let mut kinds = BTreeSet::new();
        for job in jobs.definitions.iter().filter(|job| !job.disabled) {
            if all.len() == JOB_KINDS_MAX {
                return all;
            }
            let constraints = Vec::from_iter(job.constraints.iter().map(Constraint::parts));
            let host = job.mounts().iter().find_map(|mount| {
                let agents = volumes.get_or_insert_with(|| volume_agents(export));
                agents.get(&mount.volume).cloned()
            });
            let size = (job.cpus, job.mem, job.disk, job.gpus);
            if !kinds.insert((size, constraints, host.clone())) {
                continue;
            }
            let mut census = Census::new(&job.constraints);
            census.pin(host);
            let gpus = Scalar::from_units(job.gpus);
            let needs = [
                ("cpus", job.cpus),
                ("mem", job.mem),
                ("disk", job.disk),
                ("gpus", gpus),
            ];
            let fitting = open.iter().filter(|(_, agent, resources)| {
                census.matches(agent) && needs.iter().all(|(name, n)| resources.scalar(name) >= *n)
            });
            all.push(JobAgents {
                job,
                framework,
                agents: fitting.map(|(id, ..)| *id).collect(),
            });
        }
    }
    all
}

/// The names of the jobs that have a run on one of `agents`, and would not repeat it.
#[must_use]
pub fn runs_without_retry<'a>(export: &'a Export, agents: &[AgentId]) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for framework in &export.frameworks {
        let jobs = framework
            .jobs()
            .into_iter()
            .flat_map(|all| &all.definitions);
        let fragile = Vec::from_iter(jobs.filter(|job| job.retries == 0));
        for task in framework
            .tasks
            .iter()
            .filter(|one| agents.contains(&one.agent_id))
        {
            let job = fragile.iter().find(|job| job.has_task(&task.id));
            names.extend(job.map(|job| job.name.as_str()));
        }
    }
    names
}

impl<'a> Capacity<'a> {
    /// The names of the jobs that start by themselves and fit now, but would not after a change.
    /// The change is [assumed](Self::assume) from then on.
    ///
    /// # Errors
    /// As [`Capacity::predict`].
    pub fn crowded_out_jobs(
        &mut self,
        scheduler: &FrameworkId,
        change: &Change,
    ) -> Result<Vec<&'a str>, Error> {
        let export: &'a Export = self.agents.export;
        let mut jobs = Vec::new();
        for framework in &export.frameworks {
            let Some((all, id)) = framework.jobs().zip(framework.info.id.as_ref()) else {
                continue;
            };
            let all = all.definitions.iter();
            let automatic = all.filter(|job| !job.disabled && job.trigger != Trigger::Manual);
            jobs.extend(automatic.map(|job| (id, job)));
        }
        jobs.sort_by_key(|(_, job)| core::cmp::Reverse((job.gpus, job.cpus, job.mem)));
        jobs.truncate(CROWDED_JOBS_MAX);
        jobs.retain(|(id, job)| self.run(id, job).is_ok_and(|verdict| verdict.fits()));
        if jobs.is_empty() {
            return Ok(Vec::new());
        }
        self.assume(scheduler, change)?;
        jobs.retain(|(id, job)| matches!(self.run(id, job), Ok(Verdict::DoesNotFit(_))));
        Ok(jobs.into_iter().map(|(_, job)| job.name.as_str()).collect())
    }
}
