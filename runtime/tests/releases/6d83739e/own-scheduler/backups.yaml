# What breaks: masters, agents, schedulers and the network, at random.
# What must hold: every database is backed up, and never twice at the same time.
cluster:
  masters: 3
  agents: 5
  resources: "cpus:4;mem:4096"
workload:
  - scheduler: { logic: backups, settings: { databases: 30, takes: 5s } }
random:
  crash: { per_minute: 4, of: random master, for: [1s, 10s] }
  power_cut: { per_minute: 2, of: random agent, for: [5s, 30s] }
  crash_scheduler: { per_minute: 6, for: [100ms, 5s] }
  isolate: { per_minute: 2, of: random agent, for: [1s, 90s] }
liveness: { after: 60s, within: 3min }
expect:
  at_least: { task_starts: 30 }
