# What breaks: MESOS-9934. One agent is drained and another is deactivated. Both are cut off for 75
# s, long enough to be marked unreachable, and the leader dies meanwhile.
# What must hold: the agents are still drained and deactivated when they return. The tasks on the
# first are killed, and those on the second keep running. No leader offers the resources of either
# until an operator reactivates them.
seed: 20
cluster:
  masters: 3
  agents: 6
  resources: "cpus:4;mem:8192"
  master: { leading: { agent_ping_timeout: 5s, max_agent_ping_timeouts: 5 } }
workload:
  - service: { name: web, instances: 42, settings: { unreachable_replace_after: 1h } }
operations:
  - { at: 12s, operator: { drain: agent-1 } }
  - { at: 12s, operator: { deactivate: agent-2 } }
  - { at: 110s, operator: { reactivate: [agent-1, agent-2] } }
faults:
  - { at: 12s, partition: { isolate: [agent-1, agent-2] }, for: 75s }
  - { at: 60s, crash: leader, for: 5s }
liveness: { after: 120s, within: 60s }
expect:
  always: [operators.done-is-kept, operators.set-aside-is-not-offered]
  at_least: { agents_unreachable: 2, tasks_killed: 2 }
  at_most: { agents_removed: 0, tasks_lost: 0, tasks_killed: 8 }
