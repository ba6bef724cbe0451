# The operator of `everything.yaml` also deploys apps with backups of their volumes, requests
# backups, and wipes them. Copies fail, and results and files are lost. The fourth host leaves the
# scheduler a choice of targets while one is away.
cluster:
  masters: 1
  agents:
    - count: 2
      resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]"
      attributes: "zone:a"
    - count: 2
      resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]"
      attributes: "zone:b"
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: operator, instances: 1, settings: { backups: true } }
random:
  mix: 45%
  crash_scheduler: { per_minute: 2, of: leader of operator, for: [100ms, 2s] }
  crash: { per_minute: 2, of: [leader, random agent], for: [100ms, 2s] }
  power_cut: { per_minute: 2, of: random agent, for: [1s, 10s] }
  pause: { per_minute: 1, of: leader of operator, for: [1s, 5s] }
  isolate: { per_minute: 2, of: random agent, for: [1s, 12s] }
  reset: { per_minute: 4, of: [leader of operator, random agent] }
  slow_disk: { per_minute: 2, of: leader }
  crash_executor: { per_minute: 2 }
  clock_jump: { per_minute: 1, of: leader of operator }
# A reservation on an agent that was away is found by the next search, after 10 minutes.
liveness: { after: 120s, within: 25min }
