# What breaks: MESOS-7973. A follower is cut off while the others append and truncate. It returns
# and catches up while they keep truncating.
# What must hold: the follower installs a snapshot for the truncated entries, with no gap and no
# phantom entry.
cluster:
  kind: log
  masters: 3
  master: { snapshot_every: 32, retain: 4 }
workload: [ { append: { clients: 8, every: 2ms } } ]
faults:
  - { at: 2s, partition: { isolate: [master-3], against: masters }, for: 5s }
  - { at: 9s, partition: { isolate: [master-2], against: masters }, for: 5s }
  - { at: 16s, crash: master-1, for: 4s }
liveness: { after: 22s, within: 10s }
expect:
  at_least: { appends: 2000 }
  probes: [log.snapshot-taken-over, log.truncated]
