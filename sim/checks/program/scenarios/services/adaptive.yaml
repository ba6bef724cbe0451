# Users use canaries, deadlines and autoscaling, move tasks, and resize, remove and recover volumes
# of apps and pods, under random faults. The runs are small and short, so that many seeds are cheap.
cluster:
  masters: 1
  agents: [{ count: 2, resources: "cpus:16;mem:65536;disk:420;ports:[31000-32000]" }]
  master:
    leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: services, instances: 1, settings: { adaptive: true, agents: 2, every: 1s } }
random:
  mix: 45%
  crash_scheduler: { per_minute: 8, of: leader of services, for: [100ms, 2s] }
  crash: { per_minute: 4, of: [leader, random agent], for: [100ms, 2s] }
  power_cut: { per_minute: 4, of: random agent, for: [1s, 10s] }
  pause: { per_minute: 4, of: leader of services, for: [1s, 5s] }
  isolate: { per_minute: 4, of: random agent, for: [1s, 12s] }
  reset: { per_minute: 8, of: [leader of services, random agent] }
  slow_disk: { per_minute: 4, of: leader }
  crash_executor: { per_minute: 4 }
  clock_jump: { per_minute: 2, of: leader of services }
# A reservation on an agent that was away is found by the next search, after 10 minutes.
liveness: { after: 15s, within: 15min }
