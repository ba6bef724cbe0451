# What breaks: one record is corrupted on each of two masters, in different places, while the third
# is off.
# What must hold: neither record held a vote that is still needed, so both masters may still vote.
# Each fetches what it lost from the other, they elect a leader, and nothing is lost.
cluster:
  kind: log
  masters: 3
  master: { snapshot_every: 100000 }
workload: [ { append: { clients: 4, every: 5ms } } ]
faults:
  - { at: 2s, crash: master-3 }
  - { at: 4s, disk: { of: [master-1, master-2], rot_values: true }, for: 500ms }
  - { when: leader-elected, nth: 2, after: 2s, start: master-3 }
liveness: { after: 15s, within: 20s }
expect:
  at_least: { appends: 500 }
  probes: [log.corruption-repaired]
