# What breaks: master-1 is cut off. If it leads, it accepts values that the next leader replaces.
# Soon after it returns, one of its records is corrupted. The journal is short, so that in some
# seeds this is the record with the new values.
# What must hold: the replaced values do not come back. Each position has one value.
cluster:
  kind: log
  masters: 3
workload: [ { append: { clients: 1, every: 400ms } } ]
faults:
  - { when: leader-elected, after: 500ms, partition: { isolate: master-1 }, for: 3s }
  - { when: leader-elected, after: 6s, disk: { of: master-1, rot: true } }
liveness: { after: 15s, within: 20s }
