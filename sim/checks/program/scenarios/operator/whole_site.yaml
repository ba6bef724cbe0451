# Each seed switches features on, and weights their orders: apps and a pod with volumes of their own,
# canaries, backups, the cluster network, steps, a group with named volumes, and all operations.
# Some seeds have publishers or deployers instead.
cluster:
  masters: 3
  agents: [{ count: 4, resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]" }]
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: whole_site, name: site, instances: 2 }
  - replicated: { logic: site_jobs, instances: 1 }
random:
  share: 50%
  mix: 40%
  crash_scheduler: { per_minute: 2, of: [leader of site, leader of site_jobs], for: [100ms, 2s] }
  crash: { per_minute: 2, of: [leader, random agent], for: [100ms, 2s] }
  power_cut: { per_minute: 2, of: random agent, for: [1s, 10s] }
  pause: { per_minute: 1, of: leader of site, for: [1s, 5s] }
  isolate: { per_minute: 2, of: random agent, for: [1s, 12s] }
  reset: { per_minute: 3, of: [leader of site, random agent] }
  slow_disk: { per_minute: 2, of: leader }
  crash_executor: { per_minute: 2 }
  clock_jump: { per_minute: 1, of: leader of site }
# A reservation on an agent that was away is found by the next search, after 10 minutes.
liveness: { after: 120s, within: 25min }
