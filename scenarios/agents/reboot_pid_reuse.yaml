# What breaks: MESOS-9501. Hosts reboot, process ids start again from one, and unrelated processes
# get the ids that the journal has recorded.
# What must hold: after a reboot no container counts as alive, whatever its process id. No unrelated
# process is killed, and each task that was running is restarted once.
cluster: { masters: 3, agents: 4 }
workload: [ { service: { name: web, instances: 12 } } ]
faults:
  - { at: 10s, power_cut: [agent-1, agent-2], for: 2s }
  - { at: 20s, power_cut: all agents, for: 2s }
  - { at: 35s, crash: all agents, for: 1s }
liveness: { after: 50s, within: 90s }
expect:
  probes: [agent.rebooted]
