# Jepsen's jobs while leading instances and masters are killed, paused and cut off, one at a time.
# The agents stay reachable, so every scheduled time must start in its window and run exactly once.
cluster: { masters: 3, agents: 2 }
workload:
  - replicated:
      logic: jobs
      settings: { jepsen: true, every: 1s, until: 20s, jobs: 100, quiet: 5s, flawless: true }
faults:
  - { at: 15s, crash: leader of jobs, for: 2s, every: 3s, times: 3 }
  - { at: 30s, pause: leader of jobs, for: 12s }
  - { at: 45s, crash: leader, for: 5s }
  - { at: 60s, partition: { isolate: leader of jobs }, for: 12s }
  - { at: 75s, power_cut: leader of jobs, for: 10s }
  - { at: 90s, crash: [leader, leader of jobs], for: 5s }
liveness: { after: 105s }
