# As jepsen.yaml, with a job every 3 s and a partition of 90 s, which is just long enough for agents
# to become unreachable.
cluster: { masters: 3, agents: 2 }
workload:
  - replicated:
      logic: jobs
      instances: 5
      settings: { jepsen: true, every: 3s, until: 30s, jobs: 100, quiet: 30s }
faults:
  - at: 25s
    for: 90s
    partition:
      halves_of_hosts:
        - [master-1, jobs-1]
        - [master-2, jobs-2]
        - [master-3, jobs-3]
        - [agent-1, jobs-4]
        - [agent-2, jobs-5]
liveness: { after: 115s, within: 120s }
