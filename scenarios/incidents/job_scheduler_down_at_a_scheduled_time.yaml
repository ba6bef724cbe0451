# What breaks: the only instance of the job scheduler is down while a run is due.
# What must hold: it gets offers again when it returns, and makes up for the run.
cluster: { masters: 1, agents: 2 }
workload:
  - jobs:
      schedulers: 1
      definitions:
        - name: invoices
          cmd: sleep 3
          schedule: "R/2026-01-01T00:00:05Z/PT30S"
          epsilon: PT10S
          catchUp: all # fix
faults:
  - { at: 15s, crash: cron, for: 45s }
liveness: { after: 90s }
expect:
  on_time: { invoices: 40s }
  at_most: { job_runs_missed: 0 }
