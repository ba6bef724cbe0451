# What breaks: the agents are cut off from all masters. Then they are cut off from the leader for a
# few seconds, then two of them for a long time, and finally most agents lose power.
# What must hold: no other master would reach many more agents, so the first leader stays. It marks
# the agents that do not respond as unreachable.
cluster:
  masters: 3
  agents: 12
  master: { leading: { agent_ping_timeout: 15s, mass_failure_timeout: null } }
workload:
  - service: { name: web, instances: 24 }
faults:
  - { at: 10s, partition: { isolate: all masters, against: all agents }, for: 100s }
  - { at: 130s, partition: { isolate: leader, against: all agents }, for: 12s }
  - { at: 180s, partition: { isolate: leader, against: 2 agents }, for: 60s }
  - { at: 260s, power_cut: 9 agents, for: 100s }
liveness: { after: 360s, within: 60s }
expect:
  at_most: { elections: 1 }
  at_least: { agents_unreachable: 21 }
