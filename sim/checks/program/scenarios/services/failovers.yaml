# The leading instance and the leading master keep failing in the middle of deployments.
cluster:
  masters: 3
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
workload:
  - replicated: { logic: services }
random:
  crash_scheduler: { per_minute: 12, of: leader of services, for: [100ms, 3s] }
  crash: { per_minute: 4, of: leader, for: [100ms, 3s] }
  pause: { per_minute: 3, of: leader of services, for: [1s, 8s] }
  reset: { per_minute: 8, of: leader of services }
liveness: { after: 60s, within: 3min }
