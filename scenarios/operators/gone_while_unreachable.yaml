# What breaks: MESOS-9545. An agent is cut off until it is marked unreachable, and then an operator
# marks it as gone.
# What must hold: its tasks do not stay unreachable. The scheduler learns that they are gone, and
# replaces them without waiting for its own timeout.
seed: 1
cluster:
  masters: 3
  agents: 4
  resources: "cpus:4;mem:8192"
  master: { leading: { agent_ping_timeout: 1s, max_agent_ping_timeouts: 5 } }
workload:
  - service: { name: web, instances: 16, settings: { unreachable_replace_after: 1h } }
operations:
  - { at: 25s, operator: { mark_gone: agent-1 } }
faults:
  - { at: 10s, partition: { isolate: [agent-1] }, for: 30s }
liveness: { after: 45s, within: 30s }
expect:
  always: [master.tasks-sit-on-agents, operators.done-is-kept]
  at_least: { agents_unreachable: 1 }
  eventually: [tasks.all-running]
