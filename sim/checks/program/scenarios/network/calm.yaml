# Users change apps on the cluster network, and compete for domains. Hosts get the changes late or
# not at all, but no node fails.
cluster:
  masters: 1
  agents: [{ count: 3, resources: "cpus:32;mem:8192;disk:2000;ports:[31000-32000]" }]
workload:
  - replicated: { logic: network, instances: 1 }
liveness: { after: 60s, within: 2min }
