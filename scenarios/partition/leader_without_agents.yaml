# What breaks: no agent reaches the leader for five minutes. All reach the other two masters, and
# the masters reach each other.
# What must hold: the leader hands over once, before any agent is marked unreachable. No task is
# disturbed, and the healing causes no election.
cluster: { masters: 3, agents: 12 }
workload:
  - service: { name: web, instances: 24 }
faults:
  - { at: 20s, partition: { isolate: leader, against: all agents }, for: 5min }
liveness: { after: 6min, within: 60s }
expect:
  always: [masters.leader-reaches-agents, masters.one-acting-leader]
  at_most: { elections: 2, task_restarts: 0, agents_unreachable: 0, tasks_killed: 0 }
  probes: [master.taking-over, master.handed-over]
