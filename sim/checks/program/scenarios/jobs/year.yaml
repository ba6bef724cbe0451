# Daily, weekly and monthly jobs in six zones. The instances' clocks jump through the year 2026 in
# steps of about six days, while the leadership moves. Each scheduled time must have one result.
cluster: { masters: 3, agents: 2 }
workload:
  - replicated: { logic: jobs, settings: { zoned: true, jobs: 8, quiet: 3s } }
faults:
  - { at: 4s, clock_jump: { of: all frameworks, by: 146h }, every: 500ms, times: 60 }
  - { at: 6250ms, crash: leader of jobs, for: 100ms, every: 4s, times: 7 }
liveness: { after: 36s }
expect: { probes: [jobs.missed, jobs.succeeded] }
