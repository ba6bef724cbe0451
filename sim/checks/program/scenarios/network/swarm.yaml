# The cluster network and domains under random faults of schedulers, masters and agents.
cluster:
  masters: 1
  agents: [{ count: 3, resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]" }]
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: network, instances: 2 }
random:
  mix: 60%
  crash_scheduler: { per_minute: 8, of: leader of network, for: [100ms, 3s] }
  crash: { per_minute: 6, of: [leader, random agent], for: [100ms, 3s] }
  power_cut: { per_minute: 2, of: random agent, for: [1s, 10s] }
  pause: { per_minute: 2, of: leader of network, for: [1s, 8s] }
  isolate: { per_minute: 3, of: random agent, for: [1s, 20s] }
  reset: { per_minute: 4, of: [leader of network, random agent] }
  slow_disk: { per_minute: 2, of: leader }
liveness: { after: 60s, within: 6min }
