# What breaks: the first launch is slow, and the leader dies before it arrives.
# What must hold: three tasks run in the end, and never more.
cluster: { masters: 3, agents: 3 }
workload:
  - outside: { name: keeper, running: 3, running_at_most: 3 }
faults:
  - { at: 0s, delay: { from: keeper, kind: accept, count: 1, by: 5s } }
  - { when: offered, after: 1s, crash: leader, for: 5s }
liveness: { after: 10s, within: 30s }
