# What breaks: records are corrupted on one replica at a time, each time in another part of the
# journal on another minority (protocol-aware recovery; TigerBeetle's helical fault).
# What must hold: corrupt data is never used. The replica stops voting, is readmitted as a new
# incarnation and is repaired from its peers. Everything that was acknowledged survives.
cluster:
  kind: log
  masters: 5
workload: [ { append: { clients: 4, every: 5ms } } ]
faults:
  - { at: 3s, disk: { of: master-1, rot: true } }
  - { at: 6s, disk: { of: master-2, rot: true } }
  - { at: 9s, disk: { of: master-3, rot: true } }
  - { at: 12s, disk: { of: [master-4, master-5], rot: true } }
liveness: { after: 20s, within: 20s }
expect:
  at_least: { appends: 500 }
  probes: [log.corruption-repaired]
