# An operator ships releases of one project, and rolls them back. Builds are broken, tags move or are
# mistyped, pulls are slow, the registry fails, and hosts are lost with their images.
cluster:
  masters: 1
  agents: [{ count: 4, resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]" }]
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: releases, instances: 2 }
random:
  share: 70%
  mix: 45%
  crash_scheduler: { per_minute: 2, of: leader of releases, for: [100ms, 2s] }
  crash: { per_minute: 2, of: [leader, random agent], for: [100ms, 2s] }
  power_cut: { per_minute: 1, of: random agent, for: [1s, 10s] }
  pause: { per_minute: 1, of: leader of releases, for: [1s, 5s] }
  isolate: { per_minute: 1, of: random agent, for: [1s, 12s] }
  reset: { per_minute: 3, of: [leader of releases, random agent] }
  slow_disk: { per_minute: 2, of: leader }
  crash_executor: { per_minute: 2 }
liveness: { after: 3min, within: 10min }
