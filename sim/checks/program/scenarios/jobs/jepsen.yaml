# Jepsen's test of Chronos (2015), with its times and with default settings. Five hosts: three with
# a master, two with an agent, and an instance on each. A new job about every 30 s for 450 s. The
# hosts are split into random halves for 200 s, and the results are read after 850 s.
#
# Each scheduled time must have one true result and at most one start, which lies in its window and runs
# to its end. No runs may overlap. A scheduled time may be without a start in two cases only:
# - No agent is on the side of the majority of the masters for 10 s of the window. This happens in
#   4 of the 10 possible splits (probe `jobs.not-started-without-agent`).
# - An earlier run of the job was sent to an agent that is cut off, so it may still be going. It was
#   sent before the split (`jobs.not-started-while-held-up`), or before the scheduler could notice
#   the split (`jobs.not-started-after-blind-launch`).
cluster: { masters: 3, agents: 2 }
workload:
  - replicated:
      logic: jobs
      instances: 5
      settings: { jepsen: true, every: 30s, until: 450s, jobs: 100, quiet: 0s }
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
liveness: { after: 850s }
expect: { probes: [jobs.started-in-window] }
