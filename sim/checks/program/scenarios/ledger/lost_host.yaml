# The leading master and the leading instance are killed together. The next master finds that the
# instance accepts no connection, and elects another one without the usual wait.
cluster: { masters: 3, agents: 3 }
workload:
  - replicated: { logic: ledger, settings: { every: 20ms, burst: 2, pause_max: 300ms } }
faults:
  - { at: 3s, crash: [leader, leader of ledger], for: 2s }
