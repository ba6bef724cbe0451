# What breaks: in a cluster of five masters, the leader is cut off from most agents in one
# direction. Then the next leader is cut off in the other direction, while some agents still run the
# previous release.
# What must hold: each leader hands over once, and no task is disturbed.
cluster: { masters: 5, agents: 12, release: former }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 24 }
faults:
  - { at: 5s, rolling_restart: { of: [all masters, 6 agents], down: 200ms, pause: 1s, release: present } }
  - { at: 30s, partition: { isolate: leader, against: 9 agents, direction: out }, for: 80s }
  - { at: 120s, partition: { isolate: leader, against: 9 agents, direction: in }, for: 80s }
liveness: { after: 200s, within: 60s }
expect:
  always: [masters.leader-reaches-agents, masters.one-acting-leader]
  at_most: { elections: 4, task_starts: 24, agents_unreachable: 0, tasks_killed: 0 }
  at_least: { elections: 4 }
