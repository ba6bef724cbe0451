# What breaks: of five masters, one reaches all agents, one reaches most, and the leader and two
# others reach none.
# What must hold: the one that reaches all takes over, and no other.
cluster: { masters: 5, agents: 12 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 24 }
faults:
  - { at: 5s, crash: [master-4, master-5], for: 3s }   # so that neither of them leads
  - { at: 20s, partition: { isolate: [master-1, master-2, master-3], against: all agents }, for: 2min }
  - { at: 20s, partition: { isolate: master-4, against: 4 agents }, for: 2min }
liveness: { after: 140s, within: 60s }
expect:
  always: [masters.leader-reaches-agents, masters.one-acting-leader]
  at_most: { elections: 3, task_starts: 24, agents_unreachable: 0, tasks_killed: 0 }
  probes: [master.handed-over]
