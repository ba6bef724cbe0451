# Launches and updates are lost with their connections, between a stored intent and the agent.
cluster: { masters: 3, agents: 2 }
workload:
  - replicated:
      logic: jobs
      settings: { jepsen: true, every: 1s, until: 15s, quiet: 5s, flawless: true }
faults:
  - { at: 12s, drop: { from: all frameworks, kind: accept, count: 1 } }
  - { at: 16s, drop: { to: all agents, kind: run, count: 1 } }
  - { at: 20s, drop: { to: all frameworks, kind: update, count: 1 } }
liveness: { after: 50s }
