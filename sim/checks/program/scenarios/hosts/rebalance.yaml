# A rebalance whose last move depends on the first ones, while leaders change. Each task moves once.
cluster: { masters: 3, agents: 3 }
workload:
  - apps:
      definitions: [{ id: /web, cmd: ./web, instances: 4 }]
      placed: { /web: [agent-1, agent-1, agent-1, agent-1] }
      behave: { /web: { healthy_after: [1s, 5s] } }
operations:
  - at: 10s
    operator:
      rebalance:
        - { app: /web, from: agent-1, to: agent-2 }
        - { app: /web, from: agent-1, to: agent-2 }
        - { app: /web, from: agent-2, to: agent-3 }
faults:
  - { when: operation-started, jitter: 5s, crash: leader, for: 2s }
  - { when: operation-started, jitter: 15s, crash: leader of services, for: 5s }
liveness: { after: 60s }
expect:
  serving: { /web: 4 }
  # Four tasks and three moves. A new leader of the scheduler kills no replacement as surplus.
  at_most: { task_starts: 7 }
  probes: [procedure.succeeded]
