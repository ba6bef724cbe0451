# What breaks: MESOS-1271. Writes to one replica are delayed until long after it has learned their
# positions, and arrive twice.
# What must hold: a late write changes nothing, and its position stays learned.
cluster:
  kind: log
  masters: 3
workload: [ { append: { clients: 2, every: 10ms } } ]
faults:
  - { when: leader-elected, after: 500ms, hold: { from: leader, to: follower, kind: accept, count: 40, name: late } }
  - { at: 2s, duplicate: { kind: accept, count: 50 } }
  - { at: 8s, release: late }
liveness: { after: 12s, within: 10s }
expect:
  at_least: { appends: 300 }
  probes: [log.late-write-ignored]
