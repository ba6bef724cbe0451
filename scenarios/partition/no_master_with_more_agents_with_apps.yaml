# What breaks: the same as in no_master_with_more_agents.yaml, with apps.
# What must hold: the same as there.
cluster:
  masters: 3
  agents: 12
  master: { leading: { agent_ping_timeout: 15s, mass_failure_timeout: null } }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 24 }
faults:
  - { at: 10s, partition: { isolate: all masters, against: all agents }, for: 100s }
  - { at: 130s, partition: { isolate: leader, against: all agents }, for: 12s }
  - { at: 180s, partition: { isolate: leader, against: 2 agents }, for: 60s }
  - { at: 260s, power_cut: 9 agents, for: 100s }
liveness: { after: 360s, within: 60s }
expect:
  at_most: { elections: 1 }
  at_least: { agents_unreachable: 21 }
