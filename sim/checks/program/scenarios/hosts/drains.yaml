# Drains of both kinds, with a new leader of the masters or of the scheduler in each phase. The
# published app keeps all its instances. A plain drain kills the other one without a replacement.
cluster: { masters: 3, agents: 6 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 3, publish: [web.example] }
        - { id: /worker, cmd: ./worker, instances: 2 }
      placed: { /web: [agent-1, agent-2, agent-3], /worker: [agent-1, agent-3] }
      behave: { "*": { healthy_after: [1s, 5s] } }
operations:
  - { at: 10s, operator: { drain: agent-1, start_first: true } }
  - { at: 12s, operator: { drain: agent-2, routed_first: true } }
  - { at: 60s, operator: { drain: agent-3, start_first: true } }
  - { at: 61s, operator: { cancel_operations: true, then_reactivate: true } }
faults:
  - { when: operation-started, jitter: 3s, crash: leader of services, for: 5s }
  - { when: operation-started, nth: 2, jitter: 100ms, crash: leader, for: 2s }
  - { when: operation-stopping, nth: 2, jitter: 50ms, crash: leader, for: 2s }
  - { when: operation-undoing, optional: true, crash: leader, for: 2s }
liveness: { after: 90s }
expect:
  serving: { /web: 3 }
  probes: [procedure.succeeded]
