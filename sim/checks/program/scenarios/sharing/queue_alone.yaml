# The queue has the cluster to itself, so each start of a first submission is checked. Members run
# much longer than a start may be late.
cluster:
  masters: 1
  agents: 2
  resources: "cpus:4;mem:4096;disk:1000;ports:[31000-31099]"
  master: { leading: { hold_timeout: 5min } }
workload:
  - replicated:
      logic: queue
      name: cron
      instances: 1
      framework: { role: batch }
      settings: { every: 3s, longest: 50s, limits: 85, jobs: 0, shares: 15 }
liveness: { after: 25s, within: 30min }
