# What breaks: agents are cut off for a while.
# What must hold: one primary runs, and never two.
cluster:
  masters: 3
  agents: 3
workload:
  - scheduler: { logic: primary }
random:
  isolate: { per_minute: 2, of: random agent, for: [1s, 3min] }
liveness: { after: 5min, within: 3min }
