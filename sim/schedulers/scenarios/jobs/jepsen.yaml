# Jepsen's test of Chronos (2015). Five hosts: three with a master, two with an agent, and an
# instance on each. A new job about every 30 s for 450 s. The hosts are split into random halves for
# 200 s, and the results are read after 850 s.
# What must hold: no run is doubled or overlaps another, each due time has one true result, and each
# due time starts in its window unless the partition leaves no way to start it.
cluster: { masters: 3, agents: 2 }
workload:
  - replicated:
      logic: jobs
      instances: 5
      settings: { jepsen: true, every: 30s, until: 450s, jobs: 100, quiet: 400s }
faults:
  - at: 200s
    for: 200s
    partition:
      halves_of_hosts:
        - [master-1, jobs-1]
        - [master-2, jobs-2]
        - [master-3, jobs-3]
        - [agent-1, jobs-4]
        - [agent-2, jobs-5]
liveness: { after: 450s, within: 460s }
