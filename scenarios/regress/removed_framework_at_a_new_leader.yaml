# A framework that stayed away too long returns to a new leader.
# What breaks: a framework's failover timeout ends and it is removed. Then the leader dies, and the
# framework's scheduler returns with the old id.
# What must hold: the scheduler is refused, as by the leader that removed the framework (see
# scenarios/failover/one_tick_late_scheduler.yaml), and nothing is launched under the old id.
cluster: { masters: 3, agents: 4 }
workload:
  - service: { name: late, instances: 8, framework: { failover_timeout: 5s } }
  - service: { name: other, instances: 2 }
faults:
  - { at: 8s, crash: late, for: 12s }
  - { at: 16s, crash: leader, for: 3s }
liveness: { after: 25s, within: 30s }
expect:
  eventually: [leader, agents.registered, views.agree]
  at_least: { frameworks_removed: 1 }
  at_most: { task_starts: 10 }
