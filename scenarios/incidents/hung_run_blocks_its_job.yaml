# What breaks: a job's runs hang, and runs may not overlap. The leading master dies as well.
# What must hold: every scheduled time starts a run within a minute. A time limit kills the earlier
# run.
cluster: { masters: 3, agents: 2 }
workload:
  - jobs:
      definitions:
        - name: report
          command: ./report
          schedule: "*/2 * * * *"
          retries: 0
          maxCompletionTime: PT90S # fix
      behave: { report: { runs_for: [1h, 2h] } }
faults:
  - { at: 3min55s, jitter: 10s, crash: leader, for: 30s }
liveness: { after: 8min }
expect:
  on_time: { report: 1min }
  after_each_fault: { leader: 10s }
