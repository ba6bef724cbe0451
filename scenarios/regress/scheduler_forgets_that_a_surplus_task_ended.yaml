# What breaks: a service scales down, its surplus tasks are killed, and their terminal updates are
# acknowledged. Later its scheduler dies and returns.
# What must hold: acknowledged updates were stored durably (MESOS-107). The scheduler does not kill
# these tasks again, so it receives no second terminal update for them.
cluster: { masters: 3, agents: 4 }
workload:
  - service: { name: web, instances: 12 }
faults:
  - { at: 8s, scale: { service: web, instances: 4 } }
  - { at: 12s, crash: web, for: 1s }
liveness: { after: 16s, within: 30s }
expect:
  always: [tasks.terminal-is-final]
  at_most: { tasks_killed: 8 }
