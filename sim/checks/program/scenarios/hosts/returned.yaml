# A lost host returns while its removal waits for the app scheduler. The removal fails, because it
# would kill the host's tasks without a drain.
cluster:
  masters: 1
  agents: 3
  master: { leading: { agent_ping_timeout: 3s, max_agent_ping_timeouts: 2 } }
workload:
  - apps:
      definitions: [{ id: /web, cmd: ./web, instances: 3 }]
operations:
  - { at: 23s, operator: { remove_host: [agent-2], may_fail: true } }
faults:
  - { at: 5s, crash: agent-2, for: 21s }
  - { at: 20s, crash: leader, for: 1s }
  - { at: 22s, crash: all frameworks, for: 20s }
liveness: { after: 50s }
expect:
  probes: [procedure.failed]
