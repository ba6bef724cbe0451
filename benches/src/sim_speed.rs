//! The scenarios of the benchmark `sim_speed`, and the rates of other simulators.

/// Three replicas of the log, and 16 clients that append without a pause.
pub const LOG_ONLY: &str = "\
cluster: { kind: log, masters: 3 }
workload: [ { append: { clients: 16, every: 0s } } ]
liveness: { after: 30s, within: 10s }
";

/// Three masters, a hundred agents, a service and a stream of short jobs.
pub const WHOLE_CLUSTER: &str = "\
cluster: { masters: 3, agents: 100 }
workload:
  - service: { name: web, instances: 300 }
  - batch: { name: etl, jobs: 3000, every: 10ms, lasts: [100ms, 1s] }
liveness: { after: 40s, within: 30s }
";

/// The speed of two open-source simulators of tokio programs, in messages or events per second,
/// measured on the same kind of machine as Tepui: madsim 0.2.34 with 1 to 500 pairs, turmoil 0.7.2
/// with 10 pairs.
pub const PEERS: &[(&str, f64)] = &[("madsim 0.2.34", 1.0e6), ("turmoil 0.7.2, 10 pairs", 270e3)];
