# A refused clone keeps trying all masters, and is no reason to wait for a hand-over.
# What breaks: the leader refuses a clone of agent-1. Then agent-3 loses power for 30 s.
# What must hold: agent-3 is marked unreachable before it returns, as it would be without the clone.
cluster:
  masters: 3
  agents:
    - { count: 2, resources: "cpus:1;mem:64" }
    - { count: 1, resources: "cpus:4;mem:8192" }
  master: { leading: { agent_ping_timeout: 1s, max_agent_ping_timeouts: 4 } }
workload:
  - service: { name: web, instances: 1, resources: "cpus:1;mem:128" }
faults:
  - { at: 20s, clone: { of: agent-1, to: agent-2 } }
  - { at: 40s, power_cut: agent-3, for: 30s }
  - { at: 100s, wipe: agent-2 }
expect:
  at_least: { tasks_unreachable: 1 }
  at_most: { clones_accepted: 0 }
  probes: [master.agent-duplicate]
