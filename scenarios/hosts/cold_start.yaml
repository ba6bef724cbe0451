# What breaks: all masters lose power, and one agent is cut off for nine minutes after they boot.
# What must hold: the first leader waits for that agent, even with the timeouts of `tepui init`.
cluster:
  masters: 3
  agents: 4
  master:
    leading: { agent_ping_timeout: 3s, agent_failover_timeout: 15s, mass_failure_timeout: 10min }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 12, unreachableStrategy: { inactiveAfterSeconds: 0 } }
faults:
  - { at: 10s, power_cut: masters, for: 20s }
  - { at: 10s, partition: { isolate: agent-1 }, for: 560s }
expect:
  at_most: { agents_unreachable: 0, task_starts: 12 }
