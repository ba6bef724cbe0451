# Jobs with all features, which their owners change, run, kill and delete, under random faults of
# instances, masters, agents, executors and clocks. Agents count as unreachable after 6 s.
cluster:
  masters: 3
  agents: 3
  master:
    log: { snapshot_every: 128, retain: 16 }
    leading: { agent_ping_timeout: 2s, max_agent_ping_timeouts: 3, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: jobs }
random:
  mix: 45%
  crash_scheduler: { per_minute: 6, of: leader of jobs, for: [100ms, 15s] }
  crash: { per_minute: 3, of: [leader, random agent], for: [100ms, 10s] }
  power_cut: { per_minute: 2, of: random agent, for: [1s, 30s] }
  pause: { per_minute: 3, of: leader of jobs, for: [1s, 20s] }
  isolate: { per_minute: 2, of: random agent, for: [1s, 45s] }
  one_way: { per_minute: 2, of: [leader of jobs, random agent], for: [1s, 15s] }
  halves: { per_minute: 2, for: [1s, 20s] }
  strand: { per_minute: 1, for: [5s, 45s] }
  reset: { per_minute: 6, of: [leader of jobs, random agent] }
  torn: { per_minute: 1, of: random agent }
  crash_executor: { per_minute: 4 }
  clock_jump: { per_minute: 0.5, of: leader of jobs }
liveness: { after: 90s, within: 3min }
