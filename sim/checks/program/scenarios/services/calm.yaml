# Users deploy, scale, restart, roll back and kill, with builds that work and builds that do not.
# Nothing else breaks, so the checks also cover draining and backoff.
cluster:
  masters: 1
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
workload:
  - replicated: { logic: services, instances: 1, settings: { calm: true } }
liveness: { after: 60s, within: 90s }
