# After a teardown, the next term has a new framework and the same entries.
cluster: { masters: 3, agents: 3 }
workload:
  - replicated: { logic: ledger, settings: { every: 20ms, burst: 2, pause_max: 1s } }
faults:
  - { at: 3s, teardown: leader of ledger, every: 2s, times: 2 }
expect: { at_least: { frameworks_removed: 2 } }
