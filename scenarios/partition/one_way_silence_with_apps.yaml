# What breaks: the same as in one_way_silence.yaml, with apps.
# What must hold: the same as there.
seed: 14
cluster:
  masters: 3
  agents: 12
  network: { stall_timeout: 5min }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 36, unreachableStrategy: { inactiveAfterSeconds: 600 } }
faults:
  - { at: 5s, partition: { isolate: 3 agents, against: all masters, direction: in }, for: 2min }
liveness: { after: 150s, within: 75s }
expect:
  always: all
  eventually: [views.agree: { within: 75s }]
  at_most: { tasks_lost: 0, task_starts: 36 }
  at_least: { agents_unreachable: 3 }
