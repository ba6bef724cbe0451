# A launch is lost, and then no instance leads for a whole second. Each leader must detect the loss
# with its first reconciliation, or the job waits for that launch until its window has closed.
cluster: { masters: 3, agents: 2 }
workload:
  - replicated:
      logic: jobs
      settings: { jepsen: true, every: 1s, until: 15s, quiet: 5s, flawless: true }
faults:
  - { at: 12s, drop: { from: all frameworks, kind: accept, count: 1 } }
  - { at: 12s, crash: leader of jobs, for: 300ms, every: 700ms, times: 60 }
liveness: { after: 70s }
