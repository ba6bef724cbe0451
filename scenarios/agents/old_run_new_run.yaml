# What breaks: MESOS-7187. An agent is restarted while its re-registration is delayed in the
# network, so the old process's message reaches the leader after the new process has registered.
# What must hold: the newer process wins, the old message is rejected, and no task is killed.
cluster: { masters: 3, agents: 4 }
workload: [ { service: { name: web, instances: 8 } } ]
faults:
  - { at: 8s, delay: { from: [agent-1], to: leader, kind: reregister, by: 4s, count: 1 } }
  - { at: 8s, reset: agent-1 }
  - { at: 9s, crash: agent-1, for: 300ms }
  - { at: 16s, delay: { from: [agent-2, agent-3], to: leader, kind: reregister, by: 3s, count: 2 } }
  - { at: 16s, reset: [agent-2, agent-3] }
  - { at: 17s, crash: [agent-2, agent-3], for: 300ms }
  - { at: 24s, delay: { from: [agent-4], kind: reregister, by: 6s, count: 2 } }
  - { at: 24s, crash: leader, for: 10s }
  - { at: 25s, crash: agent-4, for: 300ms }
liveness: { after: 40s, within: 60s }
expect:
  at_most: { tasks_killed: 0, tasks_lost: 0, agents_admitted: 4, task_restarts: 0 }
  probes: [master.old-run-refused]
