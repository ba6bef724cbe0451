# What breaks: everything that can break under a bare replicated log of five masters: processes,
# hosts, disks, clocks and the network. Each seed uses a random subset of these faults.
# What must hold: each position has one value, and acknowledged values survive. What a replica has
# promised, accepted and learned never regresses, and a healed cluster appends again.
cluster:
  kind: log
  masters: 5
  spare_masters: 8
  master: { snapshot_every: 256, retain: 64 }
  network: { loss: 1%, duplication: 1%, latency: { exponential: { least: 200us, mean: 2ms } } }
  disk: { stall: 0.1% }
  clock: { skew: 5s, drift_ppm: 500 }
workload:
  - append: { clients: 4, every: 5ms }
random:
  mix: 80%
  crash: { per_minute: 30, for: [50ms, 3s] }
  power_cut: { per_minute: 10, for: [100ms, 3s] }
  wipe: { per_minute: 4, for: [100ms, 2s] }
  rot: { per_minute: 2, for: [100ms, 2s] }
  cut: { per_minute: 2, for: [100ms, 2s] }
  old_copy: { per_minute: 4, for: [100ms, 2s] }
  rot_two: { per_minute: 4, for: [100ms, 2s] }
  pause: { per_minute: 12, for: [50ms, 2s] }
  isolate: { per_minute: 12, for: [100ms, 3s] }
  one_way: { per_minute: 12, for: [100ms, 3s] }
  halves: { per_minute: 6, for: [100ms, 3s] }
  relay: { per_minute: 6, for: [1s, 6s] }
  clog: { per_minute: 6, for: [100ms, 3s] }
  masters: { per_minute: 20 }
  lossy: { per_minute: 6, for: [100ms, 3s] }
  disk_full: { per_minute: 2, for: [500ms, 2s] }
  fail_sync: { per_minute: 4, for: [500ms, 2s] }
  slow_disk: { per_minute: 4, for: [500ms, 2s] }
  drift: { per_minute: 3, for: [1s, 5s] }
liveness: { after: 20s, within: 30s }
