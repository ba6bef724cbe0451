//! The agents on which the runs of jobs can be placed at all.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_export::{Export, Framework};
use tepui_jobs::Job;
use tepui_workload::{Agent, Census, Constraint};

/// Jobs of further sizes and constraints are not examined, because each visits all agents.
pub const JOB_KINDS_MAX: usize = 1000;

/// A job that stands for all jobs of its scheduler with the same size and constraints.
#[derive(Clone, Debug)]
pub struct JobAgents<'a> {
    /// The job.
    pub job: &'a Job,
    /// Its scheduler.
    pub framework: &'a Framework,
    /// The agents that take tasks, and on which a run would fit if they were empty.
    pub agents: Vec<&'a AgentId>,
}

/// Lists the jobs that are not disabled. With more than [`JOB_KINDS_MAX`] kinds, the list has only
/// that many.
#[must_use]
pub fn job_agents(export: &Export) -> Vec<JobAgents<'_>> {
    let mut all = Vec::new();
    for framework in &export.frameworks {
        let Some((jobs, role)) = framework.jobs().zip(framework.info.roles.first()) else {
            continue;
        };
        let mut open = Vec::new();
        for (id, agent) in &export.agents {
            if export.takes_tasks(id) && !export.is_remote(agent) {
                let resources = agent.info.resources.allocatable_to(role);
                open.push((id, Agent::of_info(id, &agent.info), resources));
            }
        }
        let mut kinds = BTreeSet::new();
        for job in jobs.definitions.iter().filter(|job| !job.disabled) {
            if all.len() == JOB_KINDS_MAX {
                return all;
            }
            let constraints = Vec::from_iter(job.constraints.iter().map(Constraint::parts));
            if !kinds.insert((job.cpus, job.mem, job.disk, constraints)) {
                continue;
            }
            let census = Census::new(&job.constraints);
            let needs = [("cpus", job.cpus), ("mem", job.mem), ("disk", job.disk)];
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
