# What breaks: each master is cut off from a different third of the agents for a long time. One more
# agent loses power.
# What must hold: each master tries taking over at most once. The last one stays, and marks the dead
# agent and the agents that cannot reach it as unreachable.
cluster:
  masters: 3
  agents: 7
  master: { leading: { agent_reregister_timeout: 2min } }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 7 }
faults:
  - { at: 10s, partition: { isolate: master-1, against: [agent-1, agent-2] }, for: 8min }
  - { at: 10s, partition: { isolate: master-2, against: [agent-3, agent-4] }, for: 8min }
  - { at: 10s, partition: { isolate: master-3, against: [agent-5, agent-6] }, for: 8min }
  - { at: 10s, power_cut: agent-7, for: 8min }
liveness: { after: 490s, within: 60s }
expect:
  always: [masters.one-acting-leader]
  at_most: { elections: 4, agents_unreachable: 3 }
  at_least: { elections: 2, agents_unreachable: 3 }
