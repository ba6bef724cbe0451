# What breaks: a master dies permanently and is replaced. Later the leader is removed.
# What must hold: the new master votes in place of the dead one, and another master leads.
cluster:
  kind: log
  masters: 3
  spare_masters: 1
workload: [ { append: { clients: 4, every: 5ms } } ]
faults:
  - { at: 3s, crash: master-3 }
operations:
  - { at: 4s, masters: { replace: master-3 } }
  - { at: 10s, masters: { remove: leader } }
liveness: { after: 18s, within: 20s }
expect:
  at_least: { appends: 1000, elections: 2 }
  probes: [log.masters-changed, log.removed]
