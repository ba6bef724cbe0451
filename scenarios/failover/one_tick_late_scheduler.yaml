# What breaks: two schedulers die. One returns just before its framework's failover timeout of 10 s
# expires, and the other just after (MESOS-1219, MESOS-1575).
# What must hold: the first finds all its tasks running. The second is rejected permanently, its
# tasks are killed, and all its resources are freed.
seed: 25
cluster:
  masters: 3
  agents: 6
workload:
  - service: { name: early, instances: 10, framework: { failover_timeout: 10s } }
  - service: { name: late, instances: 10, framework: { failover_timeout: 10s } }
faults:
  - { when: { task-running: 20 }, after: 5s, crash: early, for: 9500ms }
  - { when: { task-running: 20 }, after: 5s, crash: late, for: 10100ms }
liveness: { after: 60s, within: 30s }
expect:
  always: all
  eventually: [leader, agents.registered, connections.no-leak]
  at_most: { frameworks_removed: 1, task_restarts: 0, task_starts: 20 }
  at_least: { frameworks_removed: 1, task_starts: 20 }
