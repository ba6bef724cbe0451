# If the leading instance stops responding, the next one responds within four seconds.
cluster: { masters: 3, agents: 3 }
workload:
  - replicated: { logic: ledger, settings: { every: 20ms, burst: 2, pause_max: 4s } }
faults:
  - { at: 3s, power_cut: leader of ledger, for: 5s }
  - { at: 9s, pause: leader of ledger, for: 6s }
  - { at: 17s, partition: { isolate: leader of ledger }, for: 6s }
