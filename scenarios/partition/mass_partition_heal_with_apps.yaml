# What breaks: the same as in mass_partition_heal.yaml, with apps.
# What must hold: the same as there.
cluster: { masters: 3, agents: 50 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 100, unreachableStrategy: { inactiveAfterSeconds: 3600 } }
faults:
  - { at: 15s, partition: { isolate: 40% of agents }, for: 3min }
liveness: { after: 200s, within: 60s }
expect:
  at_most: { agents_removed: 0, agents_unreachable: 20, task_starts: 100, tasks_killed: 0, tasks_lost: 0 }
  at_least: { agents_unreachable: 20 }
