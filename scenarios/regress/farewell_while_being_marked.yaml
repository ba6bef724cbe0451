# An agent unregisters while another change to it is being stored.
# What breaks: an operator deactivates an agent just before it is shut down permanently, and the
# disks of all masters take 100 ms.
# What must hold: the agent is removed, and its tasks are gone. They are not left unreachable until
# a scheduler gives up on them.
cluster:
  masters: 3
  agents: 4
  master: { leading: { agent_ping_timeout: 1s, max_agent_ping_timeouts: 4 } }
workload:
  - service: { name: web, instances: 0, settings: { unreachable_replace_after: 10h } }
operations:
  - { at: 10010ms, operator: { deactivate: agent-1 } }
faults:
  - { at: 2s, scale: { service: web, instances: 16 } }
  - { at: 9s, disk: { of: all masters, slow: 100ms }, for: 3s }
  - { at: 10s, shutdown: agent-1 }
liveness: { after: 15s, within: 60s }
expect:
  at_least: { agents_removed: 1 }
  at_most: { agents_unreachable: 0, tasks_unreachable: 0 }
