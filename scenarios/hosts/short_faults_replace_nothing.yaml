# What breaks: with the timeouts of `tepui init`, the leader changes, an agent and the leader pause
# for 10 seconds, all agents are upgraded, and the disk of one stalls while it launches a task.
# What must hold: no agent becomes unreachable, and no task is replaced.
cluster:
  masters: 3
  agents: 4
  release: former
  master:
    leading: { agent_ping_timeout: 3s, agent_failover_timeout: 15s, mass_failure_timeout: 10min }
workload:
  - service: { name: web, instances: 12, settings: { unreachable_replace_after: 0s } }
faults:
  - { at: 10s, jitter: 3s, crash: leader, for: 5s }
  - { at: 30s, jitter: 3s, pause: random agent, for: 10s }
  - { at: 50s, jitter: 3s, pause: [leader, agent-1], for: 10s }
  - { at: 70s, rolling_restart: { of: masters, down: 2s, pause: 3s, release: present } }
  - { at: 90s, rolling_restart: { of: agents, down: 10s, pause: 1s, release: present } }
  - { at: 150s, disk: { of: agents, slow: 25s }, for: 30s }
  - { at: 151s, scale: { service: web, instances: 13 } }
liveness: { after: 260s, within: 60s }
expect:
  at_most: { agents_unreachable: 0, task_starts: 13 }
