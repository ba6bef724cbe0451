# The leader is killed 18 times. Such a failover is short and varies much, so it needs many samples.
cluster:
  masters: 3
  agents: 5
  # The timeouts that `tepui master` has by default.
  master:
    log:
      heartbeat_interval: 150ms
      lease_timeout: 750ms
      election_timeout_min: 900ms
      election_timeout_max: 1800ms
workload:
  - service: { name: web, instances: 10 }
  - batch: { name: etl, jobs: 40, every: 1s, lasts: [500ms, 2s] }
  # This service never fits, so a new leader always has a framework that accepts offers.
  - service: { name: waiting, instances: 1, resources: "cpus:1000" }
operations:
  - { at: 44500ms, scale: { service: waiting, instances: 0 } }
faults:
  - { at: 5s, crash: leader, for: 500ms, every: 2s, times: 18 }
liveness: { after: 45s, within: 60s }
expect:
  at_most: { task_restarts: 0 }
  at_least: { elections: 6, jobs_over: 40 }
