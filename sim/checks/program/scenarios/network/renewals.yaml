# More domains need certificates than the client orders at once. The leader rarely fails, so it must
# keep its deadlines for orders, renewals and renewal information over a long time.
cluster:
  masters: 1
  agents: [{ count: 3, resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]" }]
workload:
  - replicated: { logic: network, instances: 1, settings: { every: 40s, domains: 10, network: false } }
random:
  crash_scheduler: { per_minute: 0.3, of: leader of network, for: [100ms, 2s] }
  crash: { per_minute: 0.2, of: leader, for: [1s, 10s] }
liveness: { after: 15min, within: 6min }
