# What breaks: a master is removed while none of its messages arrive. It learns of its removal, but
# gets no confirmation that the others have learned it too. Meanwhile one of the two remaining
# masters is replaced.
# What must hold: once its messages arrive again, the removed master exits, although one of the
# masters from which it expects a confirmation has left permanently.
cluster:
  kind: log
  masters: 3
  spare_masters: 1
workload: [ { append: { clients: 4, every: 5ms } } ]
faults:
  - { at: 2s, partition: { isolate: [master-3], direction: out }, for: 12s }
operations:
  - { at: 5s, masters: { remove: master-3 } }
  - { at: 8s, masters: { replace: master-1 } }
liveness: { after: 16s, within: 20s }
expect:
  probes: [log.removed]
  eventually: [leader, log.replicas-agree, masters.changed]
