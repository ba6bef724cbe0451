# What breaks: most agents lose power, and the others are cut off from the leader. By the registry,
# the leader could still have a majority of the agents.
# What must hold: the leader hands over, because no agent answers its pings. The living agents are
# never marked unreachable.
cluster: { masters: 3, agents: 12 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 24 }
faults:
  - { at: 20s, power_cut: [agent-1, agent-2, agent-3, agent-4, agent-5, agent-6, agent-7, agent-8], for: 2min }
  - { at: 20s, partition: { isolate: leader, against: all agents }, for: 2min }
liveness: { after: 140s, within: 60s }
expect:
  at_most: { elections: 2, agents_unreachable: 0 }
  probes: [master.handed-over]
