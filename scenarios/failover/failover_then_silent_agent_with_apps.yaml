# What breaks: the same as in failover_then_silent_agent.yaml, with apps.
# What must hold: the same as there.
seed: 17
cluster:
  masters: 3
  agents: 12
  master: { leading: { agent_reregister_timeout: 20s } }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 36, unreachableStrategy: { inactiveAfterSeconds: 10 } }
faults:
  - { when: { task-running: 36 }, after: 1s, power_cut: 3 agents }
  - { when: { task-running: 36 }, after: 1s, crash: leader, for: 5s }
liveness: { after: 90s, within: 60s }
expect:
  always: [registry.agent-sets-disjoint]
  at_least: { agents_unreachable: 3 }
