# What breaks: MESOS-9501. Hosts reboot, process ids start again from one, and unrelated processes
# get the ids that the journal has recorded.
# What must hold: after a reboot no container counts as alive, whatever its process id. So the agent
# does not wait for its previous executors, and their tasks run again before that wait would end.
cluster:
  masters: 3
  agents: 4
  agent: { executor_reregistration_timeout: 15s }
workload: [ { service: { name: web, instances: 12 } } ]
faults:
  - { at: 10s, power_cut: [agent-1, agent-2], for: 2s }
  - { at: 30s, power_cut: all agents, for: 2s }
  - { at: 50s, crash: all agents, for: 1s }
liveness: { after: 70s, within: 90s }
expect:
  after_each_fault: { agents.registered: 14s, views.agree: 14s, tasks.all-running: 14s }
  probes: [agent.rebooted]
