# What breaks: the response to an agent's first registration is lost with its connection, twice, so
# the agent registers again.
# What must hold: the agent is admitted exactly once, and every response has the same id.
cluster: { masters: 3, agents: 5 }
workload: [ { service: { name: web, instances: 5 } } ]
faults:
  - { at: 0s, drop: { to: [agent-1, agent-2, agent-3], kind: registered, count: 6 } }
liveness: { after: 30s, within: 30s }
expect:
  at_most: { agents_admitted: 5 }
  probes: [master.duplicate-registration]
