# Random faults of instances, masters and agents. Snapshots are frequent, so that entries and staged
# parts also travel in them.
cluster:
  masters: 3
  agents: 3
  master: { log: { snapshot_every: 128, retain: 16 } }
workload:
  - replicated:
      logic: ledger
      settings: { every: 200ms, large_one_in: 60, large_bytes: 700000, abdicate_one_in: 100 }
random:
  mix: 70%
  crash_scheduler: { per_minute: 8, of: leader of ledger, for: [100ms, 5s] }
  crash: { per_minute: 8, of: leader, for: [100ms, 5s] }
  power_cut: { per_minute: 3, of: [random framework, random master], for: [1s, 8s] }
  pause: { per_minute: 5, of: leader of ledger, for: [1s, 8s] }
  isolate: { per_minute: 4, of: [leader, leader of ledger], for: [200ms, 6s] }
  one_way: { per_minute: 4, of: leader of ledger, for: [1s, 8s] }
  reset: { per_minute: 8, of: random framework }
  clog: { per_minute: 4, of: random framework }
  torn: { per_minute: 2, of: random agent }
  slow_disk: { per_minute: 4, of: leader }
  wipe: { per_minute: 1 }
  drift: { per_minute: 2 }
  teardown: { per_minute: 1 }
liveness: { after: 40s, within: 3min }
