# A CA refuses and limits orders, and issues certificates for six minutes. The leader keeps failing,
# also during orders. The run is long enough for backoffs and renewals.
cluster:
  masters: 1
  agents: [{ count: 3, resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]" }]
workload:
  - replicated: { logic: network, instances: 1, settings: { every: 8s, network: false } }
random:
  crash_scheduler: { per_minute: 3, of: leader of network, for: [100ms, 2s] }
liveness: { after: 15min, within: 6min }
