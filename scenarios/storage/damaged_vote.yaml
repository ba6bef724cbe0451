# What breaks: master-3 is off, so only the other two accept values. They lose power, and a record
# of master-2 is corrupted. Then master-3 returns, long before master-1. The network is slow and the
# journal short, so that in some seeds the record holds a vote for a value that only master-1 knows
# to be chosen.
# What must hold: master-2 does not vote if it may have lost a vote. No acknowledged value is lost.
cluster:
  kind: log
  masters: 3
  network: { latency: { exponential: { least: 10ms, mean: 12ms } } }
workload: [ { append: { clients: 8, every: 5ms } } ]
faults:
  - { when: leader-elected, after: 200ms, crash: master-3, for: 2s }
  - { when: leader-elected, after: 400ms, power_cut: master-1, for: 5s }
  - { when: leader-elected, after: 400ms, disk: { of: master-2, rot: true } }
liveness: { after: 8s, within: 30s }
