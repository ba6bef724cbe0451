# Only agents fail: they are cut off repeatedly, and lose their power. The leader's clock is
# right, so the times of the unreachable strategy are checked. Users change less, so that tasks live
# through several outages.
cluster:
  masters: 1
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
  master:
    leading: { agent_ping_timeout: 1s, max_agent_ping_timeouts: 2 }
workload:
  - replicated: { logic: services, instances: 1, settings: { steady: true, every: 3s } }
random:
  isolate: { per_minute: 14, of: random agent, for: [2s, 12s] }
  power_cut: { per_minute: 4, of: random agent, for: [500ms, 6s] }
liveness: { after: 60s, within: 6min }
