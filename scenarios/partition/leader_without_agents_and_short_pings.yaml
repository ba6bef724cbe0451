# What breaks: no agent reaches the leader, which would mark them unreachable after 12 s.
# What must hold: the followers' warnings postpone that until one of them has taken over.
cluster:
  masters: 3
  agents: 12
  master: { leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 4 } }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 24 }
faults:
  - { at: 20s, partition: { isolate: leader, against: all agents }, for: 80s }
liveness: { after: 100s, within: 60s }
expect:
  at_most: { elections: 2, task_starts: 24, agents_unreachable: 0, tasks_killed: 0 }
  probes: [master.handed-over]
