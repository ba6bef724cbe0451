//! Measured times of Apache Mesos' allocation cycle, for the benchmark `allocator_cycle`.
//!
//! Mesos 1.12.0, hierarchical DRF, gcc -O2, 2 cores, Debian 12; medians of the CPU time of one
//! cycle, in milliseconds. Each agent has `cpus:24;mem:4096;disk:4096;ports:[31000-32000]`, of
//! which 16 cpus, 2014 MB of memory, 1024 MB of disk and 16 port ranges are in use. So every agent
//! has free resources to offer. No framework suppresses offers, and all offers were returned
//! without a filter before the cycle.

/// The measured duration of one allocation cycle of Mesos, for a given number of agents and
/// frameworks.
#[derive(Clone, Copy, Debug)]
pub struct MesosCycle {
    /// The number of agents in the measured cluster.
    pub agents: usize,
    /// The number of frameworks in the measured cluster.
    pub frameworks: usize,
    /// The duration of an allocation cycle, in milliseconds, when all frameworks share one role.
    pub one_role_ms: f64,
    /// The time with a separate role for each framework; not measured for a single framework.
    pub role_each_ms: Option<f64>,
}

const fn measured(
    agents: usize,
    frameworks: usize,
    one_role_ms: f64,
    role_each_ms: Option<f64>,
) -> MesosCycle {
    MesosCycle {
        agents,
        frameworks,
        one_role_ms,
        role_each_ms,
    }
}

/// The times of cycles in which all agents are offered. Before each cycle, all offers were returned
/// without a filter.
pub const MESOS_OFFERED: &[MesosCycle] = &[
    measured(1_000, 1, 21.0, None),
    measured(1_000, 50, 20.0, Some(18.0)),
    measured(1_000, 200, 23.0, Some(26.0)),
    measured(1_000, 1_000, 39.0, Some(54.0)),
    measured(5_000, 1, 170.0, None),
    measured(5_000, 50, 167.0, Some(126.0)),
    measured(5_000, 200, 177.0, Some(149.0)),
    measured(5_000, 1_000, 194.0, Some(318.0)),
    measured(10_000, 1, 322.0, None),
    measured(10_000, 50, 316.0, Some(265.0)),
    measured(10_000, 200, 325.0, Some(318.0)),
    measured(10_000, 1_000, 393.0, Some(653.0)),
];

/// A cycle in which all agents are fully used, so that nothing is offered: (agents, frameworks,
/// milliseconds).
pub const MESOS_USED: &[(usize, usize, f64)] = &[(1_000, 200, 0.5), (10_000, 1_000, 7.8)];

/// Mesos' time for an allocation cycle in which every framework has filtered every agent, so that
/// nothing is offered. Each entry is (agents, frameworks, milliseconds).
pub const MESOS_FILTERED: &[(usize, usize, f64)] = &[(1_000, 50, 220.0)];

/// A cycle while each framework declines all its offers forever, so that the number of filters
/// grows: (agents, frameworks, milliseconds).
pub const MESOS_DECLINED_FOREVER: &[(usize, usize, f64)] = &[(10_000, 1_000, 465.0)];

/// Adding 10,000 agents to a cluster of 1,000 frameworks, each with its own role: (agents,
/// frameworks, milliseconds).
pub const MESOS_ADD_AGENTS: &[(usize, usize, f64)] = &[(10_000, 1_000, 9_700.0)];

/// How many milliseconds Mesos takes for a full allocation cycle with this many agents and
/// frameworks. With `role_each`, every framework has its own role. Returns `None` if this case was
/// not measured.
#[must_use]
pub fn mesos_offered_ms(agents: usize, frameworks: usize, role_each: bool) -> Option<f64> {
    let mut rows = MESOS_OFFERED.iter();
    let row = rows.find(|row| (row.agents, row.frameworks) == (agents, frameworks))?;
    if role_each {
        row.role_each_ms
    } else {
        Some(row.one_role_ms)
    }
}

/// Looks up the time for this number of agents and frameworks in one of the lists above.
#[must_use]
pub fn mesos_ms(list: &[(usize, usize, f64)], agents: usize, frameworks: usize) -> Option<f64> {
    let mut rows = list.iter();
    let row = rows.find(|row| (row.0, row.1) == (agents, frameworks))?;
    Some(row.2)
}
