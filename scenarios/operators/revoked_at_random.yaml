# What breaks: operators join and revoke hosts, and create and delete tokens, while masters die, are
# cut off, lose their disks, and catch up from snapshots.
# What must hold: a revocation or deletion that was reported as done holds at every later leader.
cluster:
  masters: 3
  agents: 2
  master: { log: { snapshot_every: 16, retain: 4 } }
workload:
  - service: { name: web, instances: 2 }
random:
  crash: { per_minute: 8, of: leader, for: [100ms, 5s] }
  wipe: { per_minute: 2, for: [500ms, 5s] }
  relay: { per_minute: 3, for: [1s, 8s] }
  revoke_host: { per_minute: 20, for: [100ms, 5s] }
  delete_token: { per_minute: 20, for: [100ms, 5s] }
liveness: { after: 60s, within: 120s }
expect:
  always: [operators.revoked-stays-revoked]
