# What breaks: messages from the master to some agents are lost, while the agents' messages arrive
# (MESOS-1668). The master receives their updates, and the agents still consider themselves
# registered.
# What must hold: all views converge. The master marks the agents unreachable after its pings go
# unanswered, and the agents detect the missing pings on their own. 75 s after the partition heals,
# master, agents and schedulers agree on every task. No task is reported as terminated while it
# runs.
seed: 14
cluster:
  masters: 3
  agents: 12
  network: { stall_timeout: 5min }
workload:
  - service: { name: web, instances: 36, settings: { unreachable_replace_after: 10min } }
faults:
  - { at: 5s, partition: { isolate: 3 agents, against: all masters, direction: in }, for: 2min }
liveness: { after: 150s, within: 75s }
expect:
  always: all
  eventually: [views.agree: { within: 75s }]
  at_most: { tasks_lost: 0, task_restarts: 0 }
  at_least: { agents_unreachable: 3 }
