# What breaks: the leader is cut off. The others elect a new leader and replace two of three
# masters, including the old leader. Then the old leader returns, with a log from before both
# changes.
# What must hold: the old leader cannot lead, learns that it was removed, and exits.
cluster:
  kind: log
  masters: 3
  spare_masters: 2
workload: [ { append: { clients: 4, every: 5ms } } ]
faults:
  - { at: 2s, partition: { isolate: [master-1], against: masters }, for: 12s }
operations:
  - { at: 4s, masters: { replace: master-1 } }
  - { at: 7s, masters: { replace: master-2 } }
liveness: { after: 16s, within: 20s }
expect:
  at_least: { appends: 1000 }
  probes: [log.masters-changed, log.removed]
