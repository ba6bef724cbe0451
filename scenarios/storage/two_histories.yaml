# What breaks: a whole host is replaced by an older copy while the only master with the newer writes
# is off. No running master can notice: the older copy and the master that was off earlier continue
# without these writes, and write other values at positions that the third master has already
# learned.
# What must hold: no log can survive that, but two histories must never continue side by side. When
# the third master returns, the leader stops, and there is no leader until an operator has chosen a
# history.
cluster:
  kind: log
  masters: 3
workload: [ { append: { clients: 4, every: 5ms } } ]
faults:
  - { at: 3s, crash: master-3 }
  - { at: 3500ms, disk: { of: master-1, save: true } }
  - { at: 5s, crash: master-2 }
  - { at: 5s, disk: { of: master-1, restore: true, unmarked: true }, for: 500ms }
  - { at: 6s, start: master-3 }
  - { at: 10s, start: master-2 }
liveness: { after: 20s, within: 20s }
expect:
  eventually: [log.stands-still]
  probes: [log.diverged]
