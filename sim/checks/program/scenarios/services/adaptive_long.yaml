# Like `adaptive`, but long enough for reports to become stale, and for kept volumes to expire or be
# reclaimed. Two large volumes fill the only disk.
cluster:
  masters: 1
  agents:
    - { count: 1, resources: "cpus:16;mem:65536;disk:420;ports:[31000-32000]" }
    - { count: 1, resources: "cpus:16;mem:65536;disk:50;ports:[31000-32000]" }
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: services, instances: 2, settings: { adaptive: true, agents: 2, every: 4s } }
random:
  mix: 45%
  crash_scheduler: { per_minute: 4, of: leader of services, for: [100ms, 5s] }
  crash: { per_minute: 2, of: [leader, random agent], for: [100ms, 5s] }
  power_cut: { per_minute: 2, of: random agent, for: [1s, 15s] }
  pause: { per_minute: 2, of: leader of services, for: [1s, 12s] }
  isolate: { per_minute: 2, of: random agent, for: [1s, 20s] }
  reset: { per_minute: 4, of: [leader of services, random agent] }
  slow_disk: { per_minute: 2, of: leader }
  crash_executor: { per_minute: 2 }
  clock_jump: { per_minute: 1, of: leader of services }
# A reservation on an agent that was away is found by the next search, after 10 minutes.
liveness: { after: 80s, within: 15min }
