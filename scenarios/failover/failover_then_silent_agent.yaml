# What breaks: the leader dies together with three agents that stay away for a long time
# (MESOS-6445), so the new leader has only their registry entries.
# What must hold: after the re-registration timeout, these agents are unreachable both in the
# registry and in memory. Reconciliation returns UNREACHABLE, and the service runs their tasks
# elsewhere. When they return, they are readmitted, and no instance runs twice for long.
seed: 17
cluster:
  masters: 3
  agents: 12
  master: { leading: { agent_reregister_timeout: 20s } }
workload:
  - service: { name: web, instances: 36, settings: { unreachable_replace_after: 10s } }
faults:
  - { when: { task-running: 36 }, after: 1s, power_cut: 3 agents }
  - { when: { task-running: 36 }, after: 1s, crash: leader, for: 5s }
liveness: { after: 90s, within: 60s }
expect:
  always: [registry.agent-sets-disjoint]
  at_least: { agents_unreachable: 3 }
