# What breaks: half of the agents are cut off from the leader. Later a third are cut off from the
# next leader, and then a quarter, each in one direction. All agents reach the other masters.
# What must hold: each leader hands over once, and no task is disturbed.
# A cut in one direction takes longer to notice than five pings of 3 s, so the pings are Mesos'.
cluster: { masters: 3, agents: 12, master: { leading: { agent_ping_timeout: 15s } } }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 12 }
faults:
  - { at: 10s, partition: { isolate: leader, against: 6 agents }, for: 2min }
  - { at: 140s, partition: { isolate: leader, against: 4 agents, direction: in }, for: 2min }
  - { at: 270s, partition: { isolate: leader, against: 3 agents, direction: out }, for: 2min }
liveness: { after: 390s, within: 60s }
expect:
  always: [masters.one-acting-leader]
  at_most: { elections: 4, task_starts: 12, agents_unreachable: 0, tasks_killed: 0 }
