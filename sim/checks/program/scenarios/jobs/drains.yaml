# Operators drain agents while jobs run, and leaders fail. A drain costs a run no retry, but a job
# without retries never starts twice. The reference model gets drains and preemptions.
cluster: { masters: 3, agents: 3 }
workload:
  - replicated: { logic: jobs, instances: 2, settings: { jobs: 10, sequences: 4, drains: true } }
random:
  drain: { per_minute: 8, for: [2s, 10s] }
  crash: { per_minute: 1, of: leader, for: [100ms, 5s] }
  crash_scheduler: { per_minute: 3, of: leader of jobs, for: [100ms, 5s] }
  reset: { per_minute: 4, of: [leader of jobs, random agent] }
liveness: { after: 90s, within: 3min }
