//! Size limits for scenarios. The simulator keeps every node and task in memory, so a mistyped
//! number is rejected before anything is allocated for it.

use crate::{Action, Agents, AppStep, Scenario, Workload};
use tepui_core_master::log::membership::MASTERS_MAX;

pub(crate) const FILE_BYTES_MAX: u64 = 64 << 20;

const SPARE_MASTERS_MAX: u64 = 1_000;
const AGENTS_MAX: u64 = 1_000_000;

/// A lower bound on the memory that one simulated agent uses.
const AGENT_BYTES_MIN: usize = 4 << 10;

/// The maximum total of frameworks, replicated scheduler instances and log clients.
const FRAMEWORKS_MAX: u64 = 100_000;

/// The maximum number of tasks or log entries that are requested at once.
const TASKS_MAX: u64 = 10_000_000;
const ENTRY_BYTES_MAX: u64 = 64 << 20;

fn at_most(what: &str, count: u64, most: u64) -> Result<(), String> {
    if count > most {
        return Err(format!("{what}: {count} is over the limit of {most}"));
    }
    Ok(())
}

pub(crate) fn check(scenario: &Scenario) -> Result<(), String> {
    let cluster = &scenario.cluster;
    at_most(
        "cluster: masters",
        cluster.masters.into(),
        MASTERS_MAX as u64,
    )?;
    at_most(
        "cluster: spare_masters",
        cluster.spare_masters.into(),
        SPARE_MASTERS_MAX,
    )?;
    let agents = match &cluster.agents {
        Agents::Count(count) => u64::from(*count),
        Agents::Groups(groups) => groups.iter().map(|group| u64::from(group.count)).sum(),
    };
    at_most("cluster: agents", agents, AGENTS_MAX)?;
    // Test now whether the memory can be allocated, because a failed allocation during the run
    // would abort the process. The test does not touch the memory.
    let mut probe = Vec::<u8>::new();
    let needed = agents as usize * AGENT_BYTES_MIN;
    if std::hint::black_box(&mut probe)
        .try_reserve_exact(needed)
        .is_err()
    {
        return Err(format!(
            "cluster: {agents} agents need more than {} MiB, over this process' memory limit",
            needed >> 20
        ));
    }

    let mut frameworks = 0;
    let mut tasks = 0_u64;
    for entry in &scenario.workload {
        let (count, each) = match entry {
            Workload::Service(service) => (service.frameworks, service.instances.into()),
            Workload::Execute(execute) => (execute.frameworks, execute.instances.into()),
            Workload::Batch(batch) if batch.every.0.is_zero() => (batch.frameworks, batch.jobs),
            // Batch jobs do not count, because they arrive one by one and only until the run ends.
            Workload::Batch(batch) => (batch.frameworks, 0),
            Workload::Reserver(reserver) => (reserver.frameworks, 0),
            Workload::Outside(_) => (1, 0),
            Workload::Scheduler(own) => (own.frameworks, 0),
            Workload::Replicated(replicated) => (replicated.instances.get(), 0),
            Workload::Apps(apps) => (apps.schedulers.get(), 0),
            Workload::Jobs(jobs) => (jobs.schedulers.get(), 0),
            Workload::Append(append) => {
                at_most("workload: bytes", append.bytes as u64, ENTRY_BYTES_MAX)?;
                (append.clients, 0)
            }
        };
        frameworks += u64::from(count);
        tasks = tasks.saturating_add(u64::from(count).saturating_mul(each));
    }
    at_most(
        "workload: frameworks and clients",
        frameworks,
        FRAMEWORKS_MAX,
    )?;
    at_most("workload: instances and jobs", tasks, TASKS_MAX)?;

    for step in scenario.faults.iter().chain(&scenario.operations) {
        let instances = match &step.action {
            Action::Scale(scale) => scale.instances,
            Action::Apps(AppStep::Scale(_, instances)) => *instances,
            _ => 0,
        };
        at_most("scale: instances", instances.into(), TASKS_MAX)?;
    }
    Ok(())
}
