# Each seed runs every experiment once, with random settings, times and failovers. The experiments
# bring their own agents and clocks, so the run of this cluster is as short as possible.
cluster:
  masters: 1
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
workload:
  - replicated: { logic: services, instances: 1, settings: { calm: true, experiments: true } }
liveness: { after: 100ms, within: 90s }
