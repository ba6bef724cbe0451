# All instances are away for longer than the framework's failover timeout, and then continue.
cluster: { masters: 3, agents: 3 }
workload:
  - replicated: { logic: ledger, framework: { failover_timeout: 2s } }
faults:
  - { at: 3s, crash: all frameworks, for: 5s }
expect: { at_least: { frameworks_removed: 1 } }
