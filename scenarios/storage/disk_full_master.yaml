# What breaks: the leader's disk is full for five minutes.
# What must hold: the leader stops, and another master takes over immediately. Once there is space,
# the old leader returns as a follower and catches up. No task is affected.
cluster: { masters: 3, agents: 5 }
workload:
  - service: { name: web, instances: 10 }
  - batch: { name: etl, jobs: 100, every: 2s, lasts: [1s, 5s] }
faults:
  - { when: { task-running: 10 }, after: 2s, disk: { of: leader, full: true }, for: 5min }
  # Tasks cause no writes on a master, but a quota does.
  - { at: 30s, operator: { quota: { role: other, limit: { cpus: 1 } } } }
liveness: { after: 330s, within: 60s }
expect:
  at_most: { task_restarts: 0, tasks_lost: 0, elections: 4 }
  at_least: { halts: 1 }
