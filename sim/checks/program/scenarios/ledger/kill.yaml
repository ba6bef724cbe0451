# After kill -9 of the leading instance, the next one answers within half a second.
cluster: { masters: 3, agents: 3 }
workload:
  - replicated: { logic: ledger, settings: { every: 20ms, burst: 2, pause_max: 500ms } }
faults:
  - { at: 3s, crash: leader of ledger, for: 1s, every: 2s, times: 3 }
