# A few jobs that are changed, deleted and posted again all the time, while agents are cut off and
# launches are lost. Agents count as unreachable after 15 to 20 s.
cluster:
  masters: 1
  agents: 3
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 5, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: jobs, instances: 2, settings: { jobs: 6, every: 1s, agent_timeout: 12s } }
random:
  crash_scheduler: { per_minute: 4, of: leader of jobs, for: [100ms, 5s] }
  isolate: { per_minute: 3, of: random agent, for: [5s, 45s] }
  reset: { per_minute: 6, of: [leader of jobs, random agent] }
liveness: { after: 120s, within: 3min }
