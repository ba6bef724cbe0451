# What breaks: a second master loses its disk while the first is still catching up, and then a
# third, so that at most two of five are unable to vote at any time.
# What must hold: each waits until a quorum has readmitted it and it has caught up. None votes too
# early or panics, and every acknowledged write survives.
cluster:
  kind: log
  masters: 5
  master: { snapshot_every: 200, retain: 20 }
workload: [ { append: { clients: 4, every: 5ms } } ]
faults:
  - { at: 5s, wipe: master-2, for: 200ms }
  - { at: 5300ms, wipe: master-3, for: 200ms }
  - { at: 12s, wipe: master-4, for: 200ms }
  - { at: 12400ms, wipe: leader, for: 200ms }
liveness: { after: 25s, within: 20s }
expect:
  at_least: { appends: 500 }
  probes: [log.fenced, log.joining]
