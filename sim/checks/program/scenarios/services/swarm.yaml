# Apps of all kinds under random faults of instances, masters, agents, executors and clocks, and
# under the requests of operators. Agents count as unreachable after 6 s.
cluster:
  masters: 3
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
  master:
    log: { snapshot_every: 128, retain: 16 }
    leading: { agent_ping_timeout: 2s, max_agent_ping_timeouts: 3, agent_reregister_timeout: 15s }
workload:
  - replicated: { logic: services }
random:
  mix: 45%
  crash_scheduler: { per_minute: 6, of: leader of services, for: [100ms, 10s] }
  crash: { per_minute: 3, of: [leader, random agent], for: [100ms, 10s] }
  power_cut: { per_minute: 2, of: random agent, for: [1s, 20s] }
  pause: { per_minute: 3, of: leader of services, for: [1s, 15s] }
  isolate: { per_minute: 4, of: random agent, for: [1s, 30s] }
  one_way: { per_minute: 2, of: [leader of services, random agent], for: [1s, 15s] }
  halves: { per_minute: 2, for: [1s, 15s] }
  strand: { per_minute: 1, for: [5s, 45s] }
  reset: { per_minute: 6, of: [leader of services, random agent] }
  slow_disk: { per_minute: 3, of: leader }
  torn: { per_minute: 1, of: random agent }
  crash_executor: { per_minute: 4 }
  clock_jump: { per_minute: 1, of: leader of services }
  drain: { per_minute: 1 }
  maintenance: { per_minute: 2 }
liveness: { after: 60s, within: 6min }
