# A change of the leading master keeps the term, and so the state of the leading instance.
cluster: { masters: 3, agents: 3 }
workload:
  - replicated: { logic: ledger, settings: { every: 20ms, burst: 2, pause_max: 2500ms, term_max: 1 } }
faults:
  - { at: 3s, crash: leader, for: 1s }
  - { at: 6s, power_cut: leader, for: 4s }
expect: { probes: [replicated.term-resumed] }
