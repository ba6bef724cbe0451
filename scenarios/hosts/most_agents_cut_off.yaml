# What breaks: three of five agents are cut off for nine minutes, twice. The second time, the leader
# dies too.
# What must hold: with the timeouts of `tepui init`, no task is replaced.
cluster:
  masters: 3
  agents: 5
  master:
    leading: { agent_ping_timeout: 3s, agent_failover_timeout: 15s, mass_failure_timeout: 10min }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 10, unreachableStrategy: { inactiveAfterSeconds: 0 } }
faults:
  - { at: 10s, partition: { isolate: [agent-1, agent-2, agent-3] }, for: 9min }
  - { at: 10min, partition: { isolate: [agent-1, agent-2, agent-3] }, for: 9min }
  - { at: 10min, crash: leader, for: 5s }
expect:
  at_most: { agents_unreachable: 0, task_starts: 10 }
