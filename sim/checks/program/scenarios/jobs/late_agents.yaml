# Launches are lost on their way to the agents, which return long after a master failover. The
# master must report the loss then, because the scheduler's next reconciliation would be too late
# for the next window.
cluster: { masters: 3, agents: 2 }
workload:
  - replicated:
      logic: jobs
      settings: { jepsen: true, every: 1s, until: 15s, quiet: 5s }
faults:
  - { at: 11s, partition: { isolate: all agents }, for: 35s }
  - { at: 14s, crash: leader, for: 2s }
liveness: { after: 90s }
