# Backups go to a place outside the cluster, which fails and is damaged. Restores are ordered and
# tested, and in most runs all hosts are lost and restored from the place.
cluster:
  masters: 1
  agents: [{ count: 3, resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]" }]
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: place, instances: 2 }
random:
  share: 80%
  mix: 50%
  crash_scheduler: { per_minute: 2, of: leader of place, for: [100ms, 2s] }
  crash: { per_minute: 2, of: [leader, random agent], for: [100ms, 2s] }
  power_cut: { per_minute: 1, of: random agent, for: [1s, 10s] }
  pause: { per_minute: 1, of: leader of place, for: [1s, 5s] }
  isolate: { per_minute: 1, of: random agent, for: [1s, 12s] }
  reset: { per_minute: 3, of: [leader of place, random agent] }
  slow_disk: { per_minute: 2, of: leader }
  crash_executor: { per_minute: 2 }
liveness: { after: 3min, within: 10min }
