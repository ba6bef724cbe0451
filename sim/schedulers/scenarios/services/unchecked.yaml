# No app has a health check, and some builds die 0.3 s after their start. The tasks that work must
# stay until their successors have run for a while. Users change less, so that upgrades can end.
cluster:
  masters: 1
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
workload:
  - replicated: { logic: services, instances: 1, settings: { calm: true, unchecked: 100, every: 2s } }
liveness: { after: 60s, within: 2min }
