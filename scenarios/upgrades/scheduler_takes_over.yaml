# What breaks: only the processes that an upgrade replaces. After the masters, one standby instance
# of each scheduler is upgraded, and the others never are. Then the leading master fails, and later
# the upgraded instance of the app scheduler is down for a while.
# What must hold: the upgraded instances lead in the end, and no task is restarted or runs twice.
cluster: { release: former, masters: 3, agents: 6 }
workload:
  - apps:
      schedulers: 3
      definitions:
        - { id: /web, cmd: ./web, instances: 12 }
  - jobs: { schedulers: 3 }
operations:
  - { at: 10s, submit: { name: etl, array: 1-10, behave: { runs_for: [10s, 20s] } } }
faults:
  - { at: 5s, rolling_restart: { of: all masters, down: 500ms, pause: 3s, release: present } }
  - { at: 20s, rolling_restart: { of: [services-3, cron-3], down: 500ms, pause: 1s, release: present } }
  - { at: 28s, crash: leader, for: 3s }
  - { at: 36s, crash: services-3, for: 5s }
liveness: { after: 45s, within: 60s }
expect:
  always: all
  serving: { /web: 12 }
  submissions: { etl: { succeeds_within: 60s } }
  at_most: { task_starts: 22, tasks_killed: 0 }
  at_least: { task_starts: 22 }
