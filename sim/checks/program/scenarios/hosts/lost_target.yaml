# The target of a move sends no offer for 30 s. The replacement starts on another agent, and the
# rebalance reports that as a failure.
cluster: { masters: 1, agents: 3 }
workload:
  - apps:
      definitions: [{ id: /web, cmd: ./web, instances: 2 }]
      placed: { /web: [agent-1, agent-1] }
operations:
  - at: 10s
    operator: { rebalance: [{ app: /web, from: agent-1, to: agent-2 }], may_fail: true }
faults:
  - { at: 9s, crash: agent-2, for: 40s }
liveness: { after: 60s }
expect:
  serving: { /web: 2 }
  probes: [procedure.failed]
