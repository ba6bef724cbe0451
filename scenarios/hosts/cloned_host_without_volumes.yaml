# What breaks: an agent with tasks but no volumes is cloned, and the clone is refused. The original
# is then cut off until it is unreachable, and the leader changes.
# What must hold: the clone stays refused. It would report the original's running tasks as gone.
cluster:
  masters: 3
  agents:
    - { count: 1, resources: "cpus:4;mem:8192;disk:4096" }
    - { count: 1, resources: "cpus:1;mem:64" }
  master:
    leading: { agent_ping_timeout: 3s, agent_failover_timeout: 15s }
workload:
  - service: { name: web, instances: 2, resources: "cpus:1;mem:128" }
faults:
  - { at: 20s, clone: { of: agent-1, to: agent-2 } }
  - { at: 40s, partition: { isolate: agent-1 }, for: 80s }
  - { at: 90s, crash: leader, for: 5s }
  - { at: 150s, wipe: agent-2 }
expect:
  at_most: { clones_accepted: 0 }
  probes: [master.agent-duplicate]
