# MESOS-6026, MESOS-8537, MESOS-8411: an executor's exit overtakes its last update; an executor
# exits before that update is acknowledged; an executor idles after its only task was killed.
# What breaks: updates of executors are delayed, and executors are killed at random, as by the
# kernel when memory runs out, while jobs finish, services scale up and down, and agents restart.
# What must hold: every task has one terminal state, every job completes, and no container is left
# without a task.
cluster: { masters: 3, agents: 6 }
workload:
  - batch: { name: etl, jobs: 200, every: 100ms, lasts: [100ms, 2s], settings: { retries_max: 50 } }
  - service: { name: web, instances: 20, settings: { restart_backoff_max: 2s } }
faults:
  - { at: 1s, delay: { from: all executors, kind: update, by: 200ms, count: 20 }, every: 1s, times: 25 }
  - { at: 2s, crash: 2 executors, every: 333ms, times: 70 }
  - { at: 5s, scale: { service: web, instances: 3 }, every: 5s, times: 4 }
  - { at: 7s, scale: { service: web, instances: 25 }, every: 5s, times: 4 }
  - { at: 6s, crash: 2 agents, for: 300ms, every: 3s, times: 6 }
liveness: { after: 30s, within: 90s }
expect:
  always: [tasks.terminal-is-final]
  at_least: { jobs_over: 200, tasks_failed: 20 }
