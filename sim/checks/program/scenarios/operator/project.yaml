# The group of volumes.yaml also has a step that mounts volumes, and apps that wait for each other.
cluster:
  masters: 1
  agents: [{ count: 3, resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]" }]
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: site, instances: 1, settings: { steps: true } }
  - replicated: { logic: site_jobs, instances: 1 }
random:
  share: 30%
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
liveness: { after: 90s, within: 6min }
