# The leading master and the leading instance fail together, as when they share a host.
cluster: { masters: 3, agents: 3 }
workload:
  - replicated: { logic: ledger, settings: { every: 20ms, burst: 2, pause_max: 4s } }
faults:
  - { at: 3s, crash: [leader, leader of ledger], for: 2s }
  - { at: 8s, power_cut: [leader, leader of ledger], for: 5s }
