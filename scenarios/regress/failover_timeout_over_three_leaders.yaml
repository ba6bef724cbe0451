# A failover timeout keeps running when the leader changes.
# What breaks: a scheduler never returns, and leaders die before its framework's timeout of 30 s has
# expired. Agents may take 10 minutes to return after an election.
# What must hold: the timeout neither restarts with each leader nor is extended to the agents'
# timeout. The framework's tasks are killed, and another framework gets their resources.
cluster:
  masters: 3
  agents: 4
  resources: "cpus:4;mem:8192"
  master: { leading: { failover_precision: 2s } }
workload:
  - service: { name: away, instances: 16, resources: "cpus:1;mem:128", framework: { failover_timeout: 30s } }
  - service: { name: next, instances: 0, resources: "cpus:1;mem:128" }
faults:
  - { at: 8s, stop: away }
  - { at: 20s, crash: leader, for: 3s }
  - { at: 30s, crash: leader, for: 3s }
  - { at: 35s, scale: { service: next, instances: 16 } }
liveness: { after: 36s, within: 30s }
expect:
  at_least: { frameworks_removed: 1, task_starts: 32 }
  eventually: [leader, agents.registered, tasks.all-running, views.agree]
