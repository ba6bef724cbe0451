# What breaks: the same as in leader_without_agents.yaml, with apps.
# What must hold: the same as there.
cluster: { masters: 3, agents: 12 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 24 }
faults:
  - { at: 20s, partition: { isolate: leader, against: all agents }, for: 5min }
liveness: { after: 6min, within: 60s }
expect:
  always: [masters.leader-reaches-agents, masters.one-acting-leader]
  at_most: { elections: 2, task_starts: 24, agents_unreachable: 0, tasks_killed: 0 }
  probes: [master.taking-over, master.handed-over]
